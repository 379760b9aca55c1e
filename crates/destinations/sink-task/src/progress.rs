//! The state that the writer and the destination report to their task.

use std::collections::BTreeSet;
use std::sync::Arc;

use highwater_connector::{ConnectorError, Fact, SinkOffsets};
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::rebuild::Rebuilds;
use crate::removal::{REPAIRED_ROWS_FACT, SWEPT_ROWS_FACT};
use crate::selection::Omissions;
use crate::waits::WaitStatus;
use crate::{ErrorCodes, Result};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Phase {
    #[default]
    Idle,
    Writing,
    Maintaining,
    AwaitingCommit,
    AwaitingRecords,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Progress {
    /// The offsets that the target has confirmed.
    pub(crate) committed: SinkOffsets,
    pub(crate) waits: WaitStatus,
    /// Whether the writer has ended so that a new pass through the trail can begin.
    pub(crate) needs_new_pass: bool,
    pub(crate) transactions: u64,
    /// A counter of the work that was done for records that are not committed yet.
    pub(crate) steps: u64,
    /// The number of queued messages whose entries are written, or wait for the rest of their
    /// source transaction.
    pub(crate) handled: u64,
    pub(crate) phase: Phase,
    pub(crate) failure: Option<ConnectorError>,
    /// The omissions that the target has confirmed.
    pub(crate) omissions: Omissions,
    /// The source's names of the tables that have a copy and are not selected.
    pub(crate) departed: Arc<BTreeSet<String>>,
    rows: u64,
    facts: Vec<Fact>,
}

impl Progress {
    /// Returns the phase of a writer to which the task has sent `queued` messages.
    pub(crate) fn phase_after(&self, queued: u64) -> Phase {
        let has_work = self.handled < queued && self.phase != Phase::Maintaining;
        if has_work { Phase::Writing } else { self.phase }
    }

    pub(crate) fn activity(&self, queued: u64) -> String {
        let phase = match self.phase_after(queued) {
            Phase::Idle if self.waits.has_errors() => "A table is stopped, and the others continue",
            Phase::Idle => "The target has all records that were read",
            Phase::Writing => "Writing to the target",
            Phase::Maintaining => "Checking and compacting the tables",
            Phase::AwaitingCommit => "Collecting changes for the next commit",
            Phase::AwaitingRecords => "Waiting for the rest of a source transaction",
        };
        let departed = match (self.departed.first(), self.departed.len()) {
            (None, _) => String::new(),
            (Some(table), 1) => format!("; table {table} is no longer updated"),
            (_, count) => format!("; {count} tables are no longer updated"),
        };
        let removed = match self.removed_rows() {
            0 => String::new(),
            count => format!(", and {count} removed that the source does not have"),
        };
        format!("{phase}; {} rows written{removed}{departed}", self.rows)
    }

    /// Returns the number of rows that the sink has removed without a delete in the source.
    fn removed_rows(&self) -> u64 {
        let is_removal = |(name, _): &&Fact| [SWEPT_ROWS_FACT, REPAIRED_ROWS_FACT].contains(name);
        self.facts
            .iter()
            .filter(is_removal)
            .filter_map(|(_, count)| count.parse::<u64>().ok())
            .sum()
    }

    pub(crate) fn facts(&self, duplicates: u64) -> Vec<Fact> {
        let counts = [
            ("rows_written", self.rows),
            ("transactions", self.transactions),
            ("duplicates_suppressed", duplicates),
        ];
        let counts = counts.into_iter().map(|(name, count)| (name, count.to_string()));
        let names: Vec<_> = self.departed.iter().map(String::as_str).collect();
        let departed = (!names.is_empty()).then(|| ("tables_no_longer_updated", names.join(", ")));
        counts.chain(self.facts.iter().cloned()).chain(departed).collect()
    }
}

/// A store's report that it cannot write one table.
#[derive(Debug)]
pub(crate) struct Refusal {
    pub(crate) table: String,
    pub(crate) offset: Option<i64>,
    /// An earlier offset from which the table's records wait.
    pub(crate) since: Option<i64>,
    pub(crate) error: ConnectorError,
}

/// A store's access to the status of its task. Any thread may use it.
#[derive(Clone, Debug)]
pub struct Reporter {
    pub(crate) progress: watch::Sender<Progress>,
    pub(crate) errors: ErrorCodes,
    pub(crate) rebuilds: Arc<Rebuilds>,
    /// The refusals that the writer has not taken yet.
    pub(crate) refusals: Arc<Mutex<Vec<Refusal>>>,
}

/// Returns the rebuilds of the task to which a destination reports.
pub fn rebuilds_of(reporter: &Reporter) -> Arc<Rebuilds> {
    Arc::clone(&reporter.rebuilds)
}

impl Reporter {
    /// Replaces the number of committed rows, and the sink's own counters and warnings.
    pub fn publish(&self, rows: u64, facts: Vec<Fact>) {
        self.progress.send_modify(|progress| {
            progress.rows = rows;
            progress.facts = facts;
        });
    }

    /// Reports that a long call is making progress, so that the task does not count as stalled.
    ///
    /// # Errors
    /// If the task has stopped. Work on another thread should then end.
    pub fn step(&self) -> Result<()> {
        self.progress.send_modify(|progress| progress.steps += 1);
        match self.progress.is_closed() {
            true => Err(self.errors.interrupted("the task has stopped")),
            false => Ok(()),
        }
    }

    /// Returns the source's names of the tables that have a copy, but have left the selection.
    pub fn departed_tables(&self) -> Arc<BTreeSet<String>> {
        Arc::clone(&self.progress.borrow().departed)
    }

    /// Stops one table of a trail while the others continue. `table` is its qualified name in its
    /// records. It waits from the record at `offset`, or with `None` from the last commit.
    ///
    /// The store can then continue, if none of the records that wait has had an effect on it. It can also
    /// fail its current call. The engine then claims the checkpoints again at once, and withholds those records.
    pub fn stop_table(&self, table: &str, offset: Option<i64>, error: ConnectorError) {
        self.refusals.lock().push(Refusal { table: table.to_owned(), offset, since: None, error });
    }

    /// Stops a table because of the record at `offset`, but lets it wait from `since`, where that record's
    /// source transaction begins. The store must then fail its current call.
    pub fn stop_table_since(&self, table: &str, since: i64, offset: i64, error: ConnectorError) {
        let table = table.to_owned();
        let refusal = Refusal { table, offset: Some(offset), since: Some(since), error };
        self.refusals.lock().push(refusal);
    }

    /// Shows that the current call is checking or compacting tables.
    pub fn maintaining(&self) {
        self.enter(Phase::Maintaining);
    }

    pub(crate) fn enter(&self, phase: Phase) {
        self.progress.send_modify(|progress| progress.phase = phase);
    }
}
