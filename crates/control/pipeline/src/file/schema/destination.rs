//! The members of a destination.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde_json::{Map, Number, Value};

use super::constraints::{NonEmpty, Nullable};
use super::{CommonMembers, Names, Rules};
use crate::file::batch::MAX_SIZE;

/// A mapping that must have an entry.
type Entries<T> = NonEmpty<BTreeMap<String, T>>;

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
pub(super) struct Destination {
    /// A database's URL, a webhook's URL, or one that begins with iceberg:, kafka:, redis:,
    /// rediss:, valkey:, valkeys:, opensearch:, elasticsearch: or meilisearch:.
    url: Option<String>,
    /// The columns that this destination does not get, as TABLE.COLUMN or COLUMN. A column that
    /// does not exist yet ends with a question mark, as in customers.tax_id?
    exclude_columns: Option<Names>,
    /// The name of the connector or stream. The default is PIPELINE-DESTINATION.
    name: Option<String>,
    /// The part of the source's schema that a database gets.
    schema: Option<SchemaLevel>,
    /// Whether the first copy of a table may replace the rows that the target has. It never covers
    /// a database that was cut over.
    overwrite: Option<bool>,
    /// Whether a database, a cache or a search index is compared with the source in the background.
    /// It is on for a new one.
    audit: Option<bool>,
    /// Whether a webhook or Kafka gets only the application's changes, or keeps a copy of the rows.
    /// Redis keeps a copy, or with invalidate only loses the keys of changed rows.
    mode: Option<Mode>,
    /// A webhook's signing secret, a reference to it, or `none` for unsigned requests. By default, one is generated.
    secret: Option<String>,
    /// Makes a webhook send arrays of events.
    batch: Option<Batch>,
    /// How long the embedded log keeps the changes that this destination has not received. By default,
    /// events stay until the source's WAL exceeds its budget. With always, they stay even then.
    keep: Option<Keep>,
    /// Makes the destination a data stream with these attributes.
    stream: Option<Nullable<Map<String, Value>>>,
    /// Whether later tables and columns wait for a review. With a mask, the default is hold.
    /// Otherwise, a later table waits if it has a column with the name of a tested one.
    new: Option<NewNames>,
    /// The later tables and columns that are sent as they are, as TABLE or TABLE.COLUMN.
    reviewed: Option<Names>,
    /// Lets a webhook, a stream or Kafka get the key of a changed row that fails where, if the source
    /// has no old row. By default, the table stops.
    other_keys: Option<OtherKeys>,
    /// The condition that a row must match, by table, such as region = 'eu' and total >= 10. The
    /// table * stands for all others.
    r#where: Option<Rules<String>>,
    /// The mask of each TABLE.COLUMN: hash, null, a constant, a template, a hash that keeps the
    /// shape, or masks of JSON fields.
    mask: Option<Rules<Mask<ColumnMask>>>,
    /// The secret key of the hashes, of at least 16 bytes, or a reference to it.
    mask_key: Option<String>,
    /// The new name of each TABLE or TABLE.COLUMN. A table's new name can have a schema.
    rename: Option<Rules<String>>,
    /// The names of a Kafka destination's topics, with {schema} and {table}.
    topics: Option<String>,
    /// The template of each table's Redis keys, such as order:{id}. It must have exactly the
    /// columns of the table's key.
    keys: Option<Entries<String>>,
    /// The time after which a Redis key expires unless its row changes, such as 90s or 1h.
    expire: Option<String>,
    /// The names of a search destination's indexes, with {schema} and {table}.
    indexes: Option<String>,
    /// The rows of other tables that each table's documents contain, in a cache, a search index or
    /// a webhook.
    documents: Option<Entries<NestedFields>>,
    /// The form of each event. A webhook has only simple. Kafka also has Debezium's envelope, and
    /// the plain row.
    format: Option<Format>,
    /// The operations that are sent, by table, such as insert, update of status. It needs mode:
    /// events or a stream.
    when: Option<Entries<Names>>,
    /// Sends the payloads of an outbox instead of changes. It needs mode: events.
    outbox: Option<NonEmpty<Outbox>>,
    /// The columns that order each table's events, and are their Kafka key.
    message_key: Option<Entries<Names>>,
    #[schemars(flatten)]
    common: CommonMembers,
}

#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
enum SchemaLevel {
    None,
    Tables,
    Full,
}

#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
enum Mode {
    Events,
    Copy,
    Invalidate,
}

#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
enum NewNames {
    Hold,
    Send,
}

#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
enum OtherKeys {
    Send,
}

#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
enum Keep {
    Auto,
    Always,
    Retention,
}

#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
enum Format {
    Debezium,
    Row,
    Simple,
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
struct Batch {
    /// The most events in one request.
    #[schemars(range(min = 1, max = MAX_SIZE))]
    size: u32,
    /// The longest time for which an event waits for its batch to fill, such as 200ms or 2s. At
    /// most 60s.
    wait: Option<Wait>,
}

#[derive(JsonSchema)]
#[schemars(untagged)]
enum Wait {
    WithUnit(#[schemars(regex(pattern = r"^(0|[0-9]+ *m?s)$"))] String),
    Zero(#[schemars(range(max = 0))] u32),
}

// `Details` differs between a column and a JSON field, because only a column can have `fields`.
#[derive(JsonSchema)]
#[schemars(untagged, example = &"hash", example = Value::Null)]
enum Mask<Details> {
    Word(Constant),
    Null,
    Detailed(NonEmpty<Details>),
}

#[derive(JsonSchema)]
#[schemars(untagged)]
enum Constant {
    Text(String),
    Number(Number),
    Truth(bool),
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
struct FieldMask {
    constant: Option<Constant>,
    /// A text with one {hash}, or {hash:N} for its first N digits.
    #[schemars(regex(pattern = r"^[^{}]*\{hash(:[0-9]+)?\}[^{}]*$"), example = &"{hash}@example.com")]
    template: Option<String>,
    /// Replaces digits by digits and letters by letters.
    hash: Option<HashKind>,
    /// The number of leading characters that hash: shape keeps.
    keep_first: Option<u32>,
}

#[derive(JsonSchema)]
#[schemars(rename_all = "lowercase")]
enum HashKind {
    Shape,
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
struct ColumnMask {
    /// The mask of each path in a JSON document, such as address.street.
    fields: Option<Entries<Mask<FieldMask>>>,
    #[schemars(flatten)]
    whole_value: FieldMask,
}

#[derive(JsonSchema)]
struct NestedFields(Entries<NonEmpty<NestedField>>);

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
struct NestedField {
    /// The table of the one row to which the outer row refers. A field has either one or many.
    one: Option<String>,
    /// The table of the rows that refer to the outer row.
    many: Option<String>,
    /// The referring columns. They can be left out if exactly one foreign key fits.
    by: Option<Names>,
    with: Option<NestedFields>,
}

#[derive(JsonSchema)]
#[schemars(deny_unknown_fields)]
struct Outbox {
    /// The outbox table.
    table: Option<String>,
    /// The prefix of PostgreSQL's logical decoding messages, instead of a table.
    messages: Option<String>,
    /// The column of the event's id. Default: id.
    id: Option<String>,
    /// The column of the aggregate's type. Default: aggregatetype.
    aggregate_type: Option<String>,
    /// The column that orders and keys the events. Default: aggregateid.
    aggregate_id: Option<String>,
    /// The column of the event's type. Default: type.
    r#type: Option<String>,
    /// The column of the payload. Default: payload.
    payload: Option<String>,
    /// The topic, with the placeholders {aggregate_type} and {type}. Default:
    /// outbox.event.{aggregate_type}.
    topic: Option<String>,
}
