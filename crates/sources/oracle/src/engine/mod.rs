//! The engine: mines redo step by step, buffers open transactions, and delivers those that commit.
//!
//! The engine runs sequentially on its own thread. A step is read completely before it is applied,
//! so a failed read leaves no partial state. Database queries made while a step is applied are
//! retried until they succeed.
//!
//! `ChangeStream` leads from the redo to the output. The other parts each own one kind of knowledge
//! about tables. [`Engine`] decides the order in which they act.

mod commit;
mod ddl;
mod debezium_signals;
mod defaults;
mod excluded_columns;
mod hazards;
mod journal_restore;
mod lob_reselect;
mod migration;
mod notifications;
mod opaque_rows;
mod ops_events;
pub mod output;
mod queries;
mod rows;
mod signals;
mod snapshot_cleanup;
mod snapshot_delivery;
mod snapshot_reader;
mod stale_tables;
mod startup;
mod state;
mod stream;
mod table_check;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::source::{CodedWarning, Warnings};
use highwater_connector::StaleTable;
use thiserror::Error;

use crate::delivery::Output;
use crate::mining::table_filter::{ColumnFilter, TableFilter};
use crate::mining::{MiningError, MiningSettings, StagedStep, Step};
use crate::schema::KeyRules;
use crate::snapshot::SnapshotSettings;
use crate::transaction::age::AgeLimit;
use crate::transaction::buffer::BufferSettings;
use crate::transaction::journal::JournalSettings;
use crate::transaction::lob::assembler::LobSettings;
use crate::transaction::orphans::OrphanSettings;
use crate::{OracleError, Scn};
use defaults::DictionaryDefaults;
use lob_reselect::Reselector;
use migration::{CheckTiming, Following, Migrations, RenameWarnings, TrailEnd};
use notifications::TableScans;
use output::{Closed, RecordOutput};
use queries::Queries;
use snapshot_cleanup::SnapshotCleanup;
use state::{
    Departures, Joins, OffsetFields, OutdatedCopies, Redefinitions, Schema, SnapshotSchedule,
    StaleMarks, Successors, WaitingTables,
};
use stream::ChangeStream;

pub use journal_restore::JournalTopic;
pub use migration::OnTableChange;
pub(crate) use opaque_rows::captures_booleans;
pub(crate) use signals::{SignalTopic, predicate_fault};
pub(crate) use snapshot_cleanup::TopicSearch;
pub use startup::EngineStart;
pub(crate) use state::BATCH;
pub use table_check::{is_too_long_for_logminer, is_unsupported};

/// Settings of the engine.
#[derive(Clone, Debug)]
pub struct EngineSettings {
    /// Settings for mining redo.
    pub mining: MiningSettings,
    /// Memory and disk limits for open transactions.
    pub buffer: BufferSettings,
    /// Settings for large objects.
    pub lobs: LobSettings,
    /// Settings for snapshots.
    pub snapshot: SnapshotSettings,
    /// Rules for choosing record keys.
    pub keys: KeyRules,
    /// Filter that selects the captured tables.
    pub tables: TableFilter,
    /// Filter that excludes and masks columns.
    pub columns: ColumnFilter,
    /// Maximum age of an open transaction.
    pub age: AgeLimit,
    /// Settings for detecting orphaned transactions.
    pub orphans: OrphanSettings,
    /// Settings that decide which open transactions are copied to the journal topic.
    pub journal: JournalSettings,
    /// Settings for building records.
    pub output: Output,
    /// Idle time after which a heartbeat is written (`cdc.heartbeat.interval.ms`). `None` disables
    /// heartbeats.
    pub heartbeat_interval: Option<Duration>,
}

/// The reason why the engine stopped.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum Stopped {
    /// An error that needs an operator or a restart.
    #[error(transparent)]
    Failed(#[from] OracleError),
    /// The task was stopped.
    #[error(transparent)]
    Closed(#[from] Closed),
}

/// The outcome of one iteration of the engine's loop.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Turn {
    /// The engine read some redo or made other progress, and more redo may be available.
    Moved,
    /// No redo is available or readable now. The caller should pause briefly.
    Idle,
}

/// The engine's progress, for status reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EngineProgress {
    /// The first SCN whose redo has not been mined yet.
    pub mined_to: Scn,
    /// The lowest SCN from which a restart reads, once the delivered records are acknowledged.
    pub resume: Scn,
    /// Number of open transactions with captured changes.
    pub open_transactions: usize,
    /// Number of transactions in the journal.
    pub journaled_transactions: usize,
    /// Memory used by open transactions, in bytes.
    pub buffered_bytes: u64,
    /// Disk space used by open transactions, in bytes.
    pub spilled_bytes: u64,
    /// Whether the database is currently unreachable.
    pub is_lost: bool,
    /// Whether any table is captured.
    pub has_tables: bool,
    /// One-sentence description of the running snapshot, if any.
    pub snapshot: Option<String>,
    /// Problems that do not stop the task.
    pub warnings: Vec<String>,
    /// The same problems, with their codes.
    pub(crate) coded_warnings: Vec<CodedWarning>,
    /// The fact that lists what the task has handled.
    pub(crate) events: Option<highwater_connector::Fact>,
    /// The tables whose rows were changed by DDL without change records. Consumers have outdated
    /// rows for these tables until a snapshot is taken.
    pub(crate) stale_tables: Vec<StaleTable>,
    /// The names of the tables that wait for an operator to fix them. A snapshot does not help them.
    pub(crate) waiting_tables: BTreeSet<String>,
    /// Whether a signal has paused the running snapshot.
    pub(crate) is_snapshot_paused: bool,
}

/// Mines one database and writes the committed changes to a `RecordOutput`.
pub struct Engine<O> {
    settings: Arc<EngineSettings>,
    stream: ChangeStream<O>,
    schema: Schema,
    defaults: DictionaryDefaults,
    reselector: Reselector,
    snapshots: SnapshotSchedule,
    cleanup: SnapshotCleanup,
    scans: TableScans,
    stale: StaleMarks,
    outdated: OutdatedCopies,
    joins: Joins,
    waiting: WaitingTables,
    redefinitions: Redefinitions,
    successors: Successors,
    departures: Departures,
    following: Following,
    trail_end: TrailEnd,
    rename_warnings: RenameWarnings,
    migrations: Migrations,
    /// Warnings about captured tables and settings.
    warnings: Warnings,
    /// Whether the last mining step had a change of a captured table.
    pub(crate) has_found_changes: bool,
}

/// A type-erased source position, as carried by records.
type RecordPosition = Arc<dyn highwater_connector::Position>;

impl<O: RecordOutput> Engine<O> {
    /// Runs one iteration of the engine's loop: reads snapshot chunks if any are needed, then reads
    /// and applies one mining step.
    ///
    /// After an error, the engine must be discarded, because the step may be partly applied. A new
    /// engine resumes from the stored position.
    ///
    /// # Errors
    /// See [`Stopped`].
    pub fn turn(&mut self) -> Result<Turn, Stopped> {
        // Startup records must not wait for the first step, which may take long.
        self.stream.flush()?;
        self.read_chunks()?;
        self.has_found_changes = false;
        self.migrations.undecodable.clear();

        let limit = self.snapshots.reader.barrier().unwrap_or(Scn::MAX);
        let turn = match self.stream.read_step(&mut self.schema, limit, self.migrations.rereads) {
            Ok(Step::Rows(step)) => {
                self.apply(*step)?;
                Turn::Moved
            }
            Ok(Step::Scanned) => {
                if self.stream.miner().has_undecoded_new_table() {
                    self.load_new_layouts()?;
                }
                Turn::Moved
            }
            Ok(Step::Idle | Step::Retry(_) | Step::TimedOut | Step::Lagging { .. }) => Turn::Idle,
            Err(MiningError::Session(error)) => {
                self.stream.recover(&error)?;
                Turn::Moved
            }
            Err(MiningError::Stop(error)) => return Err(error.into()),
        };

        self.check_migrations(CheckTiming::Periodic)?;
        let turn = if self.deliver_due_chunks()? { Turn::Moved } else { turn };
        self.stream.abandon_transactions(&self.schema)?;
        self.stream.maintain_journal(&self.schema.layouts)?;
        self.stream.send_heartbeats()?;
        self.stream.flush()?;
        Ok(turn)
    }

    /// Runs the part of an iteration that needs no new redo.
    pub(crate) fn turn_without_mining(&mut self) -> Result<Turn, Stopped> {
        self.snapshots.begin_pending(self.stream.offset_mut());
        self.stream.maintain_journal(&self.schema.layouts)?;
        self.stream.send_heartbeats()?;
        self.stream.flush()?;
        Ok(Turn::Idle)
    }

    /// Returns true if only a new change in the database can give the engine work.
    pub(crate) fn is_idle(&self) -> bool {
        self.stream.miner().is_caught_up() && !self.snapshots.reader.is_active()
    }

    /// Returns true if the engine knows of more work to do, so that its loop should continue
    /// without a pause.
    ///
    /// [`Turn::Moved`] is not a sufficient sign of more work. A real database always has a new SCN
    /// range to mine, because every query of `CURRENT_SCN` and every change to an uncaptured table
    /// advances the SCN.
    pub(crate) fn has_backlog(&self) -> bool {
        !self.stream.miner().is_caught_up() || self.snapshots.is_reading_chunks()
    }

    /// Returns the engine's current progress.
    pub fn progress(&self) -> EngineProgress {
        let coded_warnings: Vec<_> =
            self.warnings.coded().chain(self.schema.rename_warnings()).collect();
        EngineProgress {
            mined_to: self.stream.mined_to(),
            resume: self.stream.progress().resume_scn(),
            open_transactions: self.stream.transactions().buffer.len(),
            journaled_transactions: self.stream.transactions().journal.len(),
            buffered_bytes: self.stream.transactions().buffer.memory_bytes(),
            spilled_bytes: self.stream.transactions().buffer.spilled_bytes(),
            is_lost: self.stream.is_lost(),
            has_tables: !self.stream.objects().is_empty(),
            snapshot: self
                .snapshots
                .progress()
                .explain()
                .or_else(|| self.snapshots.explain_held(self.stream.progress())),
            events: self.warnings.events(),
            warnings: coded_warnings.iter().map(|warning| warning.text.clone()).collect(),
            coded_warnings,
            stale_tables: self.stale_tables(),
            is_snapshot_paused: self.snapshots.progress().is_running()
                && !self.snapshots.reader.is_active(),
            waiting_tables: self.waiting.tables().map(ToString::to_string).collect(),
        }
    }

    /// Returns an SCN that is higher than the SCN of every commit in the database so far.
    pub(crate) fn redo_end(&mut self) -> Result<Scn, Stopped> {
        // The SCN comes first, so that the check sees the end of every transaction before it.
        let scn = self.stream.query(|session| session.current_scn())?;
        self.check_migrations(CheckTiming::Now)?;
        // On a primary, the query itself advances the SCN.
        Ok(if self.stream.miner().topology().is_standby() { scn.next() } else { scn })
    }

    /// Returns true if all commits before `end` have been passed to the `RecordOutput`, and no
    /// snapshot is waiting or running.
    pub(crate) fn has_delivered_before(&self, end: Scn) -> bool {
        let snapshot = self.snapshots.progress();
        self.stream.mined_to() >= end
            && !snapshot.is_running()
            && snapshot.queued.is_empty()
            && self.stream.progress().pending_snapshots().0.is_empty()
            && !self.joins.has_joining()
            && !self.may_have_redefinition()
    }

    fn apply(&mut self, mut step: StagedStep) -> Result<(), Stopped> {
        self.load_new_layouts()?;
        for row in step.rows.by_ref() {
            self.row(row?)?;
            self.stream.flush_if_full()?;
        }
        self.stream.miner_mut().applied(step);
        self.adopt_overdue_layouts()?;
        let mined_to = self.stream.mined_to().0;
        let open_transactions = self.stream.transactions().buffer.len();
        tracing::debug!(mined_to, open_transactions, "applied a mining step");
        Ok(())
    }
}
