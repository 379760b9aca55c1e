//! Follows migrations without stopping the task (rule R7).
//!
//! - `undecodable` finds the changes that cannot be decoded with proof, and replaces them with a gap.
//! - `departed` mines a table that left the capture while no task ran, up to its rename.
//! - `reread` reads such a table again, and one whose rows DDL has changed without redo.
//! - `waiting` holds back a table that cannot be captured until an operator has fixed it.
//! - `hiding` keeps the hidden columns of a table that waits, or that has no description yet.
//! - `joining` reads the tables that a change of the configuration has added.
//! - `later_names` undoes the renames of columns that the dictionary shows too early.
//! - `listed` keeps a pipeline's renamed table captured, with the session of `unmined_names`.
//! - `renaming` follows a table through names that the dictionary no longer has.
//! - `rename_warnings` reports the renames that consumers cannot follow.
//! - `redefinition` and `cascade` find the tables that change without a statement that names them.
//! - `successors` finds the rows that a table got before it took another table's name.
//! - `renumbering` reads the tables of a transaction that a restart cannot resume with proof.
//! - `starting_over` reports what happened while a connector had lost its position.
//!
//! All of them rely on one fact: a snapshot between marks voids the table's earlier rows. Consumers
//! are therefore correct if the snapshot begins after the last commit that they lack.

mod cascade;
mod departed;
mod hiding;
mod joining;
mod later_names;
mod listed;
mod redefinition;
mod rename_warnings;
mod renaming;
mod renumbering;
mod reread;
mod starting_over;
mod successors;
mod undecodable;
mod unmined_names;
mod waiting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::output::RecordOutput;
use super::{Engine, EngineStart, Stopped};
use crate::{ObjectId, TableName};

pub(super) use listed::Following;
pub(super) use rename_warnings::RenameWarnings;
pub(super) use renumbering::TrailEnd;
pub(super) use undecodable::PLACEHOLDER;

/// Interval at which the engine asks the database about events that the redo does not show.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The response to a table whose redo cannot be decoded (`cdc.table.change.handling.mode`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum OnTableChange {
    /// The task stops. A table whose rows changed without redo is reported as stale.
    Fail,
    /// The table is read again.
    Snapshot,
}

/// When the database is asked about events that the redo does not show.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum CheckTiming {
    /// At most once in [`CHECK_INTERVAL`].
    Periodic,
    /// At once, so that a barrier covers everything that happened before it.
    Now,
}

/// The engine's state for following migrations. What a restart needs is in the offset.
#[derive(Debug)]
pub(super) struct Migrations {
    /// Whether tables are read again automatically: the mode is [`OnTableChange::Snapshot`].
    pub(super) rereads: bool,
    /// The latest event about work tables, while they exist.
    pub(super) work_tables: Option<String>,
    /// False during the start of a connector, which rejects most tables that cannot be captured.
    pub(super) is_running: bool,
    /// Whether the connector has run before, even if it has lost its offset.
    has_run: bool,
    has_offset: bool,
    /// Whether a statement since the last step may have given a name to another object.
    pub(super) has_new_names: bool,
    /// The objects that have undecodable rows in the current mining step, each with the table that
    /// accounts for those rows, if any.
    pub(super) undecodable: BTreeMap<ObjectId, Option<Arc<TableName>>>,
    /// The time of the last periodic check. `None` before the first.
    checked: Option<Instant>,
}

impl Migrations {
    pub(super) fn new(mode: OnTableChange, start: &EngineStart) -> Self {
        Self {
            rereads: mode == OnTableChange::Snapshot,
            work_tables: None,
            is_running: false,
            has_run: start.offset.is_some() || !start.tables.is_empty(),
            has_offset: start.offset.is_some(),
            has_new_names: false,
            undecodable: BTreeMap::new(),
            checked: None,
        }
    }
}

impl<O: RecordOutput> Engine<O> {
    /// Queues the snapshots of joined and fixed tables that have become due.
    pub(super) fn check_migrations(&mut self, timing: CheckTiming) -> Result<(), Stopped> {
        if self.stream.is_lost() {
            return Ok(());
        }
        self.end_awaited_renames();
        self.departures.release_passed(&mut self.stream)?;
        self.follow_redefinitions()?;
        self.read_joined()?;
        self.start_postponed_repairs();
        if timing == CheckTiming::Now
            || self.migrations.checked.is_none_or(|at| at.elapsed() >= CHECK_INTERVAL)
        {
            self.migrations.checked = Some(Instant::now());
            self.complete_joined()?;
            self.check_waiting()?;
            self.note_orphaned_marks()?;
        }
        self.forget_orphaned_marks();
        Ok(())
    }
}
