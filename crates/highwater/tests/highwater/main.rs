//! Integration tests that run the `highwater` binary as a separate process.

// suite: server system

#![allow(
    unreachable_pub,
    clippy::print_stdout,
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests"
)]

mod apache;
mod backup;
mod bad_rows;
mod capture;
mod debezium;
mod disk;
mod files;
mod first_hour;
mod forwarding;
mod guarded;
mod http_users;
mod names;
mod process;
mod server;
mod workers;
