//! A complete database source, to be read before writing another.
//!
//! `source` is everything that the author of a source writes. `database` simulates a real database and its
//! client library, and `conformance` runs the suite on the two.

#[expect(clippy::unwrap_used, reason = "a failed step of a test should panic")]
mod conformance;
mod database;
mod source;
