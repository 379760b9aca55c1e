//! Reads the first snapshots of consecutive small tables in a few round trips.
//!
//! The queries of a group share a request, but not a transaction, so they lock one table at a time.
//! A table's rows are used only if the log shows no change to it from before the queries until
//! after them. They are then its rows at the connector's position. Any other table is read alone,
//! which merges its changes or reports its error.
//!
//! A *job* is the pending snapshot of one table. The *tracker* follows the tables' definitions and
//! changes in the binary log, and `catch_up` reads that log to its present end. A *direct copy*
//! sends a large table's rows to a sink without the trail. A *group* is the tables that are read
//! together, and a table that is read *alone* is read in chunks. A *checkpoint* waits until the
//! records so far are stored.

use bytes::Bytes;
use highwater_cdc::SnapshotMark;
use highwater_connector::{ConnectorError, RecordPath};
use highwater_database::mysql::ClientError;

use super::batch::{Batch, note_intent};
use super::direct::MIN_BYTES as MIN_DIRECT_COPY_BYTES;
use super::group::{GroupRows, may_join};
use super::query::{select, select_first, selected_row};
use crate::catalog::{large_tables, with_brief_wait};
use crate::error::Result;
use crate::name::TableName;
use crate::schema::Layout;
use crate::source::MySqlSource;
use crate::tracking::{ComparisonPoint, Job, Known, Reach, Tracker};

/// A table of a group.
struct SmallTable {
    name: TableName,
    layout: Layout,
    /// The job as it was before the query.
    job: Job,
    rows: Vec<Bytes>,
}

impl MySqlSource {
    /// Delivers the tables in `names`, up to the first that must be read alone.
    pub(super) async fn read_group(&mut self, names: &[TableName]) -> Result<()> {
        // Statistics can be far too low, so the queries below still limit each table's rows.
        let session = self.tracker.catalog.session().await?;
        let large = large_tables(session, &Vec::from_iter(names), MIN_DIRECT_COPY_BYTES).await?;
        if !large.is_empty() {
            for name in large {
                self.schedule.read_alone(name);
            }
            // The schedule chooses the next group without them.
            return Ok(());
        }

        let mut tables = self.check_group(names).await?;

        // From here on, the tracker removes from this set each table that an event of the log
        // affects.
        self.tracker.unchanged = tables.iter().map(|table| table.name.clone()).collect();
        // The queries must see all that was read from the log before them. `catch_up` then reads
        // all that they may have seen in addition.
        self.await_visibility().await?;
        let results = self.query_group(&tables).await?;
        self.catch_up().await?;

        // Only the tables before the first unusable one are delivered, so that none overtakes a
        // table that is read alone. The usable ones after it stay in the queue.
        let mut usable_tables = results.len();
        for (index, (table, rows)) in tables.iter_mut().zip(results).enumerate() {
            match rows {
                Some(rows) if self.is_unchanged(table) => table.rows = rows,
                _ => {
                    self.schedule.read_alone(&table.name);
                    usable_tables = usable_tables.min(index);
                }
            }
        }
        self.tracker.unchanged.clear();

        self.write_group(&tables[..usable_tables]).await
    }

    /// Compares the tables' definitions with the data dictionary, and returns the leading tables
    /// that can still be read together.
    async fn check_group(&mut self, names: &[TableName]) -> Result<Vec<SmallTable>> {
        self.catch_up().await?;
        let Self { cx, tracker, log, schedule, .. } = self;
        tracker.check_each(cx, &ComparisonPoint::current(&log.progress.at), names).await?;

        let mut tables = Vec::new();
        for name in names {
            let job = cx.jobs.job(name).filter(|job| may_join(cx, job)).cloned();
            // A definition is traced if the names and the order of its columns are verified.
            let definition = cx.state.tables().get(name).and_then(Known::traced).cloned();
            let Some((job, definition)) = job.zip(definition) else {
                schedule.read_alone(name);
                break;
            };
            // Query results need no storage types, which only the log's row events have.
            let layout = tracker.catalog.layout(definition, Vec::new()).await?;
            tables.push(SmallTable { name: name.clone(), layout, job, rows: Vec::new() });
        }
        Ok(tables)
    }

    /// Returns the rows of the leading tables, with `None` for one that is large or whose query has
    /// failed.
    async fn query_group(&mut self, tables: &[SmallTable]) -> Result<Vec<Option<Vec<Bytes>>>> {
        let Self { cx, tracker, .. } = self;
        let mut rows = GroupRows::new(tables.len(), cx.shared().chunk_rows);
        let session = tracker.catalog.session().await?;

        let mut queries = Vec::new();
        for SmallTable { name, layout: Layout { definition, .. }, .. } in tables {
            let all_rows =
                select(name, definition, &Tracker::newest_shape(cx, name, definition), None);
            let limited = select_first(all_rows, definition, rows.row_limit);
            queries.push(with_brief_wait(session.flavor, &limited));
        }

        // The outcome is the number of queries before the first that the server has rejected. It is
        // an error if the connection fails or `add` breaks.
        let outcome = session.each_of_all(&queries, &mut |index, row| rows.add(index, row)).await;
        // Closing the connection stops the queries whose rows are not wanted.
        if outcome.is_err() {
            tracker.catalog.close();
        }
        // After a failure, only the tables before that of the newest row are known to be complete.
        let completed = outcome.unwrap_or(rows.current);
        Ok(rows.finish(completed))
    }

    /// Returns true if a table's rows, job and definition are still as they were before its query.
    fn is_unchanged(&self, table: &SmallTable) -> bool {
        let definition = self.cx.state.tables().get(&table.name).and_then(Known::traced);
        self.tracker.unchanged.contains(&table.name)
            && self.cx.jobs.job(&table.name) == Some(&table.job)
            && definition == Some(&table.layout.definition)
    }

    /// Returns the table that has the last row of the whole initial snapshot, if it is among
    /// `tables`.
    async fn table_with_last_row<'a>(
        &mut self,
        tables: &'a [SmallTable],
    ) -> Result<Option<&'a TableName>> {
        let Some(last) = tables.iter().rev().find(|table| !table.rows.is_empty()) else {
            return Ok(None);
        };

        let names: Vec<_> = tables.iter().map(|table| &table.name).collect();
        if self.may_have_other_first_rows(&names).await? {
            return Ok(None);
        }
        Ok(Some(&last.name))
    }

    /// Writes the tables' rows, and saves the state in which their snapshots are complete.
    async fn write_group(&mut self, tables: &[SmallTable]) -> Result<()> {
        let last_of_snapshot = self.table_with_last_row(tables).await?;

        // Tables share a checkpoint only if the source encodes them into one trail itself
        // (`RecordPath::Direct`, which is unrelated to a direct copy). Only there can a restart
        // find out how far each of them was written.
        let settings = self.cx.shared();
        let shares_checkpoint =
            !settings.is_per_table && settings.options.path == RecordPath::Direct;
        let tables_per_checkpoint = if shares_checkpoint { tables.len().max(1) } else { 1 };
        for tables in tables.chunks(tables_per_checkpoint) {
            self.write_tables(tables, last_of_snapshot).await?;
            // The state has another topic, and must not overtake the rows. A new sink that found a
            // complete table without its begin and end marks in the trail would request it again.
            if shares_checkpoint {
                self.cx.checkpoint_records().await?;
            }
            self.cx.save_state();
            self.cx.end_batch();
        }
        Ok(())
    }

    /// Stores the intents of all `tables` with one checkpoint, and then writes their rows. The
    /// caller must save the state, in which the tables are now complete.
    ///
    /// An intent has the position of a table's rows. It tells a restart that they may be partly
    /// written.
    async fn write_tables(
        &mut self,
        tables: &[SmallTable],
        last_of_snapshot: Option<&TableName>,
    ) -> Result<()> {
        let Self { cx, tracker, log, .. } = self;
        let location = &log.progress.at;

        // A description can come with a record, whose position must precede those of all rows.
        let mut outputs = Vec::new();
        for table in tables {
            outputs
                .push(tracker.table_at(cx, location, &table.name, &table.layout.definition)?.table);
        }

        let mut intent_positions = Vec::new();
        for output in &outputs {
            // The rows take the trail instead of a direct copy, and all later changes are
            // delivered.
            cx.jobs.change_job(&output.name, |job| job.cursor.direct = None);
            intent_positions.push(note_intent(cx, location, output, Reach::All));
        }
        cx.checkpoint().await?;

        for ((table, output), point) in tables.iter().zip(outputs).zip(intent_positions) {
            let last_mark = match last_of_snapshot == Some(&table.name) {
                true => SnapshotMark::Last,
                false => SnapshotMark::LastOfTable,
            };
            let mut batch = Batch::open(cx, location, output, point)?;
            for (number, encoded) in (1..).zip(&table.rows) {
                let row = selected_row(&table.layout, encoded)
                    .map_err(|why| ConnectorError::from(ClientError::from(why)))?;
                let last = (number == table.rows.len()).then_some(last_mark);
                batch.row(cx, &table.layout, &row, last).await?;
            }
            let is_last_batch = true;
            batch.end_unsaved(cx, is_last_batch)?;
        }
        Ok(())
    }
}
