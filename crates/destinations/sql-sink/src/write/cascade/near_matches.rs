//! Finds child rows that match a parent row under the source's collation but not under the
//! target's, such as `abc` and `ABC`.
//!
//! The sink misses such a row when it replays a foreign key action. In the target, the row has no
//! parent, and its foreign key value resembles the key of the changed parent.
//!
//! The search scans the child table. It is skipped if the kinds of characters in the foreign key
//! columns ([`CharacterKinds`]) rule out such rows.

use highwater_connector::Retry;

use crate::error::Result;
use crate::shared::sql::{CharacterKinds, ChildRows, Column, KeyValues, ParentRows};
use crate::shared::target::Target;
use crate::shared::types::Engine;
use crate::write::tables::ColumnSpellings;

/// The maximum number of orphaned foreign key values that one search of a child table reads. If the
/// search reaches this limit, the sink assumes that replaying the foreign key action misses a row.
const MAX_ORPHANS: usize = 10_000;

/// A foreign key action to check for child rows that match `parents` only under the source's
/// collation.
pub(super) struct NearMatchSearch<'a> {
    pub(super) rows: &'a ChildRows<'a>,
    /// The parent table and its referenced columns in the target, if they are known.
    pub(super) referenced: Option<ParentRows<'a>>,
    pub(super) parents: &'a [KeyValues],
    /// The new values of the child rows' foreign key columns, or `None` if the child rows are
    /// deleted.
    pub(super) values: Option<&'a [Option<String>]>,
}

impl NearMatchSearch<'_> {
    /// Returns true if the source's foreign key action may have changed a child row that the sink's
    /// statement would miss. Call this before replaying the action.
    pub(super) async fn run(
        &self,
        target: &mut Target,
        spellings: &mut ColumnSpellings,
    ) -> Result<bool> {
        if !self.is_ambiguous(target, spellings).await? {
            return Ok(false);
        }

        let Self { rows, parents, values, .. } = *self;
        let new = values.and_then(|new| new.iter().cloned().collect::<Option<KeyValues>>());
        let exact: Vec<_> = parents.iter().cloned().chain(new).collect();
        let sql = rows.orphans(parents, &exact, self.referenced.as_ref(), MAX_ORPHANS);

        match target.query(&sql).await {
            Ok(found) => Ok(found.len() >= MAX_ORPHANS
                || found.iter().any(|orphan| rows.resembles(orphan, parents))),
            // MySQL cannot compare columns that have different collations.
            Err(error) if error.retry == Retry::Never && rows.engine == Engine::MySql => Ok(true),
            Err(error) => Err(error),
        }
    }

    /// Returns true if the source and the target may disagree on which values of a foreign key's
    /// text column are equal.
    async fn is_ambiguous(
        &self,
        target: &mut Target,
        spellings: &mut ColumnSpellings,
    ) -> Result<bool> {
        let Self { rows, parents, values, .. } = *self;
        let table = &rows.table.name;

        let mut is_ambiguous = false;
        for (at, column) in rows.text_columns() {
            let mut spelling = match spellings.get(table, &column.name) {
                Some(spelling) => spelling,
                None => scan_spelling(target, rows, column).await?,
            };

            // The column is about to hold the new value, but need not hold those of the parents.
            if let Some(text) = values.and_then(|values| values.get(at)?.as_deref()) {
                spelling |= CharacterKinds::of(text);
            }
            spellings.set(table, &column.name, spelling);

            for text in parents.iter().filter_map(|parent| parent.get(at)) {
                spelling |= CharacterKinds::of(text);
            }
            is_ambiguous |= spelling.is_ambiguous();
        }
        Ok(is_ambiguous)
    }
}

/// Scans a child table for the kinds of characters that one of its columns holds.
async fn scan_spelling(
    target: &mut Target,
    rows: &ChildRows<'_>,
    column: &Column,
) -> Result<CharacterKinds> {
    let flags = target.query(&rows.spelling(column)).await?.concat();
    let is_set = |at: usize| flags.get(at).is_some_and(|flag| flag == "1");

    Ok(CharacterKinds {
        has_upper: is_set(0),
        has_lower: is_set(1),
        has_other: is_set(2),
        ignores_case: is_set(3),
    })
}
