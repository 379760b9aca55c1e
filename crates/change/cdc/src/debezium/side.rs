//! The keys and values of heartbeats, transaction metadata and notifications.

use std::sync::LazyLock;

use highwater_connect_data::{Schema, SchemaAndValue, Struct, Type, Value};
use serde::{Deserialize, Serialize};

fn common_schema<const N: usize>(noun: &str, fields: [(&str, Schema); N]) -> Schema {
    versioned(&format!("io.debezium.connector.common.{noun}"), fields)
}

fn versioned<const N: usize>(name: &str, fields: [(&str, Schema); N]) -> Schema {
    Schema::of_fields(fields).named(Some(name.into())).versioned(Some(1))
}

fn text(name: &str) -> (&str, Schema) {
    (name, Type::String.into())
}

fn int64_field(name: &str) -> (&str, Schema) {
    (name, Type::Int64.into())
}

// Converters cache by the identity of a schema, so each is built once. Each pair is the key's schema and the value's.
static HEARTBEAT: LazyLock<[Schema; 2]> = LazyLock::new(|| {
    [
        common_schema("ServerNameKey", [text("serverName")]),
        common_schema("Heartbeat", [int64_field("ts_ms")]),
    ]
});

static TABLE_COUNT: LazyLock<Schema> = LazyLock::new(|| {
    versioned("event.collection", [text("data_collection"), int64_field("event_count")])
        .optional(true)
});

static TRANSACTION: LazyLock<[Schema; 2]> = LazyLock::new(|| {
    let count = ("event_count", Schema::new(Type::Int64).optional(true));
    let tables =
        ("data_collections", Schema::new(Type::Array(Some(TABLE_COUNT.clone()))).optional(true));
    let fields = [text("status"), text("id"), count, tables, int64_field("ts_ms")];
    [
        common_schema("TransactionMetadataKey", [text("id")]),
        common_schema("TransactionMetadataValue", fields),
    ]
});

static NOTIFICATION: LazyLock<[Schema; 2]> = LazyLock::new(|| {
    let map = Schema::new(Type::Map(Some(Type::String.into()), Some(Type::String.into())));
    let data = ("additional_data", map.optional(true));
    let fields = [text("id"), text("type"), text("aggregate_type"), data, int64_field("timestamp")];
    [common_schema("NotificationKey", [text("id")]), common_schema("Notification", fields)]
});

/// Builds a struct of `schema`. The values must be in the order of its fields and match their
/// types.
fn build_struct<const N: usize>(schema: &Schema, values: [Value; N]) -> SchemaAndValue {
    let value = Struct::new(schema).and_then(|mut row| {
        values
            .into_iter()
            .enumerate()
            .try_for_each(|(place, value)| row.put_at(place, value))
            .ok()?;
        Some(row.into())
    });
    SchemaAndValue::of(schema.clone(), value.unwrap_or_default())
}

fn millis(time_us: i64) -> Value {
    Value::Int64(time_us.div_euclid(1_000))
}

/// Returns the key and the value of a heartbeat.
pub fn heartbeat(server: &str, now_us: i64) -> [SchemaAndValue; 2] {
    [
        build_struct(&HEARTBEAT[0], [Value::text(server)]),
        build_struct(&HEARTBEAT[1], [millis(now_us)]),
    ]
}

/// Counts a transaction's change events, and builds its `BEGIN` and `END` records for Debezium's
/// transaction metadata topic. Its JSON is a stored format of the Kafka destination.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Transaction {
    /// The transaction id, as it is written in the `BEGIN` and `END` records.
    pub id: String,
    time_us: i64,
    total: u64,
    tables: Vec<(String, u64)>,
}

impl Transaction {
    /// Starts to count a transaction that committed at this time.
    pub fn new(id: String, time_us: i64) -> Self {
        Self { id, time_us, ..Self::default() }
    }

    /// Adds `events` change events of `table` to the transaction's counts.
    ///
    /// Returns the ordinal of the first added event within the whole transaction, and its ordinal
    /// among the events of `table`. Both start at 1.
    pub fn add(&mut self, table: &str, events: u64) -> (u64, u64) {
        let existing = self.tables.iter().rposition(|(name, _)| name == table);
        let at = existing.unwrap_or_else(|| {
            self.tables.push((table.to_owned(), 0));
            self.tables.len() - 1
        });

        let first = (self.total + 1, self.tables[at].1 + 1);
        self.total += events;
        self.tables[at].1 += events;
        first
    }

    /// Returns the key and the value of the `BEGIN` record.
    pub fn begin(&self) -> [SchemaAndValue; 2] {
        self.record("BEGIN", Value::Null, Value::Null)
    }

    /// Returns the key and the value of the `END` record, or `None` if the transaction had no
    /// events.
    pub fn end(&self) -> Option<[SchemaAndValue; 2]> {
        if self.total == 0 {
            return None;
        }

        let count = |count: u64| Value::Int64(count.cast_signed());
        let table = |(name, events): &(String, u64)| {
            build_struct(&TABLE_COUNT, [Value::text(name.as_str()), count(*events)]).value
        };
        let tables = Value::array(self.tables.iter().map(table).collect());
        Some(self.record("END", count(self.total), tables))
    }

    fn record(&self, status: &str, count: Value, tables: Value) -> [SchemaAndValue; 2] {
        let id = Value::text(self.id.as_str());
        let values = [Value::text(status), id.clone(), count, tables, millis(self.time_us)];
        [build_struct(&TRANSACTION[0], [id]), build_struct(&TRANSACTION[1], values)]
    }
}

/// A report on the progress of a snapshot.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Notification {
    /// The id of the signal that requested the snapshot, or `None` for the first snapshot.
    pub request: Option<String>,
    /// The notification's type as Debezium names it, such as `STARTED`.
    pub kind: &'static str,
    /// The name-value pairs of the notification's additional data.
    pub data: Vec<(&'static str, String)>,
}

impl Notification {
    /// Returns the key and the value of the notification's record. `server` is the connector's
    /// topic prefix.
    pub fn record(&self, server: &str, now_us: i64) -> [SchemaAndValue; 2] {
        let aggregate =
            if self.request.is_some() { "Incremental Snapshot" } else { "Initial Snapshot" };
        let id = self.request.clone().filter(|id| !id.is_empty());
        let id = Value::text(id.unwrap_or_else(|| uuid::Uuid::new_v4().to_string()));

        let data = self
            .data
            .iter()
            .map(|(name, text)| (*name, text.as_str()))
            .chain([("connector_name", server)]);
        let data = Value::map(data.map(|(name, text)| (Value::text(name), Value::text(text))));

        let values =
            [id.clone(), Value::text(self.kind), Value::text(aggregate), data, millis(now_us)];
        [build_struct(&NOTIFICATION[0], [id]), build_struct(&NOTIFICATION[1], values)]
    }
}
