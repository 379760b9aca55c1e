//! Client sessions, and the filter that removes the unauthorized parts of a request.
//!
//! Dependency rule: this module must not import `api`, `network` or `wire`.

pub(super) mod authorizer;
pub(super) mod filter;
pub(super) mod groups;
mod records;
pub(super) mod session;
pub(super) mod topics;
pub(super) mod transactions;
