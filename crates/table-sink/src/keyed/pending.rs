//! Reduces the changes of one table to one write for each id. No I/O.

use std::collections::HashMap;

use super::document::{Members, NULL, document_of};
use super::{Field, Write};
use crate::state::{CopyEvent, Defect};

/// A new row.
pub(super) enum PendingRow {
    Whole(String),
    /// A document that lacks the members of unchanged values.
    Partial {
        document: String,
        /// The id under which the store has those values, before any pending write.
        origin: Option<String>,
    },
}

/// The last change of each id. `None` is a delete.
#[derive(Default)]
pub(super) struct PendingWrites(HashMap<String, Option<PendingRow>>);

impl PendingWrites {
    pub(super) fn delete(&mut self, id: String) {
        self.0.insert(id, None);
    }

    pub(super) fn put(&mut self, id: String, row: PendingRow) {
        self.0.insert(id, Some(row));
    }

    /// Returns the row of an update that lacks values. `old_id` is the row's id before it.
    pub(super) fn patched(&self, fields: &[Field], old_id: &str, document: String) -> PendingRow {
        match self.0.get(old_id) {
            None => PendingRow::Partial { document, origin: Some(old_id.to_owned()) },
            Some(None) => PendingRow::Partial { document, origin: None },
            Some(Some(PendingRow::Whole(earlier))) => match merge(fields, &document, earlier, None)
            {
                Some(whole) => PendingRow::Whole(whole),
                None => PendingRow::Partial { document, origin: None },
            },
            Some(Some(PendingRow::Partial { document: earlier, origin })) => PendingRow::Partial {
                document: merge(fields, &document, earlier, None).unwrap_or(document),
                origin: origin.clone(),
            },
        }
    }

    /// Returns each id that takes values from the store, with the id that has them.
    fn borrowers(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().filter_map(|(id, row)| match row {
            Some(PendingRow::Partial { origin: Some(origin), .. }) => Some((id, origin)),
            _ => None,
        })
    }

    /// Returns the ids whose stored documents [`Self::finish`] needs.
    pub(super) fn origins(&self) -> Vec<String> {
        self.borrowers().map(|(_, origin)| origin.clone()).collect()
    }

    /// Returns true if a row takes values from another id. Once that id is reused, a replay of the
    /// change would take the wrong ones.
    pub(super) fn moves_values(&self) -> bool {
        self.borrowers().any(|(id, origin)| id != origin)
    }

    /// Returns the writes, and an event for each row whose values were not found. Such a row is
    /// deleted, so that no reader takes a missing value for NULL.
    pub(super) fn finish(
        self,
        fields: &[Field],
        stored: &HashMap<String, String>,
    ) -> (Vec<Write>, Vec<CopyEvent>) {
        let mut writes = Vec::with_capacity(self.0.len());
        let mut events = Vec::new();
        for (id, row) in self.0 {
            let document = match row {
                None => None,
                Some(PendingRow::Whole(document)) => Some(document),
                Some(PendingRow::Partial { document, origin }) => {
                    let earlier = origin.as_ref().and_then(|origin| stored.get(origin));
                    let whole = earlier.and_then(|it| merge(fields, &document, it, Some(NULL)));
                    if whole.is_none() {
                        // A running snapshot may have passed a new key already.
                        events.push(match origin.as_ref() == Some(&id) {
                            true => CopyEvent::RowNotFound,
                            false => CopyEvent::Damaged(Defect::PartialRow),
                        });
                    }
                    whole
                }
            };
            writes.push((id, document));
        }
        (writes, events)
    }
}

/// Supplies the members that `document` lacks from `earlier`, or else from `fallback`. Returns `None`
/// unless both documents are objects.
fn merge(
    fields: &[Field],
    document: &str,
    earlier: &str,
    fallback: Option<&str>,
) -> Option<String> {
    let own = Members::parse(document)?;
    let earlier = Members::parse(earlier)?;
    let values = fields.iter().map(|it| own.get(&it.name).or(earlier.get(&it.name)).or(fallback));
    Some(document_of(fields, values))
}
