//! Tests against librdkafka and the `kafka-protocol` crate. Both take minutes to compile, so this
//! package is not a default member of the workspace.

// suite: full

#![allow(
    unreachable_pub,
    clippy::print_stdout,
    clippy::unwrap_used,
    clippy::expect_used,
    reason = "tests"
)]

mod codec;
mod crash;
mod librdkafka;
#[expect(dead_code, reason = "the broker's own tests use the rest")]
#[path = "../../../../../crates/log/broker/tests/broker/support/mod.rs"]
mod support;
