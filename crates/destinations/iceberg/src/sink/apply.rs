//! Applies one record to the tables and the ledger.
//!
//! The ledger follows every record, including those that a table has already committed.

mod cascade;
mod ddl;
pub(super) mod direct;
mod excluded;
pub(super) mod inquiry;
mod rebuild;
mod removal;
mod rename;
mod servicenow;

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::batch::{Descriptions, Gap, TableChange, TableEvent, TableVersion};
use highwater_cdc::decode::Operation;
use highwater_connector::{ConnectorError, Generation, LogRecord, SinkContext, SinkRecord};
use highwater_sink_task::copy::Defect;
use highwater_sink_task::offer_id;
use tokio::runtime::Handle;

use self::cascade::{ParentRow, PendingCascades};
use self::inquiry::PendingBarrier;
use self::rename::FormerCopy;
use super::errors::{Result, at_record, bad_record};
use super::lake::Lake;
use super::mirror::{Mirror, Rows, cell_of};
use crate::error::REJECTED;
use crate::table::{SnapshotEnd, SweepScope};

/// Routes each record to its table, and tracks the source's schema changes along the way.
pub(super) struct Applier {
    pub(super) lake: Lake,
    context: Arc<dyn SinkContext>,
    runtime: Handle,
    /// The generation of the source to which the table ids and versions below belong.
    generation: Option<Generation>,
    descriptions: Descriptions,
    /// The layout of each table's last row.
    layouts: BTreeMap<String, Arc<TableVersion>>,
    /// Parent rows whose foreign key actions have not run yet.
    waiting: Option<PendingCascades>,
    barrier: Option<PendingBarrier>,
    /// The rows of each table that lost its name to another table in the current migration, by table id.
    displaced: BTreeMap<String, FormerCopy>,
    /// The root table of each newly attached partition, by the partition's id.
    attached: BTreeMap<String, String>,
}

/// A record, its decoded form, and the qualified name of the table that it affects.
#[derive(Clone, Copy)]
struct Change<'a> {
    record: &'a LogRecord,
    event: &'a TableChange,
    table: &'a str,
}

/// Returns false for a dropped table, and for one whose rows arrive under its parent's name.
fn has_own_rows(table: &TableVersion) -> bool {
    !table.stored.identity.is_dropped && !table.stored.columns.is_empty()
}

impl Applier {
    pub(super) fn new(lake: Lake, context: Arc<dyn SinkContext>, runtime: Handle) -> Self {
        Self {
            lake,
            context,
            runtime,
            generation: None,
            descriptions: Descriptions::default(),
            layouts: BTreeMap::new(),
            waiting: None,
            barrier: None,
            displaced: BTreeMap::new(),
            attached: BTreeMap::new(),
        }
    }

    pub(super) fn apply(&mut self, record: &LogRecord, event: &TableChange) -> Result<()> {
        if self.generation.replace(event.generation()) != Some(event.generation()) {
            self.descriptions = Descriptions::default();
            self.layouts.clear();
            self.displaced.clear();
            self.attached.clear();
        }

        let change = event.table_name().map(|table| Change { record, event, table });
        if !matches!(event.operation(), Operation::Insert | Operation::Update | Operation::Delete) {
            self.run_cascades()?;
        }

        let meaning = event.event();
        if let Some(change) = change {
            // The empty snapshot of a former name must not empty the table that has kept the rows.
            if matches!(meaning, TableEvent::SnapshotBegin | TableEvent::SnapshotEnd)
                && self.lake.has_passed_on(change.table)
            {
                return Ok(());
            }
            self.follow_rebuild(change)?;
        }

        match (meaning, change) {
            (TableEvent::Gap(gap), _) => self.follow_gap(gap, record, change),
            (TableEvent::SchemaChange, None) => Ok(()),
            (_, None) => Err(bad_record("it names no table")),
            (TableEvent::SchemaChange, Some(change)) => self.alter(change),
            (TableEvent::Truncate, Some(change)) => self.truncate(change),
            (TableEvent::SnapshotBegin, Some(change)) => self.begin_snapshot(change),
            (TableEvent::SnapshotEnd, Some(change)) => self.end_snapshot(change),
            (TableEvent::Row, Some(change)) => self.write(change),
        }
    }

    fn follow_gap(
        &mut self,
        gap: Gap,
        record: &LogRecord,
        change: Option<Change<'_>>,
    ) -> Result<()> {
        match (gap, change) {
            // `copy_directly` acts on the record.
            (_, Some(_)) if offer_id(record).is_some() => Ok(()),
            // The snapshot that follows includes the effect of the replaced changes.
            (Gap::NeedsSnapshot, _) => {
                change.map_or(Ok(()), |change| self.hold_until_checked(change))
            }
            (Gap::MissingDefault, Some(change)) if !self.lake.settings.is_history => {
                self.note_unfilled(change)
            }
            _ => {
                self.lake.counts.gaps += 1;
                self.note_skipped(record, change.map(|change| change.table));
                Ok(())
            }
        }
    }

    /// Applies `errors.tolerance` to a bad record.
    pub(super) fn reject(
        &mut self,
        record: &LogRecord,
        table: Option<&str>,
        error: ConnectorError,
    ) -> Result<()> {
        let error = at_record(error, record, table);
        let reported =
            self.runtime.block_on(self.context.report(&SinkRecord::raw(record.clone()), error));
        reported.or_else(|error| self.lake.rebuilds.excuse(record, error))?;
        self.note_skipped(record, table);
        Ok(())
    }

    /// Fails if the new row of a stopped table's record has a value that the table cannot store.
    pub(super) fn test_record(&mut self, record: &LogRecord, event: &TableChange) -> Result<()> {
        let table = event.table_name();
        let mirror = table.and_then(|table| self.lake.mirrors.get_mut(table));
        let layout = event.table().filter(|_| event.is_from_trail());
        let row = event.rows(cell_of).ok().and_then(|rows| rows.after);
        let (Some(mirror), Some(layout), Some(row)) = (mirror, layout, row) else { return Ok(()) };

        let Err(error) = mirror.test_row(layout, &row) else { return Ok(()) };
        self.lake.rebuilds.excuse(record, at_record(error, record, table))
    }

    /// Hides the table's changes from readers until the source has checked the effect of `change`.
    fn hold_until_checked(&mut self, change: Change<'_>) -> Result<()> {
        if let Some(mirror) = self.admit(change, None)? {
            mirror.hold_until_checked(change.record.offset);
        }
        Ok(())
    }

    /// Records that the table's existing rows may have wrong or missing values, and holds the table.
    fn note_unfilled(&mut self, change: Change<'_>) -> Result<()> {
        let entry = self.lake.state.ledger.tables.get_mut(change.table);
        if let Some(entry) = entry.filter(|_| !self.lake.settings.is_history) {
            entry.note(Defect::Replaced, change.record.offset);
        }
        self.hold_until_checked(change)
    }

    /// Records a skipped record as a defect of its table, or of all tables if `table` is unknown.
    fn note_skipped(&mut self, record: &LogRecord, table: Option<&str>) {
        let ledger = &mut self.lake.state.ledger;
        match table {
            Some(table) => {
                ledger.entry(table).note(Defect::SkippedChange, record.offset);
                // The record's foreign key actions are skipped with it.
                for key in
                    self.layouts.get(table).iter().flat_map(|it| &it.description.identity.cascades)
                {
                    let children = ledger
                        .tables
                        .values_mut()
                        .filter(|it| it.table_id.as_ref() == Some(&key.table_id));
                    children.for_each(|child| child.note(Defect::UnloggedCascade, record.offset));
                }
            }
            None => ledger.note_all(Defect::SkippedChange, record.offset),
        }
    }

    /// Returns the version of the table that a record names.
    fn named_table(&mut self, change: Change<'_>) -> Result<Option<Arc<TableVersion>>> {
        let Change { record, event, .. } = change;
        if let Some(table) = event.table() {
            return Ok(Some(Arc::clone(table)));
        }
        let found = self.descriptions.named_by(&*self.context, &record.from.topic, event);
        let description = self.runtime.block_on(found)?;
        Ok(description.map(|it| Arc::new(TableVersion::new(it, event.dialect(), false))))
    }

    fn layout_of_row(&mut self, change: Change<'_>) -> Result<Arc<TableVersion>> {
        let layout = self.named_table(change)?.filter(|it| !it.stored.columns.is_empty());
        let layout =
            layout.ok_or_else(|| bad_record("the schema topic describes no columns for it"))?;
        if self.layouts.get(change.table).is_some_and(|known| Arc::ptr_eq(known, &layout)) {
            return Ok(layout);
        }

        self.note_late_start(change);
        let has_moved = self.has_moved_unannounced(change, &layout);
        self.register(change, &layout)?;
        if has_moved {
            self.note_unfilled(change)?;
        }
        if let Some(root) = layout.description.identity.parents.last() {
            self.layouts.remove(&root.table);
            self.lake.mark_split(root)?;
        }
        self.layouts.insert(change.table.to_owned(), Arc::clone(&layout));
        Ok(layout)
    }

    /// Marks a new table as incomplete if the sink began after the start of its topic.
    fn note_late_start(&mut self, change: Change<'_>) {
        let ledger = &mut self.lake.state.ledger;
        if ledger.began_late && !ledger.tables.contains_key(change.table) {
            ledger.entry(change.table).note(Defect::SkippedChange, change.record.offset);
        }
    }

    /// Opens or creates the table for a source table that is known to exist.
    fn register(&mut self, change: Change<'_>, layout: &TableVersion) -> Result<()> {
        if let Some(former) = self.lake.take_over_copy(change.table) {
            self.layouts.remove(&former);
        }

        // If the operator dropped the copy because a partition column was retyped, replayed records
        // recreate it with the old type. That copy has to be dropped again.
        if let Some(mirror) =
            self.lake.mirrors.get(change.table).filter(|mirror| mirror.is_disposable)
            && mirror.check_partitions(&mirror.plan(layout).schema, None).is_err()
        {
            self.lake.discard(change.table)?;
            self.lake.state.ledger.entry(change.table).note(Defect::LostCopy, change.record.offset);
        }

        if let Err(error) = self.lake.open(change.table, Some(layout)) {
            // Replayed records can also lack a newly chosen partition column. The next snapshot replaces them.
            let entry = self.lake.state.ledger.entry(change.table);
            let awaits_snapshot = entry.defects.contains_key(&Defect::LostCopy)
                && self.lake.settings.choices.tables.contains_key(change.table)
                && entry.snapshot_from.is_none()
                && change.event.operation() != Operation::SnapshotBegin
                && !self.lake.settings.is_history;
            if error.code != REJECTED || !awaits_snapshot {
                return Err(error);
            }
        }

        if self.lake.mirrors.get(change.table).is_some_and(|it| it.checkpoint.doubt == Some(-1)) {
            // Only a barrier after the table's first record covers its first snapshot.
            self.hold_until_checked(change)?;
        }

        let entry = self.lake.state.ledger.entry(change.table);
        entry.table_id.clone_from(&layout.description.identity.id);
        entry.is_split = false;
        if std::mem::take(&mut entry.is_removed) {
            entry.defects.retain(|_, offset| *offset >= change.record.offset);
            entry.kept = None;
        }
        Ok(())
    }

    /// Returns the record's table, unless it is not open or has already committed the record.
    /// Alters the table to match `layout`.
    fn admit(
        &mut self,
        change: Change<'_>,
        layout: Option<&Arc<TableVersion>>,
    ) -> Result<Option<&mut Mirror>> {
        if let Some(layout) = layout {
            self.check_layout(change, layout)?;
        }
        let Some(mirror) = self.lake.mirrors.get_mut(change.table) else { return Ok(None) };
        if !mirror.admit(change.record)? {
            return Ok(None);
        }
        if let Some(layout) = layout
            && mirror.follow_layout(layout, change.event.generation(), change.record.offset)?
        {
            // A snapshot that has delivered no row yet still supplies all values.
            let offset = mirror.empty_snapshot.map_or(change.record.offset, |begin| begin - 1);
            self.lake.state.ledger.entry(change.table).note(Defect::Replaced, offset);
        }
        Ok(Some(mirror))
    }

    fn write(&mut self, change: Change<'_>) -> Result<()> {
        let Change { record, event, .. } = change;
        let (layout, rows) = if event.is_from_trail() {
            (self.layout_of_row(change)?, event.rows(cell_of).map_err(bad_record)?)
        } else {
            self.read_plain_rows(change)?
        };
        self.run_cascades_before(change, &layout)?;
        let cascades = !event.cascaded_tables().is_empty();
        let parent = cascades.then(|| ParentRow::of(&layout, &rows, record.offset)).flatten();
        let mirror = if event.is_cascade_only { None } else { self.admit(change, Some(&layout))? };
        let written = mirror.map(|mirror| match mirror.checkpoint.is_history {
            true => mirror.append(Some(&layout), record, event, rows),
            false => mirror.write(&layout, event, rows),
        });
        self.lake.counts.rows += u64::from(written.transpose()?.is_some());
        parent.map_or(Ok(()), |parent| self.queue_cascade(layout, parent))
    }

    /// Opens the table of a record without rows. Such a record can have an outdated description,
    /// which therefore serves only to create the table.
    fn open_for_mark(&mut self, change: Change<'_>) -> Result<()> {
        if self.lake.mirrors.contains_key(change.table) {
            return Ok(());
        }
        let is_removed = self.lake.state.ledger.entry(change.table).is_removed;
        match self.named_table(change)?.filter(|table| !is_removed && has_own_rows(table)) {
            Some(table) => self.register(change, &table),
            None => self.lake.open(change.table, None),
        }
    }

    fn truncate(&mut self, change: Change<'_>) -> Result<()> {
        self.open_for_mark(change)?;
        match self.admit(change, None)? {
            Some(mirror) if mirror.checkpoint.is_history => {
                mirror.append(None, change.record, change.event, Rows::default())
            }
            Some(mirror) => mirror.truncate(),
            None => Ok(()),
        }
    }

    fn begin_snapshot(&mut self, change: Change<'_>) -> Result<()> {
        self.open_for_mark(change)?;
        let entry = self.lake.state.ledger.entry(change.table);
        entry.snapshot_from = Some(change.record.offset);
        // The snapshot can remove only those rows of another writer that the sink knows.
        if let Some(mirror) =
            self.lake.mirrors.get_mut(change.table).filter(|it| !it.checkpoint.is_copying)
        {
            mirror.writer.refresh()?;
            mirror.note_incidents(entry, change.record.offset - 1);
        }

        let Some(mirror) = self.admit(change, None)? else { return Ok(()) };
        mirror.checkpoint.read_time_us = change.event.commit_time_us;
        // A first copy ends with this snapshot, while a barrier would wait for all tables.
        if mirror.checkpoint.is_copying && !mirror.checkpoint.needs_barrier {
            mirror.checkpoint.doubt = None;
        }
        if mirror.checkpoint.is_history {
            return Ok(());
        }

        mirror.is_migrating = true;
        mirror.writer.begin_snapshot()?;
        mirror.empty_snapshot = Some(change.record.offset);
        Ok(())
    }

    fn end_snapshot(&mut self, change: Change<'_>) -> Result<()> {
        self.open_for_mark(change)?;
        let is_new = self.admit(change, None)?.is_some();
        let kept = if is_new { self.review_sweep(change)? } else { None };
        let scope = if kept.is_some() { SweepScope::Duplicates } else { SweepScope::Unconfirmed };

        let offset = change.record.offset;
        let Lake { state, mirrors, .. } = &mut self.lake;
        let entry = state.ledger.entry(change.table);
        let Some(mirror) = mirrors.get_mut(change.table).filter(|_| is_new) else {
            entry.end_snapshot(offset);
            return Ok(());
        };

        mirror.flush_changes(entry, offset)?;
        mirror.is_disposable = false;
        let begin = entry.snapshot_from;
        mirror.empty_snapshot = None;
        // Without a key, the old version of a changed row would remain beside the new one.
        if !entry.end_snapshot(offset) && !mirror.writer.key().is_empty() {
            return Ok(mirror.writer.cancel_snapshot()?);
        }
        if matches!(mirror.writer.end_snapshot(scope)?, SnapshotEnd::KeysLost) {
            entry.note(Defect::SkippedChange, offset);
            return Ok(());
        }

        if let Some(kept) = &kept {
            tracing::warn!("{}", kept.report(change.table));
        }

        entry.kept = kept;
        if mirror.checkpoint.doubt < begin
            && !mirror.checkpoint.needs_barrier
            && mirror.writer.has_rows()
        {
            // An empty snapshot proves nothing, because it also precedes a table that takes the name.
            mirror.checkpoint.doubt = None;
        }
        Ok(())
    }
}
