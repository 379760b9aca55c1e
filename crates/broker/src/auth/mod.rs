//! Client sessions, and the filter that removes the unauthorized parts of a request. This module
//! does not depend on `api`, `network` or `wire`.

pub(super) mod authorizer;
pub(super) mod filter;
pub(super) mod groups;
mod records;
pub(super) mod session;
pub(super) mod topics;
pub(super) mod transactions;
