//! Keeps hidden values out of the local file and the target while a root table is stopped.
//!
//! The local *file* has the rows from which documents are built, and `rows` is its state. A *root* is a table
//! with one document for each row. Its *copy* is those documents in the target. A value is *hidden* if a mask,
//! an exclusion or a filter covers it now.
//!
//! | Term | Meaning | Test |
//! |---|---|---|
//! | stopped table | Its own records are left out, so its rows in the file are outdated | `table.stop` |
//! | stopped root | It sends nothing until a person acts on a table or its join | `Outputs::is_stopped` |
//! | stopped copy | The copy of a stopped root, which may have been renamed since | `Outputs::stopped_root_of_copy` |
//! | exposed copy | A stopped copy that has a hidden value | `find_exposed_copies` |
//! | departed copy | The destination no longer selects its root | `departed_copies` |
//!
//! A new rule normally reaches the target with the next documents. A stopped root sends none, and no partial
//! document may replace its earlier ones, so an exposed copy is deleted. A departed copy belongs to the user,
//! who gets a warning instead.
//!
//! The periodic check finds such copies and sets `needs_commit`. The commit then deletes or reports them.

use std::collections::BTreeMap;

use highwater_keyed_sink::keyed::KeyedStore;
use highwater_keyed_sink::keyed::layer::{CopiedTable, SavedState};

use super::renames::renamed_table;
use super::session::Session;
use crate::Result;
use crate::file::Area;

impl<S: KeyedStore> Session<S> {
    /// Removes from the file what no later rule would reach: the rows of a stopped table, and the links of a
    /// stopped root. A *link* is an index entry whose key has the value of a join column.
    ///
    /// Removed values remain in the file's free pages, so `needs_scrub` makes this commit rewrite the file.
    pub(super) async fn clear_stopped_tables(&mut self, rows: &SavedState) -> Result<()> {
        for (name, table) in &rows.tables {
            let Some(stored) = self.catalog.tables.get_mut(name) else { continue };
            let is_root_stopped = self.outputs.is_stopped(table);
            if is_root_stopped && let Some(join) = stored.join.take_if(|join| join.has_members()) {
                // A join of the root alone has no links, but still records which root rows are deleted.
                // When the root resumes, their documents are removed as ordinary deletes. Without that
                // record, the sink could take the rows for lost at the source, and keep the documents.
                stored.join = Some(join.without_members());
                self.catalog.needs_scrub = true;
                self.file.with_entries(move |entries| join.unlink_all(entries)).await?;
            }

            let is_table_stopped = table.stop.is_some();
            if is_table_stopped {
                // Every document that needs this table now waits until a snapshot has filled it again.
                stored.was_filled = false;
                let area = Area::Rows(stored.number);
                self.catalog.needs_scrub |= self
                    .file
                    .with_entries(move |entries| {
                        let had_rows = !entries.keys(area, "", None, 1)?.is_empty();
                        entries.clear(area).map(|()| had_rows)
                    })
                    .await?;
            }
        }
        Ok(())
    }

    /// Finds the stopped copies that have hidden data. The next commit deletes them.
    pub(super) async fn find_exposed_copies(&mut self) -> Result<()> {
        let Some(rows) = &self.committed else { return Ok(()) };
        let copies = self.target.copies.iter();
        let stopped =
            copies.filter(|(_, copy)| self.outputs.stopped_root_of_copy(rows, copy).is_some());
        let names = stopped.map(|(name, _)| name.clone()).collect();

        self.exposed = self.hidden_data_in(names).await?;
        for name in self.exposed.keys() {
            // If a crash interrupts the deletes, and the root then resumes, any document may be missing.
            // The root must therefore send all its documents, not only the changed ones.
            self.catalog.table(name).needs_resend = true;
            self.needs_commit = true;
        }
        Ok(())
    }

    /// Finds the hidden data in the departed copies. The next commit reports it in the status.
    pub(super) async fn review_departed_copies(&mut self) -> Result<()> {
        let names = self.departed_copies().iter().map(|it| it.copy.name.clone()).collect();
        let found = self.hidden_data_in(names).await?;
        self.needs_commit |= found != self.departed_exposed;
        self.departed_exposed = found;
        Ok(())
    }

    /// Returns the departed copies. `highwater_keyed_sink::keyed` cannot report them, because it knows only
    /// the tables of the file, and a change of the selection starts a new file.
    pub(super) fn departed_copies(&self) -> Vec<&CopiedTable> {
        let Some(rows) = &self.committed else { return Vec::new() };
        // A file that is behind the target also lacks the tables that it has not received yet.
        if self.catch_up.is_some() {
            return Vec::new();
        }

        let mut departed = Vec::new();
        for (name, copy) in &self.target.copies {
            let is_in_file = rows.tables.contains_key(name) || renamed_table(rows, copy).is_some();
            // A held root is still selected. It only waits for its rows, or for a person.
            let is_held = self.outputs.held.contains_key(&copy.source);
            if !is_in_file && !is_held {
                departed.push(copy);
            }
        }
        departed
    }

    /// Describes the hidden data of each of these copies that has any.
    async fn hidden_data_in(&mut self, copies: Vec<String>) -> Result<BTreeMap<String, String>> {
        let mut found = BTreeMap::new();
        if copies.is_empty() {
            return Ok(found);
        }

        let descriptions = self.descriptions().await?;
        for name in copies {
            let mut sent = self.target.sent.get(&name).into_iter().flatten();
            if let Some(data) = sent.find_map(|it| it.hidden_data(&descriptions, &self.selection)) {
                found.insert(name, data);
            }
        }
        Ok(found)
    }

    /// Deletes the exposed copies that are still stopped, and remembers the reason for the status.
    pub(super) async fn withdraw_exposed_copies(&mut self, rows: &SavedState) -> Result<()> {
        // The status needs a reason only while its root sends no documents.
        self.target.withdrawn.retain(|root, _| self.outputs.held.contains_key(root));

        for (name, data) in std::mem::take(&mut self.exposed) {
            let copy = self.target.copies.get(&name);
            let Some(root) = copy.and_then(|it| self.outputs.stopped_root_of_copy(rows, it)) else {
                continue;
            };
            tracing::warn!(
                "the documents of the stopped table {root} are deleted: they have {data}"
            );
            // No delivery updates a stopped copy's instance, and `remove` skips a changed one.
            self.target.reclaim(&name).await?;
            self.target.remove(&name).await?;
            self.target.withdrawn.insert(root, data);
        }
        Ok(())
    }
}
