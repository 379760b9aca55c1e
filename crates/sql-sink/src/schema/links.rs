//! Finds the columns that foreign keys connect, because the target may require them to have one type.

use std::collections::BTreeMap;

use super::model::{Catalog, ObjectKind};
use crate::record::TableName;
use crate::types::{ColumnType, SqlType};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct ColumnName<'a> {
    table: &'a TableName,
    column: &'a str,
}

/// The source columns that are in a foreign key, or that a foreign key refers to.
#[derive(Default)]
pub(super) struct Links<'a> {
    /// For each column, the width in bits of the widest integer column that foreign keys connect it
    /// to, directly or indirectly. The width is 0 if no connected column is an integer.
    widths: BTreeMap<ColumnName<'a>, u32>,
}

impl<'a> Links<'a> {
    /// Follows the foreign keys between the tables of `source`.
    pub(super) fn new(source: &'a Catalog) -> Self {
        let mut widths = BTreeMap::new();
        let mut pairs = Vec::new();
        for child in &source.tables {
            for key in child.objects.iter().filter(|object| object.kind == ObjectKind::ForeignKey) {
                let Some(parent) = source.table(&key.parent) else { continue };
                for (own, referenced) in key.columns.iter().zip(&key.parent_columns) {
                    pairs.push([(child, own), (parent, referenced)].map(|(table, column)| {
                        let declared = table.column(column).map_or("", |found| &*found.declared);
                        let bits = match ColumnType::parse(source.dialect(), declared).kind {
                            SqlType::Integer(bits) => bits,
                            _ => 0,
                        };
                        let name = ColumnName { table: &table.name, column };
                        widths.insert(name, bits);
                        name
                    }));
                }
            }
        }

        // Each round widens a column, so the loop ends.
        while let Some(&[child, parent]) =
            pairs.iter().find(|[child, parent]| widths.get(child) != widths.get(parent))
        {
            let bits = widths.get(&child).max(widths.get(&parent)).copied().unwrap_or_default();
            widths.extend([(child, bits), (parent, bits)]);
        }
        Self { widths }
    }

    /// Returns the width in bits of the widest integer column that foreign keys connect to
    /// `column`. Returns `None` if `column` is in no foreign key.
    pub(super) fn width(&self, table: &TableName, column: &str) -> Option<u32> {
        let widths: &BTreeMap<ColumnName<'_>, u32> = &self.widths;
        widths.get(&ColumnName { table, column }).copied()
    }
}
