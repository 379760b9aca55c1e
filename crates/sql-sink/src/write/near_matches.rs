//! Finds child rows that match a parent row under the source's collation but not under the
//! target's, such as `abc` and `ABC`.
//!
//! The sink misses such a row when it replays a foreign key action. In the target, the row has no
//! parent, and its foreign key value resembles the key of the changed parent.
//!
//! The search scans the child table. It is skipped if the kinds of characters in the foreign key
//! columns ([`Spelling`]) rule out such rows.

use highwater_connector::Retry;

use super::Entry;
use super::apply::Applier;
use crate::error::Result;
use crate::sql::{ChildRows, KeyValues, ParentRows, Spelling};
use crate::types::Engine;

/// The maximum number of orphaned foreign key values that one search of a child table reads. If the
/// search reaches this limit, the sink assumes that replaying the foreign key action misses a row.
const MAX_ORPHANS: usize = 10_000;

/// A foreign key action to check for child rows that match `parents` only under the source's
/// collation.
pub(super) struct Search<'a> {
    pub(super) rows: &'a ChildRows<'a>,
    /// The parent table and its referenced columns in the target, if they are known.
    pub(super) referenced: Option<ParentRows<'a>>,
    pub(super) parents: &'a [KeyValues],
    /// The new values of the child rows' foreign key columns, or `None` if the child rows are
    /// deleted.
    pub(super) values: Option<&'a [Option<String>]>,
}

impl Applier {
    /// Updates the cache of the kinds of characters in each foreign key column with the values in
    /// `batch`.
    pub(super) fn note_spellings(&mut self, batch: &[Entry]) {
        if self.tables.spellings.is_empty() {
            return;
        }
        for (binding, action) in batch.iter().filter_map(|entry| entry.action()) {
            let known = self.tables.spellings.get_mut(&binding.table.name);
            let (Some(known), Some(row)) = (known, action.row()) else { continue };
            for (at, cell) in binding.written().filter_map(|at| Some((at, row.get(at)?))) {
                let spelling = binding.column(at).and_then(|column| known.get_mut(&column.name));
                if let Some((spelling, text)) = spelling.zip(cell.text()) {
                    *spelling |= Spelling::of(text);
                }
            }
        }
    }

    /// Returns true if the source's foreign key action may have changed a child row that the sink's
    /// statement would miss. Call this before replaying the action.
    pub(super) async fn has_near_match(&mut self, search: &Search<'_>) -> Result<bool> {
        if !self.is_ambiguous(search).await? {
            return Ok(false);
        }
        let Search { rows, parents, values, .. } = *search;
        let new = values.and_then(|new| new.iter().cloned().collect::<Option<KeyValues>>());
        let exact: Vec<_> = parents.iter().cloned().chain(new).collect();
        let sql = rows.orphans(parents, &exact, search.referenced.as_ref(), MAX_ORPHANS);
        match self.target.query(&sql).await {
            // MySQL cannot compare columns that have different collations.
            Err(error) if error.retry == Retry::Never && rows.engine == Engine::MySql => Ok(true),
            Err(error) => Err(error),
            Ok(found) => Ok(found.len() >= MAX_ORPHANS
                || found.iter().any(|orphan| rows.resembles(orphan, parents))),
        }
    }

    /// Returns true if the source and the target may disagree on which values of a foreign key's
    /// text column are equal.
    async fn is_ambiguous(&mut self, search: &Search<'_>) -> Result<bool> {
        let Search { rows, parents, values, .. } = *search;
        let mut is_ambiguous = false;
        for (at, column) in rows.text_columns() {
            let known = self.tables.spellings.get(&rows.table.name);
            let mut spelling = match known.and_then(|known| known.get(&column.name)).copied() {
                Some(spelling) => spelling,
                None => {
                    let flags = self.target.query(&rows.spelling(column)).await?.concat();
                    let [has_upper, has_lower, has_other, ignores_case] =
                        [0, 1, 2, 3].map(|index| flags.get(index).is_some_and(|flag| flag == "1"));
                    Spelling { has_upper, has_lower, has_other, ignores_case }
                }
            };
            if let Some(text) = values.and_then(|values| values.get(at)?.as_deref()) {
                spelling |= Spelling::of(text);
            }

            let known = self.tables.spellings.entry(rows.table.name.clone()).or_default();
            known.insert(column.name.clone(), spelling);
            for text in parents.iter().filter_map(|parent| parent.get(at)) {
                spelling |= Spelling::of(text);
            }
            is_ambiguous |= spelling.is_ambiguous();
        }
        Ok(is_ambiguous)
    }
}
