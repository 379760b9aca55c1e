//! The part of a sink that writes and commits.

use std::collections::BTreeMap;
use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::ConnectorError;

use crate::copy::Defect;
use crate::waits::Reach;
use crate::{Entry, Result, Round};

/// The properties of a store from which the engine's decisions follow. The default has none, which
/// suits a destination of events.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Abilities {
    /// Whether the store keeps only the current rows, so that a new read can replace missed changes.
    pub keeps_current_rows: bool,
    /// Whether its readers see only whole source transactions, across all tables.
    pub keeps_transactions: bool,
}

impl Abilities {
    /// Returns the tables that must wait with one that the store has refused.
    pub(crate) const fn reach(self) -> Reach {
        match self {
            Self { keeps_transactions: true, .. } => Reach::Transactions,
            Self { keeps_current_rows: true, .. } => Reach::Cascades,
            _ => Reach::Table,
        }
    }
}

/// The writer of a target whose checkpoints this task has claimed.
///
/// Calls come one at a time, and must not block the runtime. Any error ends the store. It can also be
/// dropped during a call, and must then lose whatever it has not committed.
///
/// A store that cannot write one table calls [`Reporter::stop_table`](crate::Reporter::stop_table).
/// The engine does the rest: it withholds the table's records, stores its position, reports it, and
/// reads the trail again from there once [`Self::probe`] succeeds.
#[async_trait]
pub trait TableStore: Send + 'static {
    /// The reader's item. The default value must have no effect on the target.
    type Item: Default + Send + Sync + 'static;

    /// Returns the store's properties, which must not change.
    fn abilities(&self) -> Abilities;

    /// Returns true if a source transaction must not be split into batches after this entry.
    fn needs_next(_entry: &Entry<Self::Item>) -> bool {
        false
    }

    /// Loads what the previous owner left in the target. Runs before the first batch.
    async fn recover(&mut self) -> Result<()> {
        Ok(())
    }

    /// Prepares the target for a batch. Returns the number of entries to write now, which is at
    /// least one unless a table was stopped. The others are offered again.
    async fn prepare(
        &mut self,
        batch: &mut [Entry<Self::Item>],
        _round: &mut Round,
    ) -> Result<usize> {
        Ok(batch.len())
    }

    /// Writes a batch that the target's readers cannot see before [`Self::commit`]. On return,
    /// `batch` must hold exactly the entries that [`Written`] refers to, because the checkpoints pass them.
    async fn write(
        &mut self,
        batch: &mut Vec<Entry<Self::Item>>,
        round: &mut Round,
    ) -> Result<Written>;

    /// Makes the written batches durable, together with [`Round::checkpoints`] and [`Round::omissions`].
    /// Must fail if another task has claimed one of the partitions, or if it stops a table of this round.
    async fn commit(&mut self, round: &Round) -> Result<()>;

    /// Records that a table lacks changes which only a new read can supply, as after
    /// [`Gap::NeedsSnapshot`](highwater_cdc::batch::Gap::NeedsSnapshot). The next commit stores that. The
    /// table may have no copy yet, and a source transaction may be open.
    async fn note_gap(&mut self, table: &str, round: &mut Round) -> Result<()>;

    /// Returns the error with which the target would still refuse a stopped table, or this record of
    /// it. It must leave no row behind. By default, the engine finds out by trying again, ever more rarely.
    async fn probe(
        &mut self,
        _table: &str,
        _entry: Option<&Entry<Self::Item>>,
    ) -> Result<Option<ConnectorError>> {
        Ok(None)
    }

    /// Returns true if a new read may replace a refused change, because the target accepts the row as
    /// this later change leaves it.
    async fn accepts_correction(&mut self, table: &str, entry: &Entry<Self::Item>) -> Result<bool> {
        Ok(self.probe(table, Some(entry)).await?.is_none())
    }

    /// Returns the defects that a new read would repair, by the tables' names in the source. The engine
    /// requests those reads, except for tables that wait or have left the selection.
    async fn wanted_reads(&mut self) -> Result<BTreeMap<String, Defect>> {
        Ok(BTreeMap::new())
    }

    /// Notes that the source no longer captures these wanted tables, so that no read will come.
    async fn note_uncaptured(&mut self, _tables: &[String], _round: &mut Round) -> Result<()> {
        Ok(())
    }

    /// Does the work that follows a commit, unless the task is stopping.
    async fn maintain(&mut self) -> Result<()> {
        Ok(())
    }

    /// Returns the longest time between two calls of [`Self::check`] between source transactions, if the
    /// commit policy's may be too long.
    fn check_interval(&self) -> Option<Duration> {
        None
    }

    /// Looks for changes that no record announces, such as a dropped table. Runs after each batch,
    /// and repeatedly while no record arrives.
    async fn check(&mut self, _round: &mut Round, _traffic: Traffic) -> Result<()> {
        Ok(())
    }

    /// Handles the error that ends the store, and returns the one to report.
    async fn fail(&mut self, error: ConnectorError) -> ConnectorError {
        error
    }
}

/// The result of a write after which the store can still commit.
#[derive(Debug)]
pub enum Written {
    /// Every entry was written, or skipped under `errors.tolerance`.
    All,
    /// The store has stopped the table of the entry at this index, and has written only the earlier
    /// entries. The others are offered again.
    Before(usize),
    /// An entry stops the task, and the batch was truncated before it. The earlier entries still
    /// commit, unless they end within a source transaction.
    Until(ConnectorError),
}

/// The flow of records at the time of [`TableStore::check`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic {
    /// A batch has just been written, or tables are catching up.
    Busy,
    /// No record has arrived for a while, and part of a source transaction waits in memory.
    Waiting,
    /// No record has arrived for a while, and all records have been written.
    CaughtUp,
}
