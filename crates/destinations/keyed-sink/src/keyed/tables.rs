//! Follows the source's tables through creation, migrations, renames and drops.
//!
//! A *layout* is one version of a table. To *follow* it is to give the copy that version's address
//! and fields. A *mark* is a record without a row: a truncate, a gap, or the beginning or end of a
//! snapshot. Applying `REPLACED` to a copy makes the sink request a snapshot of it.
//!
//! A *version* is counted per table name, and a record names it. A *revision* is counted per table
//! id, so it also orders the descriptions across renames. A copy's `name` follows the destination's
//! renames, and `source` is the table's name in the source. When the source renames a table, the
//! copy of the *former* name is *retired*: it stays, without updates, until the new name is read.

use std::sync::Arc;

use highwater_cdc::batch::{TableChange, TableEvent};
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_connector::TableDescription;
use highwater_sink_task::copy::{CopyEvent, Defect};

use super::KeyedStore;
use super::layout::Layout;
use super::placement::LACKS_ROWS;
use super::saved::CopiedTable;
use super::writer::{ApplyError, KeyedWriter};
use crate::Result;

pub(super) const REPLACED: CopyEvent = CopyEvent::Damaged(Defect::Replaced);

impl<S: KeyedStore> KeyedWriter<S> {
    pub(super) fn copy_name(&self, source: &str) -> String {
        self.selection.copy_name(source).unwrap_or_else(|| source.to_owned())
    }

    pub(super) fn layout_of(&self, description: impl Into<Arc<TableDescription>>) -> Layout {
        let description = description.into();
        Layout::new(self.copy_name(&description.table), description)
    }

    /// Makes the next row of the copy `name` look up its version, and follow it again.
    pub(super) fn forget_layouts(&mut self, name: &str) {
        self.layouts.retain(|_, layout| layout.name != name);
    }

    /// Returns the layout of a version, or `None` if its description has no columns.
    fn described_layout(&self, description: Arc<TableDescription>) -> Option<Layout> {
        (!description.columns.is_empty()).then(|| self.layout_of(description))
    }

    /// Returns the layout of a row, which its copy then follows.
    pub(super) async fn layout_of_row(
        &mut self,
        change: &TableChange,
    ) -> Result<Option<Arc<Layout>>> {
        let Some(table) = change.table_of_rows() else {
            return Ok(None);
        };
        let source = &table.description.table;
        if let Some(known) = self.layouts.get(source).filter(|known| known.is_of(table)) {
            return Ok(Some(Arc::clone(known)));
        }

        let Some(layout) = self.described_layout(Arc::clone(&table.stored)) else {
            return Ok(None);
        };
        Box::pin(self.follow(&layout)).await?;
        // A layer is a store that joins rows to documents. It must know the columns of the next rows.
        if let Some(layer) = self.store.layer() {
            layer.note_version(&layout.name, &layout.description);
        }

        let layout = Arc::new(layout);
        self.layouts.insert(source.clone(), Arc::clone(&layout));
        Ok(Some(layout))
    }

    /// Creates or updates the copy that a mark affects, and returns its name. Returns `None` if the
    /// mark must be ignored.
    pub(super) async fn copy_of_mark(
        &mut self,
        mark: &TableChange,
    ) -> Result<Option<String>, ApplyError> {
        let Some(source) = mark.table_name() else { return Ok(None) };
        let kind = mark.event();
        let description =
            self.descriptions.present(&*self.context, &self.trail.topic, mark).await?;
        let layout = description.and_then(|description| self.described_layout(description));

        if let Some(layout) = &layout {
            match kind {
                // The source empties a former name, whose documents must stay until the new one is
                // read.
                TableEvent::Truncate if self.is_former_name(&layout.description) => {
                    return Ok(None);
                }
                // A snapshot can also be the first record under a later name, if the sink has
                // missed the rename.
                TableEvent::SnapshotBegin | TableEvent::SnapshotEnd
                    if self.is_former_name(&layout.description)
                        && self.is_outdated(&layout.description) =>
                {
                    return Ok(None);
                }
                TableEvent::SnapshotEnd => self.remove_retired_copies(layout).await?,
                _ => {}
            }
            if self.should_follow_mark(kind, layout) {
                self.follow(layout).await?;
            }
            self.require_place(source, layout).await?;
        } else if matches!(kind, TableEvent::Gap(_)) {
            self.register_undescribed(source);
        }

        let copy = self.state.tables.values_mut().find(|it| it.source == source);
        let Some(table) = copy else { return Ok(None) };
        if table.stop.is_some() {
            table.state.apply(LACKS_ROWS);
            return Ok(None);
        }
        Ok(Some(table.copy.name.clone()))
    }

    /// Fails if a record of the table `source` must wait. A copy that is still stopped afterwards
    /// leaves the record out, because its version is superseded.
    pub(super) async fn require_place(
        &mut self,
        source: &str,
        layout: &Layout,
    ) -> Result<(), ApplyError> {
        match self.reason_to_wait(&layout.name, &layout.description).await? {
            Some(reason) => Err(ApplyError::Stopped { table: source.to_owned(), reason }),
            None => Ok(()),
        }
    }

    /// Returns true if a copy must follow the version that a mark names, which can be outdated.
    ///
    /// Any mark creates a missing copy. An existing one follows only at a snapshot's beginning, so
    /// that the snapshot repairs any defect that the new version causes.
    fn should_follow_mark(&self, kind: TableEvent, layout: &Layout) -> bool {
        let description = &layout.description;
        if self.is_outdated(description) || description.identity.is_dropped {
            return false;
        }
        kind == TableEvent::SnapshotBegin || !self.state.tables.contains_key(&layout.name)
    }

    /// Returns true if a copy has followed a later description of the same table.
    fn is_outdated(&self, description: &TableDescription) -> bool {
        let mut copies = self.state.tables.values().filter(|it| it.has_id_of(description));
        copies.any(|it| it.revision > description.identity.revision)
    }

    /// Gives a table a state even if it has no description, so that its defect is remembered.
    pub(super) fn register_undescribed(&mut self, source: &str) {
        let name = self.copy_name(source);
        let description = TableDescription { table: source.to_owned(), ..Default::default() };
        self.state.tables.entry(name).or_insert_with_key(|it| CopiedTable::new(it, &description));
    }

    /// Makes a copy match a version of its table, and creates it if necessary.
    pub(super) async fn follow(&mut self, next: &Layout) -> Result<()> {
        let name = &next.name;
        self.forget_layouts(name);
        // The changes that are not written yet have the earlier columns, so they go first.
        self.flush().await?;

        if !self.state.tables.contains_key(name) {
            Box::pin(self.add_copy(next)).await?;
        }
        // This gives the copy its address and fields in the store, or stops the table.
        self.place(next).await
    }

    /// Applies a `ddl` record.
    pub(super) async fn alter(&mut self, change: &SchemaChange) -> Result<(), ApplyError> {
        self.note_removed_partition(change);
        if change.columns.is_empty() {
            // A change without columns is that of a partition whose rows arrive under the name of
            // its root. It needs no copy of its own, so one that it had as a separate table is removed.
            let id = &change.table_id;
            return Ok(self.remove_where(|it| id.is_some() && it.id == *id).await?);
        }

        let stored = self.descriptions.after(&*self.context, &self.trail.topic, change).await?;
        let description = stored.unwrap_or_else(|| Arc::new(change.description()));
        if change.actions.contains(&SchemaAction::TableDropped) {
            // Another table takes this one's place: its copy from an online schema change (rebuilt),
            // or one that already has its name (displaced). The documents stay until that is read.
            if description.identity.is_rebuilt || change.is_displaced {
                return Ok(());
            }
            return Ok(self.remove_where(|it| it.had_name(&change.table, change)).await?);
        }

        let layout = self.layout_of(description);
        self.follow(&layout).await?;
        self.require_place(&change.table, &layout).await?;
        for action in &change.actions {
            if let SchemaAction::TableRenamed { from } = action {
                self.retire_copy_of(from, change).await?;
            }
        }
        Ok(())
    }

    /// Records a defect for the root table of a partition that was detached or dropped. Its copy
    /// has that partition's rows, for which no deletes arrive.
    fn note_removed_partition(&mut self, change: &SchemaChange) {
        for action in &change.actions {
            // The parents are listed nearest first.
            let root = match action {
                SchemaAction::PartitionDetached { parents } => parents.last(),
                SchemaAction::TableDropped => change.parents.last(),
                _ => None,
            };
            if let Some(root) = root {
                let source = root.table.as_str();
                self.state.note(Some(source), &REPLACED);
            }
        }
    }

    /// Removes the matching copies from the store and from the state.
    pub(super) async fn remove_where(
        &mut self,
        is_gone: impl Fn(&CopiedTable) -> bool + Send,
    ) -> Result<()> {
        let gone = self.state.tables.values().filter(|it| is_gone(it));
        let names: Vec<_> = gone.map(|it| it.copy.name.clone()).collect();
        for name in names {
            self.remove_documents(&name).await?;
            self.state.tables.remove(&name);
            self.forget_layouts(&name);
        }
        Ok(())
    }
}
