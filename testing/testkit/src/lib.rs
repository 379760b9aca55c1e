//! Shared test support: seeds and case counts for randomised tests, and Apache Kafka nodes.
//!
//! Every `proptest!` block begins with `#![proptest_config(highwater_testkit::config(CASES))]`.

#![allow(clippy::expect_used, reason = "a test that cannot be set up must fail")]

mod kafka;
mod random;

pub use kafka::KafkaNode;
pub use random::{cases, config, number, rounds, seed};
