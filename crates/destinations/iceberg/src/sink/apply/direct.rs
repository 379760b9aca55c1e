//! Takes a table's rows directly from its source; see [`highwater_cdc::direct`].
//!
//! The announcing record acts as a snapshot's begin mark, as all of its rows, and as its end mark.
//! No commit falls between them, so a table has either all of these rows or none. Only an empty
//! table is loaded, and so a failed load is undone by a truncate.
//!
//! The source gets its confirmation after the ledger has passed the record. So whenever a task reads
//! the record again, another offer or a snapshot follows, and the record can count as missed.

use std::borrow::Cow;
use std::sync::Arc;

use highwater_cdc::batch::{TableChange, TableVersion};
use highwater_cdc::direct::Rows;
use highwater_cdc::{CellReader, InvalidCells};
use highwater_connector::{ConnectorError, Dialect, LogRecord};
use highwater_sink_task::{Receipt, RowStream, Sequel, TableOffer, TakenOffer};
use tokio::sync::oneshot;

use super::{Applier, Change, Defect, Mirror, Result};
use crate::sink::errors::{RECORD, interrupted};
use crate::sink::lake::Lake;
use crate::sink::mirror::Cell;

const NOT_WRITTEN: &str = "the sink cannot write it at present";

/// Closes when the task no longer waits for a load.
pub(in crate::sink) type Cancellation = oneshot::Receiver<()>;

/// A table whose rows are written, and whose source waits for their commit.
pub(in crate::sink) struct LoadedCopy {
    table: String,
    receipt: Receipt,
}

impl LoadedCopy {
    /// Confirms the copy after a commit. If that has left out the table, the source sees an
    /// interruption instead.
    pub(in crate::sink) fn conclude(self, lake: &Lake) {
        if lake.mirrors.contains_key(&self.table) {
            self.receipt.confirm();
        }
    }
}

enum OfferEnd {
    Loaded(Receipt),
    Refused(Sequel),
}

enum LoadFailure {
    /// The rows must be delivered through the trail instead, for the given reason.
    NeedsTrail(String),
    /// The table or the task cannot continue.
    Sink(ConnectorError),
}

impl LoadFailure {
    fn needs_trail(reason: &str) -> Self {
        Self::NeedsTrail(reason.to_owned())
    }
}

impl From<ConnectorError> for LoadFailure {
    fn from(error: ConnectorError) -> Self {
        // The error's text can contain a row's key, and only the trail can skip or identify the row.
        if error.code == RECORD {
            return Self::needs_trail("the sink cannot store one of its rows");
        }
        Self::Sink(error)
    }
}

impl From<crate::error::Error> for LoadFailure {
    fn from(error: crate::error::Error) -> Self {
        Self::Sink(error.into())
    }
}

impl From<InvalidCells> for LoadFailure {
    fn from(invalid: InvalidCells) -> Self {
        Self::NeedsTrail(invalid.to_string())
    }
}

/// A load that has begun.
struct DirectLoad {
    layout: Arc<TableVersion>,
    /// The layout's column for each cell of a row.
    columns: Vec<usize>,
    /// The ledger's running snapshot before the load.
    earlier_snapshot: Option<i64>,
    /// The table's number of converted values before the load.
    earlier_converted: u64,
}

impl DirectLoad {
    /// Writes a batch, and returns the number of its rows.
    fn write(&self, mirror: &mut Mirror, batch: &[u8]) -> Result<u64, LoadFailure> {
        let mut reader = CellReader::new(batch, self.columns.len())?;
        let mut cells: Vec<Cell<'_>> = vec![Cell::Missing; self.layout.names.len()];
        let mut count = 0;

        while reader.next_row::<Cow<'_, str>, String>(|at, cell| cells[self.columns[at]] = cell)? {
            mirror.load_row(&self.layout, &cells)?;
            count += 1;
        }
        Ok(count)
    }
}

impl Applier {
    /// Acts on the offer that `record` announces. Returns the copy that the next commit completes.
    pub(in crate::sink) fn copy_directly(
        &mut self,
        record: &LogRecord,
        event: &TableChange,
        offer: TakenOffer,
        cancellation: Cancellation,
    ) -> Result<Option<LoadedCopy>> {
        // `apply` has handled a record that names no table.
        let Some(table) = event.table_name() else { return Ok(None) };
        let change = Change { record, event, table };

        let end = match offer {
            TakenOffer::Unwanted => return Ok(None),
            TakenOffer::Closed(sequel) => OfferEnd::Refused(sequel),
            TakenOffer::Open(offer) => self.take_offer(change, offer, cancellation)?,
        };
        match end {
            OfferEnd::Loaded(receipt) => Ok(Some(LoadedCopy { table: table.to_owned(), receipt })),
            OfferEnd::Refused(Sequel::Snapshot) => Ok(None),
            // The offer has passed while the table waited.
            OfferEnd::Refused(Sequel::Missed) if self.lake.is_replayed(record.offset) => {
                self.lake.note_gap(table, record.offset);
                Ok(None)
            }
            OfferEnd::Refused(Sequel::Missed) => {
                self.lake.state.ledger.entry(table).note(Defect::SkippedChange, record.offset);
                Ok(None)
            }
        }
    }

    fn take_offer(
        &mut self,
        change: Change<'_>,
        offer: TableOffer,
        cancellation: Cancellation,
    ) -> Result<OfferEnd> {
        let load = match self.begin_load(change, offer.cell_names()) {
            Ok(load) => load,
            Err(failure) => {
                let reason = self.reason_for_trail(change.table, failure)?;
                return Ok(OfferEnd::Refused(offer.decline(reason)));
            }
        };

        let (rows, receipt) = offer.accept_cells();
        let loaded = self.load_rows(change.table, &load, rows, cancellation);
        let Err(failure) = loaded.and_then(|count| self.end_load(change, &load, count)) else {
            return Ok(OfferEnd::Loaded(receipt));
        };

        let reason = self.reason_for_trail(change.table, failure)?;
        self.undo_load(change, &load).or_else(|error| self.lake.stop_table(change.table, error))?;
        Ok(OfferEnd::Refused(receipt.reject(reason)))
    }

    /// Returns the reason for falling back to the trail. A sink error also stops the table, or else is
    /// returned to end the task.
    fn reason_for_trail(&mut self, table: &str, failure: LoadFailure) -> Result<String> {
        match failure {
            LoadFailure::NeedsTrail(reason) => Ok(reason),
            LoadFailure::Sink(error) => {
                self.lake.close_table(table, error)?;
                Ok(NOT_WRITTEN.to_owned())
            }
        }
    }

    /// Returns the reason why a table cannot be loaded, regardless of the rows in its copy.
    fn obstacle_to_load(&self, table: &str) -> Option<&'static str> {
        if self.lake.settings.is_history {
            Some("each row of a history needs an offset of its own")
        } else if self.lake.rebuilds.is_requested(table) {
            Some("its copy is being rebuilt")
        } else if self.lake.has_passed_on(table) {
            Some("its copy belongs to a renamed table")
        } else {
            None
        }
    }

    fn written_mirror(&mut self, table: &str) -> Result<&mut Mirror, LoadFailure> {
        self.lake.mirrors.get_mut(table).ok_or_else(|| LoadFailure::needs_trail(NOT_WRITTEN))
    }

    /// Opens or creates the table, and begins its snapshot if it is empty.
    fn begin_load(
        &mut self,
        change: Change<'_>,
        cell_names: &[String],
    ) -> Result<DirectLoad, LoadFailure> {
        if let Some(reason) = self.obstacle_to_load(change.table) {
            return Err(LoadFailure::needs_trail(reason));
        }

        self.open_for_mark(change)?;
        let mirror = self.written_mirror(change.table)?;
        mirror.writer.flush()?;
        if !mirror.checkpoint.is_copying {
            mirror.writer.refresh()?;
        }
        if mirror.writer.has_rows() {
            return Err(LoadFailure::needs_trail("its copy already has rows"));
        }

        let layout = self.layout_of_row(change)?;
        let column_of = |name: &String| layout.names.iter().position(|own| own == name);
        let columns: Option<Vec<_>> = cell_names.iter().map(column_of).collect();
        let columns =
            columns.ok_or_else(|| LoadFailure::needs_trail("its description lacks a column"))?;
        if self.admit(change, None)?.is_none() {
            return Err(LoadFailure::needs_trail(NOT_WRITTEN));
        }

        let earlier_snapshot = self.lake.state.ledger.entry(change.table).snapshot_from;
        self.begin_snapshot(change)?;
        self.admit(change, Some(&layout))?;
        let mirror = self.written_mirror(change.table)?;
        mirror.writer.begin_load();

        let earlier_converted = mirror.counts.converted;
        Ok(DirectLoad { layout, columns, earlier_snapshot, earlier_converted })
    }

    /// Writes all rows, and returns their number.
    fn load_rows(
        &mut self,
        table: &str,
        load: &DirectLoad,
        mut rows: RowStream,
        mut cancellation: Cancellation,
    ) -> Result<u64, LoadFailure> {
        let mut count = 0;
        loop {
            let next = self.runtime.block_on(async {
                tokio::select! {
                    biased;
                    _ = &mut cancellation => Err(interrupted("the task has stopped")),
                    next = rows.next() => Ok(next),
                }
            })?;
            let Rows::Batch(batch) = next.map_err(LoadFailure::NeedsTrail)? else {
                return Ok(count);
            };

            count += load.write(self.written_mirror(table)?, &batch)?;
            self.lake.limit_memory()?;
            self.lake.reporter.step()?;
        }
    }

    fn end_load(
        &mut self,
        change: Change<'_>,
        load: &DirectLoad,
        count: u64,
    ) -> Result<(), LoadFailure> {
        // A key from the source's settings need not be unique. The trail's order then decides.
        if !self.written_mirror(change.table)?.writer.end_load()? {
            return Err(LoadFailure::needs_trail("two of its rows have the same key"));
        }

        self.end_snapshot(change)?;
        self.lake.counts.rows += count;
        self.lake.state.ledger.last_direct_copy = Some(change.record.offset);

        // Other sources read the rows at different times. They are consistent only with the changes
        // that follow the record, and a barrier is after those.
        if load.layout.dialect != Some(Dialect::Postgres) {
            self.hold_until_checked(change)?;
        }
        Ok(())
    }

    /// Discards the loaded rows. The table stays incomplete until the source has read it again.
    fn undo_load(&mut self, change: Change<'_>, load: &DirectLoad) -> Result<()> {
        self.lake.state.ledger.entry(change.table).snapshot_from = load.earlier_snapshot;
        let Some(mirror) = self.lake.mirrors.get_mut(change.table) else { return Ok(()) };

        mirror.counts.converted = load.earlier_converted;
        mirror.empty_snapshot = None;
        mirror.hold_until_checked(change.record.offset);
        mirror.truncate()
    }
}
