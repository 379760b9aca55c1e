//! A change record, and access to its column values.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;

use crate::SchemaChange;

/// A change record from a stream, such as an insert or a DDL statement. `Display` writes it as
/// JSON, and `FromStr` parses that JSON.
#[derive(Clone, PartialEq, Debug)]
pub struct Change {
    /// The complete record as JSON. Numbers are not rounded.
    pub record: Value,
    /// The `OBJECT_METADATA` record that describes the table's columns at the time of the change.
    /// `None` if the stream sent no such record.
    pub description: Option<Arc<Value>>,
}

/// The value of one column before or after a change, or the reason that the value is missing.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cell<'a> {
    /// The complete value.
    Value(&'a Value),
    /// SQL NULL.
    Null,
    /// The change does not include this column, or has no row for this side at all. For example, an
    /// insert has no `before` row.
    Absent,
    /// The column did not change, and the source database omitted its value.
    Unchanged,
    /// The source database could not provide the column's value.
    Unavailable,
    /// The server omitted the value, because the logged-in user is not permitted to read the
    /// column.
    Withheld,
    /// The column is masked. This is the substitute value that the server sent instead of the real
    /// one.
    Masked(&'a Value),
    /// A truncated value, and its original size in bytes.
    Cut(&'a str, u64),
}

impl Cell<'_> {
    /// Returns the value of a [`Cell::Value`] as text, without rounding numbers. Returns `None` for
    /// every other variant.
    pub fn text(self) -> Option<String> {
        let Self::Value(value) = self else { return None };
        Some(value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    }
}

impl Change {
    /// Returns `INSERT`, `UPDATE`, `DELETE`, `TRUNCATE`, `DDL`, `SNAPSHOT_BEGIN` or `SNAPSHOT_END`.
    pub fn operation(&self) -> &str {
        self.record["op_type"].as_str().unwrap_or_default()
    }

    /// Returns the qualified table name, such as `public.orders`.
    pub fn table(&self) -> Option<&str> {
        self.record["qual_table"].as_str()
    }

    /// Returns an idempotency key. It is the same each time this change is delivered.
    pub fn record_id(&self) -> Option<&str> {
        self.record["record_id"].as_str()
    }

    /// Returns the commit sequence number: the position in the source database's log that all
    /// changes of one transaction share.
    pub fn csn(&self) -> Option<&str> {
        self.record["csn"].as_str()
    }

    /// Returns whether the application must empty its copy of the table at this change. This is
    /// true when a snapshot of the table starts or restarts, and for `TRUNCATE`.
    pub fn resets_table(&self) -> bool {
        matches!(self.operation(), "SNAPSHOT_BEGIN" | "TRUNCATE")
    }

    /// Returns whether this is a snapshot row that must replace any earlier row with the same key.
    ///
    /// Returns false for a table without a key. If `description` is `None`, the table is assumed to
    /// have a key.
    pub fn is_upsert(&self) -> bool {
        let columns = self.description.as_ref().and_then(|table| table["columns"].as_object());
        let has_key = columns.is_none_or(|all| all.values().any(|column| column["key"] == true));
        self.record["snapshot"] == true && has_key
    }

    /// Returns the structured form of a `DDL` change, if it has one.
    pub fn schema_change(&self) -> Option<SchemaChange> {
        SchemaChange::deserialize(&self.record["schema_change"]).ok()
    }

    /// Returns a column of the row before the change.
    pub fn before(&self, column: &str) -> Cell<'_> {
        self.cell("before", column)
    }

    /// Returns a column of the row after the change.
    pub fn after(&self, column: &str) -> Cell<'_> {
        self.cell("after", column)
    }

    fn cell(&self, image: &str, column: &str) -> Cell<'_> {
        let Some(columns) = self.record[image].as_object() else { return Cell::Absent };
        let is = |mark| self.record[mark].as_array().into_iter().flatten().any(|it| it == column);
        match (columns.get(column), self.record["_truncated"][image][column].as_u64()) {
            // The value is only a filler that the schema requires.
            (Some(_), _) if image == "before" && is("unavailable") => Cell::Unavailable,
            (Some(value), _) if is("masked") => Cell::Masked(value),
            (Some(Value::String(text)), Some(size)) => Cell::Cut(text, size),
            (Some(Value::Null), _) => Cell::Null,
            (Some(value), _) => Cell::Value(value),
            _ if is("withheld") => Cell::Withheld,
            _ if is("unchanged") => Cell::Unchanged,
            _ if is("unavailable") => Cell::Unavailable,
            _ => Cell::Absent,
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.record.fmt(f)
    }
}

impl FromStr for Change {
    type Err = serde_json::Error;

    fn from_str(json: &str) -> Result<Self, Self::Err> {
        Ok(Self { record: json.parse()?, description: None })
    }
}
