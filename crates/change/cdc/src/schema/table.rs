//! The columns, types and key of one version of a table.

use std::sync::{Arc, OnceLock};

use highwater_connect_data::Schema;
use serde::{Deserialize, Serialize};

use super::{Conversion, DeclaredType, Mask};

/// A column's type, independent of the database. Each variant's documentation shows the text format
/// in which a source must supply its values.
///
/// It says how a source encodes the values, which can depend on its settings, and histories store
/// it. Destinations decide by [`DataType`](crate::types::DataType), which depends only on
/// the column and can gain types without changing a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "precision and scale have their SQL meanings")]
pub enum LogicalType {
    /// A boolean, written as `t` or `f`.
    Boolean,
    /// A single bit, written as `1` or `0`.
    Bit,
    /// A bit string of at most this length, with the most significant bit first, such as `0101`.
    Bits(i32),
    /// A bit string of exactly this length, such as `0101`. Leading zeros are kept when it is
    /// converted to bytes.
    FixedBits(i32),
    /// An 8-bit integer, such as `-7`.
    Int8,
    /// A 16-bit integer, such as `-7`.
    Int16,
    /// A 32-bit integer, such as `-7`.
    Int32,
    /// A 64-bit integer, such as `-7`.
    Int64,
    /// A single-precision number, such as `1.5e3`, `NaN`, `Infinity` or `-Infinity`.
    Float32,
    /// A double-precision number, in the same notation as [`Float32`](Self::Float32).
    Float64,
    /// A decimal with exactly `scale` fractional digits, such as `-1.50`.
    Decimal { precision: i32, scale: i32 },
    /// An integer such as `-7` that is delivered as a Connect decimal in bytes, regardless of
    /// `decimal.handling.mode`.
    PreciseInteger { precision: i32 },
    /// A decimal without a declared scale: `-1.5`.
    VariableDecimal,
    /// A currency amount, such as `-$1,234.50`.
    Money,
    /// A date, such as `2024-02-29` or `0044-03-15 BC`.
    Date,
    /// A time of day, such as `13:14:15.123`.
    Time { precision: usize },
    /// A time that can be negative or longer than a day, such as MySQL's `-838:59:59.123`.
    SignedTime { precision: usize },
    /// A year, such as `2024`.
    Year,
    /// A timestamp without a time zone, such as `2024-02-29 13:14:15.123`.
    Timestamp { precision: usize },
    /// A time of day with a UTC offset, such as `13:14:15+05:30`.
    ZonedTime,
    /// A timestamp with a UTC offset, such as `2024-02-29 13:14:15.123+05:30`.
    ZonedTimestamp { precision: usize },
    /// An ISO 8601 string that is delivered unchanged. The field names its Debezium schema type,
    /// without the prefix `io.debezium.time.`.
    TimeText(#[serde(skip)] &'static str),
    /// An SQL interval, such as `1 year 2 mons 3 days 04:05:06.789`.
    Interval,
    /// Binary data, given as [`Cell::Bytes`](crate::Cell::Bytes) or as hexadecimal text such as
    /// `\x00ff`.
    Binary,
    /// Any text.
    Text,
    /// A UUID in its usual form.
    Uuid,
    /// A JSON document.
    Json,
    /// An XML document.
    Xml,
    /// An enumeration. Each value is one of the listed labels.
    Enum(Vec<String>),
    /// A set. Each value is a comma-separated subset of the listed labels.
    EnumSet(Vec<String>),
    /// A string with a Debezium schema type, such as `Ltree`. The field is the type's name without
    /// the prefix `io.debezium.data.`.
    NamedText(#[serde(skip)] &'static str),
    /// A type that Debezium does not know. As in Debezium, the value's text is delivered as bytes.
    Opaque,
    /// A one-dimensional array whose first index is 1, such as `{1,NULL,"a b"}`.
    Array(Box<Self>),
    /// Key-value pairs such as `"a"=>"1", "b"=>NULL`, delivered as a map or as JSON text.
    Pairs { is_map: bool },
    /// A geometric point, such as `(1.5,2)`.
    Point,
    /// A geometry or geography value, as extended well-known binary (EWKB) in hexadecimal.
    Geometry { is_geography: bool },
    /// A MySQL geometry value, written as `\x` followed by the SRID and the well-known binary (WKB)
    /// in hexadecimal.
    Spatial { is_point: bool },
    /// A vector of floating-point numbers, such as `[1.5,2]`.
    Vector { is_double: bool },
    /// A sparse vector, written as `index:value` pairs and the number of dimensions:
    /// `{1:1.5,3:2}/5`.
    SparseVector,
    /// A type for which Debezium has no representation. Its values are delivered as the database's
    /// text.
    Other,
}

/// A column's name and type, and the exclusion or mask that applies to it.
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
    /// The converter that changes the database's values into values of `logical_type`.
    pub conversion: Option<Conversion>,
    /// The column's type as the database declares it. It is set only if source type propagation
    /// adds it to the column's Connect schema.
    pub declared: Option<DeclaredType>,
}

impl ColumnSchema {
    /// Returns a captured column without a default.
    pub fn new(name: &str, logical_type: LogicalType, is_optional: bool) -> Self {
        let name = name.to_owned();
        Self {
            name,
            logical_type,
            is_optional,
            default: None,
            is_excluded: false,
            mask: None,
            conversion: None,
            declared: None,
        }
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

/// The name, topic, columns and key of a table at one schema version. Encoders use it to turn the
/// table's rows into records.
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
    /// The constant parts of the table's JSON records. They are computed when its first change is
    /// encoded.
    pub(crate) json: OnceLock<JsonLayout>,
    pub(crate) connect: OnceLock<ConnectSchemas>,
}

/// The parts of a table's JSON that are the same in every record.
#[derive(Clone, Debug)]
pub(crate) struct JsonLayout {
    /// The JSON text `"name":` for each column, prepared once.
    pub(crate) members: Vec<String>,
    /// The constant JSON text of a change event's `source` block, in two parts: the text before the
    /// `sequence` field and the text after it.
    pub(crate) source: [String; 2],
    /// The JSON text `{"schema":…,"payload":` that starts each key (index 0) and each value (index
    /// 1). It is empty if schemas are disabled.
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
    /// Creates a table schema. `names` is `[database, schema, table]`.
    ///
    /// The result caches encoded JSON, so it must always be used with the same
    /// [`Format`](crate::encode::Format).
    pub fn new(
        names: [&str; 3],
        topic: Arc<str>,
        version: u32,
        columns: Vec<ColumnSchema>,
        key: Key,
    ) -> Self {
        let names = names.map(str::to_owned);
        let json = OnceLock::new();
        let connect = OnceLock::new();
        Self { names, topic, version, columns, key, is_binlog: false, json, connect }
    }

    /// Selects the `source` block layout of Debezium's binlog connectors, which has no `schema`
    /// field.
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

    /// Returns the table's schema version, which each record carries in its `hw` header.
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
