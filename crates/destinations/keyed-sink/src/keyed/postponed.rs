//! Retries the documents that a store has not accepted, although they may be good.
//!
//! Such a write is *postponed*: the earlier document stays, and the other rows continue. The task
//! keeps the new document in memory, and the state lists its id among the rejected rows. If the
//! document is lost from memory, its table is read again (rule R20).

use std::collections::BTreeMap;

use highwater_sink_task::copy::{CopyEvent, Defect};

use super::writer::KeyedWriter;
use super::{KeyedStore, Space, Write};
use crate::Result;

/// The copy has an outdated document, which only a snapshot replaces. Unlike a migration, this
/// defect can keep returning, so the pause between its snapshots grows.
pub(super) const OUTDATED_ROW: CopyEvent = CopyEvent::Damaged(Defect::PartialRow);

/// The documents of the postponed writes, by the name of their copy and their id.
#[derive(Default)]
pub(super) struct PostponedWrites(BTreeMap<String, BTreeMap<String, String>>);

impl PostponedWrites {
    pub(super) fn add(&mut self, name: &str, id: &str, document: &str) {
        self.0.entry(name.to_owned()).or_default().insert(id.to_owned(), document.to_owned());
    }

    pub(super) fn get(&self, name: &str, id: &str) -> Option<&String> {
        self.0.get(name)?.get(id)
    }

    /// Drops the documents that later writes replace.
    pub(super) fn supersede(&mut self, name: &str, writes: &[Write]) {
        if let Some(documents) = self.0.get_mut(name) {
            for (id, _) in writes {
                documents.remove(id);
            }
        }
    }

    /// Drops all documents of a copy. Returns true if it had any.
    pub(super) fn clear(&mut self, name: &str) -> bool {
        self.0.remove(name).is_some_and(|documents| !documents.is_empty())
    }
}

impl<S: KeyedStore> KeyedWriter<S> {
    /// Sends each postponed write again.
    pub(super) async fn retry_postponed(&mut self) -> Result<()> {
        for (name, documents) in std::mem::take(&mut self.postponed.0) {
            // A retired copy has a defect, so it is read again before it continues.
            let table = self.state.tables.get(&name).filter(|it| !it.is_uncaptured);
            let Some(table) = table.filter(|it| it.is_placed()) else { continue };
            if table.stop.is_some() {
                self.postponed.0.insert(name, documents);
                continue;
            }
            let copy = table.copy.clone();
            let writes: Vec<_> = documents.into_iter().map(|(id, it)| (id, Some(it))).collect();
            self.write_documents(&copy, Space::Rows, &writes).await?;
        }
        Ok(())
    }

    /// Leaves a copy's postponed writes to a snapshot.
    pub(super) fn abandon_postponed(&mut self, name: &str) {
        if self.postponed.clear(name)
            && let Some(table) = self.state.tables.get_mut(name)
        {
            table.state.apply(OUTDATED_ROW);
        }
    }

    /// Leaves the postponed writes of an earlier task to snapshots.
    pub(super) fn note_lost_postponed(&mut self) {
        for table in self.state.tables.values_mut().filter(|it| it.rejected.has_postponed()) {
            table.state.apply(OUTDATED_ROW);
        }
    }
}
