//! Writes the records of one snapshot step, and stores the job's progress.

use std::sync::Arc;

use highwater_cdc::repair::Repair;
use highwater_cdc::schema::{CHANGES_REPLACED, MERGED_HEADER};
use highwater_cdc::source::{
    Cleanup, Ending, NoRow, SourceRow, Stamp, TableRead, after_last_row, before_first_row,
};
use highwater_cdc::{Cell, Op, ReadReason, SnapshotMark};
use highwater_connector::{Position, SourceRecord};

use crate::binlog::rows::Field;
use crate::error::Result;
use crate::offset::Location;
use crate::output::{SourceBlock, Table};
use crate::schema::Layout;
use crate::source::Context;
use crate::tracking::{Began, Intent, Job, Reach, forget_cascades, next_point, table_read};

/// A writer for the records of one snapshot step, such as one chunk of rows. All these records
/// share one source position.
pub(super) struct Batch {
    table: Table,
    location: Location,
    stamp: Stamp,
    position: Arc<dyn Position>,
    read: TableRead,
    /// The request, if the job is for one destination.
    repair: Option<Repair>,
    /// The snapshot job with this batch's progress applied. It is saved when the batch ends.
    pub(super) job: Job,
    /// Whether the output transaction may be committed partway through this batch.
    ///
    /// It is false for a chunk, because a partly written chunk can be recovered after a restart
    /// only if the output is a trail.
    pub(super) may_split: bool,
}

impl Batch {
    /// Starts writing a batch of snapshot records. First stores an `Intent`, so that a restart can
    /// detect an interrupted batch.
    ///
    /// From now on, binlog changes are delivered for the keys within `reach`. The first batch of a
    /// snapshot also writes the record that marks the snapshot's start.
    pub(super) async fn begin(
        cx: &mut Context,
        location: &Location,
        table: Table,
        reach: Reach,
    ) -> Result<Self> {
        report_gap(cx, location, &table)?;
        let point = note_intent(cx, location, &table, reach);
        cx.checkpoint().await?;
        Self::open(cx, location, table, point)
    }

    /// Starts writing the batch whose intent is stored, and has the position `point`.
    pub(super) fn open(
        cx: &mut Context,
        location: &Location,
        table: Table,
        point: String,
    ) -> Result<Self> {
        let generation = cx.output.generation();
        let job = cx.jobs.job(&table.name).cloned().unwrap_or_default();
        let read = table_read(&job, cx.shared(), has_key(&table));
        let location = location.clone();
        let stamp = Stamp::new(point.clone());
        let position = cx.position();
        let repair = Repair::of_job(&job);
        let mut batch =
            Self { table, location, stamp, position, read, repair, job, may_split: false };
        if batch.job.cursor.began.is_none() {
            // The search for vanished keys would remove a row that an earlier reading delivered.
            if !batch.job.is_first || batch.job.cursor.is_repeat {
                cx.output.delivered.clear();
            }
            batch.job.cursor.began = Some(Began { point, generation });
            batch.clean_up(cx, before_first_row(cx.shared(), read))?;
            batch.remove_extra_rows(cx)?;
        }
        Ok(batch)
    }

    /// Writes one snapshot row. For the table's final row, `last` gives the marker that flags the
    /// record as final.
    pub(super) async fn row(
        &mut self,
        cx: &mut Context,
        layout: &Layout,
        row: &[Field<'_>],
        last: Option<SnapshotMark>,
    ) -> Result<()> {
        self.job.rows += 1;
        let image = self.table.image(layout, row, Cell::Unavailable);
        // A row that was delivered before a restart is not repeated, but keeps its index.
        if cx.output.take_delivered(&self.table.schema, image) {
            self.stamp.index += 1;
        } else {
            let mark = cx.jobs.row_mark(&self.job, self.job.rows, last);
            self.record(cx, Op::Read(image), mark, self.may_split)?;
        }
        if cx.is_full() {
            cx.send_first(cx.output.records.len()).await?;
            cx.show_activity(format!("snapshot of {}: {} rows", self.table.name, self.job.rows));
        }
        Ok(())
    }

    /// Ends the batch and saves the snapshot job's progress. If `is_last` is true, the job is
    /// completed too, unless tombstones must still be written.
    pub(super) fn end(self, cx: &mut Context, is_last: bool) -> Result<()> {
        let position = Arc::clone(&self.position);
        self.end_unsaved(cx, is_last)?;
        cx.save_state_at(&position);
        cx.end_batch();
        Ok(())
    }

    /// Does [`Self::end`], but leaves it to the caller to save the state.
    pub(super) fn end_unsaved(mut self, cx: &mut Context, is_last: bool) -> Result<()> {
        let cleanup = after_last_row(cx.shared(), self.read);
        if is_last {
            self.clean_up(cx, cleanup)?;
        }

        let Self { table: Table { name, .. }, mut job, read, .. } = self;
        (job.cursor.intent, job.cursor.is_read) = (None, is_last);
        cx.jobs.change_job(&name, |stored| *stored = job);
        if is_last && read.repeats_rows(cx.shared()) {
            cx.warnings.raise_repeated_rows(&name);
        }
        if is_last && read.keeps_vanished_rows(cx.shared()) {
            cx.warnings.raise_vanished_rows(&name);
        }
        if is_last && cleanup != Cleanup::Tombstones {
            cx.jobs.end(&name, Ending::Completed, None);
        }
        Ok(())
    }

    /// Writes the record, if `cleanup` requires one, that tells consumers to discard rows which are
    /// not in this snapshot (rule R2).
    fn clean_up(&mut self, cx: &mut Context, cleanup: Cleanup) -> Result<()> {
        let point = self.job.cursor.began.clone().map(|began| began.point).unwrap_or_default();
        let mark = self.job.mark();
        let Some(op) = cleanup.op(&point) else { return Ok(()) };
        self.record(cx, op, mark, false)?;

        if let Some(record) = cx.output.records.last_mut()
            && cleanup != Cleanup::Truncate
        {
            ReadReason::of_job(&self.job).attach(record);
        }
        Ok(())
    }

    /// Writes a removal for each key that the repair request lists.
    fn remove_extra_rows(&mut self, cx: &mut Context) -> Result<()> {
        let Some(repair) = &self.repair else { return Ok(()) };
        let from = cx.output.records.len();
        for key in &repair.removals {
            let origin = self.stamp.origin(self.job.mark());
            let source = SourceBlock::at(&self.location);
            cx.output.removal(&self.table.schema, (repair, key), origin, source, &self.position)?;
        }
        self.finish_records(&mut cx.output.records[from..], false);
        Ok(())
    }

    /// Sets the records' commit boundary flag, and addresses them to the repair's sink, if there is one.
    fn finish_records(&self, records: &mut [SourceRecord], is_boundary: bool) {
        for record in records {
            record.boundary = is_boundary;
            if let Some(repair) = &self.repair {
                repair.address(record);
            }
        }
    }

    fn record<R: SourceRow>(
        &mut self,
        cx: &mut Context,
        op: Op<'_, R>,
        mark: SnapshotMark,
        is_boundary: bool,
    ) -> Result<()> {
        let origin = self.stamp.origin(mark);
        let source = SourceBlock::at(&self.location);
        let from = cx.output.records.len();
        // The header reports that the snapshot's rows replace skipped changes. It goes on the end mark, or
        // on every record if there is none.
        let has_merged_header = self.job.cursor.has_merged
            && (matches!(op, Op::SnapshotEnd(_))
                || after_last_row(cx.shared(), self.read) != Cleanup::EndMark);
        cx.output.change(&self.table.schema, op, origin, source, |_| Arc::clone(&self.position))?;
        if let Some(record) = cx.output.records[from..].last_mut().filter(|_| has_merged_header) {
            record.headers.push((MERGED_HEADER, "1".into()));
        }
        self.finish_records(&mut cx.output.records[from..], is_boundary);
        Ok(())
    }
}

fn has_key(table: &Table) -> bool {
    table.schema.key_columns().next().is_some()
}

/// Allocates the position of a batch, and notes it in the job together with the new `reach`. The
/// caller must store the job before it opens the batch.
pub(super) fn note_intent(
    cx: &mut Context,
    location: &Location,
    table: &Table,
    reach: Reach,
) -> String {
    let point = next_point(cx, location);
    let generation = cx.output.generation();
    cx.jobs.change_job(&table.name, |job| {
        let reach = std::mem::replace(&mut job.cursor.reach, reach);
        job.cursor.intent = Some(Intent { point: point.clone(), generation, reach });
    });

    let job = cx.jobs.job(&table.name).cloned().unwrap_or_default();
    let read = table_read(&job, cx.shared(), has_key(table));
    // A snapshot that replaces all rows also repairs the effects of earlier foreign key actions.
    let replaces = !job.is_baseline() && before_first_row(cx.shared(), read) == Cleanup::BeginMark;
    if replaces && job.cursor.began.is_none() {
        forget_cascades(cx, &table.name);
    }
    point
}

/// Writes a gap record before the first snapshot of a table that was delivered before. The record
/// has a point of its own, because a restart counts a batch's rows by their index.
fn report_gap(cx: &mut Context, location: &Location, table: &Table) -> Result<()> {
    let is_due = |job: &Job| job.is_first && job.cursor.is_returning && job.cursor.began.is_none();
    let is_unattended = cx.settings.recovers || cx.shared().snapshot.may_start_over();
    let is_reported = (is_unattended || cx.settings.follows_loss) && !cx.shared().is_per_table;
    if !is_reported || !cx.jobs.job(&table.name).is_some_and(is_due) {
        return Ok(());
    }
    let what = format!("a snapshot replaces the changes of {} that were not read", table.name);
    let op: Op<'_, NoRow> = Op::Gap { code: CHANGES_REPLACED, what: &what };
    let mut stamp = Stamp::new(next_point(cx, location));
    let position = cx.position();
    let origin = stamp.origin(SnapshotMark::True);
    let source = SourceBlock::at(location);
    cx.output.change(&table.schema, op, origin, source, |_| Arc::clone(&position))
}
