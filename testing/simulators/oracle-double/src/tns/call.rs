//! The calls of a logged-on client: statements, bind variables and cursors.

mod binds;
mod cursor;
mod execution;
mod piggyback;
pub(crate) mod request;
pub(crate) mod session;
