//! Writes batches to the lake, and commits it. Every call blocks.

use std::time::Duration;

use highwater_cdc::apply::Applied;
use highwater_cdc::batch::{TableChange, TableEvent};
use highwater_cdc::direct::note_progress;
use highwater_connector::{ConnectorError, LogRecord};
use highwater_sink_task::{BadRecord, Entry, Reporter, TakenOffer, TrailItem, Written};

use super::apply::Applier;
use super::apply::direct::{Cancellation, LoadedCopy};
use super::apply::inquiry::BARRIER_WAIT;
use super::errors::{RECORD, Result, bad_record, not_a_trail};
use super::status::publish;

/// The result of writing a batch.
pub(super) struct BatchOutcome {
    /// The entries that were written.
    pub(super) entries: Vec<Entry<TrailItem>>,
    pub(super) written: Written,
    pub(super) has_snapshot_end: bool,
}

pub(super) struct Writer {
    applier: Applier,
    reporter: Reporter,
    /// Whether this or an earlier writer has read a record in the current pass.
    has_begun: bool,
    /// Whether the topic is known to be a trail. If so, an unreadable record is only a bad record.
    is_trail: bool,
    /// Whether a commit has omitted a stopped table.
    is_partial: bool,
    /// The highest timestamp of the records that were read.
    newest_timestamp: i64,
    /// The direct copy that the next commit completes.
    loaded: Option<LoadedCopy>,
}

/// Returns a function that reports progress to the task, and to a source that waits with an offer.
/// It fails if the task has stopped.
pub(super) fn step_reporter(
    reporter: Reporter,
    sink: String,
) -> impl Fn() -> Result<()> + Send + Sync {
    move || {
        note_progress(&sink);
        reporter.step()
    }
}

impl Writer {
    pub(super) fn new(applier: Applier, reporter: Reporter) -> Self {
        let applied = applier.lake.state.ledger.applied();
        publish(&applier.lake, &reporter);
        Self {
            applier,
            reporter,
            has_begun: applied.next_offset.is_some(),
            is_trail: applied.marks.generation.is_some(),
            newest_timestamp: i64::MIN,
            is_partial: false,
            loaded: None,
        }
    }

    pub(super) fn write(&mut self, mut entries: Vec<Entry<TrailItem>>) -> Result<BatchOutcome> {
        if let Some(first) = entries.first().filter(|_| !self.has_begun) {
            self.applier.lake.state.ledger.begin_at(first.record.offset);
            self.has_begun = true;
        }

        let mut has_snapshot_end = false;
        for (at, entry) in entries.iter().enumerate() {
            if let written @ Written::Until(_) = self.apply(entry)? {
                self.applier.run_cascades()?;
                entries.truncate(at);
                return Ok(BatchOutcome { entries, written, has_snapshot_end });
            }
            has_snapshot_end |= matches!(&entry.item, Some(Ok(change)) if change.event() == TableEvent::SnapshotEnd);
            self.newest_timestamp = self.newest_timestamp.max(entry.record.timestamp);
        }

        self.applier.run_cascades()?;
        self.applier.lake.limit_memory()?;
        note_progress(&self.applier.lake.settings.connector);
        Ok(BatchOutcome { entries, written: Written::All, has_snapshot_end })
    }

    /// Acts on the offer that the last written record announces. Returns true if its source now waits
    /// for a commit.
    pub(super) fn copy_directly(
        &mut self,
        entry: &Entry<TrailItem>,
        offer: TakenOffer,
        cancellation: Cancellation,
    ) -> Result<bool> {
        self.loaded = match &entry.item {
            Some(Ok(event)) => {
                self.applier.copy_directly(&entry.record, event, offer, cancellation)?
            }
            // `apply` has reported a bad record.
            _ => None,
        };
        Ok(self.loaded.is_some())
    }

    fn apply(&mut self, Entry { record, hw, item, .. }: &Entry<TrailItem>) -> Result<Written> {
        let event = match item {
            None => return Ok(Written::All),
            Some(Ok(event)) if event.has_source_text() => event,
            Some(Err(BadRecord::Unreadable(reason))) if self.is_trail => {
                self.applier.reject(record, None, bad_record(reason))?;
                return Ok(Written::All);
            }
            Some(_) => {
                let LogRecord { from, offset, .. } = record;
                return Err(not_a_trail(format!(
                    "the record at offset {offset} of {from} is not a trail record in the default format"
                )));
            }
        };

        self.is_trail = true;
        if let Err(error) = self.applier.apply(record, event)
            && let written @ Written::Until(_) = self.handle_failure(error, record, event)?
        {
            return Ok(written);
        }
        // The time of a snapshot's row says nothing about the other tables.
        if let Some(time) =
            hw.as_ref().filter(|hw| hw.lane.is_some()).and_then(|hw| hw.commit_time_us)
        {
            self.applier.lake.state.ledger.source_time_us = Some(time);
        }
        Ok(Written::All)
    }

    /// Handles a failed record by skipping it, by stopping its table, or else by ending the task.
    fn handle_failure(
        &mut self,
        mut error: ConnectorError,
        record: &LogRecord,
        event: &TableChange,
    ) -> Result<Written> {
        let table = event.table_name();
        if error.code == RECORD {
            let Err(rejection) = self.applier.reject(record, table, error) else {
                return Ok(Written::All);
            };
            if table.is_none() || !self.applier.lake.settings.isolates_tables {
                // A bad record changes no row, so the earlier ones can still commit.
                return Ok(Written::Until(rejection));
            }
            error = rejection;
        }

        let Some(table) = table else { return Err(error) };

        self.applier.lake.stop_table(table, error)?;
        // The record can also concern other tables, through a rename or a foreign key.
        match self.applier.apply(record, event) {
            Err(error) if error.code != RECORD => Err(error),
            _ => Ok(Written::All),
        }
    }

    pub(super) fn commit(
        &mut self,
        applied: &Applied,
        omissions: Vec<(String, Option<String>)>,
    ) -> Result<()> {
        let stored = &mut self.applier.lake.state.ledger.omissions;
        for (table, text) in omissions {
            match text {
                Some(text) => stored.insert(table, text),
                None => stored.remove(&table),
            };
        }

        let departed = self.reporter.departed_tables();
        if !self.is_partial {
            self.applier.lake.release_departed(&departed, applied.next_offset.unwrap_or(0) - 1);
        }

        self.applier.remove_late_rows()?;
        self.applier.compare_stamps(applied.next_offset.unwrap_or(0));
        // A source that waits for this commit passes no barrier.
        let wait = if self.loaded.is_some() { Duration::ZERO } else { BARRIER_WAIT };
        // A barrier that is already pending may precede the last change.
        for _ in 0..2 {
            self.applier.consult_source(applied.next_offset.unwrap_or(0), wait, &departed)?;
        }

        let sink = self.applier.lake.settings.connector.clone();
        let step = step_reporter(self.reporter.clone(), sink);
        self.applier.lake.commit(applied, self.newest_timestamp, &step)?;
        if !self.applier.lake.stopped.is_empty() {
            self.reporter.stop_confirming();
            self.is_partial = true;
        }
        publish(&self.applier.lake, &self.reporter);

        if let Some(loaded) = self.loaded.take() {
            loaded.conclude(&self.applier.lake);
        }
        Ok(())
    }

    pub(super) fn maintain(&mut self) -> Result<()> {
        self.reporter.maintaining();
        let sink = self.applier.lake.settings.connector.clone();
        let step = step_reporter(self.reporter.clone(), sink);
        self.applier.lake.maintain(&step)?;
        publish(&self.applier.lake, &self.reporter);
        Ok(())
    }

    /// Checks the target, and drops excluded columns. Returns true if a table needs a commit.
    pub(super) fn check(&mut self, applied: &Applied, has_caught_up: bool) -> Result<bool> {
        self.reporter.maintaining();
        self.applier.lake.check(applied.next_offset.unwrap_or(0))?;
        let is_changed = self.applier.follow_descriptions(&applied.marks, has_caught_up)?;
        self.applier.lake.test_stopped(applied.next_offset.unwrap_or(0), has_caught_up)?;
        self.applier.lake.test_missing()?;
        Ok(is_changed)
    }

    /// Returns true if readers should get another version of a table, or the status a warning, even
    /// without a new record.
    pub(super) fn needs_commit(&mut self, next_offset: i64) -> Result<bool> {
        let has_withheld = self.applier.withholds_warnings();
        self.applier.consult_source(
            next_offset,
            Duration::ZERO,
            &self.reporter.departed_tables(),
        )?;

        let lake = &self.applier.lake;
        let has_outdated_table =
            lake.tables().any(|(_, mirror, entry)| mirror.is_outdated(entry, next_offset));
        let has_warning = has_withheld && lake.has_passed_barrier;
        Ok(has_outdated_table || has_warning || lake.state.is_outdated())
    }

    pub(super) fn fail(&mut self, error: &ConnectorError) {
        self.applier.lake.reclaim(error);
    }
}
