//! The rows that may have changed since a comparison, so that the next one reads only those. No I/O.

use std::collections::{BTreeMap, BTreeSet};

use crate::column::{Column, Kind};
use crate::pair::{Key, Pair};
use crate::{Engine, Listed, TableName, TableReport};

/// Maximum number of keys in memory. A table that would exceed it is compared in full.
const MAX_KEYS: usize = 1_000_000;

/// The values of a row's key by the names of their columns, as a change record prints them.
pub type NamedKey = BTreeMap<String, String>;

/// The effect of a change on the row with a key. A later variant can break more references.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum RowEffect {
    /// The row was inserted.
    Inserted,
    /// The row has kept its key.
    Updated,
    /// The row was deleted, or has another key.
    Removed,
}

/// The changed part of one table.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Extent {
    Whole,
    Rows(ChangedRows),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ChangedRows {
    /// The key's columns, sorted by name.
    pub(crate) columns: Vec<String>,
    pub(crate) keys: BTreeMap<Key, RowEffect>,
}

/// The changed rows of a source's tables. A table that it lacks is unchanged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Changes {
    pub(crate) tables: BTreeMap<TableName, Extent>,
    /// The number of keys in all tables.
    keys: usize,
}

impl Changes {
    /// Adds one row.
    pub fn add_row(&mut self, table: &TableName, key: NamedKey, effect: RowEffect) {
        let (columns, key): (Vec<_>, Key) = key.into_iter().unzip();
        let empty =
            || Extent::Rows(ChangedRows { columns: columns.clone(), keys: BTreeMap::new() });
        match self.tables.entry(table.clone()).or_insert_with(empty) {
            Extent::Rows(rows)
                if rows.columns == columns && !key.is_empty() && self.keys < MAX_KEYS =>
            {
                self.keys += usize::from(!rows.keys.contains_key(&key));
                let known = rows.keys.entry(key).or_insert(effect);
                *known = effect.max(*known);
            }
            // The table is already added whole, the key is empty or has other columns, or there are too many keys.
            _ => self.add_table(table),
        }
    }

    /// Adds all rows of a table.
    pub fn add_table(&mut self, table: &TableName) {
        if let Some(Extent::Rows(rows)) = self.tables.insert(table.clone(), Extent::Whole) {
            self.keys -= rows.keys.len();
        }
    }

    /// Returns true if any row of the table may have changed.
    pub fn is_whole(&self, table: &TableName) -> bool {
        self.tables.get(table) == Some(&Extent::Whole)
    }

    /// Returns the number of a table's rows that were added by their keys.
    pub fn count(&self, table: &TableName) -> usize {
        match self.tables.get(table) {
            Some(Extent::Rows(rows)) => rows.keys.len(),
            Some(Extent::Whole) | None => 0,
        }
    }

    /// Returns the greatest effect on a table's rows, or `None` if the table is unchanged.
    pub fn effect(&self, table: &TableName) -> Option<RowEffect> {
        match self.tables.get(table)? {
            Extent::Whole => Some(RowEffect::Removed),
            Extent::Rows(rows) => rows.keys.values().copied().max(),
        }
    }

    /// Repeats the changes of each table for its partitions and for the tables above it, because a
    /// comparison and a change record can name different levels.
    pub fn spread(&mut self, tables: &[Listed]) {
        let original = self.tables.clone();
        for table in tables {
            let links = table
                .ancestors
                .iter()
                .flat_map(|ancestor| [(ancestor, &table.name), (&table.name, ancestor)]);
            for (from, to) in links {
                match original.get(from) {
                    None => {}
                    Some(Extent::Whole) => self.add_table(to),
                    Some(Extent::Rows(rows)) => {
                        for (key, effect) in &rows.keys {
                            let key = rows.columns.iter().cloned().zip(key.iter().cloned());
                            self.add_row(to, key.collect(), *effect);
                        }
                    }
                }
            }
        }
    }

    /// Returns the keys to compare in a table that has a key, or `None` for all of them.
    pub(crate) fn keys_of(&self, table: &TableName, pair: &Pair) -> Option<Vec<Key>> {
        let rows = match self.tables.get(table) {
            None => return Some(Vec::new()),
            Some(Extent::Whole) => return None,
            Some(Extent::Rows(rows)) => rows,
        };
        let [source, target] = &pair.sides;
        // Find each column of the pair's key in the changed keys, which are sorted by column name.
        let part = |at: &usize| {
            let source_column = &source.columns[*at].0;
            let target_column = &target.columns[*at].0;
            let index = rows.columns.iter().position(|name| *name == source_column.name)?;
            source_column
                .is_found_by_printed_text(target_column.engine)
                .then_some((index, source_column.kind))
        };
        let parts: Vec<_> = source.key.iter().map(part).collect::<Option<_>>()?;
        let reordered = |key: &Key| -> Key {
            let text = |(index, kind): &(usize, Kind)| match kind {
                Kind::Char(_) => key[*index].trim_end_matches(' ').to_owned(),
                _ => key[*index].clone(),
            };
            parts.iter().map(text).collect()
        };
        Some(Vec::from_iter(rows.keys.keys().map(reordered).collect::<BTreeSet<_>>()))
    }
}

impl Column {
    /// Returns true if a value's text in a change record selects that value in this column, and in
    /// its counterpart in the `other` engine. A text that selects nothing would hide a difference.
    pub(crate) fn is_found_by_printed_text(&self, other: Engine) -> bool {
        match self.kind {
            Kind::Integer | Kind::Decimal { .. } | Kind::Text | Kind::Char(_) | Kind::Binary => {
                true
            }
            kind if [self.engine, other] == [Engine::Postgres; 2] => kind.can_be_key(),
            _ => matches!(self.type_name.as_str(), "uuid" | "date" | "datetime" | "enum"),
        }
    }
}

impl TableReport {
    /// Returns the keys of all rows that were not found equal, or `None` if they are not all known.
    pub fn unconfirmed_keys(&self) -> Option<Vec<NamedKey>> {
        let is_complete = !self.is_missing
            && !self.is_abandoned
            && self.error.is_none()
            && self.missing_columns.is_empty()
            && self.counts.iter().sum::<u64>() == self.differences.len() as u64;
        let part = |(name, text): &(String, Option<String>)| Some((name.clone(), text.clone()?));
        let keys = self.differences.iter().map(|row| row.key.iter().map(part).collect());
        keys.collect::<Option<_>>().filter(|_| is_complete)
    }
}
