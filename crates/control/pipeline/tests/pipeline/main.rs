//! Tests of the operations, against a simulated server and target on a paused clock.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod cutover;
mod fake;
mod guided;
mod lifecycle;
mod routes;
mod start;
