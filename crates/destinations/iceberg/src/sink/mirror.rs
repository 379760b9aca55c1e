//! Writes the changes of one source table to its Iceberg table.

use std::borrow::Cow;
use std::sync::Arc;

use highwater_cdc::apply::{self, HistoryEntry, PositionLost, join_keys, key_text};
use highwater_cdc::batch::{TableChange, TableVersion, TrailValue};
use highwater_cdc::decode::Operation;
use highwater_connector::remedy::{Action, Advice, DISCARDS};
use highwater_connector::text::row_data;
use highwater_connector::{ConnectorError, Generation, LogRecord, TableDescription, advice};
use highwater_sink_task::Rebuilds;
use highwater_sink_task::copy::Defect;

use super::checkpoint::{Checkpoint, Stored as _};
use super::errors::{Result, bad_record, partition_lost, position_lost};
use super::evolve::{Plan, Planner, string_entry};
use super::ledger::LedgerEntry;
use super::publication::{Publication, Standing};
use super::status::Counts;
use super::value::{Unfit, parse};
use crate::data::{Row, Value};
use crate::format::{NewSpec, Schema, now_ms};
use crate::settings::{STRING_COLUMNS, Settings, TRUNCATE_TIMES, UNFIT_VALUES, column_key};
use crate::table::{COMPLETE, TableWriter};

/// A value as text. That of a direct copy is owned if it had an escape sequence.
pub(super) type Cell<'a> = apply::Cell<Cow<'a, str>>;
pub(super) type Rows<'a> = apply::Rows<Cow<'a, str>>;

pub(super) const fn cell_of(value: TrailValue<'_>) -> Cow<'_, str> {
    Cow::Borrowed(value.text)
}

/// The end of a round.
#[derive(Clone, Copy)]
pub(super) struct RoundEnd {
    pub(super) next_offset: i64,
    /// The highest timestamp of the records that were read.
    pub(super) newest_timestamp: i64,
    pub(super) source_time_us: Option<i64>,
}

/// The open Iceberg copy of one source table.
pub(super) struct Mirror {
    pub(super) writer: TableWriter,
    pub(super) checkpoint: Checkpoint,
    /// Whether the table has changed in this round.
    pub(super) is_changed: bool,
    /// Whether a record of this round concerns the table, so that the round cannot commit without it.
    pub(super) is_in_round: bool,
    /// The first offset that the table lacks, while its records wait or it catches up.
    pub(super) waits_at: Option<i64>,
    /// The offset at which a snapshot began, until the next row is written.
    pub(super) empty_snapshot: Option<i64>,
    /// Whether a migration or a snapshot has begun since the published version.
    pub(super) is_migrating: bool,
    /// Whether the source can replace the table's rows, so that missing values are worth waiting for.
    pub(super) may_be_refilled: bool,
    /// Whether this task has created the table in place of a dropped one, and no snapshot has filled it.
    pub(super) is_disposable: bool,
    /// Whether the table has left the sink's selection.
    pub(super) is_departed: bool,
    /// Whether the table has no stamp, and this task has not asked for one.
    pub(super) needs_stamp: bool,
    /// The offset at which the first stamp was read, or reading one failed. A barrier clears it.
    pub(super) first_stamped: Option<i64>,
    /// Whether the table may have unchecked changes, as opposed to a snapshot's rows.
    has_streamed: bool,
    /// The source table's version that the schema matches.
    layout: Option<Arc<TableVersion>>,
    settings: Arc<Settings>,
    rebuilds: Arc<Rebuilds>,
    pub(super) counts: Counts,
}

impl Mirror {
    pub(super) fn new(
        writer: TableWriter,
        mut checkpoint: Checkpoint,
        settings: Arc<Settings>,
        rebuilds: Arc<Rebuilds>,
    ) -> Self {
        checkpoint.mapping.last_field =
            checkpoint.mapping.last_field.max(writer.metadata().last_column_id);
        let is_marked = writer.metadata().properties.get(COMPLETE).is_some_and(|it| it == "false");
        Self {
            is_migrating: writer.has_draft(),
            may_be_refilled: true,
            is_disposable: false,
            is_departed: false,
            first_stamped: checkpoint.is_unchecked.then_some(-1),
            has_streamed: is_marked && !checkpoint.is_copying,
            needs_stamp: checkpoint.stamp.is_none(),
            writer,
            checkpoint,
            is_changed: false,
            is_in_round: false,
            waits_at: None,
            empty_snapshot: None,
            layout: None,
            settings,
            rebuilds,
            counts: Counts::default(),
        }
    }

    /// Returns false if the table has already committed the record, in a round that did not complete.
    pub(super) fn admit(&mut self, record: &LogRecord) -> Result<bool> {
        let Checkpoint { next_offset, newest_timestamp, source, .. } = &self.checkpoint;
        let LogRecord { from, offset, timestamp, .. } = record;
        let is_new = *offset >= *next_offset;
        if !is_new && *timestamp > *newest_timestamp {
            return Err(position_lost(PositionLost(format!(
                "offset {offset} of {from} is not the record that the copy of {source} applied; the log was restored or replaced"
            ))));
        }
        self.is_changed |= is_new;
        self.is_in_round = true;
        Ok(is_new)
    }

    /// Hides the change at `offset` from readers until the source has checked its effect.
    pub(super) fn hold_until_checked(&mut self, offset: i64) {
        if !self.checkpoint.is_history || self.checkpoint.is_copying {
            self.checkpoint.doubt = self.checkpoint.doubt.max(Some(offset));
            self.is_migrating = true;
        }
    }

    /// Returns the offset up to which changes may follow a migration that no stamp could show.
    pub(super) fn unchecked_offset(&self) -> Option<i64> {
        self.first_stamped.filter(|_| self.has_streamed)
    }

    pub(super) fn plan(&self, layout: &TableVersion) -> Plan {
        Planner::new(layout, &self.writer.schema().fields, &self.checkpoint.mapping, &self.settings)
            .plan()
    }

    /// Fails if the table cannot have `schema` with its present partitions, or with those of `spec`.
    pub(super) fn check_partitions(&self, schema: &Schema, spec: Option<&NewSpec>) -> Result<()> {
        self.writer.unfit_partition(schema, spec)?.map_or(Ok(()), |field| {
            Err(partition_lost(&self.checkpoint.source, &field.name, &self.rebuilds))
        })
    }

    /// Returns true if [`Self::follow_layout`] would remove rows before a snapshot has replaced them.
    pub(super) fn loses_rows_to(&self, layout: &Arc<TableVersion>) -> bool {
        let is_followed = self.layout.as_ref().is_some_and(|own| Arc::ptr_eq(own, layout));
        if is_followed || !self.checkpoint.has_rows {
            return false;
        }

        let plan = self.plan(layout);
        let has_read_rows = self.writer.is_in_snapshot() && self.empty_snapshot.is_none();
        plan.loses_key || has_read_rows && plan.key != self.writer.key()
    }

    /// Changes the schema to match `layout`. Returns true if the existing rows need a snapshot.
    pub(super) fn follow_layout(
        &mut self,
        layout: &Arc<TableVersion>,
        generation: Generation,
        offset: i64,
    ) -> Result<bool> {
        if self.layout.as_ref().is_some_and(|own| Arc::ptr_eq(own, layout)) {
            return Ok(false);
        }

        let mut plan = self.plan(layout);
        let spec = self.writer.plan_spec(&mut plan.schema, &plan.successors)?;
        self.check_partitions(&plan.schema, spec.as_ref())?;
        let Checkpoint { mapping, is_history, has_rows, .. } = &self.checkpoint;
        // After an offset reset, a source gives new ids to tables that have not changed.
        let is_replaced = mapping.table_id.is_some()
            && mapping.table_id != plan.mapping.table_id
            && self.checkpoint.generation == Some(generation);
        let is_unfilled = *has_rows && !is_history && (plan.loses_values || is_replaced);
        // A record does not say whether a new column has given the existing rows a value.
        let has_new_field = plan.mapping.last_field > mapping.last_field;
        if is_unfilled || *has_rows && (has_new_field || plan.key != self.writer.key()) {
            self.hold_until_checked(offset);
        }
        if plan.loses_key {
            self.truncate()?;
        }

        match spec {
            Some(spec) => self.writer.repartition(plan.schema, plan.key, plan.conversions, spec)?,
            None => self.writer.alter(plan.schema, plan.key, &plan.conversions)?,
        }
        self.checkpoint.mapping = plan.mapping;
        self.checkpoint.generation = Some(generation);
        self.layout = Some(Arc::clone(layout));
        Ok(is_unfilled)
    }

    /// Drops the fields of the columns that `description` excludes. Returns true if there were any.
    pub(super) fn drop_excluded(&mut self, description: &TableDescription) -> Result<bool> {
        let mapping = &mut self.checkpoint.mapping;
        let exposed = mapping.exposed_fields(description, self.writer.metadata().schema());
        let has_dropped = mapping.withhold(description, self.writer.key());
        if has_dropped {
            self.drop_unmapped()?;
        }

        // A held table must not keep showing the column. If necessary, end the hold and publish the table
        // as incomplete.
        let is_held = self.is_migrating && !exposed.is_empty();
        if is_held
            && (exposed.iter().any(|id| self.writer.key().contains(id))
                || !self.writer.withdraw(&exposed)?)
        {
            self.is_migrating = false;
        }
        self.is_changed |= has_dropped || is_held;
        Ok(has_dropped || is_held)
    }

    /// Drops the fields whose columns have left the mapping.
    pub(super) fn drop_unmapped(&mut self) -> Result<()> {
        let mut schema = self.writer.schema().clone();
        let key = self.writer.key().to_vec();
        schema.fields.retain(|it| {
            self.checkpoint.mapping.has_field(it.id) || key.contains(&it.id) || it.is_placeholder()
        });
        self.check_partitions(&schema, None)?;
        self.layout = None;
        Ok(self.writer.alter(schema, key, &[])?)
    }

    pub(super) fn truncate(&mut self) -> Result<()> {
        self.checkpoint.has_rows = false;
        Ok(self.writer.truncate()?)
    }

    /// Applies an insert, update, delete or snapshot row. A bad record changes nothing.
    pub(super) fn write(
        &mut self,
        layout: &TableVersion,
        event: &TableChange,
        rows: Rows<'_>,
    ) -> Result<()> {
        match (event.operation(), rows.before, rows.after) {
            (Operation::Delete, Some(before), _) => {
                let old = self.old_row(layout, before)?;
                self.writer.delete(old)?;
            }
            (Operation::Update, mut before, Some(mut after))
                if before.is_some() || !layout.key.is_empty() =>
            {
                let is_key_changed = before
                    .as_mut()
                    .is_some_and(|before| join_keys(&layout.key, before, &mut after));
                let before = before.filter(|_| is_key_changed || layout.key.is_empty());
                let old = before.map(|before| self.old_row(layout, before)).transpose()?;
                let row = self.convert(layout, &after, &Value::Unchanged)?;
                self.writer.update(old, row)?;
            }
            (Operation::Insert | Operation::SnapshotRow, _, Some(after)) => {
                let missing = if event.lacks_values { Value::Unchanged } else { Value::Null };
                let row = self.convert(layout, &after, &missing)?;
                self.writer.insert(row)?;
            }
            _ => return Err(bad_record("it lacks the old or the new row")),
        }

        self.checkpoint.has_rows = true;
        self.empty_snapshot = None;
        self.has_streamed |= event.operation() != Operation::SnapshotRow;
        Ok(())
    }

    /// Fails if a row has a value that the table cannot store. A row that needs another schema passes.
    pub(super) fn test_row(&mut self, layout: &TableVersion, cells: &[Cell<'_>]) -> Result<()> {
        if self.plan(layout).schema.fields != self.writer.schema().fields {
            return Ok(());
        }
        let counts = self.counts;
        let converted = self.convert(layout, cells, &Value::Unchanged);
        self.counts = counts;
        converted.map(drop)
    }

    /// Adds a row of a direct copy.
    pub(super) fn load_row(&mut self, layout: &TableVersion, cells: &[Cell<'_>]) -> Result<()> {
        let row = self.convert(layout, cells, &Value::Null)?;
        self.writer.load_row(&row)?;

        self.checkpoint.has_rows = true;
        self.empty_snapshot = None;
        Ok(())
    }

    /// Appends a change to a history table. A truncate has no layout.
    pub(super) fn append(
        &mut self,
        layout: Option<&TableVersion>,
        record: &LogRecord,
        event: &TableChange,
        rows: Rows<'_>,
    ) -> Result<()> {
        let (names, key) =
            layout.map(|layout| (&layout.names[..], &layout.key[..])).unwrap_or_default();
        let entry = HistoryEntry::of(event.operation(), &rows, names, key);
        let mut row = match layout.zip(rows.after.or(rows.before)) {
            Some((layout, cells)) => self.convert(layout, &cells, &Value::Null)?,
            None => vec![Value::Null; self.checkpoint.mapping.columns.len()],
        };
        row.extend([
            Value::from(entry.operation),
            event.commit_time_us.map_or(Value::Null, Value::Integer),
            Value::Integer(record.from.partition.into()),
            Value::Integer(record.offset),
            entry.old_key.map_or(Value::Null, Value::from),
            entry.unchanged.map_or(Value::Null, Value::from),
        ]);
        row.resize(self.writer.schema().fields.len(), Value::Null);
        self.checkpoint.has_rows = true;
        Ok(self.writer.insert(row)?)
    }

    /// Converts the values by which a row is found: its key, or all of them.
    fn old_row(&mut self, layout: &TableVersion, mut cells: Vec<Cell<'_>>) -> Result<Row> {
        for (cell, column) in cells.iter_mut().zip(&layout.description.columns) {
            if !column.key && !layout.key.is_empty() {
                *cell = Cell::Missing;
            }
        }
        if cells.iter().all(Cell::is_missing) {
            return Err(bad_record("it has neither a key nor an old value"));
        }
        self.convert(layout, &cells, &Value::Unchanged)
    }

    fn convert(
        &mut self,
        layout: &TableVersion,
        cells: &[Cell<'_>],
        missing: &Value,
    ) -> Result<Row> {
        let fields = &self.writer.schema().fields;
        let rules = self.settings.rules;
        let mut row = Vec::with_capacity(fields.len());
        for (at, (cell, field)) in cells.iter().zip(fields).enumerate() {
            let is_key = layout.description.columns[at].key;
            let parsed = match cell {
                Cell::Text(text) => parse(&field.kind, layout.dialect, text),
                Cell::Null if !field.required => Ok(Value::Null),
                Cell::Missing if !is_key || self.settings.is_history => Ok(missing.clone()),
                _ => return Err(bad_record(format!("key column {} has no value", field.name))),
            };
            self.counts.converted += u64::from(parsed.is_err());
            row.push(match parsed {
                Ok(value) => value,
                Err(Unfit::TooPrecise(micros)) if rules.truncates_times && !is_key => {
                    Value::Integer(micros)
                }
                Err(Unfit::OutOfRange)
                    if rules.nulls_unfit && !is_key && !self.has_too_many_digits(at, cell) =>
                {
                    Value::Null
                }
                Err(unfit) => {
                    self.counts.converted -= 1;
                    let key = key_text(&layout.names, &layout.key, cells);
                    let place = if key.is_empty() {
                        key
                    } else {
                        format!(" at key {}", row_data(format!("{key:.200}")))
                    };
                    let what = format!(
                        "the value of column {}{place} does not fit Iceberg's type {}",
                        layout.names[at], field.kind
                    );
                    let remedy = self.remedy(layout, at, cell, unfit);
                    return Err(ConnectorError { remedy, ..bad_record(what) });
                }
            });
        }
        // Placeholders follow the source's columns. A history table appends its own columns first.
        if !self.checkpoint.is_history {
            row.resize(fields.len(), Value::Null);
        }
        Ok(row)
    }

    /// Returns true for an ordinary number that only the chosen decimal type cannot hold.
    fn has_too_many_digits(&self, column: usize, cell: &Cell<'_>) -> bool {
        self.checkpoint.mapping.columns[column].is_unbounded
            && matches!(cell, Cell::Text(text) if text.contains(|it: char| it.is_ascii_digit()))
    }

    fn remedy(
        &self,
        layout: &TableVersion,
        column: usize,
        cell: &Cell<'_>,
        unfit: Unfit,
    ) -> Advice {
        let entries =
            [&self.settings.string_columns[..], &[string_entry(layout, &layout.names[column])]]
                .concat();
        let as_text = advice!(
            "store the column as text: {}; then request a snapshot of {}, {DISCARDS}",
            Action::set(STRING_COLUMNS, entries.join(",")),
            layout.description.table,
        );
        match unfit {
            _ if self.has_too_many_digits(column, cell) => {
                let key = column_key(&string_entry(layout, &layout.names[column]));
                advice!("set {key} to a decimal type with more digits; or {as_text}")
            }
            _ if layout.key.contains(&column) => as_text,
            Unfit::TooPrecise(_) => advice!(
                "keep six fractional digits: {}; or {as_text}",
                Action::set(TRUNCATE_TIMES, "true")
            ),
            Unfit::OutOfRange => {
                advice!("store NULL instead: {}; or {as_text}", Action::set(UNFIT_VALUES, "null"))
            }
        }
    }

    /// Writes the buffered changes. Records a defect at `offset` if any of them did not find its row.
    pub(super) fn flush_changes(&mut self, entry: &mut LedgerEntry, offset: i64) -> Result<()> {
        self.writer.flush()?;
        let own = self.writer.take_counts();
        if own.rows_incomplete + own.rows_not_found > 0 {
            entry.note(Defect::PartialRow, offset);
        }
        self.counts.add(&own);
        Ok(())
    }

    /// Turns the writer's new incidents into defects as of the record at `offset`.
    pub(super) fn note_incidents(&mut self, entry: &mut LedgerEntry, offset: i64) {
        let now = self.writer.incidents();
        let known = std::mem::replace(&mut self.checkpoint.incidents, now);
        let offset = offset.max(self.checkpoint.next_offset - 1);
        // Deleting old entries is the usual way to limit a history, and no snapshot restores them.
        if now.outside_changes > known.outside_changes && !self.checkpoint.is_history {
            entry.note(Defect::OutsideChange, offset);
        }
        if now.lost_drafts > known.lost_drafts {
            entry.note(Defect::Replaced, offset);
            self.checkpoint.has_rows = true;
        }
    }

    fn standing(&self, entry: &LedgerEntry, next_offset: i64) -> Standing {
        let Checkpoint { is_history, is_copying, doubt, .. } = self.checkpoint;
        let is_being_read = (is_copying || !is_history)
            && (entry.snapshot_from.is_some() || self.writer.is_in_snapshot());
        let awaits_read = self.may_be_refilled && entry.defects.contains_key(&Defect::Replaced);
        // The ledger does not know the later records that such a table has.
        let is_ahead = self.checkpoint.next_offset > next_offset;
        Standing {
            has_earlier_version: self.is_migrating && !is_history && !is_copying,
            is_unsettled: doubt.is_some()
                || is_ahead
                || !entry.is_removed && (is_being_read || awaits_read),
            has_defect: entry.defect().is_some()
                || self.is_departed
                || self.waits_at.is_some()
                || self.unchecked_offset().is_some(),
        }
    }

    /// Returns true if the table needs a commit even without a new record, to publish its draft or to
    /// update its completeness property.
    pub(super) fn is_outdated(&self, entry: &LedgerEntry, next_offset: i64) -> bool {
        let next_offset = self.waits_at.unwrap_or(next_offset);
        let standing = self.standing(entry, next_offset);
        let Some(mark) =
            standing.publication().mark().filter(|_| self.checkpoint.next_offset <= next_offset)
        else {
            return false;
        };
        let has_mark =
            self.writer.metadata().properties.get(COMPLETE).is_some_and(|own| own == mark);
        let has_copied = self.checkpoint.is_copying && !standing.is_unsettled;
        self.writer.has_draft() || !self.is_changed && (!has_mark || has_copied)
    }

    /// Records in the ledger whether readers are waiting for the table.
    pub(super) fn note_pending(&self, entry: &mut LedgerEntry) {
        let is_pending = self.writer.has_draft() || self.checkpoint.is_copying;
        entry.pending_since_ms = is_pending.then(|| entry.pending_since_ms.unwrap_or_else(now_ms));
    }

    pub(super) fn commit(&mut self, entry: &mut LedgerEntry, end: RoundEnd) -> Result<()> {
        let RoundEnd { next_offset, newest_timestamp, source_time_us } = end;
        let next_offset = self.waits_at.unwrap_or(next_offset);
        // If only the completeness property changes, the source may no longer be capturing the table.
        let is_live = self.is_changed || self.writer.has_draft() || self.checkpoint.is_copying;
        let source_time_us = source_time_us.filter(|_| is_live);
        let standing = self.standing(entry, next_offset);
        let checkpoint = &mut self.checkpoint;
        // A dropped column can cause a commit while the table is still ahead of the ledger.
        if next_offset > checkpoint.next_offset {
            checkpoint.next_offset = next_offset;
            checkpoint.newest_timestamp = newest_timestamp;
        }

        checkpoint.commits += 1;
        checkpoint.defects.clone_from(&entry.defects);
        checkpoint.kept.clone_from(&entry.kept);
        checkpoint.is_copying &= standing.is_unsettled;
        self.is_migrating = standing.publication() == Publication::Hidden;
        if !self.is_migrating {
            checkpoint.mapping.retired.clear();
        }

        checkpoint.is_unchecked = self.first_stamped.is_some();
        let mut properties = checkpoint.properties()?;
        properties
            .extend(standing.publication().properties(source_time_us.max(checkpoint.read_time_us)));
        if self.is_migrating {
            self.writer.commit_draft(properties)?;
        } else {
            self.writer.commit(properties)?;
        }

        entry.commits = checkpoint.commits;
        self.note_pending(entry);
        self.note_incidents(entry, next_offset - 1);
        self.is_changed = false;
        Ok(())
    }
}
