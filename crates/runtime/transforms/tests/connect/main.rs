//! Differential tests that compare Highwater's converters, transforms and predicates with Kafka
//! Connect's. They share one binary so that the JVM starts only once.

// suite: part=jvm full processes=1

#![allow(clippy::unwrap_used, clippy::expect_used, missing_docs, reason = "tests")]

mod avro;
mod change_events;
mod converters;
mod debezium;
mod form;
mod judge;
mod records;
mod transforms;
