//! The structured form of a `DDL` change.

use serde::Deserialize;
use serde_json::Value;

/// A change of one table's definition. Table and column ids stay the same across renames, and are
/// `None` if the source database has no such ids.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[non_exhaustive]
pub struct SchemaChange {
    /// The table's qualified name after the change.
    pub table: String,
    /// The table's id.
    pub table_id: Option<String>,
    /// The table's columns after the change, limited to those that the stream delivers.
    pub columns: Vec<SchemaColumn>,
    /// The steps that turn the old table definition into the new one, in the order in which to
    /// apply them.
    pub actions: Vec<SchemaAction>,
}

/// A column of a table after a schema change.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[non_exhaustive]
pub struct SchemaColumn {
    /// The column's id within its table.
    pub id: Option<String>,
    /// The column's name.
    pub name: String,
    /// The column's type in the source database, such as `numeric(10,2)`.
    pub source_type: String,
    /// Whether the column accepts NULL.
    pub nullable: bool,
    /// Whether the column is part of the key.
    pub key: bool,
}

/// One step of a schema change, such as renaming a column.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[non_exhaustive]
pub struct SchemaAction {
    /// The kind of step, such as `column_renamed`. Newer server versions may add kinds.
    pub action: String,
    /// The parameters of the action, such as `id`, `from` and `to`. They depend on the kind of
    /// action.
    #[serde(flatten)]
    pub details: serde_json::Map<String, Value>,
}
