//! The request handlers, one file per Kafka API, and the routing of requests to them.
//!
//! This module may depend on `auth` and `wire`. Handlers may use `call`, `delayed` and
//! `error_counts`, but not `dispatch`.

pub(super) mod call;
mod cluster;
mod delayed;
pub(super) mod dispatch;
mod error_counts;
mod groups;
mod records;
mod topics;
mod transactions;
mod unsupported;
