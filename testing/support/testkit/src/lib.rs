//! Shared test support: seeds and case counts for randomised tests, process isolation, certificates, and Apache Kafka
//! and PostgreSQL servers.
//!
//! Nearly every crate's tests use this crate, so it depends on none of them. Test support that does is in
//! `highwater-test-broker` (the embedded broker) and `highwater-conformance` (the source conformance suite).
//!
//! Every `proptest!` block begins with `#![proptest_config(highwater_testkit::config(CASES))]`.

#![allow(clippy::expect_used, reason = "a test that cannot be set up must fail")]

mod certificate;
mod isolation;
mod kafka;
mod postgres;
mod random;
mod skip;

pub use certificate::{Authority, Certificate};
pub use isolation::in_own_process;
pub use kafka::KafkaNode;
pub use postgres::PostgresServer;
pub use random::{cases, config, number, rounds, seed};
pub use skip::skip;
