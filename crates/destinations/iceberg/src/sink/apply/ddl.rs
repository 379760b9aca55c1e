//! Applies `ddl` records: changed columns, and tables that were renamed or dropped.

use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::apply::ROW_ID;
use highwater_cdc::batch::TableVersion;
use highwater_cdc::schema::{RemovalReason, SchemaAction, SchemaChange};
use highwater_connector::{Dialect, TableDescription};

use super::excluded::DescriptionsById;
use super::{Applier, Change, Defect, Mirror, Result, bad_record};

const DESCRIPTION_ATTEMPTS: u32 = 20;
const DESCRIPTION_PAUSE: Duration = Duration::from_millis(100);

/// Returns false if a change is known to leave the values of the existing rows as they are.
fn may_change_rows(ddl: &SchemaChange) -> bool {
    let is_harmless = |action: &SchemaAction| {
        matches!(
            action,
            SchemaAction::ColumnRenamed { .. }
                | SchemaAction::ColumnDropped { .. }
                | SchemaAction::ColumnRemoved { reason: RemovalReason::Excluded, .. }
                | SchemaAction::ColumnsReordered
                | SchemaAction::ParentRenamed { .. }
        )
    };
    ddl.actions.is_empty() || !ddl.actions.iter().all(is_harmless)
}

impl Applier {
    pub(super) fn alter(&mut self, change: Change<'_>) -> Result<()> {
        let ddl = change.event.schema_change().map_err(bad_record)?;
        // Without a structured change, the next row shows the new columns.
        let Some(ddl) = ddl else { return self.hold_until_checked(change) };
        let change = Change { table: &ddl.table, ..change };
        if may_change_rows(ddl) {
            self.hold_until_checked(change)?;
        }

        self.layouts.remove(change.table);
        self.note_departed_rows(change, ddl)?;
        self.attached.retain(|id, _| ddl.table_id.as_ref() != Some(id));
        if ddl.actions.contains(&SchemaAction::PartitionAttached) {
            let root = ddl.parents.last().map(|root| root.table.clone());
            self.attached.extend(ddl.table_id.clone().zip(root));
            if ddl.columns.is_empty() {
                return self.remove_attached(change, ddl);
            }
        }

        // Neither table has rows under its own name: one without columns is published under its
        // parent's name, and a split one under the names of its partitions.
        let mut entries = self.lake.state.ledger.tables.values();
        if ddl.columns.is_empty()
            || entries.any(|entry| entry.is_split && entry.table_id == ddl.table_id)
        {
            return Ok(());
        }

        let description = self.description_after(change, ddl)?;
        if ddl.actions.contains(&SchemaAction::TableDropped) {
            // If the table is displaced, its name and copy already belong to another table.
            // The rows of a rebuilt table stay visible until its replacement has been read.
            return if description.identity.is_rebuilt || ddl.is_displaced {
                Ok(())
            } else {
                self.remove(change, ddl)
            };
        }

        let dialect = change.event.dialect();
        let mirror = self.lake.mirrors.get(change.table);
        let has_row_id = dialect == Some(Dialect::Oracle)
            && mirror.is_some_and(|mirror| {
                mirror.checkpoint.mapping.columns.iter().any(|it| it.name == ROW_ID)
            });
        let layout = Arc::new(TableVersion::new(description, dialect, has_row_id));
        self.register(change, &layout)?;
        // If the name is being reused, `register` may only just have opened its copy.
        if may_change_rows(ddl) {
            self.hold_until_checked(change)?;
        }

        // This must precede `move_rows` and `admit`, which change the copy that has this name.
        self.set_aside_occupant(change, ddl)?;
        let former_name = ddl.actions.iter().find_map(|action| match action {
            SchemaAction::TableRenamed { from } if !self.lake.shares_copy(from, change.table) => {
                Some(from)
            }
            _ => None,
        });
        // `admit` alters the copy. It returns `None` if the copy is not open or has already
        // committed this record, and nothing is then left to do.
        let Some(from) = former_name else { return self.admit(change, Some(&layout)).map(drop) };
        // If the rows cannot be moved, the table needs a snapshot.
        if !self.move_rows(change, from, ddl, &layout)? {
            self.admit(change, Some(&layout))?;
            self.note_unfilled(change)?;
        }
        self.remove(Change { table: from, ..change }, ddl)
            .or_else(|error| self.lake.stop_table(from, error))
    }

    /// Returns the table's new description, which, unlike `ddl`, lists the excluded columns. A source
    /// can write it just after the record, or only at its next start.
    fn description_after(
        &mut self,
        change: Change<'_>,
        ddl: &SchemaChange,
    ) -> Result<Arc<TableDescription>> {
        for _ in 0..DESCRIPTION_ATTEMPTS {
            let stored = self.descriptions.after(&*self.context, &change.record.from.topic, ddl);
            if let Some(description) = self.runtime.block_on(stored)? {
                return Ok(description);
            }
            std::thread::sleep(DESCRIPTION_PAUSE);
        }
        let mut description = ddl.description();
        let mut known = self.newest_descriptions()?;
        if let Some(earlier) = ddl.table_id.as_ref().and_then(|id| known.remove(id)) {
            description.identity.hidden = earlier.identity.hidden;
        }
        Ok(Arc::new(description))
    }

    /// Records a defect for a partitioned table whose copy still has the rows of a detached or dropped
    /// partition.
    fn note_departed_rows(&mut self, change: Change<'_>, ddl: &SchemaChange) -> Result<()> {
        for action in &ddl.actions {
            let root = match action {
                SchemaAction::PartitionDetached { parents } => parents.last(),
                SchemaAction::TableDropped => ddl.parents.last(),
                _ => None,
            };
            let Some(root) = root else { continue };
            // Rows that were set aside for a rename still include the partition's, so discard them.
            // The same migration may rename the partitioned table.
            self.displaced.retain(|id, _| root.id.as_ref() != Some(id));
            let copies = self.lake.mirrors.iter().filter(|(name, Mirror { checkpoint, .. })| {
                let has_id = root.id.is_some() && checkpoint.mapping.table_id == root.id;
                checkpoint.has_rows && (has_id || **name == root.table)
            });
            for table in copies.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
                self.note_unfilled(Change { table: &table, ..change })?;
            }
        }

        // The rows of an attached partition follow without snapshot marks.
        let root = ddl.parents.last().filter(|_| may_change_rows(ddl));
        root.map_or(Ok(()), |root| self.hold_until_checked(Change { table: &root.table, ..change }))
    }

    /// Empties the copy of a table whose rows now arrive under the name of a partitioned table.
    fn remove_attached(&mut self, change: Change<'_>, ddl: &SchemaChange) -> Result<()> {
        let mut entries = self.lake.state.ledger.tables.iter();
        let own = entries
            .find(|(_, it)| !it.is_removed && it.table_id.is_some() && it.table_id == ddl.table_id);
        let Some(table) = own.map(|(name, _)| name.clone()) else { return Ok(()) };
        self.remove(Change { table: &table, ..change }, ddl)
            .or_else(|error| self.lake.stop_table(&table, error))
    }

    /// Removes the rows that arrived under a partition's own name after the record of its attachment.
    pub(in crate::sink) fn remove_late_rows(&mut self) -> Result<()> {
        let has_late_rows = self.lake.mirrors.values().any(|Mirror { checkpoint, .. }| {
            let root = checkpoint.mapping.table_id.as_ref().and_then(|id| self.attached.get(id));
            // A root whose partitions keep their own names has no rows.
            let root = root.and_then(|root| self.lake.mirrors.get(root));
            checkpoint.has_rows && root.is_some_and(|root| root.checkpoint.has_rows)
        });
        if has_late_rows && !self.lake.settings.is_history {
            let mut newest = self.newest_descriptions()?;
            newest.retain(|id, _| self.attached.contains_key(id));
            self.remove_merged_partitions(&newest)?;
        }
        Ok(())
    }

    /// Empties the copies of the partitions that are published under a parent's name. Returns true if
    /// there were any.
    pub(super) fn remove_merged_partitions(&mut self, newest: &DescriptionsById) -> Result<bool> {
        let is_merged =
            |it: &TableDescription| it.columns.is_empty() && !it.identity.parents.is_empty();
        let mut is_changed = false;
        for (table, mirror) in &mut self.lake.mirrors {
            let checkpoint = &mirror.checkpoint;
            let id = checkpoint.mapping.table_id.as_ref();
            if checkpoint.has_rows
                && mirror.waits_at.is_none()
                && id.and_then(|id| newest.get(id)).is_some_and(is_merged)
            {
                self.layouts.remove(table);
                self.lake.state.ledger.entry(table).is_removed = true;
                mirror.truncate()?;
                mirror.is_changed = true;
                mirror.is_in_round = true;
                is_changed = true;
            }
        }
        Ok(is_changed)
    }

    /// Empties the copy of a table that was dropped or renamed, unless another table has its name.
    fn remove(&mut self, change: Change<'_>, ddl: &SchemaChange) -> Result<()> {
        self.layouts.remove(change.table);
        self.lake.open(change.table, None)?;
        let entry = self.lake.state.ledger.entry(change.table);
        if entry.table_id.is_some() && entry.table_id != ddl.table_id {
            return Ok(());
        }

        entry.is_removed = true;
        if entry.defects.contains_key(&Defect::LostCopy)
            && !self.lake.mirrors.contains_key(change.table)
        {
            tracing::warn!(
                table = change.table,
                "the copy of a removed table was not found; if the catalog hides it, drop it"
            );
        }

        self.hold_until_checked(change)?;
        let mirror = self.admit(change, None)?.filter(|mirror| !mirror.checkpoint.is_history);
        mirror.map_or(Ok(()), Mirror::truncate)
    }
}
