//! Finds the rows of a new table for which the trail has no insert (rule R17).
//!
//! A source's log lacks the rows that a table got before it was published. The table's snapshot
//! writes each of them as a *late insert*, and every other row as a snapshot row. The trail is the
//! only record of which is which, so no restart makes the source insert a row twice.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::ops::ControlFlow;

use bytes::Bytes;
use highwater_connector::{ConnectorError, LoggedRecord, SourceRecord, TaskStore};
use serde_json::value::RawValue;

use crate::decode::{ChangeEvent, Image, Operation, key_columns};
use crate::header_names;

/// A hash of a row's key, or of all its values if the table has no key.
type RowHash = u64;

/// The effect of one record on a table's rows.
#[derive(Clone, Copy, Debug)]
enum RowChange {
    Added(RowHash),
    Moved { from: RowHash, to: RowHash },
    Removed(RowHash),
    Truncated,
}

/// The existing rows of one table for which the trail has an insert.
#[derive(Debug)]
pub struct InsertedRows {
    table: String,
    /// The number of rows with each hash. Only a table without a key has equal rows.
    counts: HashMap<RowHash, u32>,
    /// The log position before which all records have been examined.
    examined_until: String,
    /// Whether the trail has been read. It can have late inserts at `examined_until` itself.
    has_searched: bool,
    /// The position from which late inserts are ignored, because the snapshot has passed their rows.
    /// This keeps a large table out of memory.
    passed_from: Option<String>,
}

impl InsertedRows {
    /// Starts with a table that has no record before the log position `from`. `resumed_from` is the
    /// position at which its snapshot began, if that continues after the rows that it has written.
    pub fn new(table: String, from: String, resumed_from: Option<String>) -> Self {
        let counts = HashMap::new();
        Self { table, counts, examined_until: from, has_searched: false, passed_from: resumed_from }
    }

    /// Returns true if the changes before the log position `position` have been examined.
    pub fn has_reached(&self, position: &str) -> bool {
        self.has_searched && self.examined_until.as_str() >= position
    }

    /// Examines the trail's new records. It must have every change before `position`, and no other.
    ///
    /// # Errors
    /// If the trail cannot be read.
    pub async fn catch_up(
        &mut self,
        store: &dyn TaskStore,
        trail: &str,
        position: &str,
    ) -> Result<(), ConnectorError> {
        let mut search = BackwardSearch::default();
        store.read_newest_first(trail, &mut |record| search.visit(self, record)).await?;
        self.apply(search, position);
        Ok(())
    }

    fn apply(&mut self, search: BackwardSearch, position: &str) {
        for change in search.changes.into_iter().rev() {
            match change {
                RowChange::Added(row) => *self.counts.entry(row).or_default() += 1,
                RowChange::Moved { from, to } => {
                    if self.remove(from) {
                        *self.counts.entry(to).or_default() += 1;
                    }
                }
                RowChange::Removed(row) => _ = self.remove(row),
                RowChange::Truncated => self.counts.clear(),
            }
        }
        position.clone_into(&mut self.examined_until);
        self.has_searched = true;
        self.passed_from = Some(position.to_owned());
    }

    /// Returns false if no such row was counted.
    fn remove(&mut self, row: RowHash) -> bool {
        match self.counts.remove(&row) {
            None => return false,
            Some(1) => {}
            Some(count) => _ = self.counts.insert(row, count - 1),
        }
        true
    }

    /// Returns the operation of a snapshot's record, which is a row or a gap, if the trail has no
    /// insert of that row. Call it once for each row that the snapshot reads.
    pub fn missing(&mut self, record: &SourceRecord) -> Option<Operation> {
        let SourceRecord { hw, key, value, .. } = record;
        let change =
            ChangeEvent::decode_with(hw.clone()?, 0, key.as_deref(), value.as_deref(), &[]).ok()?;
        (!self.has_insert(&change)).then_some(change.operation)
    }

    fn has_insert(&mut self, read: &ChangeEvent<'_>) -> bool {
        let Some(row) = row_hash(read, read.envelope.after) else { return false };
        // A row with a key stays counted, because an update can move it to a part that is not read yet.
        if read.key.is_some() { self.counts.contains_key(&row) } else { self.remove(row) }
    }
}

/// Marks a record as a late insert, or as the gap that replaces one.
pub fn mark_late(record: &mut SourceRecord) {
    record.headers.push((header_names::LATE, Bytes::from_static(b"1")));
}

/// One read of the trail, from its end to the records that were examined before.
#[derive(Default)]
struct BackwardSearch {
    /// The table's changes, newest first.
    changes: Vec<RowChange>,
    /// The position and index of the oldest logged change so far.
    oldest: Option<(String, u64)>,
}

impl BackwardSearch {
    fn visit(&mut self, rows: &InsertedRows, record: LoggedRecord) -> ControlFlow<()> {
        let LoggedRecord { hw: Some(hw), key, value, .. } = record else {
            return ControlFlow::Continue(());
        };
        if hw.position < rows.examined_until {
            return ControlFlow::Break(());
        }

        let is_logged = hw.lane.is_some();
        if !is_logged && rows.passed_from.as_ref().is_some_and(|from| hw.position >= *from) {
            return ControlFlow::Continue(());
        }
        let change = ChangeEvent::decode_with(hw, 0, key.as_deref(), value.as_deref(), &[]).ok();
        let Some(change) = change.filter(|it| it.qualified_table() == Some(&*rows.table)) else {
            return ControlFlow::Continue(());
        };

        if let Some(row_change) = row_change(&change) {
            let place = (change.hw.position, change.hw.index);
            // A restart has written this change again, and the search has already seen that copy.
            if is_logged && self.oldest.as_ref().is_some_and(|oldest| place >= *oldest) {
                return ControlFlow::Continue(());
            }
            if is_logged {
                self.oldest = Some(place);
            }
            self.changes.push(row_change);
        }
        ControlFlow::Continue(())
    }
}

fn row_change(change: &ChangeEvent<'_>) -> Option<RowChange> {
    let old = || row_hash(change, change.envelope.before);
    let new = || row_hash(change, change.envelope.after);
    Some(match change.operation {
        Operation::Insert => RowChange::Added(new()?),
        Operation::Update => RowChange::Moved { from: old()?, to: new()? },
        Operation::Delete => RowChange::Removed(old()?),
        Operation::Truncate => RowChange::Truncated,
        _ => return None,
    })
}

/// Hashes the values that identify the row `image`. Names are left out, because they can change.
fn row_hash(change: &ChangeEvent<'_>, image: Option<&RawValue>) -> Option<RowHash> {
    let image = image.and_then(Image::parse);
    let mut hasher = DefaultHasher::new();
    let Some(key) = change.key.and_then(key_columns).and_then(Image::parse) else {
        image?.0.iter().for_each(|(_, value)| value.hash(&mut hasher));
        return Some(hasher.finish());
    };

    // Only an old row differs from the record's key, unless the source masks a key column in rows.
    let own = change.envelope.after.or(change.envelope.before).and_then(Image::parse);
    for (name, in_key) in &key.0 {
        let is_shown = own.as_ref().is_some_and(|row| row.value(name) == Some(*in_key));
        let in_image = image.as_ref().and_then(|row| row.value(name)).filter(|_| is_shown);
        in_image.unwrap_or(*in_key).hash(&mut hasher);
    }
    Some(hasher.finish())
}

#[cfg(test)]
mod tests {
    use highwater_connector::Hw;
    use serde_json::{Value, json};

    use super::*;

    /// Builds a record of `s.t`. Positions from 5 on belong to a snapshot.
    fn record(position: u8, op: &str, ids: [Option<u8>; 2], has_key: bool) -> LoggedRecord {
        let lane = if position < 5 { r#""lane":"pg","# } else { "" };
        let hw = format!(r#"{{"v":1,"g":"07",{lane}"pos":"{position}","i":0}}"#);
        let [before, after] = ids.map(|id| id.map(|id| json!({"id": id})));
        let key = after.as_ref().or(before.as_ref()).filter(|_| has_key).map(Value::to_string);
        let source = json!({"schema": "s", "table": "t"});
        let value = json!({"op": op, "before": before, "after": after, "source": source});
        LoggedRecord {
            partition: 0,
            key: key.map(Bytes::from),
            value: Some(value.to_string().into()),
            hw: Some(Hw::decode(hw.as_bytes()).unwrap()),
        }
    }

    /// Returns the ids among `read` that need a late insert. The table begins at position 1.
    fn late(trail: &[(u8, &str, [Option<u8>; 2])], read: &[u8], has_key: bool) -> Vec<u8> {
        let mut rows = InsertedRows::new("s.t".to_owned(), "1".to_owned(), None);
        let mut search = BackwardSearch::default();
        let _ = trail.iter().rev().try_for_each(|(position, op, ids)| {
            search.visit(&rows, record(*position, op, *ids, has_key))
        });
        rows.apply(search, "9");

        let mut late = read.to_vec();
        late.retain(|id| {
            let LoggedRecord { hw, key, value, .. } = record(9, "r", [None, Some(*id)], has_key);
            let read =
                ChangeEvent::decode_with(hw.unwrap(), 0, key.as_deref(), value.as_deref(), &[]);
            !rows.has_insert(&read.unwrap())
        });
        late
    }

    #[test]
    fn only_a_row_without_an_insert_is_late() {
        let trail = [
            (0, "c", [None, Some(1)]),
            (1, "c", [None, Some(2)]),
            (2, "u", [None, Some(3)]),
            (3, "u", [Some(2), Some(4)]),
            (4, "u", [Some(9), Some(5)]),
            (5, "c", [None, Some(6)]),
            (6, "r", [None, Some(7)]),
        ];
        assert_eq!(late(&trail, &[1, 3, 4, 5, 6, 7], true), [1, 3, 5, 7]);
    }

    #[test]
    fn a_read_that_restarts_at_its_first_position_searches_the_trail() {
        let mut rows = InsertedRows::new("s.t".to_owned(), "5".to_owned(), None);
        assert!(!rows.has_reached("5"));

        let mut search = BackwardSearch::default();
        let _ = search.visit(&rows, record(5, "c", [None, Some(1)], false));
        rows.apply(search, "5");
        assert!(rows.has_reached("5"));
        assert_eq!(rows.counts.len(), 1);
    }

    #[test]
    fn equal_rows_are_counted_and_a_repeated_record_is_not() {
        let insert = |position| (position, "c", [None, Some(1)]);
        let trail = [insert(1), insert(2), insert(2), insert(3), (4, "d", [Some(1), None])];
        assert_eq!(late(&trail, &[1, 1, 1], false), [1]);
    }
}
