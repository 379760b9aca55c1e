//! The running snapshot, and the order in which the waiting ones begin.
//!
//! One snapshot runs at a time, and reads its tables in *chunks* of rows. The others wait in the
//! offset, and begin in this order:
//! 1. The *pending* tables, which are read whole, together, and for all consumers.
//! 2. A queued *repair*, which reads one table for one sink.
//! 3. The other *queued* requests, unless a signal holds them.
//!
//! A *baseline* is a snapshot for new consumers only. It never waits; its sender asks again.

use std::sync::Arc;

use highwater_cdc::repair::Repair;
use highwater_cdc::schema::new_id;
use highwater_cdc::snapshot::{Pending, Refusal};
use highwater_cdc::{ReadReason, requested_reads};
use highwater_connector::name_parts;

use super::{OffsetFields, Schema};
use crate::engine::EngineSettings;
use crate::engine::signals::Outcome;
use crate::engine::snapshot_reader::{Chunk, ChunkLayout, Snapshots};
use crate::schema::LayoutVersion;
use crate::snapshot::SnapshotMode;
use crate::snapshot::repair::{self, repair_key};
use crate::upgrade;
use crate::{
    ColumnLayout, Scn, Session, SessionError, TableLayout, TableName, TableRead, TableRows,
};

/// Maximum number of queued snapshots. Each is stored in the offset.
pub(in crate::engine) const MAX_QUEUED: usize = 32;

/// Decides which snapshot runs, and keeps its progress in the offset.
pub(in crate::engine) struct SnapshotSchedule {
    settings: Arc<EngineSettings>,
    /// The progress, and the chunks that are read but not delivered.
    pub(in crate::engine) reader: Snapshots,
    /// A table whose DDL statement the engine expects to find in the redo, because the data
    /// dictionary already shows the table as altered. The statement must appear before the given
    /// SCN.
    pub(in crate::engine) awaited_ddl: Option<(Arc<TableName>, Scn)>,
}

impl SnapshotSchedule {
    pub(in crate::engine) fn new(
        settings: Arc<EngineSettings>,
        mut stored: highwater_cdc::snapshot::Progress,
    ) -> Self {
        upgrade::repair_reasons(&mut stored);
        let reader = Snapshots::new(settings.snapshot.clone(), stored);
        Self { settings, reader, awaited_ddl: None }
    }

    pub(in crate::engine) const fn progress(&self) -> &highwater_cdc::snapshot::Progress {
        &self.reader.progress
    }

    /// Changes the snapshot state and records the result in all later positions.
    pub(in crate::engine) fn change(
        &mut self,
        offset: &mut impl OffsetFields,
        change: impl FnOnce(&mut Snapshots),
    ) {
        change(&mut self.reader);
        offset.base().snapshot = Some(self.reader.progress.write());
    }

    /// Begins the next waiting snapshot, unless one is running.
    pub(in crate::engine) fn begin_pending(&mut self, offset: &mut impl OffsetFields) {
        let Pending(tables) = offset.pending_snapshots();
        if !tables.is_empty() && !self.reader.progress.is_running() {
            offset.base().snapshot_pending = None;
            self.change(offset, |it| it.progress.begin(Some(tables.into_iter().collect()), None));
        }

        // A signal that holds requested snapshots does not hold an operator's repair.
        let progress = &self.reader.progress;
        let has_repair = progress.queued.iter().any(|it| repair::of_request(&it.id).is_some());
        if has_repair && !progress.is_running() {
            self.change(offset, |it| repair::begin_queued(&mut it.progress));
        }

        let progress = &self.reader.progress;
        let base = &offset.position().base;
        if !progress.is_running() && !progress.queued.is_empty() && base.snapshots_held_by.is_none()
        {
            self.change(offset, |it| it.progress.begin_queued());
        }
    }

    /// Starts a baseline of the tables with these qualified names. Fails if another snapshot is
    /// running or due.
    pub(in crate::engine) fn begin_baseline(
        &mut self,
        offset: &mut impl OffsetFields,
        id: &str,
        names: &[String],
    ) -> Outcome {
        self.begin_pending(offset);
        let progress = &self.reader.progress;
        // A repeated request has the same id, so that it is read only once.
        let parts: Vec<&str> = names.iter().map(String::as_str).chain([id]).collect();
        let request = new_id(&parts);
        if self.settings.output.topics.are_per_table() {
            return Err(Refusal::Invalid("only a trail has baselines".to_owned()));
        }
        if progress.is_running() {
            return Err(Refusal::Rejected("another snapshot is running".to_owned()));
        }
        if progress.last_baseline.as_ref() == Some(&request) {
            return Ok("This baseline was already read.".to_owned());
        }

        let tables: Vec<String> = names.iter().map(|name| name_parts(name).join(".")).collect();
        let done = format!("A baseline of {} begins.", tables.join(", "));
        self.change(offset, |snapshots| snapshots.progress.begin_baseline(request, tables));
        Ok(done)
    }

    /// Queues a read of one table for one sink.
    pub(in crate::engine) fn queue_repair(
        &mut self,
        offset: &mut impl OffsetFields,
        repair: &Repair,
    ) -> Outcome {
        if self.settings.output.topics.are_per_table() {
            return Err(Refusal::Invalid("only a trail has repairs".to_owned()));
        }
        let new = repair::queued(repair)?;
        let queued = &self.reader.progress.queued;
        if !queued.contains(&new) {
            if queued.len() >= MAX_QUEUED {
                return Err(Refusal::Rejected(format!("at most {MAX_QUEUED} snapshots can wait")));
            }
            if new.condition.is_none() {
                let keys: Vec<_> = new.tables.iter().map(|it| repair_key(&new.id, it)).collect();
                self.note_request(offset, &repair.id, &keys);
            }
            self.change(offset, |snapshots| snapshots.progress.queued.push(new));
        }
        Ok(format!("A repair of {} for {} is queued.", repair.table, repair.sink))
    }

    /// Stores the reason for a request. Its tables share a queue with those that the source rereads
    /// automatically, but only a requested read may have an operator's consent to remove rows.
    /// Each of `keys` is a table's name, or else a `repair_key`.
    pub(in crate::engine) fn note_request(
        &mut self,
        offset: &mut impl OffsetFields,
        id: &str,
        keys: &[String],
    ) {
        let reasons = keys.iter().map(|key| (key.clone(), ReadReason::of_request(id)));
        self.change(offset, |it| requested_reads(&mut it.progress).extend(reasons));
    }

    /// Reads `columns` of a table's next chunk, as of the SCN before `until`. `ahead` is the
    /// progress after the chunks that are read but not delivered.
    pub(in crate::engine) fn fetch(
        &mut self,
        session: &mut dyn Session,
        schema: &Schema,
        version: &LayoutVersion,
        (layout, columns): (&TableLayout, Vec<ColumnLayout>),
        ahead: &highwater_cdc::snapshot::Progress,
        until: Scn,
    ) -> Result<Chunk, SessionError> {
        let table = &version.table;
        // The last key read (the frontier) is stored in offsets, which must not contain values of
        // hidden columns. An empty order reads the table in ROWID order instead.
        let mut order = layout.paging_key();
        if order
            .iter()
            .any(|it| !columns.contains(it) || schema.layouts.withholds(version, &it.name))
        {
            order.clear();
        }

        let order_names = order.iter().map(|column| column.name.clone()).collect();
        let version = version.number;
        let shared = Arc::new(table.clone());
        let context = ChunkLayout { table: shared, version, columns: columns.clone() };
        let mut chunk = self.reader.plan(ahead, (table.to_string(), order_names), until, context);
        // Debezium's row filters apply only to the first snapshot, which has no list of tables.
        if !ahead.is_scoped() {
            chunk.condition = schema.with_override(table, chunk.condition.take());
        }

        let frontier = &chunk.after.clone().unwrap_or_default();
        let condition = chunk.condition.clone();
        let condition = condition.as_deref();
        // One more row shows that the chunk is not the table's last.
        let limit = chunk.max_rows().saturating_add(1);
        let read = TableRead {
            table,
            as_of: until.previous(),
            columns: &columns,
            large_max_bytes: self.settings.lobs.max_bytes,
            rows: TableRows::Behind { order: &order, frontier, condition, limit },
        };
        session.table_rows(&read, &mut |mut row| {
            let bytes = row.bytes();
            let frontier = std::mem::take(&mut row.frontier);
            chunk.push(row, frontier, bytes)
        })?;
        Ok(chunk)
    }

    /// Returns true while a snapshot makes progress: it is not paused, failing or waiting for a
    /// DDL.
    pub(in crate::engine) fn is_reading_chunks(&self) -> bool {
        self.reader.is_active() && !self.reader.is_failing() && self.awaited_ddl.is_none()
    }

    /// Returns true if the running snapshot has yet to finish a table, without a row condition and
    /// for all consumers.
    pub(in crate::engine) fn is_reading_whole(&self, name: &str) -> bool {
        let progress = &self.reader.progress;
        progress.wants(name) && !progress.is_baseline() && progress.condition().is_none()
    }

    /// Returns true if the running snapshot is a repair that has yet to replace all rows of a
    /// table.
    pub(in crate::engine) fn is_repairing_whole(&self, name: &str) -> bool {
        let progress = &self.reader.progress;
        repair::running(progress).is_some_and(|it| it.condition.is_none()) && progress.wants(name)
    }

    /// Returns the reason for the read that `chunk` is a part of. The last chunk uses up a
    /// request's reason, so that no later read has its consent (rule R15).
    pub(in crate::engine) fn read_reason(&mut self, chunk: &Chunk) -> ReadReason {
        let progress = &mut self.reader.progress;
        if progress.is_baseline() && repair::running(progress).is_none() {
            return ReadReason::Baseline;
        }
        // Only the first snapshot has no list of tables.
        if !progress.is_scoped() {
            return ReadReason::First;
        }
        if let Some(request) = progress.request() {
            return ReadReason::of_request(request);
        }
        if progress.condition().is_some() {
            return ReadReason::Change;
        }

        // This is a repair or a pending table, and neither has a request id in the progress. The
        // engine began the read itself, unless `note_request` has stored a reason.
        let key = match &progress.last_baseline {
            Some(request) if progress.is_baseline() => repair_key(request, &chunk.table),
            _ => chunk.table.clone(),
        };
        let requested = requested_reads(progress);
        let reason =
            if chunk.is_last { requested.remove(&key) } else { requested.get(&key).copied() };
        reason.unwrap_or(ReadReason::Change)
    }

    /// Returns the running request's id as a detail of an ops event.
    pub(in crate::engine) fn request_detail(&self) -> Option<(&'static str, String)> {
        self.reader.progress.request().map(|request| ("request", request.to_owned()))
    }

    /// Describes the snapshots that wait for a signal, if there are any.
    pub(in crate::engine) fn explain_held(&self, offset: &impl OffsetFields) -> Option<String> {
        let id = offset.position().base.snapshots_held_by.as_ref()?;
        (!self.reader.progress.queued.is_empty()).then(|| {
            format!("Signal {id:?} has paused the requested snapshots; send resume-snapshot.")
        })
    }

    /// Returns true if the DDL statement that altered a table may still be ahead in the redo. Used
    /// when the table's definition in the data dictionary differs from the definition in use.
    ///
    /// The first call for a table fixes the deadline after `until`, so that the wait ends although
    /// the database's SCN keeps rising.
    pub(in crate::engine) fn awaits_ddl(
        &mut self,
        table: &TableName,
        until: Scn,
        mined_to: Scn,
    ) -> bool {
        let awaited = &mut self.awaited_ddl;
        awaited.take_if(|(other, _)| **other != *table);
        let (_, due) = awaited.get_or_insert_with(|| (Arc::new(table.clone()), until.next()));
        self.settings.snapshot.mode != SnapshotMode::Only && mined_to <= *due
    }

    /// Updates the running snapshot after a DDL statement on a table. An ALTER may have moved rows,
    /// so snapshot progress that is tracked by ROWID is discarded if `may_move_rows` is true.
    pub(in crate::engine) fn follow_ddl(
        &mut self,
        offset: &mut impl OffsetFields,
        table: &TableName,
        may_move_rows: bool,
    ) {
        self.awaited_ddl.take_if(|(awaited, _)| **awaited == *table);
        if rule!("snapshot.moved", may_move_rows => false) && self.reader.progress.is_running() {
            self.change(offset, |snapshot| snapshot.forget_row_ids(&table.to_string()));
        }
    }

    /// Transfers a renamed table's unfinished snapshot to its new name, because snapshots identify
    /// tables by name. Queued requests keep the old name.
    pub(in crate::engine) fn follow_rename(
        &mut self,
        offset: &mut impl OffsetFields,
        from: &TableName,
        to: &TableName,
    ) {
        if !self.settings.tables.captures(to) {
            return;
        }
        let from = from.to_string();
        let to = to.to_string();
        if self.reader.progress.is_running() {
            self.change(offset, |snapshots| snapshots.rename(&from, &to));
        }
        if offset.pending_snapshots().0.contains(&from) {
            offset.add_pending_snapshots([to]);
        }
    }

    /// Restarts the read of each table whose snapshot began in another generation, as before an
    /// operator moved the offset. Runs at a start.
    ///
    /// A snapshot's end removes the keys that have had no record since its beginning. Replayed
    /// changes follow the rows that were already read, so those rows would look deleted.
    pub(in crate::engine) fn restart_replayed(&mut self, offset: &mut impl OffsetFields) {
        let generation = self.settings.output.generation;
        for (name, start) in offset.change_snapshot_starts(|starts| starts.clone()) {
            if start.generation != generation && self.is_reading_whole(&name) {
                // Renaming a table to its own name restarts its read.
                self.change(offset, |snapshots| snapshots.rename(&name, &name));
            }
        }
    }
}
