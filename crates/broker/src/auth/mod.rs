//! Sessions, and the filter that removes unauthorized parts of a request. It uses no other folder.

pub(super) mod authorizer;
pub(super) mod filter;
pub(super) mod groups;
mod records;
pub(super) mod session;
pub(super) mod topics;
pub(super) mod transactions;
