//! The columns, types and key of one version of a table.

use std::sync::{Arc, OnceLock};

use highwater_data::Schema;

use super::Mask;

/// A column's type, independent of the database. Each variant shows the text of its values.
#[derive(Clone, PartialEq, Eq, Debug)]
#[expect(missing_docs, reason = "precision and scale have their SQL meanings")]
pub enum LogicalType {
    /// `t` or `f`.
    Boolean,
    /// `1` or `0`.
    Bit,
    /// Up to this many bits, the highest first: `0101`.
    Bits(i32),
    /// Exactly this many bits, as [`Bits`](Self::Bits). Its bytes keep their leading zeros.
    FixedBits(i32),
    /// `-7`.
    Int8,
    /// `-7`.
    Int16,
    /// `-7`.
    Int32,
    /// `-7`.
    Int64,
    /// `1.5e3`, `NaN`, `Infinity` or `-Infinity`.
    Float32,
    /// A double-precision number, in the same notation as [`Float32`](Self::Float32).
    Float64,
    /// `-1.50`, with exactly `scale` fractional digits.
    Decimal { precision: i32, scale: i32 },
    /// `-7`, as a decimal in bytes whatever the decimal mode.
    PreciseInteger { precision: i32 },
    /// A decimal without a declared scale: `-1.5`.
    VariableDecimal,
    /// `-$1,234.50`.
    Money,
    /// `2024-02-29` or `0044-03-15 BC`.
    Date,
    /// `13:14:15.123`.
    Time { precision: usize },
    /// `-838:59:59.123`: a time that can be negative or longer than a day.
    SignedTime { precision: usize },
    /// `2024`.
    Year,
    /// `2024-02-29 13:14:15.123`.
    Timestamp { precision: usize },
    /// `13:14:15+05:30`.
    ZonedTime,
    /// `2024-02-29 13:14:15.123+05:30`.
    ZonedTimestamp { precision: usize },
    /// ISO 8601 text that Debezium marks with this name under `io.debezium.time`.
    TimeText(&'static str),
    /// `1 year 2 mons 3 days 04:05:06.789`.
    Interval,
    /// [`Cell::Bytes`](crate::Cell::Bytes), or `\x00ff`.
    Binary,
    /// Any text.
    Text,
    /// A UUID in its usual form.
    Uuid,
    /// A JSON document.
    Json,
    /// An XML document.
    Xml,
    /// One of these labels.
    Enum(Vec<String>),
    /// Some of these labels, separated by commas.
    EnumSet(Vec<String>),
    /// Text that Debezium marks with this name under `io.debezium.data`, such as `Ltree`.
    NamedText(&'static str),
    /// Any text, delivered as its bytes. Debezium does so for types that it does not know.
    Opaque,
    /// `{1,NULL,"a b"}`, with one dimension that starts at 1.
    Array(Box<Self>),
    /// `"a"=>"1", "b"=>NULL`, delivered as a map or as JSON text.
    Pairs { is_map: bool },
    /// `(1.5,2)`.
    Point,
    /// Extended well-known binary, in hexadecimal digits.
    Geometry { is_geography: bool },
    /// `\x` and MySQL's geometry format in hexadecimal digits: the SRID, then well-known binary.
    Spatial { is_point: bool },
    /// `[1.5,2]`.
    Vector { is_double: bool },
    /// `{1:1.5,3:2}/5`.
    SparseVector,
    /// A type without a Debezium form. Its values stay the source's text.
    Other,
}

/// One column.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ColumnSchema {
    /// The column's name.
    pub name: String,
    /// The column's type.
    pub logical_type: LogicalType,
    /// Whether the column may be NULL.
    pub is_optional: bool,
    /// The default value, in the text syntax of the type.
    pub default: Option<String>,
    /// Whether a column filter removes the column from records.
    pub is_excluded: bool,
    /// The rule that replaces or shortens its values.
    pub mask: Option<Mask>,
}

impl ColumnSchema {
    /// Returns a captured column without a default.
    pub fn new(name: &str, logical_type: LogicalType, is_optional: bool) -> Self {
        let name = name.to_owned();
        Self { name, logical_type, is_optional, default: None, is_excluded: false, mask: None }
    }
}

/// The contents of a record's key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Key {
    /// The columns at these indexes, in this order.
    Columns(Vec<usize>),
    /// The database's row id, as the field `ROWID`.
    RowId,
    /// Records have no key.
    None,
}

/// One version of a table.
#[derive(Clone, Debug)]
pub struct TableSchema {
    /// The names of the database, the schema and the table.
    pub(crate) names: [String; 3],
    pub(crate) topic: Arc<str>,
    pub(crate) version: u32,
    pub(crate) columns: Vec<ColumnSchema>,
    pub(crate) key: Key,
    /// Whether the envelope's `source` has the layout of Debezium's binary log connectors.
    pub(crate) is_binlog: bool,
    /// The JSON encoder's layout, cached at the table's first change.
    pub(crate) json: OnceLock<JsonLayout>,
    pub(crate) connect: OnceLock<ConnectSchemas>,
}

/// The parts of a table's JSON that are the same in every record.
#[derive(Clone, Debug)]
pub(crate) struct JsonLayout {
    /// Each column's `"name":`.
    pub(crate) members: Vec<String>,
    /// The members of `source` before and after `sequence`.
    pub(crate) source: [String; 2],
    /// `{"schema":…,"payload":` for keys and for values, or empty if schemas are disabled.
    pub(crate) prefixes: [String; 2],
}

/// The Connect schemas of a table's records.
#[derive(Clone, Debug)]
pub(crate) struct ConnectSchemas {
    pub(crate) key: Schema,
    pub(crate) row: Schema,
    pub(crate) source: Schema,
    pub(crate) transaction: Schema,
    pub(crate) envelope: Schema,
}

impl TableSchema {
    /// Describes a table. `names` are those of its database, its schema and itself. A schema
    /// caches its encoded form, so it must be used with one [`Format`](crate::encode::Format).
    pub fn new(
        names: [&str; 3],
        topic: Arc<str>,
        version: u32,
        columns: Vec<ColumnSchema>,
        key: Key,
    ) -> Self {
        let (names, json, connect) = (names.map(str::to_owned), OnceLock::new(), OnceLock::new());
        Self { names, topic, version, columns, key, is_binlog: false, json, connect }
    }

    /// Gives records the `source` of Debezium's binary log connectors, which has no `schema`.
    #[must_use]
    pub const fn of_binlog(mut self) -> Self {
        self.is_binlog = true;
        self
    }

    /// Returns a copy of this schema in which every column outside the key is optional.
    #[must_use]
    pub fn relaxed(&self) -> Self {
        let mut columns = self.columns.clone();
        for (index, column) in columns.iter_mut().enumerate() {
            column.is_optional |= self.key_columns().all(|(key, _)| key != index);
        }
        let names = self.names.each_ref().map(String::as_str);
        let relaxed =
            Self::new(names, Arc::clone(&self.topic), self.version, columns, self.key.clone());
        Self { is_binlog: self.is_binlog, ..relaxed }
    }

    /// Returns the topic of the table's records.
    pub const fn topic(&self) -> &Arc<str> {
        &self.topic
    }

    /// Returns the version that records name in their `hw` header.
    pub const fn version(&self) -> u32 {
        self.version
    }

    /// Returns the columns in the table's order.
    #[inline]
    pub fn columns(&self) -> &[ColumnSchema] {
        &self.columns
    }

    /// Returns the key's columns with their indexes, in the key's order.
    pub fn key_columns(&self) -> impl Iterator<Item = (usize, &ColumnSchema)> {
        let indexes = if let Key::Columns(indexes) = &self.key { &indexes[..] } else { &[] };
        indexes.iter().filter_map(|index| Some((*index, self.columns.get(*index)?)))
    }

    /// Returns the columns that records include, with their indexes.
    pub(crate) fn captured(&self) -> impl Iterator<Item = (usize, &ColumnSchema)> {
        self.columns.iter().enumerate().filter(|(_, column)| !column.is_excluded)
    }
}
