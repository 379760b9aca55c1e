//! Gives compatible types to the columns that foreign keys connect.
//!
//! The sink chooses a type for each column alone, because records describe no foreign keys. This
//! module finds the groups of connected columns, `choice` chooses their types, and `alignment`
//! changes them in the target.

mod alignment;
mod choice;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::alignment::align;
pub(super) use self::choice::unnarrowed;
use super::model::{DefinitionCatalog, ObjectKind};
use crate::shared::record::TableName;
use crate::shared::types::{ColumnType, is_finer_than_microseconds};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct KeyedColumnName<'a> {
    table: &'a TableName,
    column: &'a str,
}

/// The source columns that are in a foreign key, or that a foreign key refers to.
#[derive(Default)]
pub(super) struct KeyLinks<'a> {
    /// The columns that are connected directly or indirectly. A counter outside all foreign keys is
    /// a group of its own.
    groups: Vec<Vec<KeyedColumnName<'a>>>,
    /// For each connected column, the number of columns in its widest foreign key.
    key_widths: BTreeMap<KeyedColumnName<'a>, usize>,
}

impl<'a> KeyLinks<'a> {
    /// Follows the foreign keys between the tables of `source`.
    pub(super) fn new(source: &'a DefinitionCatalog) -> Self {
        let mut neighbours = BTreeMap::<KeyedColumnName<'a>, Vec<KeyedColumnName<'a>>>::new();
        let mut key_widths = BTreeMap::new();
        for child in &source.tables {
            for counter in child.columns.iter().filter(|column| column.has_counter()) {
                neighbours
                    .entry(KeyedColumnName { table: &child.name, column: &counter.name })
                    .or_default();
            }

            for key in child.objects.iter().filter(|object| object.kind == ObjectKind::ForeignKey) {
                let Some(parent) = source.table(&key.parent) else { continue };
                for (child_column, referenced) in key.columns.iter().zip(&key.parent_columns) {
                    let child_column = KeyedColumnName { table: &child.name, column: child_column };
                    let referenced = KeyedColumnName { table: &parent.name, column: referenced };
                    for [from, to] in [[child_column, referenced], [referenced, child_column]] {
                        neighbours.entry(from).or_default().push(to);
                        let width = key_widths.entry(from).or_insert(0);
                        *width = key.columns.len().max(*width);
                    }
                }
            }
        }

        // A column leaves the map at its first visit, so a cycle of keys ends.
        let mut groups = Vec::new();
        while let Some((first, mut pending)) = neighbours.pop_first() {
            let mut group = vec![first];
            while let Some(next) = pending.pop() {
                if let Some(further) = neighbours.remove(&next) {
                    group.push(next);
                    pending.extend(further);
                }
            }
            groups.push(group);
        }
        Self { groups, key_widths }
    }

    pub(super) fn connects(&self, table: &TableName, column: &str) -> bool {
        let widths: &BTreeMap<KeyedColumnName<'_>, usize> = &self.key_widths;
        widths.contains_key(&KeyedColumnName { table, column })
    }

    /// Returns the columns of `table` that must be text, because they are connected to a primary key
    /// that stores its times as text. No later change of type could restore their last digits.
    pub(super) fn textual_times(
        &self,
        source: &DefinitionCatalog,
        table: &TableName,
    ) -> BTreeSet<String> {
        let kind_of = |name: &KeyedColumnName<'_>| {
            let column = source.table(name.table)?.column(name.column)?;
            Some(ColumnType::parse(source.dialect(), &column.declared).kind)
        };
        let is_key = |name: &&KeyedColumnName<'_>| {
            source
                .table(name.table)
                .is_some_and(|defined| defined.key.iter().any(|it| it == name.column))
        };

        let mut columns = BTreeSet::new();
        for group in &self.groups {
            for column_name in group.iter().filter(|name| name.table == table && !is_key(name)) {
                let kind = kind_of(column_name);
                if kind.is_some_and(is_finer_than_microseconds)
                    && group.iter().filter(is_key).any(|key| kind_of(key) == kind)
                {
                    columns.insert(column_name.column.to_owned());
                }
            }
        }
        columns
    }
}
