//! The audit: `verify` in the background, with a budget and a stored cursor.
//!
//! The server calls [`step`] whenever the [`Ledger`] has work and the [`Schedule`] allows it. `step`
//! does the I/O. `scope` decides which pipelines and tables can be compared, `schedule` when, and
//! `ledger` what the results mean. `report` describes them, and `extra_rows` passes some on to the
//! sink. `server` is what the audit and a repair need from the server.

pub(crate) mod extra_rows;
mod ledger;
mod report;
mod schedule;
pub(crate) mod scope;
mod server;
mod step;
#[cfg(test)]
mod tests;

pub use ledger::Ledger;
pub use report::is_worth_storing;
pub use schedule::{Hindrance, Schedule, Side};
pub use server::{AuditServer, Observation};
pub use step::step;

/// The SQL sink's setting that turns the audit on.
pub const ENABLED: &str = "audit.enabled";
