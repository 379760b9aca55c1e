//! The request handlers, one file per Kafka API, and the routing of requests to them.
//!
//! Dependency rule: this module may import the modules `auth` and `wire`. A handler may import
//! `call`, `delayed` and `error_counts`, but not `dispatch`.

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
