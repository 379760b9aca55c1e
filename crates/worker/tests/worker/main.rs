//! The worker over the embedded log: broker, log and worker in one process, with a source that
//! remembers what it was told.

#![expect(clippy::unwrap_used, reason = "a test may fail so")]

mod api;
mod cluster;
mod connectors;
mod delivery;
mod support;
