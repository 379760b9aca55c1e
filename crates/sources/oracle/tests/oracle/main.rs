//! Integration tests of the Oracle source against a simulated database, and tests of its redo SQL
//! parser.

// suite: system

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::print_stdout, reason = "tests")]

mod conformance;
mod connector;
mod reference_parser;
mod replay;
mod round_trip;
mod sql_redo;
