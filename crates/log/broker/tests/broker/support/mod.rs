//! A broker, a protocol client, users and TLS files for the tests.

pub(crate) mod certificates;
pub(crate) mod client;
pub(crate) mod server;
pub(crate) mod users;
