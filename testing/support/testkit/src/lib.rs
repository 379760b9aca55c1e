//! Shared test support: it starts Highwater, the databases and Apache Kafka, calls REST and waits for conditions. It
//! also has seeds and case counts for randomised tests, process isolation and certificates.
//!
//! Nearly every crate's tests use this crate, so it depends on none of them. Test support that does is in
//! `highwater-test-broker` (the embedded broker) and `highwater-conformance` (the source conformance suite).
//!
//! Every `proptest!` block begins with `#![proptest_config(highwater_testkit::config(CASES))]`.

#![allow(clippy::expect_used, reason = "a test that cannot be set up must fail")]

mod certificate;
mod dialog;
mod highwater;
pub mod http;
mod isolation;
mod kafka;
pub mod mysql;
mod postgres;
pub mod power_loss;
mod random;
mod redis;
mod search;
mod skip;
mod sqlserver;
mod unusual_certificate;
mod waiting;

pub use certificate::{Authority, Certificate, crypto_provider};
pub use highwater::{HighwaterServer, free_port};
// This dependency only selects features.
use highwater_workspace_hack as _;
pub use isolation::in_own_process;
pub use kafka::KafkaNode;
pub use postgres::PostgresServer;
pub use random::{cases, config, number, rounds, sample, seed};
pub use redis::RedisServer;
pub use search::SearchServer;
pub use skip::skip;
pub use sqlserver::SqlServerDouble;
pub use unusual_certificate::{KeyType, Oddity, PrivateKey};
pub use waiting::{Deadline, WAIT_TIMEOUT, until, until_async};
