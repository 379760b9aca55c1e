//! Table descriptions (rule R4), which list a table's columns. A source connector writes them to a
//! separate schema topic.

use std::borrow::Cow;

use serde::{Deserialize, Serialize};

use crate::TableIdentity;

/// Returns the name of the topic that holds the table descriptions for the change topic `trail`.
pub fn schema_topic(trail: &str) -> String {
    format!("{trail}.schema")
}

/// Returns a table's qualified name as used in descriptions and streams, such as `public.orders`.
///
/// A part that is empty or contains a dot or quote is quoted, as in `"My.Schema"."Order.Items"`, so
/// two tables never share a name.
pub fn qualified_name(qualifier: &str, table: &str) -> String {
    let mut name = String::with_capacity(qualifier.len() + 1 + table.len());
    name.extend([&*name_part(qualifier), ".", &*name_part(table)]);
    name
}

/// Returns a three-part table name, such as `PDB1.HR.EMP`. `container` is, for example, an Oracle
/// pluggable database.
pub fn contained_name(container: &str, qualifier: &str, table: &str) -> String {
    format!("{}.{}", name_part(container), qualified_name(qualifier, table))
}

/// Formats one part of a qualified name, quoting it if it is empty or contains a dot or quote.
#[inline]
pub fn name_part(name: &str) -> Cow<'_, str> {
    if name.is_empty() || name.bytes().any(|byte| matches!(byte, b'.' | b'"')) {
        Cow::Owned(format!("\"{}\"", name.replace('"', "\"\"")))
    } else {
        Cow::Borrowed(name)
    }
}

/// Splits a qualified name into its parts, and removes their quotes.
pub fn name_parts(name: &str) -> Vec<String> {
    let mut parts = Vec::new();
    let mut part = String::new();
    let mut is_quoted = false;
    let mut letters = name.chars().peekable();
    while let Some(letter) = letters.next() {
        match letter {
            '"' if is_quoted && letters.next_if_eq(&'"').is_some() => part.push('"'),
            '"' => is_quoted = !is_quoted,
            '.' if !is_quoted => parts.push(std::mem::take(&mut part)),
            _ => part.push(letter),
        }
    }
    parts.push(part);
    parts
}

/// The JSON key of a record in the schema topic.
#[derive(Clone, PartialEq, Eq, Hash, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct TableKey {
    /// The table's qualified name, such as `public.orders`.
    pub table: String,
    /// Description version. It starts at 1 and increases whenever the table's structure changes.
    pub version: u32,
}

/// One version of a source table's structure, which applies from a given log position onward. It is
/// stored as JSON in the schema topic.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TableDescription {
    /// The table's qualified name, such as `public.orders`.
    pub table: String,
    /// Description version, starting at 1.
    pub version: u32,
    /// The source log position from which this version of the table applies. It has the same
    /// sortable format as [`crate::Hw::position`].
    pub from_position: String,
    /// The index of the first event at `from_position` to which this version of the table applies.
    pub from_index: u64,
    /// Columns in the source's order.
    pub columns: Vec<Column>,
    /// The table's id, its parents and its hidden columns.
    #[serde(default, skip_serializing_if = "TableIdentity::is_empty")]
    pub identity: TableIdentity,
    /// Source-specific JSON that only the source itself reads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub notes: Option<serde_json::Value>,
}

/// A column in a table description.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Column {
    /// Column name, exactly as in the source.
    pub name: String,
    /// The source's type, verbatim, such as `numeric(10,2)`.
    pub source_type: String,
    /// JSON type of the column's values in row images: `string`, `number` or `boolean`.
    pub json_type: String,
    /// Whether the source reports the column as nullable.
    pub nullable: bool,
    /// Whether the column is part of the key.
    pub key: bool,
    /// The source's own identification of the type (PostgreSQL: `oid:typmod`), compared for
    /// equality only.
    #[serde(default)]
    pub type_id: String,
    /// The column's id within its table. It survives a rename and is never used for another column.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub id: Option<String>,
}

impl TableDescription {
    /// Returns the description's key in the schema topic.
    pub fn key(&self) -> TableKey {
        TableKey { table: self.table.clone(), version: self.version }
    }

    /// Returns the names of the key columns, in column order.
    pub fn key_columns(&self) -> impl Iterator<Item = &str> {
        self.columns.iter().filter(|column| column.key).map(|column| column.name.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_with_dots_or_quotes_remain_distinct() {
        assert_eq!(qualified_name("public", "orders"), "public.orders");
        assert_eq!(qualified_name("a.b", "c"), "\"a.b\".c");
        assert_eq!(qualified_name("a", "b.c"), "a.\"b.c\"");
        assert_eq!(qualified_name("a", "q\""), "a.\"q\"\"\"");
        assert_eq!(qualified_name("", "t"), "\"\".t");
        assert_eq!(contained_name("PDB1", "HR", "a.b"), "PDB1.HR.\"a.b\"");
    }
}
