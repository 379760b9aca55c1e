//! Client tests against a scripted broker, the embedded broker and Apache Kafka.

// suite: part=apache only=apache full processes=2

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "the lint knows tests by their attribute, not their helpers"
)]

mod apache;
mod contract;
mod counting;
mod embedded;
mod fake;
mod fetching;
mod grouping;
mod hanging;
mod managed;
mod proxy;
mod securing;
mod server;
mod transacting;
mod watching;
mod wide;
mod writing;
