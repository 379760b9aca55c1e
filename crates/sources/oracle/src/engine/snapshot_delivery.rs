//! Delivers the rows that a snapshot has read. Each chunk of rows is held back until the redo has
//! been mined up to the SCN at which the chunk was read.

use std::sync::Arc;

use highwater_cdc::ReadReason;
use highwater_cdc::snapshot::{Progress, RowProgress, SnapshotEdge, SnapshotMode, Step};
use highwater_cdc::source::Cleanup;
use highwater_connector::SourceOffset;

use super::output::RecordOutput;
use super::snapshot_reader::{Chunk, Snapshots};
use super::state::ChunkSpan;
use super::stream::now_ms;
use super::{Engine, RecordPosition, Stopped};
use crate::TableName;
use crate::delivery::{OpsEvent, OpsKind, SnapshotRow, SnapshotTable};
use crate::position::Position;
use crate::snapshot::repair;

/// The source position of a snapshot record, which marks the snapshot as delivered up to and
/// including that row.
#[derive(Debug)]
struct SnapshotRowPosition(Arc<Position>, RowProgress);

impl highwater_connector::Position for SnapshotRowPosition {
    fn offset(&self) -> SourceOffset {
        let mut position = Position::clone(&self.0);
        Arc::make_mut(&mut position.base).snapshot = Some(self.1.get().write());
        position.write()
    }
}

impl<O: RecordOutput> Engine<O> {
    /// Delivers each snapshot chunk whose read SCN has been reached by mining, and returns true if
    /// any chunk was delivered. In snapshot-only mode, chunks are delivered immediately.
    pub(super) fn deliver_due_chunks(&mut self) -> Result<bool, Stopped> {
        let is_streaming = self.settings.snapshot.mode != SnapshotMode::Only;
        let reached = is_streaming.then_some(self.stream.mined_to());
        let mut has_delivered = false;
        while let Some(chunk) = self.snapshots.reader.take_due(reached) {
            has_delivered = true;
            match self.schema.layouts.current(&chunk.context.table) {
                Some(version) if version.number == chunk.context.version => {
                    self.deliver_chunk(chunk)?
                }
                // A DDL changed the table after the read. The later chunks continue from this one,
                // so they are discarded too.
                _ => self.snapshots.reader.discard(),
            }
        }

        let progress = self.snapshots.progress();
        if progress.is_running() && self.next_table(progress).is_none() {
            self.stream.notify_progress(self.snapshots.progress(), "COMPLETED", Vec::new());
            self.end_snapshot("complete");
        }
        Ok(has_delivered)
    }

    fn deliver_chunk(&mut self, mut chunk: Chunk) -> Result<(), Stopped> {
        let mut details = vec![
            ("table", chunk.table.clone()),
            ("scn", chunk.until.previous().to_string()),
            ("rows", chunk.row_count().to_string()),
            ("table_done", chunk.is_last.to_string()),
        ];
        details.extend(self.snapshots.request_detail());
        let rows = chunk.row_count();
        let is_baseline = self.snapshots.progress().is_baseline();
        let repair = repair::running(self.snapshots.progress());
        // A repair with a condition gets no begin and end marks, because they would make the sink
        // remove the rows that only the sink has.
        let has_marks = repair.as_ref().is_none_or(|repair| repair.condition.is_none());
        let span = ChunkSpan::of(&chunk);
        if !is_baseline {
            self.stale.note_reread(self.stream.offset_mut(), span);
            self.outdated.note_reread(&mut self.warnings, span);
        } else if has_marks {
            self.stale.note_baseline(self.stream.offset_mut(), span);
        }

        let reason = self.snapshots.read_reason(&chunk);
        let mut after = self.snapshots.progress().clone();
        chunk.advance(&mut after);
        // The second argument is true if this chunk ends the whole snapshot.
        let steps =
            chunk.steps(self.snapshots.progress().clone(), self.next_table(&after).is_none());
        let point = chunk.until.previous();
        let time_us = now_ms().saturating_mul(1_000);
        let layout = &chunk.context;
        let table = SnapshotTable { table: &layout.table, version: layout.version, point, time_us };
        let mut before_rows = None;
        let mut last_row = None;
        for step in steps {
            match step {
                Step::Advance(progress, Some(edge)) if has_marks => {
                    self.pass_edge(&table, edge, reason, progress, last_row.take())?;
                }
                Step::Advance(progress, _) => {
                    self.snapshots.change(self.stream.offset_mut(), |it| it.progress = progress)
                }
                Step::Row(row, index, mark, progress) => {
                    let base = before_rows
                        .get_or_insert_with(|| Arc::new(self.stream.progress().position().clone()));
                    let position: RecordPosition =
                        Arc::new(SnapshotRowPosition(Arc::clone(base), progress));
                    let columns = &layout.columns[..];
                    let row_id = Some(&*row.row_id);
                    let row = SnapshotRow { columns, values: row.values, row_id, mark };
                    let layouts = &self.schema.layouts;
                    let record =
                        self.stream.emit_snapshot_row((&table, row), index, layouts, &position)?;
                    if let Some((repair, record)) = repair.as_ref().zip(record) {
                        repair.address(record);
                    }
                    last_row = Some(position);
                    self.stream.flush_if_full()?;
                }
            }
        }

        // The snapshot report, which these events feed, describes the rows of all consumers.
        if is_baseline {
            return Ok(());
        }

        self.stream.emit_event(&OpsEvent::new(OpsKind::SnapshotChunkDone, details));
        self.notify_chunk(&layout.table, rows, chunk.is_last.then_some("SUCCEEDED"));
        Ok(())
    }

    /// Begins or ends the snapshot of a whole table. `progress` is the progress after that, and
    /// `last_row` is the position of the chunk's last row so far.
    fn pass_edge(
        &mut self,
        table: &SnapshotTable<'_>,
        (edge, index): (SnapshotEdge, u64),
        reason: ReadReason,
        progress: Progress,
        last_row: Option<RecordPosition>,
    ) -> Result<(), Stopped> {
        let cleanup = self.cleanup_at(table.table, edge);
        if edge == SnapshotEdge::Begin {
            if self.cleanup_at(table.table, SnapshotEdge::End) == Cleanup::Tombstones {
                self.cleanup.note_start(self.stream.offset_mut(), table);
            }
        } else if cleanup == Cleanup::Tombstones {
            let position = last_row.unwrap_or_else(|| self.stream.safe_position());
            self.cleanup.write_tombstones(
                &mut self.stream,
                &self.schema.layouts,
                table,
                &position,
            )?;
        }

        self.snapshots.change(self.stream.offset_mut(), |snapshots| snapshots.progress = progress);
        let layouts = &self.schema.layouts;
        let mark = self.stream.emit_snapshot_edge((table, edge), index, cleanup, layouts)?;
        let Some(mark) = mark else { return Ok(()) };
        reason.attach(mark);
        if self.snapshots.progress().is_baseline() {
            mark.headers.push((highwater_cdc::baseline::HEADER, "1".into()));
            repair::running(self.snapshots.progress()).inspect(|it| it.address(mark));
        }
        Ok(())
    }

    fn cleanup_at(&mut self, table: &TableName, edge: SnapshotEdge) -> Cleanup {
        self.cleanup.decide(
            self.snapshots.progress(),
            &self.schema.layouts,
            &mut self.warnings,
            table,
            edge,
        )
    }

    /// Marks the tables as stale that the running snapshot gives up after its begin mark or its
    /// TRUNCATE, which has voided their rows at consumers.
    pub(super) fn give_up_tables(&mut self, is_given_up: impl Fn(&str) -> bool) {
        let begun = self.snapshots.progress().named_tables();

        // `begun` maps a table to true if its read has begun.
        let voided = self
            .schema
            .captured()
            .filter(|version| self.cleanup.voids_rows(self.snapshots.progress(), version))
            .map(|version| &version.table)
            .filter(|table| {
                let name = table.to_string();
                begun.get(name.as_str()) == Some(&true)
                    && (self.snapshots.is_reading_whole(&name)
                        || self.snapshots.is_repairing_whole(&name))
                    && !self.schema.has_override(table)
                    && is_given_up(&name)
            });
        for table in Vec::from_iter(voided.cloned()) {
            self.stale.mark(self.stream.offset_mut(), &table);
        }
    }

    /// Stops the snapshot of a table, and reports the reason.
    /// The database's `error` may quote a row's value, so the event also has the reason without it.
    pub(super) fn skip_table(&mut self, table: &TableName, reason: &str, error: Option<String>) {
        if repair::running(self.snapshots.progress()).is_some() {
            self.give_up_tables(|name| name == table.to_string());
        }
        self.skip_with(table, reason, error, None);
    }

    /// Stops the snapshot of a table that no longer exists. Where renames and drops are followed,
    /// that is no failure: consumers lack nothing, and no snapshot could ever succeed.
    pub(super) fn skip_missing_table(&mut self, table: &TableName) {
        let detail = self.migrations.rereads.then(|| ("missing", "true".to_owned()));
        self.skip_with(table, "the table no longer exists", None, detail);
    }

    fn skip_with(
        &mut self,
        table: &TableName,
        reason: &str,
        error: Option<String>,
        detail: Option<(&'static str, String)>,
    ) {
        let why = error.map_or_else(|| reason.to_owned(), |error| format!("{reason}: {error}"));
        self.snapshots
            .change(self.stream.offset_mut(), |snapshots| snapshots.skip(&table.to_string()));
        if self.snapshots.progress().is_baseline() {
            tracing::warn!("the baseline of {table} failed: {why}");
            return self.snapshots.change(self.stream.offset_mut(), |snapshots| {
                snapshots.progress.last_baseline = None
            });
        }
        let mut details =
            vec![("table", table.to_string()), ("skipped", why), ("reason", reason.to_owned())];
        details.extend(self.snapshots.request_detail().into_iter().chain(detail));
        self.stream.emit_event(&OpsEvent::new(OpsKind::SnapshotComplete, details));
        self.notify_chunk(table, 0, Some("SQL_EXCEPTION"));
    }

    pub(super) fn end_snapshot(&mut self, outcome: &str) {
        self.snapshots.change(self.stream.offset_mut(), Snapshots::end);
        self.warnings.clear(super::debezium_signals::UNPAUSED, "");
        self.scans.end_snapshot();
        self.stream.end_snapshot(outcome);
    }
}
