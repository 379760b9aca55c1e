//! The change model through its public interface.
#![allow(clippy::unwrap_used, reason = "a test fails by panicking")]

mod paths;
mod snapshot;
