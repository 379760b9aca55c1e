//! The audit: `verify` in the background, with a budget and a stored cursor.
//!
//! The server takes a [`step`] whenever the [`Ledger`] has work and the [`Schedule`] allows it. `step`
//! compares, `plan` lists the tables, and `sessions` keeps the connections, within the `quota`.
//! `scope` decides which pipelines and tables can be compared, `schedule` when, `progress` in which
//! order, and `ledger` what the results mean. `meter` measures the spent budget. `report` describes
//! the results, and `extra_rows` passes some on to the sink. `server` is what the audit and a repair
//! need from the server. `whole_tables` replaces the ranges for a target that is not a database.
//! `groups` chooses the small tables that are compared together.

pub(crate) mod extra_rows;
mod groups;
mod ledger;
mod meter;
mod plan;
mod progress;
mod quota;
mod report;
mod schedule;
pub(crate) mod scope;
mod server;
mod sessions;
mod step;
#[cfg(test)]
mod tests;
mod whole_tables;

pub use ledger::Ledger;
pub use report::is_worth_storing;
pub use schedule::{Hindrance, Schedule, Side};
pub use server::{AuditServer, Observation};
pub use step::step;

/// The sink's setting that turns the audit on.
pub const ENABLED: &str = "audit.enabled";
pub use ledger::relist;
pub use progress::{AuditedState, expect_progress};
pub use scope::count_complaints;
pub use sessions::{AuditPool, AuditSessions};
pub use step::step_with;
