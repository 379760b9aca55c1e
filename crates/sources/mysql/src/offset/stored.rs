//! The stored offset. `file`, `pos`, `gtids` and `ts_sec` have the meaning that Debezium gives them.

use std::cmp::Ordering;
use std::sync::Arc;

use highwater_cdc::source::StoredOffset;
use highwater_cdc::task::journal::Mark;
use highwater_connector::{Position, SourceOffset};

use super::{Gtids, Location};

const VERSION: i64 = 1;

/// The field names of the stored offset.
pub(crate) const FIELDS: [&str; 13] = [
    "v",
    "server",
    "file",
    "pos",
    "file_created",
    "gtids",
    "gtids_complete",
    "ts_sec",
    "transaction",
    "event_index",
    "state",
    "first_start",
    "moved",
];

/// The binary log position from which the connector resumes after a restart. It always lies between
/// two transactions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Offset {
    /// The server that `location` belongs to. An imported offset has none.
    pub(crate) server: Option<Arc<str>>,
    /// The binlog file position. `None` just after resuming by GTID, while the server may still
    /// omit transactions that were already read.
    pub(crate) location: Option<Location>,
    /// The creation time of the binlog file. A file with the same name but another creation time
    /// shows that the binary log was reset.
    pub(crate) file_created: Option<u32>,
    /// The GTID set of all earlier transactions. `None` unless each of them has a GTID.
    pub(crate) gtids: Option<Gtids>,
    /// Whether `gtids` also has every earlier GTID that MySQL has purged or never logged. Any other
    /// purged GTID then shows that transactions are missing from the log.
    pub(crate) has_all_gtids: bool,
    /// The commit time of the last transaction, in seconds since 1970.
    pub(crate) time: Option<i64>,
    pub(crate) partial: Option<PartialTransaction>,
    /// A reference to the records in the state topic that hold the connector's state at this
    /// offset.
    pub(crate) state: Option<Mark>,
    /// Whether the connector has yet to list the captured tables and queue their first snapshots.
    pub(crate) is_first: bool,
    /// Whether an operator has moved this offset. If so, the stored table definitions may not match
    /// the new position and must be read again.
    pub(crate) is_moved: bool,
}

/// The progress within a partly delivered transaction, which is the first transaction after the
/// stored offset.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct PartialTransaction {
    pub(crate) position: String,
    pub(crate) events: u64,
}

/// Returns true for an offset that Debezium wrote.
pub(crate) fn is_debezium_offset(offset: &SourceOffset) -> bool {
    let has = |field: &str| offset.0.contains_key(field);
    !has("v") && ["ts_sec", "server_id", "event", "row", "snapshot"].into_iter().any(has)
}

impl Offset {
    /// Parses an offset written by Highwater or Debezium. A Debezium offset points before its last
    /// transaction, which is therefore delivered again.
    pub(crate) fn read(stored: &SourceOffset) -> Result<Self, String> {
        let present = |field: &str| stored.0.get(field).filter(|value| !value.is_null());
        let number = |field: &str| {
            let read = |_| stored.number(field).filter(|number| *number >= 0);
            present(field)
                .map(|value| read(value).ok_or(format!("{field} is not a whole number")))
                .transpose()
        };
        let text = |field: &str| {
            present(field)
                .map(|value| value.as_str().ok_or(format!("{field} is not a string")))
                .transpose()
        };
        let flag =
            |field: &str| present(field).is_some_and(|value| *value == true || *value == "true");
        if let Some(version) = number("v")?.filter(|version| *version != VERSION) {
            return Err(format!(
                "it has version {version}, and this release reads version {VERSION}"
            ));
        }

        let location = match (text("file")?.filter(|file| !file.is_empty()), number("pos")?) {
            (Some(file), Some(pos)) => {
                Some(Location::new(file, pos.unsigned_abs().max(Location::FIRST)))
            }
            (Some(_), None) => return Err("it has a file but no pos".to_owned()),
            (None, _) => None,
        };
        let gtids = text("gtids")?.map(str::parse).transpose()?;
        if location.is_none() && gtids.is_none() {
            return Err("it has neither file and pos nor gtids".to_owned());
        }

        // Debezium sets this field while its initial snapshot runs.
        let is_copying =
            present("snapshot").is_some_and(|value| *value != false && *value != "INCREMENTAL");
        Ok(Self {
            server: text("server")?.map(Arc::from),
            location,
            file_created: number("file_created")?.and_then(|seconds| seconds.try_into().ok()),
            has_all_gtids: gtids.is_some() && flag("gtids_complete"),
            gtids,
            time: number("ts_sec")?,
            partial: text("transaction")?.zip(number("event_index")?).map(|(position, events)| {
                PartialTransaction { position: position.to_owned(), events: events.unsigned_abs() }
            }),
            state: text("state")?
                .map(|state| Mark::parse(state).ok_or("state is not valid"))
                .transpose()?,
            is_first: flag("first_start") || is_copying && !flag("snapshot_completed"),
            is_moved: flag("moved"),
        })
    }

    /// Returns true if `purged`, the server's `gtid_purged`, has transactions that were never read.
    pub(crate) fn lacks(&self, purged: &Gtids) -> bool {
        self.has_all_gtids && self.gtids.as_ref().is_some_and(|gtids| !purged.is_within(gtids))
    }

    /// Adds `purged` to the GTID set, which is complete from then on. No purged transaction may be
    /// after this offset.
    pub(crate) fn include(&mut self, purged: &Gtids) {
        if let Some(gtids) = &mut self.gtids {
            gtids.merge(purged);
            self.has_all_gtids = true;
        }
    }

    /// Returns true if this offset is not later than `other`. Compares binlog locations on the same
    /// server, and GTID sets otherwise. Returns false if the offsets cannot be compared.
    pub(crate) fn is_at_or_before(&self, other: &Self) -> bool {
        match (
            self.location.as_ref().zip(other.location.as_ref()),
            self.gtids.as_ref().zip(other.gtids.as_ref()),
        ) {
            (Some((own, others)), _) if self.server == other.server => own <= others,
            (_, gtids) => gtids.is_some_and(|(own, others)| own.is_within(others)),
        }
    }
}

impl StoredOffset for Offset {
    fn parse(stored: &SourceOffset) -> Result<Option<Self>, String> {
        Self::read(stored).map(Some)
    }

    fn state(&self) -> Option<Mark> {
        self.state
    }

    fn set_state(&mut self, mark: Mark) {
        (self.state, self.is_first, self.is_moved) = (Some(mark), false, false);
    }

    fn is_inside_transaction(&self) -> bool {
        self.partial.is_some()
    }

    fn before_open_transaction(stored: &SourceOffset) -> Option<SourceOffset> {
        let mut before = stored.clone();
        before.0.shift_remove("event_index");
        before.0.shift_remove("transaction").map(|_| before)
    }

    fn compare(&self, other: &Self) -> Option<Ordering> {
        match (self.is_at_or_before(other), other.is_at_or_before(self)) {
            (true, true) => Some(self.partial.cmp(&other.partial)),
            (true, false) => Some(Ordering::Less),
            (false, true) => Some(Ordering::Greater),
            (false, false) => None,
        }
    }

    fn position_text(&self) -> String {
        match (&self.location, &self.gtids) {
            (Some(location), _) => location.to_string(),
            (None, gtids) => format!("GTID set {}", gtids.clone().unwrap_or_default()),
        }
    }

    fn explain(&self) -> Vec<String> {
        let server =
            self.server.as_ref().map(|server| format!(" of server {server}")).unwrap_or_default();
        let time = self.time.and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
        [
            Some(format!("A restart continues after {}{server}. Every earlier change is in the log.", self.position_text())),
            time.map(|time| format!("The last transaction before that point committed at {time}.")),
            self.partial.as_ref().map(|PartialTransaction { events, .. }| {
                format!("The first {events} events of the next transaction are in the log too, and are not repeated.")
            }),
            Some(match &self.gtids {
                Some(gtids) if gtids.is_empty() => "No transaction with a GTID precedes it.".to_owned(),
                Some(gtids) => format!("On a replica it continues after the GTIDs {gtids}."),
                None => "The position has no GTIDs, so it cannot continue on another server.".to_owned(),
            }),
            self.is_first.then(|| "The first snapshot has not started.".to_owned()),
        ]
        .into_iter()
        .flatten()
        .collect()
    }
}

impl Position for Offset {
    fn offset(&self) -> SourceOffset {
        let location = self.location.as_ref();
        let partial = self.partial.as_ref();
        // The values are in the order of `FIELDS`.
        let values: [Option<serde_json::Value>; FIELDS.len()] = [
            Some(VERSION.into()),
            self.server.as_deref().map(Into::into),
            location.map(|location| (*location.file).into()),
            location.map(|location| location.offset.into()),
            location.and(self.file_created).map(Into::into),
            self.gtids.as_ref().map(|gtids| gtids.to_string().into()),
            self.has_all_gtids.then_some(true.into()),
            self.time.map(Into::into),
            partial.map(|partial| partial.position.as_str().into()),
            partial.map(|partial| partial.events.into()),
            self.state.map(|state| state.to_string().into()),
            self.is_first.then_some(true.into()),
            self.is_moved.then_some(true.into()),
        ];
        let fields = FIELDS.into_iter().zip(values);
        SourceOffset(fields.filter_map(|(name, value)| Some((name.to_owned(), value?))).collect())
    }
}

/// The start of a transaction: the offset just before it, and its binlog position as a sortable
/// string.
#[derive(Debug)]
pub(crate) struct TransactionStart {
    pub(crate) offset: Offset,
    pub(crate) position: String,
}

/// A restart position inside a transaction: the transaction's start, and the number of its events
/// already delivered.
#[derive(Debug)]
pub(crate) struct InsideTransaction {
    pub(crate) start: Arc<TransactionStart>,
    pub(crate) events: u64,
}

impl Position for InsideTransaction {
    fn offset(&self) -> SourceOffset {
        let partial =
            PartialTransaction { position: self.start.position.clone(), events: self.events };
        Offset { partial: Some(partial), ..self.start.offset.clone() }.offset()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(json: &str) -> Result<Offset, String> {
        Offset::read(&serde_json::from_str(json).unwrap())
    }

    #[test]
    fn the_stored_form_is_read_back() {
        let json = r#"{"v":1,"server":"server-1","file":"b.000002","pos":5000000000,"file_created":7,"gtids":"0-1-9","ts_sec":8,"transaction":"p","event_index":3,"state":"00000000000000ab:4:2"}"#;
        assert_eq!(read(json).unwrap().offset().to_string(), json);
    }

    #[test]
    fn an_unfinished_snapshot_of_debezium_is_read_again() {
        let offset =
            |more: &str| read(&format!(r#"{{"file":"b.1","pos":4,"gtids":null{more}}}"#)).unwrap();
        assert!(offset(r#","snapshot":"INITIAL","snapshot_completed":false"#).is_first);
        assert!(!offset(r#","snapshot":"INITIAL","snapshot_completed":true"#).is_first);
        assert!(!offset(r#","row":1,"event":2"#).is_first);
    }

    #[test]
    fn an_invalid_offset_is_not_guessed_at() {
        for json in [
            r#"{"v":2,"gtids":""}"#,
            r#"{"file":"b.1"}"#,
            r#"{"pos":4}"#,
            r#"{"file":"b.1","pos":-1}"#,
            r#"{"gtids":7}"#,
        ] {
            assert!(read(json).is_err(), "{json}");
        }
    }
}
