//! The connector against the simulated SQL Server in `testing/simulators/sqlserver`. No real server takes part.

// suite: server

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "a test that cannot be set up must fail"
)]

mod conformance;
mod double;
mod offsets;
mod restarts;
