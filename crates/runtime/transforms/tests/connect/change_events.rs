//! Records in the shapes that Debezium's PostgreSQL connector emits.

use highwater_connect_data::{Decimal, Header, Logical, Schema, SchemaAndValue, Type, Value};
use highwater_transforms::Record;

use crate::records::row;

pub(crate) type Column = (&'static str, Schema, Value);

fn optional(kind: Type) -> Schema {
    Schema::new(kind).optional(true)
}

pub(crate) fn text(name: &'static str, value: &str) -> Column {
    (name, optional(Type::String), Value::text(value))
}

fn long(name: &'static str, value: i64) -> Column {
    (name, optional(Type::Int64), Value::Int64(value))
}

/// Gives a column one of the logical types in `io.debezium.time`.
pub(crate) fn temporal(kind: &str, (name, schema, value): Column) -> Column {
    (name, schema.named(Some(format!("io.debezium.time.{kind}").into())).versioned(Some(1)), value)
}

fn nested(name: &'static str, schema_name: &str, columns: Vec<Column>, present: bool) -> Column {
    let schema = Schema::of_fields(columns.iter().map(|(name, schema, _)| (*name, schema.clone())));
    let schema = schema.named(Some(schema_name.into())).optional(name != "source");
    let mut row = highwater_connect_data::Struct::new(&schema).unwrap();
    for (name, _, value) in columns {
        row.put(name, value).unwrap();
    }
    (name, schema, if present { row.into() } else { Value::Null })
}

fn source(table: &str) -> Column {
    let snapshot = optional(Type::String).named(Some("io.debezium.data.Enum".into()));
    let snapshot = snapshot.parameter("allowed", "true,false").with_default(Value::text("false"));
    let columns = vec![
        text("connector", "postgresql"),
        ("ts_ms", Type::Int64.into(), Value::Int64(1_700_000_000_001)),
        long("ts_us", 1_700_000_000_001_002),
        long("ts_ns", 1_700_000_000_001_002_003),
        ("snapshot", snapshot, Value::Null),
        text("table", table),
        long("lsn", 24_023_128),
    ];
    nested("source", "io.debezium.connector.postgresql.Source", columns, true)
}

fn key(name: &str) -> SchemaAndValue {
    row(name, vec![("id", Type::Int32.into(), Value::Int32(7)), text("region", "eu")])
}

/// Builds a change event. The operation decides which rows it contains.
pub(crate) fn change(table: &str, op: &str, before: Vec<Column>, after: Vec<Column>) -> Record {
    let topic = format!("shop.public.{table}");
    let name = format!("{topic}.Value");
    let transaction = vec![text("id", "571:53"), long("total_order", 2)];
    let fields = vec![
        nested("before", &name, before, matches!(op, "u" | "d")),
        nested("after", &name, after, matches!(op, "c" | "r" | "u")),
        source(table),
        nested("transaction", "event.block", transaction, op != "r"),
        ("op", Type::String.into(), Value::text(op)),
        long("ts_ms", 1_700_000_000_500),
    ];
    Record {
        key: if op == "t" { SchemaAndValue::default() } else { key(&format!("{topic}.Key")) },
        value: row(&format!("{topic}.Envelope"), fields),
        ..Record::new(topic)
    }
}

/// Returns a tombstone, a heartbeat, transaction metadata, a logical message and a plain string.
pub(crate) fn side_records() -> Vec<Record> {
    let record = |topic: &str, key, value| Record { key, value, ..Record::new(topic) };
    let named = |name: &str, columns| row(&format!("io.debezium.connector.{name}"), columns);
    let message = nested("message", "Message", vec![text("prefix", "audit")], true);
    let plain = SchemaAndValue::of(Type::String, Value::text("plain"));
    vec![
        record("shop.public.orders", key("shop.public.orders.Key"), SchemaAndValue::default()),
        record(
            "__debezium-heartbeat.shop",
            named("common.ServerNameKey", vec![text("serverName", "shop")]),
            named("common.Heartbeat", vec![long("ts_ms", 5)]),
        ),
        record(
            "shop.transaction",
            named("common.TransactionMetadataKey", vec![text("id", "571:53")]),
            named("common.TransactionMetadataValue", vec![text("status", "BEGIN")]),
        ),
        record(
            "shop.message",
            named("postgresql.MessageKey", vec![text("prefix", "audit")]),
            named("postgresql.MessageValue", vec![text("op", "m"), source(""), message]),
        ),
        record("shop.public.plain", plain.clone(), plain),
    ]
}

fn order(name: &str, sign: i64) -> Vec<Column> {
    let price =
        Decimal { unscaled: (i128::from(sign) * 123_456_789_012_345_678_901).into(), scale: 2 };
    vec![
        ("id", Type::Int32.into(), Value::Int32(7)),
        text("name", name),
        text("region", "eu"),
        ("note", optional(Type::String).with_default(Value::text("none")), Value::Null),
        ("nothing", optional(Type::String), Value::Null),
        long("big", sign * 5_000_000_011),
        ("price", Logical::decimal(2), price.into()),
        ("weight", Type::Float64.into(), Value::Float64(-1.1)),
        ("paid", Type::Boolean.into(), Value::Boolean(sign > 0)),
        ("image", Type::Bytes.into(), Value::Bytes(vec![1, 200, 3].into())),
        (
            "tags",
            Type::Array(Some(optional(Type::String))).into(),
            Value::array(vec![Value::text("a"), Value::Null]),
        ),
    ]
}

/// Returns every operation on a table, with and without headers.
pub(crate) fn orders() -> Vec<Record> {
    let event = |op| {
        change("orders", op, order("Zoë", -1), order("a name with 🦀, longer than a block: é", 1))
    };
    let mut records = Vec::from(["c", "r", "u", "d", "t"].map(event));
    let names = ["id", "region", "name", "__op"].map(Value::text).to_vec();
    let headers = [
        ("trace", Schema::new(Type::String), Value::text("abc")),
        ("drop", optional(Type::Array(Some(optional(Type::String)))), Value::array(names)),
        ("empty", optional(Type::Int32), Value::Null),
    ];
    let headers = headers.map(|(name, schema, value)| Header {
        name: name.into(),
        value: SchemaAndValue::of(schema, value),
    });
    for op in ["u", "d"] {
        let headers = headers.to_vec();
        records.push(Record { headers, partition: Some(3), timestamp: Some(9), ..event(op) });
    }
    records.push(change("1-ördërs_ş", "c", order("", 1), order(" ", 1)));
    records
}

/// Builds an event of an outbox table.
pub(crate) fn outbox_event(op: &str, payload: Option<&str>) -> Record {
    let columns = vec![
        text("id", "e-1"),
        text("aggregatetype", "order"),
        ("aggregateid", Type::Int64.into(), Value::Int64(7)),
        text("type", "Created"),
        ("payload", optional(Type::String), payload.map_or(Value::Null, Value::text)),
        temporal("MicroTimestamp", long("at", 1_600_000_000_123_456)),
        ("shard", optional(Type::Int32), Value::Int32(2)),
        ("nothing", optional(Type::Int64).with_default(Value::Int64(1)), Value::Null),
    ];
    Record { partition: Some(1), ..change("outbox", op, columns.clone(), columns) }
}

pub(crate) fn outbox() -> Vec<Record> {
    let payloads = [
        "",
        " ",
        "text",
        "{}",
        "{broken",
        r#" {"a":1}"#,
        r#"{"a":1,"b":2,"a":"x"} trailing"#,
        r#"{"i":-0,"l":3000000000,"d":1e2,"t":true,"n":null,"e":[],"o":{"p":{"s":"x"}}}"#,
        r#"{"a":[1,null,2],"o":[{"x":1},null,{"x":2}],"m":[[{"k":{"v":1.5}}],[]]}"#,
        r#"{"a":[{"x":null},{"x":"s"}]}"#,
        r#"{"a":[null]}"#,
        r#"{"a":[1,"x"]}"#,
        r#"{"a":[1,1.5]}"#,
    ];
    let mut records = Vec::from(["c", "r", "u", "d", "t"].map(|op| outbox_event(op, None)));
    records.extend(payloads.map(|payload| outbox_event("c", Some(payload))));
    records
}

/// Returns change events with every temporal type. The values include times before 1970 and times
/// during New York's daylight saving transitions.
pub(crate) fn times() -> Vec<Record> {
    let columns = |(seconds, zoned): (i64, &str)| {
        let (name, schema, _) = temporal("Timestamp", long("unset", 0));
        vec![
            temporal("Timestamp", long("millis", seconds * 1_000 + 1)),
            temporal("MicroTimestamp", long("micros", seconds * 1_000_000 + 1)),
            temporal("NanoTimestamp", long("nanos", seconds * 1_000_000_000 + 1)),
            temporal("ZonedTimestamp", text("zoned", zoned)),
            temporal("ZonedTime", text("time", "23:30:00.250Z")),
            temporal("MicroTime", long("clock", 5)),
            ("moment", Logical::Timestamp.schema(), Value::Moment(seconds * 1_000)),
            (name, schema.with_default(Value::Int64(0)), Value::Null),
            long("ts_ms", 5),
        ]
    };
    let gap = (1_710_037_800, "2024-03-10T02:30:00.000000Z");
    let overlap = (1_730_597_400, "2024-11-03T05:30:00.120000Z");
    let early = (-3_000_000_000, "1874-12-07T18:40:00+02:00");
    vec![
        change("times", "u", columns(gap), columns(overlap)),
        change("times", "t", columns(gap), columns(gap)),
        change("other", "c", columns(early), columns(early)),
    ]
}
