//! The Connect schemas of columns, keys and envelopes, with Debezium's names.

use highwater_connect_data::{Logical, Schema, Type};

use super::Format;
use super::modes::{BinaryMode, DecimalMode, IntervalMode, TimeUnit, ValueModes};
use super::values::connect_value;
use crate::columns::Mask;
use crate::schema::{ColumnSchema, ConnectSchemas, Conversion, Key, LogicalType, TableSchema};

const SNAPSHOT_MARKS: &str =
    "true,first,first_in_data_collection,last_in_data_collection,last,false,incremental";

/// Returns the JSON type that table descriptions list for a column of type `kind`: `boolean`,
/// `number` or `string`.
pub fn json_type(kind: &LogicalType, modes: Option<&ValueModes>) -> &'static str {
    match type_schema(kind, modes).kind() {
        Type::Boolean => "boolean",
        Type::String | Type::Bytes | Type::Struct(_) | Type::Array(_) | Type::Map(..) => "string",
        _ => "number",
    }
}

/// Returns the non-optional Kafka Connect schema for a column of type `kind`.
pub(super) fn type_schema(kind: &LogicalType, modes: Option<&ValueModes>) -> Schema {
    use LogicalType as T;
    // Plain types return here. Any other type is a string, unless Debezium's value formats cover it.
    let modes = match (kind, modes) {
        (T::Boolean, _) => return Type::Boolean.into(),
        (T::Int8, _) => return Type::Int8.into(),
        (T::Int16, _) => return Type::Int16.into(),
        (T::Int32, _) | (T::Year, None) => return Type::Int32.into(),
        (T::Int64, _) => return Type::Int64.into(),
        (T::Float32, _) => return Type::Float32.into(),
        (T::Float64, _) => return Type::Float64.into(),
        (T::Binary | T::Opaque, _) if modes.is_none_or(|it| it.binary == BinaryMode::Bytes) => {
            return Type::Bytes.into();
        }
        (_, Some(modes)) if modes.covers(kind) => modes,
        _ => return Type::String.into(),
    };

    match kind {
        T::Bit => Type::Boolean.into(),
        T::Year => debezium(Type::Int32, "time.Year"),
        T::Bits(length) | T::FixedBits(length) => {
            debezium(Type::Bytes, "data.Bits").parameter("length", length.to_string())
        }
        T::Decimal { .. } | T::VariableDecimal | T::Money => decimal(kind, modes.decimal),
        T::PreciseInteger { precision } => {
            decimal(&T::Decimal { precision: *precision, scale: 0 }, DecimalMode::Precise)
        }
        T::Date => time(Logical::Date, "Date", modes.time_unit(kind)),
        T::Time { .. } | T::SignedTime { .. } => time(Logical::Time, "Time", modes.time_unit(kind)),
        T::Timestamp { .. } => time(Logical::Timestamp, "Timestamp", modes.time_unit(kind)),
        T::ZonedTime => debezium(Type::String, "time.ZonedTime"),
        T::ZonedTimestamp { .. } => debezium(Type::String, "time.ZonedTimestamp"),
        T::TimeText(name) => debezium(Type::String, &format!("time.{name}")),
        T::Interval if modes.interval == IntervalMode::Iso => {
            debezium(Type::String, "time.Interval")
        }
        T::Interval => debezium(Type::Int64, "time.MicroDuration"),
        T::Uuid => debezium(Type::String, "data.Uuid"),
        T::Json => debezium(Type::String, "data.Json"),
        T::Xml => debezium(Type::String, "data.Xml"),
        T::Enum(labels) => enumeration(&labels.join(",")),
        T::EnumSet(labels) => {
            debezium(Type::String, "data.EnumSet").parameter("allowed", labels.join(","))
        }
        T::Spatial { is_point: true } => composite(&T::Point),
        T::Spatial { .. } => composite(&T::Geometry { is_geography: false }),
        T::NamedText(name) => debezium(Type::String, &format!("data.{name}")),
        T::Array(item) => Type::Array(Some(type_schema(item, Some(modes)).optional(true))).into(),
        _ => composite(kind),
    }
}

/// Returns the schema of an hstore, a geometry or a vector. Any other type is a string.
fn composite(kind: &LogicalType) -> Schema {
    use LogicalType as T;
    let map = |key: Type, value: Schema| Schema::new(Type::Map(Some(key.into()), Some(value)));
    let documented = |name: &str, doc: &str, fields: Vec<(&str, Schema)>| {
        debezium(Schema::of_fields(fields), &format!("data.{name}")).documented(Some(doc.into()))
    };
    let srid = ("srid", optional(Type::Int32));
    match kind {
        T::Pairs { is_map: true } => map(Type::String, optional(Type::String)),
        T::Pairs { is_map: false } => debezium(Type::String, "data.Json"),
        T::Point => {
            let [x, y] = ["x", "y"].map(|name| (name, Type::Float64.into()));
            let fields = vec![x, y, ("wkb", optional(Type::Bytes)), srid];
            documented("geometry.Point", "Geometry (POINT)", fields)
        }
        T::Geometry { is_geography } => {
            let noun = if *is_geography { "Geography" } else { "Geometry" };
            documented(&format!("geometry.{noun}"), noun, vec![("wkb", Type::Bytes.into()), srid])
        }
        T::Vector { is_double: true } => {
            debezium(Type::Array(Some(Type::Float64.into())), "data.DoubleVector")
        }
        T::Vector { .. } => debezium(Type::Array(Some(Type::Float32.into())), "data.FloatVector"),
        T::SparseVector => {
            let vector = ("vector", map(Type::Int16, Type::Float64.into()));
            let fields = vec![("dimensions", Type::Int16.into()), vector];
            documented("SparseDoubleVector", "Sparse double vector", fields)
        }
        _ => Type::String.into(),
    }
}

fn named(schema: impl Into<Schema>, name: &str, version: Option<i32>) -> Schema {
    schema.into().named(Some(name.into())).versioned(version)
}

/// Gives a schema the name `io.debezium.<name>` and version 1.
fn debezium(schema: impl Into<Schema>, name: &str) -> Schema {
    named(schema, &format!("io.debezium.{name}"), Some(1))
}

fn enumeration(allowed: &str) -> Schema {
    debezium(Type::String, "data.Enum").parameter("allowed", allowed)
}

fn decimal(kind: &LogicalType, mode: DecimalMode) -> Schema {
    match (mode, kind) {
        (DecimalMode::Text, _) => Type::String.into(),
        (DecimalMode::Double, _) => Type::Float64.into(),
        (_, LogicalType::Decimal { precision, scale }) => {
            Logical::decimal(*scale).parameter("connect.decimal.precision", precision.to_string())
        }
        (_, LogicalType::Money) => Logical::decimal(2),
        _ => {
            let fields = [("scale", Type::Int32.into()), ("value", Type::Bytes.into())];
            debezium(Schema::of_fields(fields), "data.VariableScaleDecimal")
                .documented(Some("Variable scaled decimal".into()))
        }
    }
}

/// Returns the schema of a date, time or timestamp in `unit`. `connect` is Kafka Connect's own type for it.
fn time(connect: Logical, noun: &str, unit: TimeUnit) -> Schema {
    let (kind, prefix) = match unit {
        TimeUnit::Connect => return connect.schema(),
        TimeUnit::Iso => (Type::String, "Iso"),
        TimeUnit::Micros if connect != Logical::Date => (Type::Int64, "Micro"),
        TimeUnit::Nanos if connect != Logical::Date => (Type::Int64, "Nano"),
        _ => (connect.schema().kind().clone(), ""),
    };
    debezium(kind, &format!("time.{prefix}{noun}"))
}

fn optional(kind: Type) -> Schema {
    Schema::new(kind).optional(true)
}

/// Adds the parameters of `column.propagate.source.type` to a column's schema.
fn with_declared_type(schema: Schema, column: &ColumnSchema) -> Schema {
    let Some(declared) = &column.declared else { return schema };
    let parameters = [
        ("type", Some(declared.name.clone())),
        ("length", declared.length.map(|length| length.to_string())),
        ("scale", declared.scale.map(|scale| scale.to_string())),
        ("name", Some(column.name.clone())),
    ];
    parameters.into_iter().fold(schema, |schema, (name, value)| match value {
        Some(value) => schema.parameter(format!("__debezium.source.column.{name}"), value),
        None => schema,
    })
}

impl Format {
    /// Returns the schemas of a table's keys and values.
    pub(super) fn schemas<'t>(&self, table: &'t TableSchema) -> &'t ConnectSchemas {
        table.connect.get_or_init(|| self.build_schemas(table))
    }

    fn build_schemas(&self, table: &TableSchema) -> ConnectSchemas {
        let key = match table.key {
            Key::RowId => Schema::of_fields([("ROWID", Type::String.into())]),
            _ => Schema::of_fields(table.key_columns().map(|(_, column)| self.key_field(column))),
        };
        let key = named(key, &self.record_schema_name(table, "Key"), None);

        let row = Schema::of_fields(table.captured().map(|(_, column)| self.row_field(column)));
        let row = named(row, &self.record_schema_name(table, "Value"), None);
        let row = row.optional(true);

        let transaction = Schema::of_fields([
            ("id", Type::String.into()),
            ("total_order", Type::Int64.into()),
            ("data_collection_order", Type::Int64.into()),
        ]);
        let transaction = named(transaction, "event.block", Some(1)).optional(true);
        let source = self.source_schema(table.is_binlog);

        let mut fields = vec![
            ("before", row.clone()),
            ("after", row.clone()),
            ("source", source.clone()),
            ("transaction", transaction.clone()),
            ("op", Type::String.into()),
            ("ts_ms", optional(Type::Int64)),
        ];
        // Debezium's envelope ends with precise times. Highwater's has the fields of DDL, snapshot marks and gaps.
        let extra_fields: &[_] = match self.modes {
            Some(_) => &[("ts_us", Type::Int64), ("ts_ns", Type::Int64)],
            None => &[
                ("ddl", Type::String),
                ("ddl_inferred", Type::Boolean),
                ("point", Type::String),
                ("code", Type::String),
                ("what", Type::String),
            ],
        };
        fields.extend(extra_fields.iter().map(|(name, kind)| (*name, optional(kind.clone()))));

        let envelope_name = self.record_schema_name(table, "Envelope");
        let envelope = named(Schema::of_fields(fields), &envelope_name, Some(2));
        ConnectSchemas { key, row, source, transaction, envelope }
    }

    /// Returns `<topic>.<suffix>`, adjusted for Avro if the settings ask for that.
    fn record_schema_name(&self, table: &TableSchema, suffix: &str) -> String {
        let name = format!("{}.{suffix}", table.topic);
        let keeps_dots = true;
        self.modes.unwrap_or_default().schema_names.adjust(&name, keeps_dots)
    }

    /// Returns the name and the schema of a column in a record's key.
    fn key_field(&self, column: &ColumnSchema) -> (String, Schema) {
        (self.field_name(column), self.field(column))
    }

    /// Returns the name and the schema of a column in a row. Unlike a key's field, it has
    /// parameters for the column's declared type and its mask.
    fn row_field(&self, column: &ColumnSchema) -> (String, Schema) {
        let schema = with_declared_type(self.field(column), column);
        let schema = match &column.mask {
            None => schema,
            Some(Mask::Truncate(limit)) => schema.parameter("truncateLength", limit.to_string()),
            Some(_) => schema.parameter("masked", "true"),
        };
        (self.field_name(column), schema)
    }

    /// Returns three schemas for a PostgreSQL logical decoding message: the record key, the nested
    /// `message` struct and the record value.
    pub(super) fn message_schemas(&self, table: &TableSchema) -> [Schema; 3] {
        let connector_struct = |fields: &[(&str, Schema)], noun: &str| {
            let name = format!("connector.{}.{noun}", self.connector);
            debezium(Schema::of_fields(fields.iter().cloned()), &name)
        };
        let prefix = ("prefix", optional(Type::String));
        let schemas = self.schemas(table);
        let content = type_schema(&LogicalType::Binary, self.modes.as_ref()).optional(true);
        let block = connector_struct(&[prefix.clone(), ("content", content)], "Message");
        let value = [
            ("op", Type::String.into()),
            ("ts_ms", optional(Type::Int64)),
            ("source", schemas.source.clone()),
            ("transaction", schemas.transaction.clone()),
            ("message", block.clone()),
        ];
        [connector_struct(&[prefix], "MessageKey"), block, connector_struct(&value, "MessageValue")]
    }

    /// Returns the schemas of the key and the value of a record in the schema change topic.
    pub(super) fn schema_change_schemas(&self, table: &TableSchema) -> [Schema; 2] {
        let connector_struct = |fields: Vec<(&str, Schema)>, noun: &str| {
            debezium(Schema::of_fields(fields), &format!("connector.{}.{noun}", self.connector))
        };
        let change =
            Schema::of_fields([("type", Type::String.into()), ("id", Type::String.into())]);
        let value = vec![
            ("source", self.schemas(table).source.clone()),
            ("ts_ms", Type::Int64.into()),
            ("databaseName", optional(Type::String)),
            ("schemaName", optional(Type::String)),
            ("ddl", optional(Type::String)),
            ("tableChanges", Type::Array(Some(debezium(change, "connector.schema.Change"))).into()),
        ];
        [
            connector_struct(vec![("databaseName", Type::String.into())], "SchemaChangeKey"),
            connector_struct(value, "SchemaChangeValue"),
        ]
    }

    pub(super) fn field_name(&self, column: &ColumnSchema) -> String {
        let keeps_dots = false;
        self.modes.unwrap_or_default().field_names.adjust(&column.name, keeps_dots)
    }

    /// Returns the schema that a column has in both keys and rows, with its default value.
    fn field(&self, column: &ColumnSchema) -> Schema {
        let mut schema = type_schema(&column.logical_type, self.modes.as_ref());
        if let Some(Conversion::Charset(name)) = &column.conversion {
            schema = schema.parameter("__debezium.source.column.character_set", name);
        }
        let default = self.default(column).and_then(|datum| connect_value(&schema, datum));
        schema.optional(column.is_optional).with_default(default.unwrap_or_default())
    }

    /// Returns the schema of the envelope's `source`. `is_binlog` selects the layout of Debezium's
    /// MySQL and MariaDB connectors, which has no `schema` and requires the binary log position.
    fn source_schema(&self, is_binlog: bool) -> Schema {
        let not_snapshot = highwater_connect_data::Value::text("false");
        let common = [
            ("version", Type::String.into()),
            ("connector", Type::String.into()),
            ("name", Type::String.into()),
            ("ts_ms", Type::Int64.into()),
            ("snapshot", enumeration(SNAPSHOT_MARKS).optional(true).with_default(not_snapshot)),
            ("db", Type::String.into()),
            ("sequence", optional(Type::String)),
            ("ts_us", optional(Type::Int64)),
            ("ts_ns", optional(Type::Int64)),
        ];

        let names = if is_binlog {
            vec![("table", optional(Type::String))]
        } else {
            vec![("schema", Type::String.into()), ("table", Type::String.into())]
        };
        let database_fields = self.source_fields.iter().map(|(name, kind)| {
            let is_required = is_binlog && ["server_id", "file", "pos", "row"].contains(name);
            (*name, Schema::new(kind.clone()).optional(!is_required))
        });

        let name = format!("connector.{}.Source", self.connector);
        debezium(Schema::of_fields(common.into_iter().chain(names).chain(database_fields)), &name)
    }
}
