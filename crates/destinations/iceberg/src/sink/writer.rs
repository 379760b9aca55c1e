//! Writes batches to the lake, and commits it. Every call blocks.

use std::collections::BTreeMap;
use std::time::Duration;

use highwater_cdc::batch::{TableChange, TableEvent};
use highwater_cdc::direct::note_progress;
use highwater_connector::{ConnectorError, LogRecord};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::{BadRecord, Entry, TakenOffer, TrailItem, Written};

use super::apply::Applier;
use super::apply::direct::{Cancellation, LoadedCopy};
use super::apply::inquiry::BARRIER_WAIT;
use super::errors::{RECORD, Result, bad_record, concerns_table, not_a_trail, round_discarded};
use super::lake::{Lake, Positions};
use super::status::publish;

/// The result of writing a batch.
pub(super) struct BatchOutcome {
    /// The entries to which `written` refers.
    pub(super) entries: Vec<Entry<TrailItem>>,
    pub(super) written: Written,
    pub(super) has_snapshot_end: bool,
}

pub(super) struct Writer {
    applier: Applier,
    /// Whether this or an earlier writer has read a record in the current pass.
    has_begun: bool,
    /// Whether the topic is known to be a trail. If so, an unreadable record is only a bad record.
    is_trail: bool,
    /// The offset of the first record of the source transaction that is being written.
    transaction_from: Option<i64>,
    /// The highest timestamp of the records that were read.
    newest_timestamp: i64,
    /// The direct copy that the next commit completes.
    loaded: Option<LoadedCopy>,
}

/// Returns a function that reports progress to the task, and to a source that waits with an offer.
/// It fails if the task has stopped.
pub(super) fn step_reporter(lake: &Lake) -> impl Fn() -> Result<()> + Send + Sync + use<> {
    let reporter = lake.reporter.clone();
    let sink = lake.settings.connector.clone();
    move || {
        note_progress(&sink);
        reporter.step()
    }
}

impl Writer {
    pub(super) fn new(applier: Applier) -> Self {
        let applied = applier.lake.state.ledger.applied();
        publish(&applier.lake);
        Self {
            applier,
            has_begun: applied.next_offset.is_some(),
            is_trail: applied.marks.generation.is_some(),
            newest_timestamp: i64::MIN,
            transaction_from: None,
            loaded: None,
        }
    }

    pub(super) fn write(&mut self, mut entries: Vec<Entry<TrailItem>>) -> Result<BatchOutcome> {
        if let Some(first) = entries.first().filter(|_| !self.has_begun) {
            self.applier.lake.state.ledger.begin_at(first.record.offset);
            self.has_begun = true;
        }

        let mut has_snapshot_end = false;
        let mut written = Written::All;
        for (at, entry) in entries.iter().enumerate() {
            self.transaction_from.get_or_insert(entry.record.offset);
            written = self.apply(at, entry)?;
            match written {
                Written::All => {}
                Written::Before(_) => break,
                Written::Until(_) => {
                    entries.truncate(at);
                    break;
                }
            }

            self.transaction_from.take_if(|_| entry.is_boundary);
            has_snapshot_end |= matches!(&entry.item, Some(Ok(change)) if change.event() == TableEvent::SnapshotEnd);
            self.newest_timestamp = self.newest_timestamp.max(entry.record.timestamp);
        }

        self.applier.run_cascades()?;
        self.applier.lake.limit_memory()?;
        note_progress(&self.applier.lake.settings.connector);
        Ok(BatchOutcome { entries, written, has_snapshot_end })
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

    /// Applies the entry that has the index `at` in its batch.
    fn apply(&mut self, at: usize, entry: &Entry<TrailItem>) -> Result<Written> {
        let Entry { record, hw, item, .. } = entry;
        self.applier.lake.position = record.offset;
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
            && let written @ (Written::Before(_) | Written::Until(_)) =
                self.handle_failure(error, at, record, event)?
        {
            return Ok(written);
        }
        // The time of a snapshot's row says nothing about the other tables.
        if let Some(time) =
            hw.as_ref().filter(|hw| hw.lane.is_some()).and_then(|hw| hw.commit_time_us)
        {
            let lake = &mut self.applier.lake;
            let at_head =
                lake.state.ledger.source_time_us.filter(|_| lake.is_replayed(record.offset));
            lake.state.ledger.source_time_us = at_head.max(Some(time));
        }
        Ok(Written::All)
    }

    /// Handles a failed record by skipping it, by stopping its table, or else by ending the task.
    fn handle_failure(
        &mut self,
        error: ConnectorError,
        at: usize,
        record: &LogRecord,
        event: &TableChange,
    ) -> Result<Written> {
        let table = event.table_name();
        if error.code == RECORD {
            let Err(error) = self.applier.reject(record, table, error) else {
                return Ok(Written::All);
            };
            // A bad record changes no row, so the earlier ones can still commit.
            return match table {
                Some(table)
                    if self.applier.lake.settings.isolates_tables && concerns_table(&error) =>
                {
                    self.stop_at_record(table, record.offset, error).map(|()| Written::Before(at))
                }
                _ => Ok(Written::Until(error)),
            };
        }

        let Some(table) = table else { return Err(error) };
        self.applier.lake.close_table(table, error)?;
        if !self.applier.lake.set_aside.contains(table) {
            return Ok(Written::Before(at));
        }

        // The record can also concern other tables, through a rename or a foreign key.
        match self.applier.apply(record, event) {
            Err(error) if error.code != RECORD => Err(error),
            _ => Ok(Written::All),
        }
    }

    /// Stops a table before the source transaction of a bad record. Fails the round if that has earlier records.
    fn stop_at_record(&self, table: &str, offset: i64, error: ConnectorError) -> Result<()> {
        let Lake { reporter, settings, .. } = &self.applier.lake;
        let error = error.of(&settings.connector);
        let Some(since) = self.transaction_from.filter(|since| *since < offset) else {
            reporter.stop_table(table, Some(offset), error);
            return Ok(());
        };
        reporter.stop_table_since(table, since, offset, error);
        Err(round_discarded(table))
    }

    /// Returns the error with which a stopped table, or this record of it, would fail.
    pub(super) fn probe(
        &mut self,
        table: &str,
        entry: Option<&Entry<TrailItem>>,
    ) -> Option<ConnectorError> {
        let tested = match entry {
            Some(Entry { record, item: Some(Ok(event)), .. }) => {
                self.applier.test_record(record, event)
            }
            _ => self.applier.lake.test_table(table),
        };
        tested.err().map(|error| error.of(&self.applier.lake.settings.connector))
    }

    /// Records a gap at the last record that was read, or else at the table's position in `behind`.
    pub(super) fn note_gap(&mut self, table: &str, behind: BTreeMap<String, i64>) {
        let lake = &mut self.applier.lake;
        lake.behind = behind;
        lake.note_gap(table, lake.position_of(table));
    }

    pub(super) fn wanted_reads(&self) -> BTreeMap<String, Defect> {
        self.applier.wanted_reads()
    }

    pub(super) fn commit(
        &mut self,
        positions: Positions,
        omissions: Vec<(String, Option<String>)>,
    ) -> Result<()> {
        let stored = &mut self.applier.lake.state.ledger.omissions;
        for (id, text) in omissions {
            match text {
                Some(text) => stored.insert(id, text),
                None => stored.remove(&id),
            };
        }

        self.applier.lake.follow(&positions);
        self.applier.remove_late_rows()?;
        self.applier.compare_stamps(positions.next_offset());
        // A source that waits for this commit passes no barrier.
        let wait = if self.loaded.is_some() { Duration::ZERO } else { BARRIER_WAIT };
        // A barrier that is already pending may precede the last change.
        for _ in 0..2 {
            self.applier.consult_source(positions.next_offset(), wait);
        }

        let step = step_reporter(&self.applier.lake);
        self.applier.lake.commit(positions, self.newest_timestamp, &step)?;
        publish(&self.applier.lake);

        if let Some(loaded) = self.loaded.take() {
            loaded.conclude(&self.applier.lake);
        }
        Ok(())
    }

    pub(super) fn maintain(&mut self) -> Result<()> {
        self.applier.lake.reporter.maintaining();
        let step = step_reporter(&self.applier.lake);
        self.applier.lake.maintain(&step)?;
        publish(&self.applier.lake);
        Ok(())
    }

    /// Checks the target, and drops excluded columns. Returns true if a table needs a commit.
    pub(super) fn check(&mut self, positions: &Positions, has_caught_up: bool) -> Result<bool> {
        self.applier.lake.reporter.maintaining();
        self.applier.lake.follow(positions);
        self.applier.lake.check(positions.next_offset())?;
        let is_changed = self.applier.follow_descriptions(&positions.head.marks, has_caught_up)?;
        self.applier.lake.test_missing()?;
        Ok(is_changed)
    }

    /// Returns true if readers should get another version of a table, or the status a warning, even
    /// without a new record.
    pub(super) fn needs_commit(&mut self, positions: &Positions) -> bool {
        let next_offset = positions.next_offset();
        let has_withheld = self.applier.withholds_warnings();
        self.applier.lake.follow(positions);
        self.applier.consult_source(next_offset, Duration::ZERO);

        let lake = &self.applier.lake;
        let has_outdated_table =
            lake.tables().any(|(_, mirror, entry)| mirror.is_outdated(entry, next_offset));
        let has_warning = has_withheld && lake.has_passed_barrier;
        has_outdated_table || has_warning || lake.state.is_outdated()
    }

    pub(super) fn fail(&mut self, error: &ConnectorError) {
        self.applier.lake.reclaim(error);
    }
}
