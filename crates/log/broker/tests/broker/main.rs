//! Broker tests over real connections. They form one binary so that it is linked only once.

#![allow(clippy::unwrap_used, clippy::expect_used, missing_docs, reason = "tests")]

mod admin;
mod apache;
mod api_versions;
mod coordination;
mod lifecycle;
mod metrics;
mod records;
mod security;
mod support;
