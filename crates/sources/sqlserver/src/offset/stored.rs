//! The stored offset. It has Debezium's three fields, and additional fields for resuming at the
//! exact row.

use std::cmp::Ordering;
use std::sync::Arc;

use highwater_cdc::source::{QualifiedName, StoredOffset};
use highwater_cdc::task::journal::Mark;
use highwater_connector::{Generation, Position, SourceOffset};
use serde::{Deserialize, Serialize};

use super::{Lsn, RowKey};

const VERSION: i64 = 1;

/// The fields of Highwater's offsets.
pub(crate) const FIELDS: [&str; 13] = [
    "commit_lsn",
    "change_lsn",
    "event_serial_no",
    "version",
    "event_index",
    "command_id",
    "capture_instance",
    "operation",
    "takeover",
    "anchor",
    "state",
    "first_start",
    "snapshot_progress",
];

/// A commit from `cdc.lsn_time_mapping` that is stored with the offset to detect a restored or
/// replaced database. A database that lacks this commit has a different history.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Anchor {
    pub(crate) lsn: Lsn,
    /// The commit time on the server's clock, in microseconds.
    pub(crate) time: i64,
}

/// The progress within a transaction that is only partly delivered.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Partial {
    /// The sort key of the last delivered change row, and the number of the transaction's events
    /// delivered so far.
    After(RowKey, u64),
    /// The offset was imported from Debezium, which delivered the transaction's rows up to
    /// [`Offset::change`]. It is unknown whether more rows remain.
    Debezium,
}

/// The progress of the table that a snapshot is reading.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Reading {
    pub(crate) table: QualifiedName,
    /// The source position and generation number at which the snapshot wrote its first record.
    pub(crate) began: (String, Generation),
    /// The names and types of the key columns by which the snapshot sorts the table.
    pub(crate) order: String,
    /// The key of the last delivered row.
    pub(crate) frontier: Vec<String>,
    pub(crate) rows: u64,
}

/// The position in a database's change history from which the connector resumes after a restart.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Offset {
    /// The commit LSN up to which transactions are delivered. If `partial` is set, the transaction
    /// at this LSN is only partly delivered.
    pub(crate) lsn: Lsn,
    /// The values of Debezium's `change_lsn` and `event_serial_no` offset fields for the last event
    /// delivered from the transaction at `lsn`.
    pub(crate) change: Option<(Lsn, u64)>,
    pub(crate) partial: Option<Partial>,
    pub(crate) anchor: Option<Anchor>,
    /// A reference to the records in the state topic that hold the connector's state at this
    /// offset. `None` until the table state is first stored.
    pub(crate) state: Option<Mark>,
    /// Whether the tables still need their first snapshots to be queued.
    pub(crate) is_first: bool,
    pub(crate) reading: Option<Arc<Reading>>,
}

impl StoredOffset for Offset {
    /// Parses a stored offset. Returns `None` if the offset is empty or comes from an unfinished
    /// Debezium snapshot.
    fn parse(stored: &SourceOffset) -> Result<Option<Self>, String> {
        let flag = |key: &str| stored.0.get(key).map(|value| value == true || value == "true");
        let is_in_snapshot =
            stored.0.get("snapshot").is_some_and(|value| value != false && value != "false");
        if stored.0.is_empty() || is_in_snapshot && flag("snapshot_completed") != Some(true) {
            return Ok(None);
        }

        // Debezium's offsets have no version.
        let is_own = stored.0.contains_key("version");
        if is_own && stored.number("version") != Some(VERSION) {
            return Err(format!("its version is not {VERSION}"));
        }

        let text = |key: &str| stored.text(key).filter(|text| *text != "NULL");
        let small = |key: &str| i32::try_from(stored.number(key)?).ok();
        let count = |key: &str| u64::try_from(stored.number(key)?).ok();
        let lsn = text("commit_lsn").ok_or("it has no commit_lsn")?.parse()?;
        let change = text("change_lsn").map(str::parse).transpose()?;
        let change = change.map(|seqval| (seqval, count("event_serial_no").unwrap_or(0)));

        let after = || {
            let instance = small("capture_instance")?;
            let operation = small("operation")?;
            let command = small("command_id");
            let seqval = change?.0;
            let key = RowKey { lsn, command, seqval, instance, operation };
            Some(Partial::After(key, count("event_index")?))
        };
        // Debezium's offset does not show whether its transaction is complete, so it counts as
        // partial. `takeover` preserves that state in this connector's own offsets.
        let partial = match stored.0.contains_key("event_index") {
            true => {
                Some(after().ok_or("it has an event_index, but not the rest of the row's key")?)
            }
            false => {
                change.filter(|_| flag("takeover").unwrap_or(!is_own)).map(|_| Partial::Debezium)
            }
        };
        let reading = |text: &str| serde_json::from_str(text).ok().map(Arc::new);
        Ok(Some(Self {
            lsn,
            change,
            partial,
            anchor: field(stored, "anchor", anchor)?,
            state: field(stored, "state", mark)?,
            is_first: flag("first_start") == Some(true),
            reading: field(stored, "snapshot_progress", reading)?,
        }))
    }

    fn state(&self) -> Option<Mark> {
        self.state
    }

    fn set_state(&mut self, mark: Mark) {
        (self.state, self.is_first) = (Some(mark), false);
    }

    fn is_inside_transaction(&self) -> bool {
        self.partial.is_some()
    }

    fn before_open_transaction(stored: &SourceOffset) -> Option<SourceOffset> {
        let offset = Self::parse(stored).ok()?;
        let mut offset =
            offset.filter(|offset| matches!(offset.partial, Some(Partial::After(..))))?;
        offset.reopen();
        Some(offset.offset())
    }

    fn position_text(&self) -> String {
        self.lsn.to_string()
    }

    fn compare(&self, other: &Self) -> Option<Ordering> {
        Some(self.rank().cmp(&other.rank()))
    }

    fn explain(&self) -> Vec<String> {
        let lsn = self.lsn;
        let place = match self.partial {
            None => format!("Transactions up to commit LSN {lsn} are delivered."),
            Some(Partial::After(_, events)) => {
                format!("The first {events} changes of the transaction at LSN {lsn} are delivered.")
            }
            Some(Partial::Debezium) => {
                format!("The connector continues after Debezium's last change at commit LSN {lsn}.")
            }
        };
        let snapshot = self.reading.as_ref().map(|read| {
            format!("The snapshot of {} continues after {} rows.", read.table, read.rows)
        });
        [place].into_iter().chain(snapshot).collect()
    }
}

impl Offset {
    /// Returns the lowest commit LSN whose rows may still be needed.
    pub(crate) fn first_unread(&self) -> Lsn {
        if self.partial.is_some() { self.lsn } else { self.lsn.next() }
    }

    /// Advances the offset to `lsn`, and marks the transaction at that LSN as fully delivered.
    pub(crate) fn pass(&mut self, lsn: Lsn) {
        self.change.take_if(|_| lsn != self.lsn);
        (self.lsn, self.partial) = (lsn, None);
    }

    /// Moves back to before a partly delivered transaction, so that the whole transaction is
    /// delivered again.
    pub(crate) fn reopen(&mut self) {
        if let Some(Partial::After(..)) = self.partial {
            self.pass(self.lsn.previous());
        }
    }

    /// Returns a value that orders offsets by how much has been delivered.
    const fn rank(&self) -> (Lsn, u64) {
        match self.partial {
            Some(Partial::After(_, events)) => (self.lsn, events),
            _ => (self.lsn, u64::MAX),
        }
    }
}

fn field<T>(
    stored: &SourceOffset,
    key: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, String> {
    let parsed = stored.0.get(key).map(|value| value.as_str().and_then(parse));
    parsed.map(|value| value.ok_or_else(|| format!("its field {key} is invalid"))).transpose()
}

fn anchor(text: &str) -> Option<Anchor> {
    let (lsn, time) = text.split_once('@')?;
    Some(Anchor { lsn: lsn.parse().ok()?, time: time.parse().ok()? })
}

fn mark(text: &str) -> Option<Mark> {
    let (epoch, rest) = text.split_once('/')?;
    let (sequence, entries) = rest.split_once('/')?;
    let epoch = u64::from_str_radix(epoch, 16).ok()?;
    Some(Mark { epoch, sequence: sequence.parse().ok()?, entries: entries.parse().ok()? })
}

impl Position for Offset {
    fn offset(&self) -> SourceOffset {
        let mut stored = SourceOffset::default();
        stored.set("commit_lsn", self.lsn.to_string());
        stored.set(
            "change_lsn",
            self.change.map_or("NULL".to_owned(), |(seqval, _)| seqval.to_string()),
        );
        stored.set("event_serial_no", self.change.map_or(0, |(_, serial)| serial));
        stored.set("version", VERSION);
        match self.partial {
            Some(Partial::After(key, events)) => {
                stored.set("event_index", events);
                stored.set("command_id", key.command);
                stored.set("capture_instance", key.instance);
                stored.set("operation", key.operation);
            }
            Some(Partial::Debezium) => stored.set("takeover", true),
            None => {}
        }

        if let Some(Anchor { lsn, time }) = self.anchor {
            stored.set("anchor", format!("{lsn}@{time}"));
        }
        if let Some(Mark { epoch, sequence, entries }) = self.state {
            stored.set("state", format!("{epoch:016x}/{sequence}/{entries}"));
        }
        if self.is_first {
            stored.set("first_start", true);
        }
        if let Some(reading) = &self.reading {
            // Strings and numbers always serialise.
            stored.set("snapshot_progress", serde_json::to_string(&**reading).unwrap_or_default());
        }
        stored
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::{collection, option, sample};
    use serde_json::Value;

    use super::*;

    const LSN_TEXT: &str = "[0-9a-fA-F]{8}:[0-9a-f]{8}:[0-9a-f]{4}|(0x)?(f{20}|0{20})";

    fn lsn() -> impl Strategy<Value = Lsn> {
        any::<[u8; 10]>().prop_map(|bytes| Lsn::from_bytes(&bytes).unwrap())
    }

    fn value() -> impl Strategy<Value = Value> {
        prop_oneof![
            4 => LSN_TEXT.prop_map(Value::from),
            2 => (0..3).prop_map(Value::from),
            1 => "NULL|true|[0-9a-f:@/{}é-]{0,24}".prop_map(Value::from),
            1 => any::<i64>().prop_map(Value::from),
            1 => any::<Option<bool>>().prop_map(Value::from),
        ]
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn lsn_texts_are_read_back_and_sort_as_the_bytes(left in lsn(), right in lsn()) {
            prop_assert_eq!(left.to_string().parse(), Ok(left));
            prop_assert_eq!(format!("0x{}", left.sortable().to_uppercase()).parse(), Ok(left));
            prop_assert_eq!(left.sortable().cmp(&right.sortable()), left.bytes().cmp(&right.bytes()));
        }

        #[test]
        fn an_lsn_has_twenty_digits(text in "(0x)?[0-9a-f:]{18,24}é?") {
            let digits = text.trim_start_matches("0x").replace(':', "");
            prop_assert_eq!(text.parse::<Lsn>().is_ok(), digits.len() == 20 && digits.is_ascii());
        }

        #[test]
        fn an_offset_is_read_back(
            (lsn, seqval, time) in (lsn(), lsn(), any::<i64>()),
            row in option::of((any::<Option<i32>>(), any::<i32>(), 1..5, 0..u64::MAX / 2)),
            frontier in option::of(collection::vec(".{0,8}", 0..3)),
            (epoch, sequence, is_first) in any::<(u64, u64, bool)>(),
        ) {
            let partial = row.map(|(command, instance, operation, events)| {
                Partial::After(RowKey { lsn, command, seqval, instance, operation }, events)
            });
            let reading = frontier.map(|frontier| {
                let (table, began) = (QualifiedName::new("dbo", "t"), (lsn.sortable(), Generation::from_bits(1)));
                Arc::new(Reading { table, began, order: String::new(), frontier, rows: sequence })
            });
            let (anchor, state) = (Some(Anchor { lsn, time }), Some(Mark { epoch, sequence, entries: 1 }));
            let offset = Offset { lsn, change: Some((seqval, 2)), partial, anchor, state, is_first, reading };
            prop_assert_eq!(Offset::parse(&offset.offset()), Ok(Some(offset)));
        }

        #[test]
        fn debeziums_offset_resumes_inside_its_transaction(lsn in lsn(), seqval in lsn(), serial in 0..9_u64) {
            let mut stored = SourceOffset::default();
            stored.set("commit_lsn", lsn.to_string());
            stored.set("change_lsn", seqval.to_string());
            stored.set("event_serial_no", serial);
            let offset = Offset::parse(&stored).unwrap().unwrap();
            prop_assert_eq!((offset.first_unread(), offset.change), (lsn, Some((seqval, serial))));
            stored.set("snapshot", "INITIAL");
            prop_assert_eq!(Offset::parse(&stored), Ok(None));
        }

        #[test]
        fn any_fields_are_rejected_or_keep_their_meaning(
            commit in value(),
            fields in collection::vec((sample::select(&FIELDS[1..]), value()), 0..4),
        ) {
            let fields = fields.into_iter().chain([("commit_lsn", commit)]);
            let stored = SourceOffset(fields.map(|(key, value)| (key.to_owned(), value)).collect());
            if let Ok(Some(offset)) = Offset::parse(&stored) {
                prop_assert!(offset.first_unread() >= offset.lsn);
                prop_assert_eq!(Offset::parse(&offset.offset()), Ok(Some(offset)));
            }
        }
    }
}
