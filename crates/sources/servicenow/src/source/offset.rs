//! The stored read position (offset) of a ServiceNow table, and the Kafka Connect source partition
//! that serves as its key.

use highwater_connector::{Position, SourceOffset, SourcePartition};

use super::table::{Range, Table};
use super::window::{Cursor, RowBoundary};
use crate::clock::Second;
use crate::query::{is_literal, is_name};

const CLASSES_UNTIL: &str = "classes_timestamp";
const AUDIT_UNTIL: &str = "classes_audit_timestamp";
const UNAUDITED: &str = "classes_unaudited";

pub(super) const FIELDS: [&str; 21] = [
    "version",
    "timestamp",
    "sys_id",
    "phase",
    "fingerprint",
    "hidden_rows",
    "deletes_timestamp",
    "deletes_sys_id",
    CLASSES_UNTIL,
    AUDIT_UNTIL,
    UNAUDITED,
    "snapshot_request",
    "snapshot_state",
    "snapshot_since",
    "snapshot_until",
    "snapshot_where",
    "snapshot_rows",
    "snapshot_hidden_rows",
    "snapshot_reason",
    "snapshot_timestamp",
    "snapshot_sys_id",
];

/// The offset format version that is compatible with OSO's ServiceNow connector.
const VERSION: &str = "1";

/// The format version of an offset that uses fields unknown to release 0.1.0. That release rejects
/// this version, so it cannot silently drop those fields.
const EXTENDED_VERSION: &str = "2";

/// Tells whether a table's reader is still working through older rows or has caught up. The phase
/// is only reported; it does not change how the table is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum Phase {
    #[default]
    Backfill,
    Stream,
}

impl Phase {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::Backfill => "backfill",
            Self::Stream => "stream",
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SnapshotState {
    Waiting,
    Reading,
    Completed,
    Cancelled,
    Failed,
}

impl SnapshotState {
    const ALL: [Self; 5] =
        [Self::Waiting, Self::Reading, Self::Completed, Self::Cancelled, Self::Failed];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Waiting => "waiting",
            Self::Reading => "reading",
            Self::Completed => "completed",
            Self::Cancelled => "cancelled",
            Self::Failed => "failed",
        }
    }
}

/// A table's latest snapshot request and its progress.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Snapshot {
    pub(crate) request: String,
    pub(crate) range: Range,
    pub(crate) state: SnapshotState,
    pub(crate) rows: u64,
    /// A lower bound on the number of rows that this snapshot could not read because of ServiceNow
    /// access rules.
    pub(crate) hidden_rows: usize,
    /// The reason why the snapshot failed, if it did.
    pub(crate) reason: String,
    /// The timestamp and ID of the last row that the snapshot emitted.
    pub(crate) cursor: Option<Cursor>,
}

impl Snapshot {
    pub(crate) const fn is_active(&self) -> bool {
        matches!(self.state, SnapshotState::Waiting | SnapshotState::Reading)
    }

    fn parse(stored: &SourceOffset) -> Result<Option<Self>, String> {
        let Some(request) = stored.text("snapshot_request").filter(|id| !id.is_empty()) else {
            return Ok(None);
        };

        let text = |field| stored.text(field).unwrap_or_default().to_owned();
        let state = SnapshotState::ALL.into_iter().find(|it| it.name() == text("snapshot_state"));
        Ok(Some(Self {
            request: request.to_owned(),
            range: Range {
                since: time(stored, "snapshot_since")?.unwrap_or(Second(0)),
                until: time(stored, "snapshot_until")?,
                condition: text("snapshot_where"),
            },
            state: state.ok_or("the offset snapshot_state is not valid")?,
            rows: stored.number("snapshot_rows").unwrap_or(0).try_into().unwrap_or(0),
            hidden_rows: count(stored, "snapshot_hidden_rows"),
            reason: text("snapshot_reason"),
            cursor: cursor(stored, "snapshot_")?,
        }))
    }

    fn write(&self, offset: &mut SourceOffset) {
        let Range { since, until, condition } = &self.range;
        let fields = [
            ("snapshot_request", self.request.clone()),
            ("snapshot_state", self.state.name().to_owned()),
            ("snapshot_since", since.to_string()),
            ("snapshot_until", until.map(|it| it.to_string()).unwrap_or_default()),
            ("snapshot_where", condition.clone()),
            ("snapshot_rows", self.rows.to_string()),
            ("snapshot_reason", self.reason.clone()),
        ];
        for (field, text) in fields.into_iter().filter(|(_, text)| !text.is_empty()) {
            offset.set(field, text);
        }
        write_count(offset, "snapshot_hidden_rows", self.hidden_rows);
        write_cursor(offset, "snapshot_", self.cursor.as_ref());
    }
}

/// The progress of the search for rows that have left the table by a change of class.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct ClassProgress {
    /// The time up to which the base table was searched.
    pub(super) read_until: Option<Second>,
    /// The time up to which the entries of `sys_audit` have caused their deletes.
    pub(super) audit_until: Option<Second>,
    /// A class that was found to lack auditing, so that its warning survives a restart.
    pub(super) unaudited: Option<String>,
}

impl ClassProgress {
    fn parse(stored: &SourceOffset) -> Result<Self, String> {
        Ok(Self {
            read_until: time(stored, CLASSES_UNTIL)?,
            audit_until: time(stored, AUDIT_UNTIL)?,
            unaudited: stored.text(UNAUDITED).filter(|class| is_name(class)).map(str::to_owned),
        })
    }

    fn write(&self, offset: &mut SourceOffset) {
        let fields = [
            (CLASSES_UNTIL, self.read_until.map(|time| time.to_string())),
            (AUDIT_UNTIL, self.audit_until.map(|time| time.to_string())),
            (UNAUDITED, self.unaudited.clone()),
        ];
        for (field, text) in fields {
            if let Some(text) = text {
                offset.set(field, text);
            }
        }
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Offset {
    /// The timestamp and ID of the newest row that was emitted as a change.
    pub(super) cursor: Option<Cursor>,
    pub(super) phase: Phase,
    fingerprint: String,
    /// A lower bound on the number of rows that ServiceNow access rules have hidden from the
    /// source. The count restarts with each completed snapshot of the whole table.
    pub(super) hidden_rows: usize,
    /// The timestamp and ID of the newest `sys_audit_delete` row that was emitted.
    pub(super) deletes: Option<Cursor>,
    pub(super) classes: ClassProgress,
    pub(crate) snapshot: Option<Snapshot>,
}

impl Offset {
    /// Parses a table's stored offset. If none is stored, returns the initial offset, at which no
    /// row has been read.
    pub(crate) fn of(stored: Option<&SourceOffset>, table: &Table) -> Result<Self, String> {
        let fingerprint = table.fingerprint.clone();
        match stored.filter(|stored| !stored.0.is_empty()) {
            Some(stored) => Self::parse(stored, &fingerprint),
            None => Ok(Self { fingerprint, ..Self::default() }),
        }
    }

    /// Parses a stored offset. Fails unless the offset's fingerprint, a hash of the table name and
    /// query, equals `expected`.
    pub(crate) fn parse(stored: &SourceOffset, expected: &str) -> Result<Self, String> {
        let text =
            |field| stored.text(field).ok_or(format!("{field} is missing or is not a string"));
        let version = text("version")?;
        if ![VERSION, EXTENDED_VERSION].contains(&version) {
            return Err(format!("the offset version is not {VERSION} or {EXTENDED_VERSION}"));
        }

        if text("fingerprint")? != expected {
            return Err(format!(
                "the offset fingerprint does not match {expected}, the fingerprint of the \
                 table and query"
            ));
        }

        if version == VERSION {
            text("timestamp").and(text("sys_id"))?;
        }

        let phase_name = text("phase")?;
        let phase = [Phase::Backfill, Phase::Stream].into_iter().find(|it| it.name() == phase_name);
        Ok(Self {
            cursor: cursor(stored, "")?,
            phase: phase.ok_or("the offset phase is neither backfill nor stream")?,
            fingerprint: expected.into(),
            hidden_rows: count(stored, "hidden_rows"),
            deletes: cursor(stored, "deletes_")?,
            classes: ClassProgress::parse(stored)?,
            snapshot: Snapshot::parse(stored)?,
        })
    }

    /// Parses an offset that an operator supplied. Only its timestamp is required.
    pub(super) fn completed(wanted: &SourceOffset, table: &Table) -> Result<Self, String> {
        let mut whole = Self::of(None, table)?.offset();
        whole.set("version", VERSION);
        whole.set("sys_id", "");
        whole.0.extend(wanted.0.clone());
        Self::parse(&whole, &table.fingerprint)
    }
}

impl Position for Offset {
    fn offset(&self) -> SourceOffset {
        let Self { cursor, phase, fingerprint, hidden_rows, deletes, classes, snapshot } = self;
        let is_extended = cursor.is_none()
            || deletes.is_some()
            || classes.read_until.is_some()
            || snapshot.as_ref().is_some_and(Snapshot::is_active);
        let mut offset = SourceOffset::default();
        offset.set("version", if is_extended { EXTENDED_VERSION } else { VERSION });
        write_cursor(&mut offset, "", cursor.as_ref());
        offset.set("phase", phase.name());
        offset.set("fingerprint", fingerprint.as_str());
        write_count(&mut offset, "hidden_rows", *hidden_rows);
        write_cursor(&mut offset, "deletes_", deletes.as_ref());
        classes.write(&mut offset);
        if let Some(snapshot) = snapshot {
            snapshot.write(&mut offset);
        }
        offset
    }
}

fn count(stored: &SourceOffset, field: &str) -> usize {
    stored.number(field).and_then(|it| it.try_into().ok()).unwrap_or(0)
}

fn write_count(offset: &mut SourceOffset, field: &str, count: usize) {
    if count > 0 {
        offset.set(field, count.to_string());
    }
}

fn time(stored: &SourceOffset, field: &str) -> Result<Option<Second>, String> {
    let invalid = || format!("the offset {field} does not have the format yyyy-MM-dd HH:mm:ss");
    let time = stored.0.get(field).map(|time| time.as_str().and_then(Second::parse));
    time.map(|time| time.ok_or_else(invalid)).transpose()
}

fn cursor(stored: &SourceOffset, prefix: &str) -> Result<Option<Cursor>, String> {
    let id = stored.text(&format!("{prefix}sys_id")).unwrap_or_default().to_owned();
    if !id.is_empty() && !is_literal(&id) {
        return Err(format!("the offset {prefix}sys_id is not valid"));
    }
    Ok(time(stored, &format!("{prefix}timestamp"))?.map(|second| Cursor { second, id }))
}

fn write_cursor(offset: &mut SourceOffset, prefix: &str, cursor: Option<&Cursor>) {
    if let Some(Cursor { second, id }) = cursor {
        offset.set(&format!("{prefix}timestamp"), second.to_string());
        offset.set(&format!("{prefix}sys_id"), id.as_str());
    }
}

/// Returns the position at which reading begins after a restart. This is the stored position moved
/// back by the configured overlap, or the table's start time if nothing is stored.
pub(super) fn resumption(table: &Table, stored: Option<&Cursor>) -> RowBoundary {
    let before_start = table.start.minus(1);
    match stored {
        None => RowBoundary::End(before_start),
        // Without an overlap, the rest of the cursor's own second must not be skipped.
        Some(cursor) if table.overlap == 0 && !cursor.id.is_empty() => {
            RowBoundary::at(cursor, table)
        }
        // A cursor before the configured start time is not moved forward to it.
        Some(cursor) if cursor.second < table.start => {
            RowBoundary::End(cursor.second.minus(table.overlap))
        }
        Some(cursor) => RowBoundary::End(cursor.second.minus(table.overlap).max(before_start)),
    }
}

/// Returns a table's source partition. Its fields are sorted, because compaction and Kafka Connect
/// compare keys by their bytes.
pub(crate) fn partition(table: &Table) -> SourcePartition {
    let fields = [
        ("instance", &table.instance),
        ("query_fingerprint", &table.fingerprint),
        ("table", &table.name),
        ("timestamp_field", &table.time_column),
    ];
    SourcePartition(
        fields.into_iter().map(|(name, it)| (name.into(), it.as_str().into())).collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stored_offset_of_version_2_round_trips() {
        let fixture = include_str!("../../tests/fixtures/offset-version-2.json");
        let stored: SourceOffset = serde_json::from_str(fixture).unwrap();
        let read = Offset::parse(&stored, stored.text("fingerprint").unwrap()).unwrap();
        assert_eq!(read.snapshot.as_ref().map(|it| it.rows), Some(500));
        assert_eq!(read.offset(), stored);
    }
}
