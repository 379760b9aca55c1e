//! Converters: round trips, and the schema registry client.

#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

mod debezium;
mod registry;
mod round_trips;
