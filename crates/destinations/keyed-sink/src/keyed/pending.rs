//! Reduces the changes of one table to one write for each id. No I/O.
//!
//! A source can leave unchanged values out of an update. Such a *partial* row takes them from the
//! pending row that it replaces, or else from the stored document at its *origin*. The origin is
//! the row's id before all pending changes, so it differs from the present id after a change of the
//! key.
//!
//! The writer fetches the documents of all origins before it writes any row, and passes them to
//! `finish`. A member that a stored document lacks is unknown, and is never taken for NULL.

use std::collections::HashMap;

use highwater_sink_task::copy::CopyEvent;

use super::document::{Members, document_of};
use super::postponed::OUTDATED_ROW;
use super::{Field, Write};

/// A new row.
pub(super) enum PendingRow {
    Whole(String),
    /// A document that lacks the members of unchanged values.
    Partial {
        document: String,
        /// `None` if the stored values must not be used, because a pending change has replaced
        /// them.
        origin: Option<String>,
    },
}

enum Change {
    Put(PendingRow),
    Delete,
}

/// The result of the pending changes.
#[derive(Default)]
pub(super) struct Finished {
    pub(super) writes: Vec<Write>,
    /// The ids that keep their earlier documents, because those lack a value that the new ones need.
    pub(super) outdated: Vec<String>,
    /// An event for each row that is deleted because its earlier document was not found.
    pub(super) events: Vec<CopyEvent>,
}

/// The last change of each id.
#[derive(Default)]
pub(super) struct PendingWrites(HashMap<String, Change>);

impl PendingWrites {
    pub(super) fn delete(&mut self, id: String) {
        self.0.insert(id, Change::Delete);
    }

    pub(super) fn put(&mut self, id: String, row: PendingRow) {
        self.0.insert(id, Change::Put(row));
    }

    /// Returns the row of an update that lacks values. `old_id` is the row's id before it. Call
    /// this before the update's own `delete` and `put`, which replace the pending row that it
    /// reads.
    pub(super) fn complete_from_pending(
        &self,
        fields: &[Field],
        old_id: &str,
        document: String,
    ) -> PendingRow {
        match self.0.get(old_id) {
            None => PendingRow::Partial { document, origin: Some(old_id.to_owned()) },
            Some(Change::Delete) => PendingRow::Partial { document, origin: None },
            Some(Change::Put(PendingRow::Whole(earlier))) => {
                match merge(fields, &document, earlier) {
                    Some(whole) => PendingRow::Whole(whole),
                    None => PendingRow::Partial { document, origin: None },
                }
            }
            Some(Change::Put(PendingRow::Partial { document: earlier, origin })) => {
                PendingRow::Partial {
                    document: merge(fields, &document, earlier).unwrap_or(document),
                    origin: origin.clone(),
                }
            }
        }
    }

    fn ids_with_origins(&self) -> impl Iterator<Item = (&String, &String)> {
        self.0.iter().filter_map(|(id, change)| match change {
            Change::Put(PendingRow::Partial { origin: Some(origin), .. }) => Some((id, origin)),
            _ => None,
        })
    }

    /// Returns the ids whose stored documents [`Self::finish`] needs.
    pub(super) fn origins(&self) -> Vec<String> {
        self.ids_with_origins().map(|(_, origin)| origin.clone()).collect()
    }

    /// Returns true if a row takes values from another id. Once that id is reused, a replay of the
    /// change would take the wrong ones.
    pub(super) fn moves_values(&self) -> bool {
        self.ids_with_origins().any(|(id, origin)| id != origin)
    }

    /// Completes the partial rows. One whose values are unknown is never written, so that no reader
    /// takes a missing value for NULL. `stored` has the documents that exist at [`Self::origins`].
    pub(super) fn finish(self, fields: &[Field], stored: &HashMap<String, String>) -> Finished {
        let mut finished = Finished::default();
        for (id, change) in self.0 {
            match change {
                Change::Delete => finished.writes.push((id, None)),
                Change::Put(PendingRow::Whole(whole)) => finished.writes.push((id, Some(whole))),
                Change::Put(PendingRow::Partial { document, origin }) => {
                    let earlier = origin.as_ref().and_then(|origin| stored.get(origin));
                    let merged = earlier.and_then(|earlier| merge(fields, &document, earlier));
                    let has_same_id = origin.as_ref() == Some(&id);
                    match merged {
                        Some(whole) if is_whole(fields, &whole) => {
                            finished.writes.push((id, Some(whole)));
                        }
                        Some(_) if has_same_id => finished.outdated.push(id),
                        // If the key is unchanged, a running snapshot has yet to deliver the row,
                        // and will repair it. Otherwise it may have passed the row already, so the
                        // defect must outlast it.
                        _ => {
                            let event =
                                if has_same_id { CopyEvent::RowNotFound } else { OUTDATED_ROW };
                            finished.events.push(event);
                            finished.writes.push((id, None));
                        }
                    }
                }
            }
        }
        finished
    }
}

/// Supplies the members that `document` lacks from `earlier`, as far as that has them. Returns
/// `None` unless both documents are objects.
fn merge(fields: &[Field], document: &str, earlier: &str) -> Option<String> {
    let own = Members::parse(document)?;
    let earlier = Members::parse(earlier)?;
    let values = fields.iter().map(|it| own.get(&it.name).or_else(|| earlier.get(&it.name)));
    Some(document_of(fields, values))
}

fn is_whole(fields: &[Field], document: &str) -> bool {
    Members::parse(document).is_some_and(|own| fields.iter().all(|it| own.get(&it.name).is_some()))
}
