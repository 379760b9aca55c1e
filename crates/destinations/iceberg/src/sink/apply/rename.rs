//! Moves the rows of a renamed table to the copy with its new name, without reading the source.
//!
//! The rows are copied, because a table in a folder has absolute paths, and the new name may have a
//! table that readers use. If that is not provably right, the table is read again.

use std::sync::Arc;

use highwater_cdc::batch::TableVersion;
use highwater_cdc::decode::Operation;
use highwater_cdc::schema::SchemaChange;

use super::{Applier, Change, Result};
use crate::data::Value;
use crate::error::Error;
use crate::format::{Field, Type};
use crate::sink::evolve::{Mapping, Plan, Planner};
use crate::table::Scan;

/// The number of rows between two reports of progress.
const STEP_ROWS: usize = 10_000;

/// All rows of a table, as of the record at which it lost its name.
pub(super) struct FormerCopy {
    rows: Scan,
    key: Vec<i32>,
    mapping: Mapping,
}

impl FormerCopy {
    /// Returns true if `target` can store the rows as they are read under `plan`.
    fn fits(&self, plan: &Plan, target: &[Field]) -> bool {
        // A float's text parses to another double than its value.
        let can_store = |(own, new): (&Field, &Field)| {
            own.kind == new.kind || own.kind != Type::Float && own.kind.widens_to(&new.kind)
        };
        !plan.loses_values
            && plan.conversions.is_empty()
            && plan.key == self.key
            && plan.schema.fields.iter().zip(target).all(can_store)
    }
}

impl Applier {
    /// Returns a copy's rows if they are exactly the source's before the record at `offset`.
    fn complete_copy(&mut self, table: &str, offset: i64) -> Result<Option<FormerCopy>> {
        let Some(mirror) = self.lake.mirrors.get_mut(table) else { return Ok(None) };
        let entry = self.lake.state.ledger.entry(table);
        if let Err(error) = mirror.flush_changes(entry, offset - 1) {
            return self.lake.stop_table(table, error).map(|()| None);
        }

        let checkpoint = &mirror.checkpoint;
        let writer = &mirror.writer;
        // For consumers that know only names, a source may already have emptied the table.
        let is_complete = writer.has_rows()
            && checkpoint.next_offset <= offset
            && !(checkpoint.is_history || checkpoint.is_copying || mirror.is_departed)
            && entry.defects.is_empty()
            && entry.snapshot_from.is_none();
        Ok(is_complete.then(|| FormerCopy {
            rows: writer.scan(),
            key: writer.key().to_vec(),
            mapping: checkpoint.mapping.clone(),
        }))
    }

    fn id_of_copy(&self, table: &str) -> Option<&String> {
        self.lake.mirrors.get(table)?.checkpoint.mapping.table_id.as_ref()
    }

    /// Saves the rows of a table that is losing its name to another. In a swap, its own rename follows.
    pub(super) fn set_aside_occupant(
        &mut self,
        change: Change<'_>,
        ddl: &SchemaChange,
    ) -> Result<()> {
        let other = self.id_of_copy(change.table).filter(|id| ddl.table_id.as_ref() != Some(id));
        if let Some(id) = other.cloned()
            && let Some(copy) = self.complete_copy(change.table, change.record.offset)?
        {
            self.displaced.insert(id, copy);
        }
        Ok(())
    }

    /// Fills the record's table from its copy under the name `from`. Returns false if the table needs a
    /// snapshot instead.
    pub(super) fn move_rows(
        &mut self,
        change: Change<'_>,
        from: &str,
        ddl: &SchemaChange,
        layout: &Arc<TableVersion>,
    ) -> Result<bool> {
        let Some(id) = &ddl.table_id else { return Ok(false) };
        let offset = change.record.offset;
        let mut former = self.displaced.remove(id);
        if self.id_of_copy(from) == Some(id) {
            former = self.complete_copy(from, offset)?;
        }

        let Some(mirror) = self.lake.mirrors.get_mut(change.table) else { return Ok(false) };
        if !mirror.admit(change.record)? {
            // The table has already committed this record, and its checkpoint records the outcome.
            return Ok(true);
        }

        let Some(former) = former else { return Ok(false) };
        let entry = self.lake.state.ledger.entry(change.table);
        let plan =
            Planner::new(layout, former.rows.fields(), &former.mapping, &self.lake.settings).plan();
        // After the offset was moved back, the former copy has only the repeated changes.
        let is_repeated =
            mirror.checkpoint.has_rows && mirror.checkpoint.mapping.table_id == ddl.table_id;
        if is_repeated
            || entry.snapshot_from.is_some()
            || !ddl.exposed_columns.is_empty()
            || !former.fits(&plan, &mirror.plan(layout).schema.fields)
        {
            return Ok(false);
        }

        mirror.truncate()?;
        mirror.follow_layout(layout, change.event.generation(), offset)?;
        mirror.checkpoint.mapping.withheld = plan.mapping.withheld;
        mirror.checkpoint.has_rows = true;
        // The table may have placeholders after the source's columns.
        let width = mirror.writer.schema().fields.len();
        for (count, row) in former.rows.with_fields(plan.schema.fields).enumerate() {
            match row {
                // The files of a displaced table may have expired since.
                Err(Error::NotFound(_) | Error::Invalid(_)) => return Ok(false),
                Err(error) => return Err(error.into()),
                Ok(mut row) => {
                    row.resize(width, Value::Null);
                    mirror.writer.insert(row)?;
                }
            }
            if count % STEP_ROWS == 0 {
                self.lake.reporter.step()?;
            }
        }

        entry.defects.clear();
        mirror.writer.flush()?;
        Ok(true)
    }

    /// Returns true if a change is the first sign that its table has another name.
    pub(super) fn has_moved_unannounced(&self, change: Change<'_>, layout: &TableVersion) -> bool {
        let id = &layout.description.identity.id;
        let tables = &self.lake.state.ledger.tables;
        id.is_some()
            // A gap record stands for the rows of a direct copy.
            && !matches!(change.event.operation(), Operation::SnapshotRow | Operation::Gap)
            && tables.get(change.table).is_none_or(|own| own.is_removed || own.table_id != *id)
            && tables.values().any(|other| !other.is_removed && other.table_id == *id)
    }
}
