//! Deletes the rows of a truncated table, and the rows that a snapshot has not delivered.
//!
//! A snapshot begins by copying the table's ids to [`Space::Unconfirmed`]. Each write removes its
//! id there, and the end deletes the remaining rows. That needs neither memory nor a mark in each
//! row, and costs nothing in a first copy.
//!
//! Before that deletion, the *guard on removals* reviews its size. If the guard objects, the rows
//! are *kept* and reported. A *layer* is a store that joins the rows to documents, and must know of
//! snapshots.

use highwater_connector::LogRecord;
use highwater_sink_task::copy::CopyEvent;
use highwater_sink_task::{KeptRows, Removal, ReplacingRead, review};

use super::rejected::RejectedRows;
use super::saved::CopiedTable;
use super::writer::KeyedWriter;
use super::{IdPage, KeyedStore, Space, Table};
use crate::Result;

/// The action for each id of a list.
#[derive(Clone, Copy)]
enum IdAction {
    Count,
    AddToUnconfirmed,
    DeleteFrom(&'static [Space]),
}

impl<S: KeyedStore> KeyedWriter<S> {
    /// Returns a copy that exists in the store.
    pub(super) fn placed_copy(&self, name: &str) -> Option<Table> {
        self.state.tables.get(name).filter(|it| it.is_placed()).map(|it| it.copy.clone())
    }

    /// Deletes all rows of a copy, in one step if the store can replace its container.
    pub(super) async fn truncate(&mut self, name: &str) -> Result<()> {
        let Some(copy) = self.placed_copy(name) else { return Ok(()) };
        // `Space::Rows` means that the store has no replacement containers.
        if self.store.begin_replacement(&copy).await? == Space::Rows {
            self.for_each_id(&copy, Space::Rows, IdAction::DeleteFrom(&[Space::Rows])).await?;
        } else {
            self.end_replacement(&copy).await?;
        }

        self.postponed.clear(name);
        if let Some(table) = self.state.tables.get_mut(name) {
            table.rejected = RejectedRows::default();
        }
        self.forget_unconfirmed(&copy).await
    }

    /// Removes a copy from the store, and keeps its state.
    pub(super) async fn remove_documents(&mut self, name: &str) -> Result<()> {
        let Some(copy) = self.placed_copy(name) else { return Ok(()) };
        // A container that someone else has created in its place is not the sink's (rule R14).
        if self.has_same_instance(name).await? {
            let has_removed_container = self.store.remove(&copy).await?;
            if !has_removed_container {
                self.for_each_id(&copy, Space::Rows, IdAction::DeleteFrom(&[Space::Rows])).await?;
                self.forget_unconfirmed(&copy).await?;
            }
        }

        self.postponed.clear(name);
        if let Some(table) = self.state.tables.get_mut(name) {
            table.instance = None;
            table.rejected = RejectedRows::default();
        }
        Ok(())
    }

    /// Marks all stored rows as unconfirmed, in place of those of any earlier snapshot.
    pub(super) async fn begin_snapshot(&mut self, name: &str) -> Result<()> {
        let Some(table) = self.state.tables.get(name).cloned() else { return Ok(()) };
        // A replay of the previous snapshot's end would delete the ids that this one has listed.
        if self.committed.tables.get(name).is_some_and(|it| it.has_unconfirmed_ids()) {
            self.mark_replay_unsafe(name).await?;
        }

        // A retry could restore a row that this snapshot lacks.
        self.abandon_postponed(name);

        let mut rows = 0;
        if table.is_placed() {
            self.forget_unconfirmed(&table.copy).await?;
            rows = self.for_each_id(&table.copy, Space::Rows, IdAction::AddToUnconfirmed).await?;
        }
        if let Some(table) = self.state.tables.get_mut(name) {
            table.had_rows = rows > 0;
            table.rejected.begin_snapshot();
            table.state.apply(CopyEvent::SnapshotBegan);
        }
        if let Some(layer) = self.store.layer() {
            layer.note_read_start(name);
            // The layer must learn the version of the snapshot's first row.
            self.forget_layouts(name);
        }
        Ok(())
    }

    /// Applies the record `mark`, which ends a snapshot. A snapshot that has lost records is no
    /// longer `is_reading`, and deletes nothing.
    pub(super) async fn end_snapshot(&mut self, name: &str, mark: &LogRecord) -> Result<()> {
        let Some(table) = self.state.tables.get(name).cloned() else { return Ok(()) };
        if table.state.is_reading()
            && let Some(layer) = self.store.layer()
        {
            layer.note_read(&table, mark);
        }

        let mut kept = None;
        if table.has_unconfirmed_ids() {
            kept = self.delete_unconfirmed_rows(&table, mark).await?;
        }

        if let Some(table) = self.state.tables.get_mut(name) {
            if table.state.is_reading() {
                table.rejected.end_snapshot();
            }
            table.state.apply(CopyEvent::SnapshotEnded(kept));
        }
        Ok(())
    }

    /// Deletes the rows that a snapshot has not delivered. If the guard objects, deletes none and
    /// returns its report.
    async fn delete_unconfirmed_rows(
        &mut self,
        table: &CopiedTable,
        mark: &LogRecord,
    ) -> Result<Option<KeptRows>> {
        let rows = self.for_each_id(&table.copy, Space::Unconfirmed, IdAction::Count).await?;
        if rows == 0 {
            return Ok(None);
        }

        let removal = Removal {
            rows,
            table_rows: self.for_each_id(&table.copy, Space::Rows, IdAction::Count).await?,
            has_known_extra_rows: table.state.kept_rows().is_some(),
            ..Removal::default()
        };
        // Kept ids stay unconfirmed, so that a replay of this mark finds them again.
        let kept = review(&*self.context, &ReplacingRead::of_mark(mark), &removal).await?;
        if kept.is_none() {
            // Each row is deleted before its unconfirmed id, so that a crash leaves no row
            // untracked.
            let sweep = IdAction::DeleteFrom(&[Space::Rows, Space::Unconfirmed]);
            self.swept_rows += self.for_each_id(&table.copy, Space::Unconfirmed, sweep).await?;
        }
        Ok(kept)
    }

    /// Empties the set of unconfirmed ids. No row is deleted.
    pub(super) async fn forget_unconfirmed(&mut self, copy: &Table) -> Result<()> {
        let action = IdAction::DeleteFrom(&[Space::Unconfirmed]);
        self.for_each_id(copy, Space::Unconfirmed, action).await.map(drop)
    }

    /// Returns a page of the ids that have the copy's form, without duplicates. The store can list
    /// others, which belong to other tables or programs.
    pub(super) async fn own_ids(
        &mut self,
        copy: &Table,
        space: Space,
        cursor: Option<&str>,
    ) -> Result<IdPage> {
        self.reporter.step()?;
        let mut page = self.store.list(copy, space, cursor).await?;
        page.ids.retain(|id| copy.address.ids.matches(id));
        page.ids.sort_unstable();
        page.ids.dedup();
        Ok(page)
    }

    /// Applies an action to each id of a space, and returns their number. An id that the store
    /// lists on two pages counts twice.
    async fn for_each_id(&mut self, copy: &Table, space: Space, action: IdAction) -> Result<u64> {
        let (targets, document): (&[Space], _) = match action {
            IdAction::Count => (&[], None),
            IdAction::AddToUnconfirmed => (&[Space::Unconfirmed], Some("{}".to_owned())),
            IdAction::DeleteFrom(spaces) => (spaces, None),
        };

        let mut count = 0;
        let mut cursor = None;
        loop {
            let IdPage { ids, next } = self.own_ids(copy, space, cursor.as_deref()).await?;
            count += ids.len() as u64;
            let writes: Vec<_> = ids.into_iter().map(|id| (id, document.clone())).collect();
            for target in targets {
                self.write_ids(copy, *target, &writes).await?;
            }

            cursor = next;
            if cursor.is_none() {
                return Ok(count);
            }
        }
    }
}
