//! Routes requests to handlers, one file per Kafka API. It may use `auth` and `wire`. Handlers may
//! use `call`, `delayed` and `error_counts`, but not `dispatch`.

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
