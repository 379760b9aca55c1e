//! Integration tests with the broker, the embedded log and the worker in one process, and a fake
//! source that records its calls.

// suite: system
// suite: part=apache only=apache full

#![expect(clippy::unwrap_used, reason = "a test may fail so")]

mod api;
mod cluster;
mod connectors;
mod delivery;
mod support;
