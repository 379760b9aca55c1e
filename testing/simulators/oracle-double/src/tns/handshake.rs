//! The exchanges from the connect packet to the end of the logon.

pub(crate) mod connect;
pub(crate) mod logon;
pub(crate) mod negotiation;
pub(crate) mod verifier;
