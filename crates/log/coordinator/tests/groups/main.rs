//! Tests of the group coordinator on a real log, including durability across crashes.

#![allow(clippy::unwrap_used, clippy::expect_used, missing_docs, reason = "tests")]

mod kills;
mod offsets;
mod recovery;
mod rig;
mod transactions;
