//! Accepts connections, authenticates clients and processes each connection's requests in order.
//! This module may depend on `api`, `auth` and `wire`.

mod connection;
pub(super) mod listener;
mod sasl;
