//! Accepts connections, runs their logins and orders their requests. It may use `api`, `auth` and
//! `wire`.

mod connection;
pub(super) mod listener;
mod sasl;
