//! Decodes a change record: the `hw` and `hw.states` headers and the JSON envelope (rule R1).

use std::borrow::Cow;

use bytes::Bytes;
use highwater_connector::{
    ColumnStates, HW_HEADER, Hw, NEW_KEY_HEADER, OLD_KEY_HEADER, STATES_HEADER, ValueFormat,
    contained_name, qualified_name,
};
use serde::Deserialize;
use serde_json::value::RawValue;

use super::compact;
use super::image::Name;
use super::journal::JournalField;
use crate::header_names;
use crate::schema::SchemaChange;

/// The name of the header that holds a tombstone's qualified table name. It is set on tombstones
/// that have no preceding delete record to name the table.
pub const TABLE_HEADER: &str = "hw.table";

/// The name of a header on tombstones. It holds the names of an envelope's
/// `source` as JSON, because equally named tables of several databases can share a topic.
pub const SOURCE_HEADER: &str = "hw.source";

/// The kind of a change event.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Operation {
    /// A row was inserted.
    Insert,
    /// A row was updated.
    Update,
    /// A row was deleted.
    Delete,
    /// The record without a value that follows a delete, so that compaction removes the key.
    Tombstone,
    /// A table was truncated.
    Truncate,
    /// A table's definition changed.
    Ddl,
    /// A row read by a snapshot.
    SnapshotRow,
    /// The snapshot of a table starts.
    SnapshotBegin,
    /// The snapshot of a table is complete.
    SnapshotEnd,
    /// A row was skipped because it could not be delivered (rule R5).
    Gap,
}

/// A decoded change record. Its rows and strings borrow from the record's bytes.
#[derive(Clone, Debug)]
pub struct ChangeEvent<'a> {
    /// The position in the source's history.
    pub hw: Hw,
    /// A string that uniquely identifies the record, built from its source position (rule P4).
    pub id: String,
    /// The qualified table name, as [`Self::qualified_table`] returns it.
    pub table: Option<String>,
    /// The columns whose values the record lacks, because they were unchanged or unavailable.
    pub states: ColumnStates,
    /// The kind of event.
    pub operation: Operation,
    /// The record's value.
    pub envelope: Envelope<'a>,
    /// For a key change, the new key on the delete record or the old key on the create record.
    pub other_key: Option<&'a [u8]>,
    /// The record's key.
    pub key: Option<&'a [u8]>,
    /// Whether this is a [late insert](crate::task::inserted), or the gap that replaces one.
    pub is_late: bool,
}

/// The parsed value of a change record, in Debezium's format. The rows in it are kept as unparsed
/// JSON.
#[derive(Clone, Debug, Deserialize)]
pub struct Envelope<'a> {
    #[serde(borrow)]
    op: Cow<'a, str>,
    /// The row before the change. For a tombstone, the key columns.
    #[serde(borrow, default)]
    pub before: Option<&'a RawValue>,
    /// The row after the change.
    #[serde(borrow, default)]
    pub after: Option<&'a RawValue>,
    #[serde(borrow)]
    pub(super) source: Source<'a>,
    /// The statement of a DDL event.
    #[serde(borrow, default)]
    pub ddl: Option<&'a RawValue>,
    /// Whether the source derived the statement by comparing two table versions.
    #[serde(default, deserialize_with = "false_if_null")]
    pub ddl_inferred: bool,
    /// The structured form of a DDL event. [`ChangeEvent::schema_change`] parses it.
    #[serde(borrow, default)]
    pub schema_change: Option<&'a RawValue>,
    /// The snapshot's position in the database's log. Only `snapshot_begin` and `snapshot_end`
    /// records have it.
    #[serde(borrow, default)]
    pub point: Option<&'a RawValue>,
    /// The error code in a gap record, which replaces a row that could not be delivered.
    #[serde(borrow, default)]
    pub code: Option<Cow<'a, str>>,
    /// The reason that a gap record gives for the row that could not be delivered.
    #[serde(borrow, default)]
    pub what: Option<Cow<'a, str>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
pub(super) struct Source<'a> {
    #[serde(borrow, default, deserialize_with = "borrowed")]
    pub(super) name: Option<Cow<'a, str>>,
    #[serde(borrow, default, deserialize_with = "borrowed")]
    pub(super) db: Option<Cow<'a, str>>,
    #[serde(borrow, default, deserialize_with = "borrowed")]
    pub(super) schema: Option<Cow<'a, str>>,
    #[serde(borrow, default, deserialize_with = "borrowed")]
    pub(super) table: Option<Cow<'a, str>>,
    #[serde(borrow, default, deserialize_with = "borrowed")]
    pub(super) pdb: Option<Cow<'a, str>>,
    #[serde(default)]
    pub(super) ts_us: Option<i64>,
    #[serde(default)]
    pub(super) ts_ms: Option<i64>,
    /// The record's header [`JournalField::HEADER`].
    #[serde(skip)]
    pub(super) journal: Option<&'a [u8]>,
}

impl Source<'_> {
    fn qualified_table(&self) -> Option<String> {
        let Self { db, schema, table, pdb, .. } = self;
        let table = table.as_deref().filter(|table| !table.is_empty())?;
        let qualifier = [schema, db].into_iter().flatten().find(|part| !part.is_empty());
        Some(match (qualifier, pdb) {
            (Some(qualifier), Some(pdb)) => contained_name(pdb, qualifier, table),
            (Some(qualifier), None) => qualified_name(qualifier, table),
            (None, _) => table.to_owned(),
        })
    }
}

/// The error for a record that cannot be decoded as a change event.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("the record at offset {offset} is not a trail record: {detail}")]
pub struct DecodeError {
    /// The record's offset.
    pub offset: i64,
    /// The reason. It never quotes a column value.
    pub detail: String,
}

/// Reads a record's `hw` header. Returns `None` if the header is missing or unreadable.
pub fn hw_header(headers: &[(String, Bytes)]) -> Option<Hw> {
    Hw::decode(header(headers, HW_HEADER)?).ok()
}

/// Returns the format of column values that a record's `hw` header states, if any.
#[inline]
pub fn stated_format(headers: &[(String, Bytes)]) -> Option<ValueFormat> {
    ValueFormat::of_header(header(headers, HW_HEADER)?)
}

#[inline]
fn header<'a>(headers: &'a [(String, Bytes)], name: &str) -> Option<&'a [u8]> {
    headers.iter().find(|(header, _)| header == name).map(|(_, value)| &value[..])
}

impl<'a> ChangeEvent<'a> {
    /// Decodes a change event from a record's key, value and headers. `offset` is used only in the
    /// error.
    ///
    /// # Errors
    /// If the `hw` header is missing, a header is unreadable, or the value is not a change event.
    #[inline]
    pub fn decode(
        offset: i64,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: &'a [(String, Bytes)],
    ) -> Result<Self, DecodeError> {
        let decode_error = |detail: String| DecodeError { offset, detail };
        let hw = header(headers, HW_HEADER)
            .ok_or_else(|| decode_error("header hw is missing".to_owned()))?;
        let hw = Hw::decode(hw).map_err(|error| decode_error(error.to_string()))?;
        Self::decode_with(hw, offset, key, value, headers)
    }

    /// Decodes a change event whose `hw` header the caller has already parsed.
    ///
    /// # Errors
    /// If another header is unreadable, or the value is not a change event.
    #[inline]
    pub fn decode_with(
        hw: Hw,
        offset: i64,
        key: Option<&'a [u8]>,
        value: Option<&'a [u8]>,
        headers: &'a [(String, Bytes)],
    ) -> Result<Self, DecodeError> {
        let decode_error = |detail: String| DecodeError { offset, detail };
        let states = match header(headers, STATES_HEADER) {
            Some(header) => ColumnStates::decode(header)
                .map_err(|error| decode_error(format!("header hw.states: {error}")))?,
            None => ColumnStates::default(),
        };

        let (operation, mut envelope) = parse_content(key, value, &hw).map_err(decode_error)?;
        envelope.source.journal = header(headers, JournalField::HEADER);
        let other_key = match operation {
            Operation::Delete => header(headers, NEW_KEY_HEADER),
            Operation::Insert => header(headers, OLD_KEY_HEADER),
            _ => None,
        };
        let table = match operation {
            Operation::Tombstone => {
                header(headers, TABLE_HEADER).map(|name| String::from_utf8_lossy(name).into_owned())
            }
            _ => envelope.source.qualified_table(),
        };

        let id = hw.record_id_text();
        let is_late = hw.lane.is_none() && header(headers, header_names::LATE).is_some();
        Ok(Self { hw, id, table, states, operation, envelope, other_key, key, is_late })
    }

    /// Converts the old or new key from a key-change header into the bytes that a record with that
    /// key would have.
    ///
    /// With Debezium's defaults, record keys are wrapped in `{"schema":…,"payload":…}` but the
    /// header is not. This record's key schema is then added.
    pub fn as_key<'k>(&self, other_key: &'k [u8]) -> std::borrow::Cow<'k, [u8]> {
        #[derive(serde::Deserialize)]
        struct Wrapped<'a> {
            #[serde(borrow)]
            schema: &'a RawValue,
            #[serde(rename = "payload")]
            _payload: serde::de::IgnoredAny,
        }
        let schema = |key: &[u8]| {
            serde_json::from_slice::<Wrapped<'_>>(key).ok().map(|it| it.schema.get().to_owned())
        };
        match self.key.and_then(&schema).filter(|_| schema(other_key).is_none()) {
            Some(schema) => {
                [br#"{"schema":"#, schema.as_bytes(), br#","payload":"#, other_key, b"}"]
                    .concat()
                    .into()
            }
            None => other_key.into(),
        }
    }

    /// Returns the `topic.prefix` of the connector that wrote the record. The name of the
    /// connector's schema topic is derived from it.
    #[inline]
    pub fn server(&self) -> Option<&str> {
        self.envelope.source.name.as_deref()
    }

    /// Returns the event's table as `schema.table`, or `None` if the event has no table.
    ///
    /// For a source without schemas, the name is `database.table`. The name of an Oracle pluggable
    /// database, if any, comes first.
    #[inline]
    pub fn qualified_table(&self) -> Option<&str> {
        self.table.as_deref()
    }

    /// Returns the database, schema and table names that the source provided.
    #[inline]
    pub fn name_parts(&self) -> [Option<&str>; 3] {
        let Source { db, schema, table, .. } = &self.envelope.source;
        [db, schema, table].map(|part| part.as_deref().filter(|part| !part.is_empty()))
    }

    /// Returns true if the event does not carry the column's new value, because the value was
    /// unchanged or unavailable.
    #[inline]
    pub fn lacks(&self, column: &str) -> bool {
        self.states.unchanged.iter().chain(&self.states.unavailable).any(|name| name == column)
    }

    /// Returns the table name and schema version with which to look up the event's columns in the
    /// schema topic. Returns `None` for a tombstone or an event without rows.
    #[inline]
    pub fn table_key(&self) -> Option<(&str, u32)> {
        let has_image = self.envelope.before.is_some() || self.envelope.after.is_some();
        // A tombstone does not name its schema topic.
        let is_described = has_image && self.operation != Operation::Tombstone;
        let version = self.hw.table_version.filter(|_| is_described)?;
        Some((self.qualified_table()?, version))
    }

    /// Parses the `schema_change` field of a DDL event.
    ///
    /// Returns `None` if the record was written by release 0.2.0, or if the statement changed
    /// nothing in the table's description.
    ///
    /// # Errors
    /// If the field is not a valid `SchemaChange`.
    pub fn schema_change(&self) -> Result<Option<SchemaChange>, serde_json::Error> {
        self.envelope.schema_change.map(|json| serde_json::from_str(json.get())).transpose()
    }

    /// Returns the commit time in microseconds since the Unix epoch.
    #[inline]
    pub fn commit_time_us(&self) -> Option<i64> {
        let source = &self.envelope.source;
        let millis = || source.ts_ms.and_then(|ms| ms.checked_mul(1_000));
        self.hw.commit_time_us.or(source.ts_us).or_else(millis)
    }
}

/// Parses a record's value, or the key of a tombstone.
#[inline(always)]
fn parse_content<'a>(
    key: Option<&'a [u8]>,
    value: Option<&'a [u8]>,
    hw: &Hw,
) -> Result<(Operation, Envelope<'a>), String> {
    let Some(value) = value else {
        // A tombstone follows its delete, so it is never the first part of an event.
        let key = key.filter(|_| hw.part > 0).ok_or("the record has no value")?;
        let key =
            key_columns(key).ok_or("the record has no value, and its key is not a JSON object")?;
        return Ok((
            Operation::Tombstone,
            Envelope::of_row("d", Source::default(), Some(key), None),
        ));
    };

    // Validating UTF-8 once is cheaper than validating each string.
    let value = str::from_utf8(value).map_err(|error| format!("value: {error}"))?;
    // The parser's message would quote the value, which the client may not be allowed to see.
    let envelope = match compact::envelope(value) {
        Some(envelope) => envelope,
        None => serde_json::from_str(value)
            .map_err(|error| format!("value: invalid envelope at byte {}", error.column()))?,
    };
    let operation =
        operation(&envelope.op).ok_or_else(|| format!("unknown op {:?}", envelope.op))?;
    Ok((operation, envelope))
}

impl<'a> Envelope<'a> {
    /// Builds the envelope of an insert, update or delete. All fields that only other kinds of
    /// event use are left empty.
    pub(super) const fn of_row(
        op: &'a str,
        source: Source<'a>,
        before: Option<&'a RawValue>,
        after: Option<&'a RawValue>,
    ) -> Self {
        Self {
            op: Cow::Borrowed(op),
            before,
            after,
            source,
            ddl: None,
            ddl_inferred: false,
            schema_change: None,
            point: None,
            code: None,
            what: None,
        }
    }
}

/// Returns a key's JSON object, without the `schema` and `payload` wrapper of Connect's converter.
pub fn key_columns(key: &[u8]) -> Option<&RawValue> {
    #[derive(Deserialize)]
    #[serde(deny_unknown_fields)]
    struct WithSchema<'a> {
        #[serde(borrow, rename = "schema")]
        _schema: &'a RawValue,
        #[serde(borrow)]
        payload: &'a RawValue,
    }
    let columns = match serde_json::from_slice::<WithSchema<'_>>(key) {
        Ok(wrapped) => wrapped.payload,
        Err(_) => serde_json::from_slice(key).ok()?,
    };
    columns.get().starts_with('{').then_some(columns)
}

/// Parses the `op` field of a change event, such as `c` or `snapshot_begin`. Returns `None` for an
/// unknown value.
fn operation(op: &str) -> Option<Operation> {
    Some(match op {
        "c" => Operation::Insert,
        "u" => Operation::Update,
        "d" => Operation::Delete,
        "t" => Operation::Truncate,
        "r" => Operation::SnapshotRow,
        "ddl" => Operation::Ddl,
        "snapshot_begin" => Operation::SnapshotBegin,
        "snapshot_end" => Operation::SnapshotEnd,
        "gap" => Operation::Gap,
        _ => return None,
    })
}

/// Deserializes a boolean, reading null as false. Converters write null for fields that do not
/// apply to an event.
fn false_if_null<'de, D: serde::Deserializer<'de>>(deserializer: D) -> Result<bool, D::Error> {
    Ok(Option::deserialize(deserializer)?.unwrap_or(false))
}

/// Deserializes an optional string without copying. Serde borrows a `Cow` only if it is the field's
/// whole type.
fn borrowed<'de, D: serde::Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Cow<'de, str>>, D::Error> {
    Ok(Option::<Name<'de>>::deserialize(deserializer)?.map(|name| name.0))
}
