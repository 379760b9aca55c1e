//! Recognizes tables that are copies of a table with excluded or masked columns (rule R10).
//!
//! A migration often creates a copy, fills it and then gives it the original's name. The database's
//! log does not show that a table is such a copy, so its name and columns are the only evidence.

use std::collections::BTreeSet;

use highwater_connector::{Dialect, HiddenColumn, TableDescription, TableIdentity, name_parts};

use super::{ColumnName, ColumnRules, SourceTable};
use crate::filter::WorkTable;
use crate::schema::{SchemaHistory, exposed_columns};

/// The prefixes and suffixes that mark a table as a temporary copy of another.
const AFFIXES: [&str; 7] = ["new", "tmp", "temp", "copy", "shadow", "rebuild", "alembic_tmp"];

/// The prefixes and suffixes that mark a table as a saved copy of another.
const BACKUP_AFFIXES: [&str; 3] = ["old", "bak", "backup"];

/// Returns the names that remain if one of `affixes` is removed from either end of `table`.
fn stems<'a>(table: &'a str, affixes: &[&str]) -> Vec<&'a str> {
    let table = table.trim_matches('_');
    let mut stems = Vec::new();
    for affix in affixes {
        if let Some((start, rest)) = table.split_at_checked(affix.len())
            && start.eq_ignore_ascii_case(affix)
        {
            stems.extend(rest.strip_prefix('_'));
        }
        if let Some((rest, end)) = table.split_at_checked(table.len().saturating_sub(affix.len()))
            && end.eq_ignore_ascii_case(affix)
        {
            stems.extend(rest.strip_suffix('_'));
        }
    }
    stems.into_iter().map(|stem| stem.trim_matches('_')).collect()
}

/// Returns the unqualified names of the tables of which `table` may be a work or backup table, such as
/// `orders` for `orders_new`, `orders_bak_2026` and `_orders_gho`.
pub(crate) fn original_tables(table: &str) -> BTreeSet<String> {
    let undated = table.trim_end_matches(|letter: char| letter.is_ascii_digit() || letter == '_');
    let affixes = [&AFFIXES[..], &BACKUP_AFFIXES[..]].concat();
    let found = [table, undated].into_iter().flat_map(|name| stems(name, &affixes));
    let mut originals: BTreeSet<_> = found.map(str::to_owned).collect();

    let parts: Vec<_> = table.split(['_', '!']).collect();
    if !originals.is_empty() || parts.len() == 1 {
        return originals;
    }

    let dialects = [Dialect::MySql, Dialect::Postgres, Dialect::SqlServer];
    if dialects.iter().any(|it| WorkTable::recognize(*it, "", table).is_some()) {
        // The tools add prefixes and suffixes to the original's name, so any run of its parts may be it.
        for first in 0..parts.len() {
            originals.extend((first..parts.len()).map(|last| parts[first..=last].join("_")));
        }
        originals.remove(table);
    }
    originals
}

/// Returns true if `table` is named like a copy of another table, such as `orders_new` for
/// `orders`, and a rule hides `column` in that other table.
pub(super) fn is_named_after_match(table: &SourceTable<'_>, column: &HiddenColumn) -> bool {
    let Some((schema, own)) = table.names.first().and_then(|name| name.rsplit_once('.')) else {
        return false;
    };
    original_tables(own).iter().any(|original| {
        let name = format!("{schema}.{original}");
        column.matched.iter().any(|matched| name.eq_ignore_ascii_case(&matched.table))
    })
}

/// Returns true if the table name `copy` is `original` with a prefix or a suffix, such as `orders_v2`.
/// Schemas are ignored.
fn extends_name(copy: &str, original: &str) -> bool {
    let [copy, original] =
        [copy, original].map(|name| name_parts(name).pop().unwrap_or_default().to_lowercase());
    let is_separator = |letter: char| !letter.is_alphabetic();
    copy.strip_prefix(&original).is_some_and(|rest| rest.starts_with(is_separator))
        || copy.strip_suffix(&original).is_some_and(|rest| rest.ends_with(is_separator))
}

impl ColumnRules {
    /// Returns the qualified names of the tables that `table` may be a copy of, such as `shop.orders` for
    /// `shop.orders_new`. Any name but that of a temporary copy counts only if the table has a hidden column.
    pub(super) fn originals(&self, table: &SourceTable<'_>) -> Vec<String> {
        let Some((schema, own)) = table.names.first().and_then(|name| name.rsplit_once('.')) else {
            return Vec::new();
        };

        let temporary = stems(own, &AFFIXES);
        let mut originals = Vec::new();
        for original in original_tables(own) {
            let name = format!("{schema}.{original}");
            let mut columns = table.columns.iter().map(|column| format!("{name}.{}", column.name));
            if temporary.contains(&original.as_str()) || columns.any(|it| self.is_secret(&it)) {
                originals.push(name);
            }
        }
        originals
    }

    /// Returns the *namesakes* of a table's columns, each with that column's index. A namesake is a
    /// hidden column of another table, whose values this column may hold because it has the same name.
    ///
    /// That applies to a column that the table's `earlier` description lacks, and to every column of
    /// a table such as `orders_v2` that has all the columns of `orders`.
    pub(super) fn namesakes(
        &self,
        history: &SchemaHistory,
        table: &SourceTable<'_>,
        earlier: Option<&TableDescription>,
    ) -> Vec<(usize, HiddenColumn)> {
        let index_of =
            |name: &str| table.columns.iter().position(|own| own.name.eq_ignore_ascii_case(name));
        // A destination decides about all versions again, and cannot tell which follow its exclusion.
        let earlier = earlier.filter(|_| !self.is_for_destination);

        let mut namesakes = Vec::new();
        for other in history.hiding().filter(|other| other.identity.id != table.identity.id) {
            let hidden = other.identity.hidden.iter().filter(|it| it.position.is_some());
            let delivered = other.columns.iter().map(|column| &column.name);
            let mut names = delivered.chain(hidden.clone().map(|column| &column.name));
            let is_copy = extends_name(table.table, &other.table)
                && names.all(|name| index_of(name).is_some());

            for HiddenColumn { name, matched, .. } in hidden {
                if let Some(at) = index_of(name)
                    && (is_copy || earlier.is_some_and(|it| lacks(it, &table.columns[at])))
                    && matched.iter().any(|name| self.is_secret(&name.to_string()))
                {
                    let (name, matched) = (name.clone(), matched.clone());
                    namesakes.push((at, HiddenColumn { name, matched, ..HiddenColumn::default() }));
                }
            }
        }

        // The history has no order, and a description must not depend on one.
        namesakes.sort_by(|(_, one), (_, other)| one.matched.cmp(&other.matched));
        namesakes
    }
}

/// Returns true for a suspicion that [`ColumnRules::namesakes`] has found. That of a vanished column
/// has a position, and that of a generated column's input has no name.
pub(super) const fn is_namesake(suspected: &HiddenColumn) -> bool {
    suspected.position.is_none() && !suspected.name.is_empty()
}

/// Returns true if a description has no column, delivered or hidden, with this column's id or name.
fn lacks(table: &TableDescription, column: &ColumnName) -> bool {
    let hidden = table.identity.hidden.iter().map(|it| (&it.id, &it.name));
    let mut known = table.columns.iter().map(|it| (&it.id, &it.name)).chain(hidden);
    // A partition that is published under its root's name is described without columns.
    !table.columns.is_empty()
        && !known.any(|(id, name)| {
            id.is_some() && *id == column.id || name.eq_ignore_ascii_case(&column.name)
        })
}

/// A column that is excluded or masked now, but whose values reached consumers before its table was
/// renamed.
pub(super) struct ExposedColumn {
    /// The column's qualified name before the table was renamed, such as `shop.orders_v2.card`.
    pub(super) name: String,
    /// The column's present name.
    column: String,
}

impl ExposedColumn {
    pub(super) fn warning(&self, table: &str) -> String {
        let Self { name, column } = self;
        format!(
            "column {table}.{column} is hidden, but was delivered as {name} before its table was renamed, so \
             the log and its consumers may have its values; to cover the next copy and end this warning, add \
             {name} to the exclusion or mask"
        )
    }
}

/// Returns the columns in `hidden` whose values reached consumers until a rename of their table
/// made an exclusion or mask match them.
///
/// `current` is the table's current stored description.
pub(super) fn exposed(
    history: &SchemaHistory,
    table: &SourceTable<'_>,
    current: Option<&TableDescription>,
    hidden: &[HiddenColumn],
) -> Vec<ExposedColumn> {
    let Some(current) = current else { return Vec::new() };
    if hidden.is_empty() {
        return Vec::new();
    }

    // The stored versions in their order, followed by the version that is being built.
    let identity = TableIdentity { hidden: hidden.to_vec(), ..table.identity.clone() };
    let pending =
        TableDescription { table: table.table.to_owned(), identity, ..Default::default() };
    let stored =
        history.versions_with_id(current.identity.id.as_deref()).iter().map(|version| &**version);
    let mut versions: Vec<_> =
        stored.filter(|version| version.identity.revision <= current.identity.revision).collect();
    versions.sort_by_key(|version| version.identity.revision);
    versions.push(&pending);

    let mut found = Vec::new();
    for (before, after) in versions.iter().zip(&versions[1..]) {
        let to_exposed_column = |id: String| {
            let old = before.columns.iter().find(|old| old.id.as_ref() == Some(&id))?;
            let column = hidden.iter().find(|new| new.id == old.id)?.name.clone();
            let name = format!("{}.{}", name_parts(&before.table).join("."), old.name);
            Some(ExposedColumn { name, column })
        };
        found.extend(exposed_columns(before, after).into_iter().filter_map(to_exposed_column));
    }
    found
}
