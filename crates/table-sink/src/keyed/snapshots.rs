//! Removes the rows that a truncate or a snapshot has ended.
//!
//! A snapshot begins by copying the table's keys to [`Space::Unconfirmed`]. Each write removes its key
//! there, and the end deletes the remaining rows. That needs neither memory nor a mark in each row, and
//! costs nothing in a first copy.

use highwater_connector::LogRecord;
use highwater_destination::internal::{Removal, ReplacingRead, review};

use super::writer::KeyedWriter;
use super::{KeyedStore, Row, Space, Table};
use crate::Result;
use crate::state::CopyEvent;

/// The action for each key of a list.
#[derive(Clone, Copy)]
enum KeyAction {
    Count,
    Unconfirm,
    Delete(&'static [Space]),
}

impl<S: KeyedStore> KeyedWriter<S> {
    /// Deletes all rows of a copy.
    pub(super) async fn empty(&mut self, name: &str) -> Result<()> {
        let Some(table) = self.state.tables.get(name).cloned() else { return Ok(()) };
        self.for_keys(&table.copy, Space::Rows, KeyAction::Delete(&[Space::Rows])).await?;
        self.forget_unconfirmed(&table.copy).await
    }

    pub(super) async fn begin_snapshot(&mut self, name: &str) -> Result<()> {
        let Some(table) = self.state.tables.get(name).cloned() else { return Ok(()) };
        // A replay of the previous snapshot's end would delete the keys that this one has listed.
        if self.saved.tables.get(name).is_some_and(|it| it.has_unconfirmed_keys()) {
            self.distrust_replay(name).await?;
        }

        self.forget_unconfirmed(&table.copy).await?;
        let rows = self.for_keys(&table.copy, Space::Rows, KeyAction::Unconfirm).await?;
        if let Some(table) = self.state.tables.get_mut(name) {
            table.had_rows = rows > 0;
            table.state.apply(CopyEvent::SnapshotBegan);
        }
        Ok(())
    }

    pub(super) async fn end_snapshot(&mut self, name: &str, mark: &LogRecord) -> Result<()> {
        let Some(table) = self.state.tables.get(name).cloned() else { return Ok(()) };
        if table.state.is_reading() {
            self.upkeep.rereads.note_read(&table.source);
        }

        let mut kept = None;
        if table.has_unconfirmed_keys()
            && let rows @ 1.. =
                self.for_keys(&table.copy, Space::Unconfirmed, KeyAction::Count).await?
        {
            let removal = Removal {
                rows,
                table_rows: self.for_keys(&table.copy, Space::Rows, KeyAction::Count).await?,
                has_known_extra_rows: table.state.kept_rows().is_some(),
                ..Removal::default()
            };
            // Kept keys stay unconfirmed, so that a replay of this mark finds them again.
            kept = review(&*self.context, &ReplacingRead::of_mark(mark), &removal).await?;
            if kept.is_none() {
                let sweep = KeyAction::Delete(&[Space::Rows, Space::Unconfirmed]);
                self.swept_rows += self.for_keys(&table.copy, Space::Unconfirmed, sweep).await?;
            }
        }

        if let Some(table) = self.state.tables.get_mut(name) {
            table.state.apply(CopyEvent::SnapshotEnded(kept));
        }
        Ok(())
    }

    async fn forget_unconfirmed(&mut self, copy: &Table) -> Result<()> {
        let action = KeyAction::Delete(&[Space::Unconfirmed]);
        self.for_keys(copy, Space::Unconfirmed, action).await.map(drop)
    }

    /// Applies an action to each key of a space, and returns their number.
    async fn for_keys(&mut self, copy: &Table, space: Space, action: KeyAction) -> Result<u64> {
        let (targets, row): (&[Space], _) = match action {
            KeyAction::Count => (&[], None),
            KeyAction::Unconfirm => (&[Space::Unconfirmed], Some(Row::new())),
            KeyAction::Delete(spaces) => (spaces, None),
        };

        let mut count = 0;
        let mut cursor = None;
        loop {
            self.reporter.step()?;
            let page = self.store.list(copy, space, cursor.as_deref()).await?;
            count += page.keys.len() as u64;
            if !page.keys.is_empty() {
                for target in targets {
                    let writes = page.keys.iter().map(|key| (key.clone(), row.clone())).collect();
                    self.store.write(copy, *target, writes).await?;
                }
            }

            cursor = page.next;
            if cursor.is_none() {
                return Ok(count);
            }
        }
    }
}
