//! The parts that own the engine's state.
//!
//! No part calls the engine, and one that queries the database takes it as an argument. A part whose
//! state must survive a restart takes [`OffsetFields`] as `offset`, and writes each change to it.

mod chunk_span;
mod departures;
mod joins;
mod offset_fields;
mod outbox;
mod outdated_copies;
mod reachability;
mod redefinitions;
mod schema;
mod snapshot_schedule;
mod stale_marks;
mod successors;
#[cfg(test)]
pub(super) mod tests;
mod transactions;
mod waiting_tables;

pub(super) use chunk_span::ChunkSpan;
pub(super) use departures::Departures;
pub(super) use joins::{Join, Joins, JoinsByTable};
pub(super) use offset_fields::OffsetFields;
pub(crate) use outbox::BATCH;
pub(super) use outbox::{Outbox, SentRecord};
pub(super) use outdated_copies::{OutdatedCopies, REPLACED};
pub(super) use reachability::Reachability;
pub(super) use redefinitions::Redefinitions;
pub(super) use schema::{Defect, HIDDEN_COLUMNS, Schema};
pub(super) use snapshot_schedule::{MAX_QUEUED, SnapshotSchedule};
pub(super) use stale_marks::StaleMarks;
pub(super) use successors::Successors;
pub(super) use transactions::OpenTransactions;
pub(super) use waiting_tables::WaitingTables;
