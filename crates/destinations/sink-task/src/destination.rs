//! The part of a sink that writes and commits.

use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::ConnectorError;

use crate::{Entry, Result, Round};

/// The writer of a target whose checkpoints this task has claimed.
///
/// Calls come one at a time, and must not block the runtime. Any error ends the destination. It can
/// also be dropped during a call, and must then lose whatever it has not committed.
#[async_trait]
pub trait Destination: Send + 'static {
    /// The reader's item.
    type Item: Send + Sync + 'static;

    /// Returns true if a source transaction must not be split into batches after this entry.
    fn needs_next(_entry: &Entry<Self::Item>) -> bool {
        false
    }

    /// Loads what the previous owner left in the target. Runs before the first batch.
    async fn recover(&mut self) -> Result<()> {
        Ok(())
    }

    /// Prepares the target for a batch. Returns the number of entries to write now, which is at
    /// least one. The others are offered again.
    async fn prepare(
        &mut self,
        batch: &mut [Entry<Self::Item>],
        _round: &mut Round,
    ) -> Result<usize> {
        Ok(batch.len())
    }

    /// Writes a batch that the target's readers cannot see before [`Self::commit`]. On return,
    /// `batch` must hold exactly the entries that were written, because the checkpoints pass them.
    async fn write(
        &mut self,
        batch: &mut Vec<Entry<Self::Item>>,
        round: &mut Round,
    ) -> Result<Written>;

    /// Makes the written batches durable, together with [`Round::checkpoints`]. Must fail if another
    /// task has claimed one of the partitions.
    async fn commit(&mut self, round: &Round) -> Result<()>;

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

    /// Handles the error that ends the destination, and returns the one to report.
    async fn fail(&mut self, error: ConnectorError) -> ConnectorError {
        error
    }
}

/// The result of a write after which the destination can still commit.
#[derive(Debug)]
pub enum Written {
    /// Every entry was written, or skipped under `errors.tolerance`.
    All,
    /// An entry stops the task, and the batch was truncated before it. The earlier entries still
    /// commit, unless they end within a source transaction.
    Until(ConnectorError),
}

/// The flow of records at the time of [`Destination::check`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Traffic {
    /// A batch has just been written.
    Busy,
    /// No record has arrived for a while, and part of a source transaction waits in memory.
    Waiting,
    /// No record has arrived for a while, and all records have been written.
    CaughtUp,
}
