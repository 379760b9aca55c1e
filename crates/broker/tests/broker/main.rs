//! The broker over real connections. One binary, so that it is linked once.

#![allow(clippy::unwrap_used, clippy::expect_used, missing_docs, reason = "tests")]

mod admin;
mod apache;
mod api_versions;
mod coordination;
mod librdkafka;
mod lifecycle;
mod metrics;
mod records;
mod security;
mod support;
mod unsupported_apis;
