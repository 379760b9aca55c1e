//! Picks the newest versions from all descriptions of a source's tables.

use std::collections::BTreeMap;

use super::DescribedTable;

/// Returns the newest version of each table name.
pub(in crate::rules) fn newest(tables: &[DescribedTable]) -> Vec<&DescribedTable> {
    let mut newest: Vec<_> = tables.iter().collect();
    newest.retain(|table| !table.description.identity.is_displaced);
    // Sort the newest version of each name first, because `dedup_by` keeps the first.
    newest.sort_by_cached_key(|table| std::cmp::Reverse(table.description.key()));
    newest.dedup_by(|older, newer| older.description.table == newer.description.table);
    newest
}

/// Returns the newest version of each table that has an id and was not dropped.
pub(in crate::rules) fn existing(tables: &[DescribedTable]) -> Vec<&DescribedTable> {
    let mut newest = BTreeMap::<&str, &DescribedTable>::new();
    for table in tables {
        let Some(id) = &table.description.identity.id else { continue };
        let latest = newest.entry(id).or_insert(table);
        if latest.description.identity.revision < table.description.identity.revision {
            *latest = table;
        }
    }
    newest.into_values().filter(|table| !table.description.identity.is_dropped).collect()
}

/// Returns the newest version of each table that has not been dropped.
pub(in crate::rules) fn present(tables: &[DescribedTable]) -> Vec<&DescribedTable> {
    let mut present = newest(tables);
    // Tables without an id are found by name, and the others by id.
    present.retain(|table| table.description.identity.id.is_none());
    present.extend(existing(tables));
    present.sort_by(|one, other| one.description.table.cmp(&other.description.table));
    present
}
