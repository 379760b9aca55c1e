//! Writes a copy's documents again after a change of its columns, without reading the source.
//!
//! A new field is null, a renamed one keeps its value, and a retyped one is converted if possible. The
//! documents go either back to `Space::Rows`, which is a rewrite *in place*, or to a *replacement*: a new
//! container that readers see only when it is full.
//!
//! A value that cannot be read back from the store is never replaced by null. The table is read again instead.

use std::borrow::Cow;
use std::collections::HashSet;
use std::hash::BuildHasher as _;

use super::document::{Members, NULL, document_of, retyped};
use super::tables::REPLACED;
use super::writer::KeyedWriter;
use super::{Field, FieldType, IdPage, KeyedStore, Space, Table, Write};
use crate::Result;

/// A change of a copy's fields.
pub(super) struct Rewrite {
    from: Table,
    to: Vec<Field>,
    /// For each field of `to`, its position in `from`, or `None` if it is new.
    origins: Vec<Option<usize>>,
}

impl Rewrite {
    /// Returns `None` if the documents stay as they are.
    pub(super) fn between(from: Table, to: &[Field], origins: Vec<Option<usize>>) -> Option<Self> {
        let rewrite = Self { from, to: to.to_vec(), origins };
        let is_same = rewrite.only_adds() && rewrite.from.fields.len() == to.len();
        (!is_same).then_some(rewrite)
    }

    fn old_field(&self, at: usize) -> Option<&Field> {
        let position = self.origins.get(at).copied().flatten()?;
        self.from.fields.get(position)
    }

    /// Returns the old and the new form of each field that stays.
    fn kept_fields(&self) -> impl Iterator<Item = (&Field, &Field)> {
        self.to.iter().enumerate().filter_map(|(at, new)| Some((self.old_field(at)?, new)))
    }

    /// Returns true if every field keeps its name and type. Such a rewrite can be repeated, and needs no
    /// new container.
    fn only_adds(&self) -> bool {
        let unchanged =
            self.kept_fields().filter(|(old, new)| old.name == new.name && old.has_type_of(new));
        unchanged.count() == self.from.fields.len()
    }

    /// Returns true if only the source knows the values of a retyped field.
    pub(super) fn loses_values(&self) -> bool {
        self.kept_fields().any(|(old, new)| !old.has_type_of(new) && !is_widened_integer(old, new))
    }

    /// Returns a document with the new fields. A member that it lacks stays missing.
    fn apply(&self, members: &Members<'_>) -> String {
        let values = self.to.iter().enumerate().map(|(at, new)| match self.old_field(at) {
            Some(old) => Some(retyped(members.get(&old.name)?, old, new)),
            None => Some(Cow::Borrowed(NULL)),
        });
        document_of(&self.to, values)
    }

    /// Rewrites the stored `documents` of `ids` for a space.
    fn page(&self, ids: Vec<String>, documents: Vec<Option<String>>, space: Space) -> Page {
        let mut page = Page::default();
        for (id, document) in ids.into_iter().zip(documents) {
            let Some(document) = document else { continue };
            // A document that is no object is deleted.
            let Some(members) = Members::parse(&document) else {
                page.writes.push((id, None));
                continue;
            };

            // The store may still have a value that it does not return. In place, the document
            // therefore stays, and is right unless more has changed than a new null. A replacement
            // would lose the whole document.
            let is_whole = self.kept_fields().all(|(old, _)| members.get(&old.name).is_some());
            if is_whole || space == Space::Replacement {
                page.writes.push((id, Some(self.apply(&members))));
            }
            page.needs_read |= !is_whole && (space == Space::Replacement || !self.only_adds());
        }
        page
    }
}

#[derive(Default)]
struct Page {
    writes: Vec<Write>,
    /// Whether only the source can make some document right.
    needs_read: bool,
}

fn is_widened_integer(old: &Field, new: &Field) -> bool {
    old.kind == FieldType::Integer
        && new.kind == FieldType::BigInteger
        && !old.is_array
        && !new.is_array
}

impl<S: KeyedStore> KeyedWriter<S> {
    /// Gives each stored document the copy's present fields. Readers keep the earlier container until the
    /// new one is full.
    pub(super) async fn rewrite(&mut self, name: &str, rewrite: &Rewrite) -> Result<()> {
        // The replacement would hide a loss that the sink has not noticed yet.
        if !self.has_same_instance(name).await? {
            self.reopen(name).await?;
        }
        let Some(copy) = self.placed_copy(name) else { return Ok(()) };
        self.abandon_postponed(name);

        let altered = self.store.altered_fields(&rewrite.from).await?;
        if rewrite.kept_fields().any(|(old, _)| altered.contains(&old.name)) {
            return self.leave_to_snapshot(name, rewrite).await;
        }

        // Added fields are written in place. Anything else goes into a replacement, if the store has one.
        let mut space = Space::Rows;
        if !rewrite.only_adds() || S::REORDERS_ON_WRITE {
            // After a crash, the replayed records would meet documents that already have the new fields.
            self.mark_replay_unsafe(name).await?;
            space = self.store.begin_replacement(&copy).await?;
        }

        // A list may repeat an id, and renaming the fields of a document twice would lose their values.
        // Only the hashes of the ids are kept, to save memory.
        let renames_in_place = space == Space::Rows && !rewrite.only_adds();
        let mut seen = HashSet::<u64>::new();
        let mut cursor = None;
        loop {
            let IdPage { mut ids, next } =
                self.own_ids(&rewrite.from, Space::Rows, cursor.as_deref()).await?;
            if renames_in_place {
                let hasher = seen.hasher().clone();
                ids.retain(|id| seen.insert(hasher.hash_one(id)));
            }

            if !ids.is_empty() {
                let documents = self.store.get(&rewrite.from, &ids).await?;
                let Page { writes, needs_read } = rewrite.page(ids, documents, space);
                if needs_read && let Some(table) = self.state.tables.get_mut(name) {
                    table.state.apply(REPLACED);
                }
                self.write_documents(&copy, space, &writes).await?;
            }

            cursor = next;
            if cursor.is_none() {
                break;
            }
        }

        if space == Space::Rows { Ok(()) } else { self.end_replacement(&copy).await }
    }

    /// Has a table read again whose stored documents cannot be written back.
    async fn leave_to_snapshot(&mut self, name: &str, rewrite: &Rewrite) -> Result<()> {
        // A missing member means the same to readers as a null.
        if rewrite.only_adds() {
            return Ok(());
        }
        let Some(table) = self.state.tables.get_mut(name) else { return Ok(()) };
        table.state.apply(REPLACED);

        // The documents stay until the snapshot replaces them, with two exceptions. A retyped field
        // needs a new container. A table that is not read would keep a column that is now excluded.
        let is_waiting = table.stop.is_some() || self.upkeep.held.contains(&table.source);
        if rewrite.loses_values() || is_waiting || table.is_uncaptured {
            self.truncate(name).await?;
        }
        Ok(())
    }
}
