//! Accepts connections, authenticates clients and processes each connection's requests in order.
//!
//! Dependency rule: this module may import `api`, `auth` and `wire`.

mod connection;
pub(super) mod listener;
mod sasl;
