//! The stored offset, and the lightweight position that each record carries.
//!
//! The offset is a flat map of primitives, as Kafka Connect requires.
//!
//! | Field | Meaning |
//! |---|---|
//! | `v` | format version: 2 with `tables`, otherwise 1 |
//! | `state` | see [`State`] |
//! | `slot`, `system_id`, `timeline`, `database` | the slot and server of the position |
//! | `lsn` | every transaction whose commit record starts before this LSN is durable in the log |
//! | `commit_lsn`, `event_index` | a partly delivered transaction, and its number of durable events |
//! | `standby` | true if the position was read from a standby |
//! | `publication` | `oid:xmin` of the publication; in version 1, JSON that also names every table |
//! | `tables` | the last committed record of the state topic, as a [`StateMark`] |
//! | `witness` | the last transaction before `lsn`, as a [`Witness`] |
//! | `lost_changes` | true until the end of a snapshot that replaces lost changes |
//! | `snapshot` | version 1 only: JSON text with the progress of every table |
//!
//! Any other field is kept and written back.

pub(crate) mod debezium;
mod explain;
pub(crate) mod lsn;
pub(crate) mod witness;
pub(crate) mod xid;

use std::collections::HashMap;
use std::sync::Arc;

use highwater_connector::{Position, SourceOffset};
use serde_json::{Map, Value};

use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::offset::witness::Witness;
use crate::offset::xid::Horizon;

/// The phase that the connector has reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum State {
    /// The connector is about to create its replication slot. This state is stored first, so that
    /// after a crash the connector knows that the slot is its own.
    ///
    /// See rule P3 in `internals/invariants.md`.
    Intent,
    /// The initial snapshot is reading the existing rows of the tables.
    Snapshot,
    /// The connector is streaming changes from the replication slot.
    #[default]
    Streaming,
    /// Tables are being read under `snapshot.mode=initial_only`, which keeps no slot.
    SnapshotOnly,
    /// The `initial_only` snapshot is complete.
    Complete,
}

impl State {
    const fn name(self) -> &'static str {
        match self {
            Self::Intent => "intent",
            Self::Snapshot => "snapshot",
            Self::Streaming => "streaming",
            Self::SnapshotOnly => "snapshot_only",
            Self::Complete => "complete",
        }
    }

    /// Returns true for the states of `snapshot.mode=initial_only`, which keeps no replication
    /// slot.
    pub(crate) const fn is_slotless(self) -> bool {
        matches!(self, Self::SnapshotOnly | Self::Complete)
    }
}

/// A pointer, stored in the source offset, to the last committed record of the topic that holds the
/// table state.
///
/// See rule P9 in `internals/invariants.md`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) struct StateMark {
    /// A random id that all state topic records of this table state share. When the state is
    /// loaded, records with another id are ignored.
    pub(crate) epoch: u64,
    /// The sequence number of the last committed record in the state topic.
    pub(crate) sequence: u64,
    /// The expected number of table state entries. A different count after loading means that a
    /// state record was lost.
    pub(crate) entries: usize,
    /// The `xmin` and `xmax` of the transaction snapshot in which the table state was read from the
    /// catalog.
    pub(crate) horizon: Horizon,
}

impl StateMark {
    fn write(self) -> String {
        let Self { epoch, sequence, entries, horizon: Horizon { xmin, xmax } } = self;
        format!("{epoch:016x}:{sequence}:{entries}:{xmin}:{xmax}")
    }

    fn read(text: &str) -> Option<Self> {
        let [epoch, sequence, entries, xmin, xmax] = text.split(':').collect::<Vec<_>>()[..] else {
            return None;
        };
        Some(Self {
            epoch: u64::from_str_radix(epoch, 16).ok()?,
            sequence: sequence.parse().ok()?,
            entries: entries.parse().ok()?,
            horizon: Horizon { xmin: xmin.parse().ok()?, xmax: xmax.parse().ok()? },
        })
    }
}

/// The progress of one table's snapshot in a version 1 offset.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct TableProgress {
    pub(crate) table: TableName,
    /// The LSN of the table's snapshot, once that has started. The snapshot contains the changes
    /// committed before it.
    pub(crate) point: Option<Lsn>,
    /// Whether the table was read completely.
    pub(crate) done: bool,
}

/// The connector's source offset, parsed into typed fields.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct StoredOffset {
    pub(crate) state: State,
    /// The slot that the position was read from.
    pub(crate) slot: Option<String>,
    /// `system_identifier` of the server.
    pub(crate) system_id: Option<String>,
    /// Timeline of the server.
    pub(crate) timeline: Option<u32>,
    /// The slot's database.
    pub(crate) database: Option<String>,
    /// Whether the position was read from a standby, whose timeline can change during streaming.
    pub(crate) is_standby: bool,
    /// The version (`oid:xmin`) of the publication's catalog row, used to detect that the
    /// publication was altered.
    ///
    /// An operator can remove this field from the offset to accept such a change.
    pub(crate) publication: Option<String>,
    /// A pointer to the last committed record of the topic that holds the table state. `None` until
    /// that state is first stored.
    pub(crate) tables: Option<StateMark>,
    /// Every transaction whose commit record starts before this LSN is durable in the log.
    pub(crate) lsn: Lsn,
    /// The first transaction after `lsn`, if some of its events are already durable in the log.
    pub(crate) partial: Option<Partial>,
    /// The evidence that the server's WAL before `lsn` is still the one that was read.
    pub(crate) witness: Option<Witness>,
    /// The snapshot progress of each table in a version 1 offset.
    pub(crate) snapshot: Vec<TableProgress>,
    /// Fields that this connector does not know.
    pub(crate) rest: Map<String, Value>,
}

/// A transaction of which only the first events are durable in the log.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct Partial {
    /// The LSN at which the commit record starts.
    pub(crate) commit_lsn: Lsn,
    /// The number of durable events.
    pub(crate) event_index: u64,
}

/// An error in parsing an offset.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub(crate) enum OffsetError {
    /// The offset has a newer format version than this release supports.
    #[error("the offset has format version {0}; this release supports versions 1 and 2")]
    Version(i64),
    /// A field has an invalid value.
    #[error("field {field} is {value}; {right}")]
    Field {
        /// The field's name.
        field: &'static str,
        /// The invalid value.
        value: String,
        /// A description of the valid values.
        right: &'static str,
    },
}

/// The field that makes a restart report the gaps of the remaining tables. It is kept among the
/// unknown fields, as earlier releases keep it.
const LOST_CHANGES: &str = "lost_changes";

/// All fields of an offset.
pub(crate) const FIELDS: [&str; 14] = [
    "witness",
    "standby",
    "tables",
    "v",
    "state",
    "slot",
    "system_id",
    "timeline",
    "database",
    "publication",
    "lsn",
    "commit_lsn",
    "event_index",
    "snapshot",
];

impl StoredOffset {
    /// Parses a source offset. The only required field is `lsn`, and even that may be absent if
    /// `state` is `intent`.
    ///
    /// # Errors
    /// When a field or the format version is invalid.
    pub(crate) fn read(offset: &SourceOffset) -> Result<Self, OffsetError> {
        if debezium::is_debezium_offset(offset) {
            return Self::from_debezium(offset);
        }

        match offset.number("v") {
            None | Some(1 | 2) => {}
            Some(other) => return Err(OffsetError::Version(other)),
        }

        let state = read_state(offset)?;
        let text = |field: &str| offset.text(field).map(str::to_owned);
        let position = match (lsn(offset, "lsn")?, state) {
            (Some(lsn), _) => lsn,
            (None, State::Intent) => Lsn::default(),
            (None, _) => return Err(invalid(offset, "lsn", "it must be an LSN such as 0/1A2B3C8")),
        };
        Ok(Self {
            state,
            slot: text("slot"),
            system_id: text("system_id"),
            timeline: offset.number("timeline").and_then(|number| u32::try_from(number).ok()),
            database: text("database"),
            is_standby: offset.0.get("standby") == Some(&Value::Bool(true)),
            publication: text("publication"),
            tables: read_state_mark(offset)?,
            lsn: position,
            witness: offset.text("witness").and_then(|text| Witness::read(text, position)),
            partial: read_partial(offset)?,
            snapshot: read_snapshot(offset)?,
            rest: unknown_fields(offset),
        })
    }

    /// Converts an offset that Debezium wrote. The result has only an LSN, because Debezium does
    /// not store the server's identity.
    fn from_debezium(offset: &SourceOffset) -> Result<Self, OffsetError> {
        let lsn = debezium::position(offset).map_err(|why| invalid(offset, "lsn", why))?;
        Ok(Self { lsn, ..Self::default() })
    }

    /// Serializes the offset for storage.
    pub(crate) fn write(&self) -> SourceOffset {
        let mut offset = self.constant_fields();
        set_position_fields(&mut offset, (self.lsn, self.partial), self.witness);
        if self.state == State::Intent {
            offset.0.shift_remove("lsn");
        }
        offset
    }

    /// Returns true if the unfinished snapshot replaces changes that were lost.
    pub(crate) fn has_lost_changes(&self) -> bool {
        self.state != State::Streaming && self.rest.contains_key(LOST_CHANGES)
    }

    /// Sets or clears the mark for [`Self::has_lost_changes`]. A streaming offset never has it.
    pub(crate) fn set_lost_changes(&mut self, has_lost: bool) {
        if has_lost && self.state != State::Streaming {
            self.rest.insert(LOST_CHANGES.to_owned(), Value::Bool(true));
        } else {
            self.rest.shift_remove(LOST_CHANGES);
        }
    }

    /// Parses the `publication` field of an offset in format version 1.
    ///
    /// The result maps each table name to the versions of the catalog rows that publish the table.
    /// The key `""` maps to the version of the publication's own row.
    pub(crate) fn listed_rows(&self) -> Option<HashMap<String, String>> {
        serde_json::from_str(self.publication.as_deref()?).ok()
    }

    /// Serializes the offset fields that stay the same from one record to the next, such as the
    /// slot name.
    fn constant_fields(&self) -> SourceOffset {
        let mut offset = SourceOffset(self.rest.clone());
        offset.set("v", if self.tables.is_some() || self.state.is_slotless() { 2 } else { 1 });
        offset.set("state", self.state.name());
        let texts =
            [("slot", &self.slot), ("system_id", &self.system_id), ("database", &self.database)];
        for (field, text) in texts {
            if let Some(text) = text {
                offset.set(field, text.as_str());
            }
        }

        if let Some(timeline) = self.timeline {
            offset.set("timeline", timeline);
        }
        if self.is_standby {
            offset.set("standby", true);
        }
        if let Some(publication) = &self.publication {
            offset.set("publication", publication.as_str());
        }
        if let Some(mark) = self.tables {
            offset.set("tables", mark.write());
        }
        if !self.snapshot.is_empty() {
            offset.set("snapshot", snapshot_text(&self.snapshot));
        }
        offset
    }
}

/// Sets the offset fields that change from one record to the next.
fn set_position_fields(
    offset: &mut SourceOffset,
    (lsn, partial): Reached,
    witness: Option<Witness>,
) {
    offset.set("lsn", lsn.to_string());
    if let Some(text) = witness.and_then(|witness| witness.write(lsn)) {
        offset.set("witness", text);
    }
    if let Some(partial) = partial {
        offset.set("commit_lsn", partial.commit_lsn.to_string());
        offset.set("event_index", partial.event_index);
    }
}

fn invalid(offset: &SourceOffset, field: &'static str, right: &'static str) -> OffsetError {
    let value = offset.0.get(field).map_or_else(|| "absent".to_owned(), Value::to_string);
    OffsetError::Field { field, value, right }
}

fn read_state(offset: &SourceOffset) -> Result<State, OffsetError> {
    match offset.0.get("state").map(Value::as_str) {
        None | Some(Some("streaming")) => Ok(State::Streaming),
        Some(Some("snapshot")) => Ok(State::Snapshot),
        Some(Some("intent")) => Ok(State::Intent),
        Some(Some("snapshot_only")) => Ok(State::SnapshotOnly),
        Some(Some("complete")) => Ok(State::Complete),
        Some(_) => Err(invalid(
            offset,
            "state",
            "it must be intent, snapshot, streaming, snapshot_only or complete",
        )),
    }
}

fn lsn(offset: &SourceOffset, field: &'static str) -> Result<Option<Lsn>, OffsetError> {
    match offset.0.get(field) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => value
            .as_str()
            .and_then(|text| text.parse().ok())
            .map(Some)
            .ok_or_else(|| invalid(offset, field, "it must be an LSN such as 0/1A2B3C8")),
    }
}

fn read_partial(offset: &SourceOffset) -> Result<Option<Partial>, OffsetError> {
    let Some(commit_lsn) = lsn(offset, "commit_lsn")? else { return Ok(None) };
    let event_index = offset
        .number("event_index")
        .and_then(|index| u64::try_from(index).ok())
        .ok_or_else(|| {
            invalid(
                offset,
                "event_index",
                "it must be a non-negative integer when commit_lsn is set",
            )
        })?;
    Ok(Some(Partial { commit_lsn, event_index }))
}

fn unknown_fields(offset: &SourceOffset) -> Map<String, Value> {
    let unknown = offset.0.iter().filter(|(field, _)| !FIELDS.contains(&field.as_str()));
    unknown.map(|(field, value)| (field.clone(), value.clone())).collect()
}

fn read_state_mark(offset: &SourceOffset) -> Result<Option<StateMark>, OffsetError> {
    let Some(text) = offset.text("tables") else { return Ok(None) };
    let right = "it must be the unmodified text that the connector wrote";
    StateMark::read(text).map(Some).ok_or_else(|| invalid(offset, "tables", right))
}

fn read_snapshot(offset: &SourceOffset) -> Result<Vec<TableProgress>, OffsetError> {
    let Some(text) = offset.text("snapshot") else { return Ok(Vec::new()) };
    serde_json::from_str::<Map<String, Value>>(text)
        .ok()
        .and_then(|tables| {
            tables.iter().map(|(name, value)| read_table_progress(name, value)).collect()
        })
        .ok_or_else(|| {
            invalid(
                offset,
                "snapshot",
                "it must be the unmodified JSON text that the connector wrote",
            )
        })
}

fn read_table_progress(name: &str, value: &Value) -> Option<TableProgress> {
    let point = match value.get("point") {
        None | Some(Value::Null) => None,
        Some(point) => Some(point.as_str()?.parse().ok()?),
    };
    Some(TableProgress { table: name.parse().ok()?, point, done: value.get("done")?.as_bool()? })
}

fn snapshot_text(tables: &[TableProgress]) -> String {
    let entry = |table: &TableProgress| {
        let mut value = Map::new();
        value.insert("done".to_owned(), Value::from(table.done));
        if let Some(point) = table.point {
            value.insert("point".to_owned(), Value::from(point.to_string()));
        }
        (table.table.to_string(), Value::Object(value))
    };
    Value::Object(tables.iter().map(entry).collect()).to_string()
}

/// A factory for the source positions of records. The positions share one copy of the offset fields
/// that do not change.
#[derive(Clone, Debug)]
pub(crate) struct Positions(Arc<SourceOffset>);

impl Positions {
    /// Creates a position factory that takes its constant fields, such as the slot name, from
    /// `offset`.
    pub(crate) fn new(offset: &StoredOffset) -> Self {
        Self(Arc::new(offset.constant_fields()))
    }

    /// Returns the source position for `lsn`. `partial` is set if the position is in the middle of
    /// a transaction.
    pub(crate) fn at(
        &self,
        (lsn, partial): Reached,
        witness: Option<Witness>,
    ) -> Arc<dyn Position> {
        Arc::new(PgPosition { base: Arc::clone(&self.0), lsn, partial, witness })
    }
}

/// The position from which the connector resumes once a given record is durable.
#[derive(Clone, Debug)]
struct PgPosition {
    base: Arc<SourceOffset>,
    lsn: Lsn,
    partial: Option<Partial>,
    witness: Option<Witness>,
}

/// A position in the change stream: an LSN before which all transactions are complete, and the
/// progress within the next transaction, if any. Positions sort in stream order.
pub(crate) type Reached = (Lsn, Option<Partial>);

impl Position for PgPosition {
    fn offset(&self) -> SourceOffset {
        let mut offset = (*self.base).clone();
        set_position_fields(&mut offset, (self.lsn, self.partial), self.witness);
        offset
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offset(json: &str) -> SourceOffset {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn offset_round_trips_with_unknown_fields() {
        let given = offset(
            r#"{"v":1,"state":"snapshot","slot":"s","system_id":"7","timeline":2,"database":"d",
            "lsn":"0/10","commit_lsn":"0/20","event_index":3,"mine":true,
            "snapshot":"{\"public.a\":{\"done\":true,\"point\":\"0/9\"},\"x.b\":{\"done\":false}}"}"#,
        );
        let stored = StoredOffset::read(&given).unwrap();
        assert_eq!(stored.partial, Some(Partial { commit_lsn: Lsn(0x20), event_index: 3 }));
        assert_eq!(stored.snapshot.len(), 2);
        let written = stored.write();
        assert_eq!(written.0.get("mine"), Some(&Value::Bool(true)));
        assert_eq!(StoredOffset::read(&written), Ok(stored));
    }

    #[test]
    fn the_fixture_of_form_1_loads() {
        let fixture = offset(include_str!("../../tests/fixtures/offset-form-1.json"));
        let stored = StoredOffset::read(&fixture).unwrap();
        assert_eq!((stored.lsn, stored.tables), (Lsn(0x152_D860), None));
        assert_eq!(stored.listed_rows().unwrap()["public.orders"], "16398:727");
    }

    #[test]
    fn a_bare_lsn_is_enough() {
        let stored = StoredOffset::read(&offset(r#"{"lsn":"0/10"}"#)).unwrap();
        assert_eq!((stored.state, stored.lsn, stored.system_id), (State::Streaming, Lsn(16), None));
    }

    #[test]
    fn error_names_the_invalid_field() {
        for (json, field) in [
            (r#"{"state":"streaming"}"#, "lsn"),
            (r#"{"lsn":true}"#, "lsn"),
            (r#"{"lsn":"0/1","state":"x"}"#, "state"),
            (r#"{"lsn":"0/1","commit_lsn":"0/1"}"#, "event_index"),
            (r#"{"lsn":"0/1","tables":"1:2"}"#, "tables"),
            (r#"{"lsn":"0/1","snapshot":"[]"}"#, "snapshot"),
        ] {
            let error = StoredOffset::read(&offset(json)).unwrap_err();
            assert!(error.to_string().contains(field), "{json}: {error}");
        }
        let later = StoredOffset::read(&offset(r#"{"v":3,"lsn":"0/1"}"#));
        assert_eq!(later, Err(OffsetError::Version(3)));
    }

    #[test]
    fn an_intent_has_no_lsn() {
        let stored = StoredOffset::read(&offset(r#"{"v":1,"state":"intent","slot":"s"}"#)).unwrap();
        assert_eq!(stored.write().0.get("lsn"), None);
    }

    #[test]
    fn positions_sort_as_they_are_reached() {
        let partial = |commit, event_index| Some(Partial { commit_lsn: Lsn(commit), event_index });
        let order =
            [(Lsn(1), None), (Lsn(1), partial(5, 1)), (Lsn(1), partial(5, 2)), (Lsn(9), None)];
        assert!(order.is_sorted());
    }

    #[test]
    fn lost_changes_are_remembered_until_the_snapshot_ends() {
        for state in [State::Intent, State::Snapshot, State::Streaming] {
            let mut offset = StoredOffset { state, ..StoredOffset::default() };
            let unmarked = offset.clone();
            offset.set_lost_changes(true);
            let mut restarted = StoredOffset::read(&offset.write()).unwrap();
            assert_eq!(restarted.has_lost_changes(), state != State::Streaming);
            restarted.set_lost_changes(false);
            assert_eq!(restarted, unmarked);
        }
    }
}
