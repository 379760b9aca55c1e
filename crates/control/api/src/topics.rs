//! Topics, their records, and a source's tables.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::json::open_enum;
use crate::scalar::present;

/// The topics that the user may describe.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TopicList {
    /// The topics, by name.
    pub topics: Vec<ListedTopic>,
}

/// One topic.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ListedTopic {
    /// Its name.
    pub name: String,
    /// Its id. A recreated topic has another one.
    #[serde(default)]
    pub id: String,
    /// The number of partitions.
    pub partitions: i32,
    /// Whether it holds the state of Kafka or Highwater.
    pub internal: bool,
    /// Its size, if the cluster reports it.
    pub bytes: Option<String>,
}

/// The selection of a page of records.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RecordQuery {
    /// The partition. The default is the first one that has records.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub partition: Option<i32>,
    /// The first offset. By default a search begins at the start, and any other read `limit`
    /// offsets before the end.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub from: Option<i64>,
    /// The most records: 50 by default, and at most 500.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub limit: Option<usize>,
    /// Text that the key or the value must contain.
    #[serde(default)]
    pub q: String,
}

open_enum! {
    /// The reason why a read has stopped.
    PageEnd {
        /// The partition has no further records.
        End = "end",
        /// The page is full.
        Limit = "limit",
        /// The time for one request is up.
        Time = "time",
    }
}

/// Committed records of one partition.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecordPage {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The number of the topic's partitions.
    pub partitions: usize,
    /// The partitions that have records, if the topic has several.
    #[serde(default)]
    pub filled_partitions: Vec<i32>,
    /// The partition's first offset.
    pub start: String,
    /// The partition's end offset.
    pub end: String,
    /// The first offset that was read.
    pub from: String,
    /// The offset at which to continue.
    pub next: String,
    /// The reason why the read has stopped.
    pub stopped: PageEnd,
    /// The records, oldest first.
    pub records: Vec<Record>,
}

/// A Kafka record.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Record {
    /// Its topic.
    pub topic: String,
    /// Its partition.
    pub partition: i32,
    /// Its offset.
    pub offset: String,
    /// Its timestamp.
    pub timestamp: String,
    /// The leader epoch of its batch.
    pub leader_epoch: i32,
    /// The key, unless `key_hex` has it.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub key: Option<Option<String>>,
    /// A key that is not UTF-8, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub key_hex: Option<String>,
    /// The value, unless `value_hex` has it.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub value: Option<Option<String>>,
    /// A value that is not UTF-8, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_hex: Option<String>,
    /// Its headers.
    pub headers: Vec<RecordHeader>,
    /// Its position in the source database, in words.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub source: Option<String>,
    /// The bytes that were truncated.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub omitted_bytes: Option<String>,
    /// The row of a database change.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub row: Option<ChangedRow>,
}

/// A record's header.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecordHeader {
    /// Its name.
    pub name: String,
    /// The value, unless `value_hex` has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value: Option<String>,
    /// A value that is not UTF-8, in hexadecimal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub value_hex: Option<String>,
}

/// The row that a change is about.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ChangedRow {
    /// Its table.
    pub table: String,
    /// The values of its key columns.
    pub key: Map<String, Value>,
}

/// The options of a list of tables.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TableQuery {
    /// The table whose topic is wanted, if each table has its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub table: Option<String>,
    /// Whether to add `versions`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions: Option<bool>,
}

/// The tables that a source has described.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SourceTables {
    /// The tables. Null if the connector has none.
    pub tables: Option<Vec<DescribedTable>>,
    /// The topic with the changes. Per-table topics need the parameter `table`.
    #[serde(default, deserialize_with = "present", skip_serializing_if = "Option::is_none")]
    pub topic: Option<Option<String>>,
    /// The names and ids in every version of every table, in the format of the schema topic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub versions: Option<Vec<serde_json::Value>>,
}

/// A table's newest description.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct DescribedTable {
    /// Its name.
    pub table: String,
    /// The description's version.
    pub version: u32,
    /// The number of columns.
    pub columns: usize,
    /// The names of the columns that records have.
    #[serde(default)]
    pub column_names: Vec<String>,
    /// The key columns.
    pub key: Vec<String>,
    /// The excluded, masked and truncated columns.
    #[serde(default)]
    pub hidden_columns: Vec<String>,
}

/// The sizes of a source's tables, and their recent changes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct SourceActivity {
    /// The time of the first counted record. Null if nothing was counted, as without a trail.
    pub counted_since: Option<String>,
    /// The time of the last counted record, if the trail has later ones. The next request continues.
    pub counted_until: Option<String>,
    /// The captured tables, by name.
    pub tables: Vec<TableActivity>,
}

/// The size of a table, and the numbers of its counted records in the trail.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct TableActivity {
    /// Its name.
    pub table: String,
    /// The approximate number of its rows, from the statistics of PostgreSQL, MySQL or MariaDB.
    pub rows_estimate: Option<String>,
    /// The rows that a queued or running snapshot has read. Null if there is no such snapshot.
    pub rows_read: Option<String>,
    /// The number of inserts.
    pub inserts: Option<String>,
    /// The number of updates.
    pub updates: Option<String>,
    /// The number of deletes.
    pub deletes: Option<String>,
    /// The time at which the last counted change reached the trail.
    pub changed_at: Option<String>,
}
