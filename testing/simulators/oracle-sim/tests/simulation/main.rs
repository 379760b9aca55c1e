//! Checks the simulation against a minimal reader of its LogMiner rows, and checks the effect of
//! each quirk on those rows.

// suite: full

#![allow(clippy::unwrap_used, clippy::expect_used, missing_docs, reason = "tests")]

mod lob;
mod miner;
mod quirk;
mod reader;
mod redo;
mod sql;
mod truth;
