//! Shared test support: seeds and case counts for randomised tests, process isolation, and Apache Kafka nodes.
//!
//! Every `proptest!` block begins with `#![proptest_config(highwater_testkit::config(CASES))]`.

#![allow(clippy::expect_used, reason = "a test that cannot be set up must fail")]

mod isolation;
mod kafka;
mod random;

pub use isolation::in_own_process;
pub use kafka::KafkaNode;
pub use random::{cases, config, number, rounds, seed};
