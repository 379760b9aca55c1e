//! Turns a topic's change events into the history of one row. No I/O.
//!
//! Most sources send no old values, so the timeline remembers the row's last known values and
//! compares each change with them. It forgets them wherever a change may be missing.

use std::collections::HashMap;

use highwater_api::row_history::{ColumnChange, EntryKind, HistoryEntry, KeyValue};
use highwater_cdc::decode::{ChangeEvent, Image, Operation, key_columns};
use highwater_cdc::schema::{SchemaAction, SchemaChange};
use highwater_connector::Generation;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::entry::{RecordPlace, difference, entry_of, entry_size, schema_note};
use super::key::{KeyColumn, RowKey, cell};
use super::table::{Membership, Table, Version};

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
enum Presence {
    #[default]
    Unknown,
    Present,
    Absent,
}

/// A snapshot of the whole table that has begun and not ended.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct OpenSnapshot {
    table: String,
    has_rows: bool,
    has_searched_row: bool,
}

/// The part of a timeline that a continuation carries. It has no column values.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct RowState {
    presence: Presence,
    snapshot: Option<OpenSnapshot>,
    generation: Option<Generation>,
    /// The entries that changed the row or showed it for the first time.
    pub(super) changes: u64,
    /// The records that could not be decoded, or whose table version has no description.
    pub(super) unreadable: u64,
    /// The records from a time when the table had another key.
    pub(super) differently_keyed: u64,
}

/// The last known value of a column.
struct KnownValue {
    /// `None` if the source did not send it.
    value: Option<Value>,
    source: RecordPlace,
    /// The order in which the timeline read `source`.
    sequence: u64,
}

/// A record that names a row of the searched table.
struct RowEvent<'e> {
    event: &'e ChangeEvent<'e>,
    version: &'e Version,
    place: RecordPlace,
    before: Option<Image<'e>>,
    after: Option<Image<'e>>,
}

impl<'e> RowEvent<'e> {
    fn new(event: &'e ChangeEvent<'e>, version: &'e Version, place: RecordPlace) -> Self {
        let before = event.envelope.before.and_then(Image::parse);
        Self { event, version, place, before, after: event.envelope.after.and_then(Image::parse) }
    }

    /// Returns a column's value in one of the images, unless it is absent or a placeholder.
    fn value(&self, image: Option<&Image<'_>>, column: &str) -> Option<Value> {
        image?.value(column).filter(|_| !self.event.lacks(column)).map(cell)
    }

    fn is_unavailable(&self, column: &str) -> bool {
        self.event.states.unavailable.iter().any(|name| name == column)
    }
}

/// The JSON texts of a record's key columns, in the order of the table's key.
type KeyTexts<'e> = Vec<&'e str>;

fn key_in<'e>(columns: &[KeyColumn], image: Option<Image<'e>>) -> Option<KeyTexts<'e>> {
    let image = image?;
    columns.iter().map(|column| image.value(&column.name)).collect()
}

fn parse_key<'e>(columns: &[KeyColumn], key: Option<&'e [u8]>) -> Option<KeyTexts<'e>> {
    key_in(columns, key.and_then(key_columns).and_then(Image::parse))
}

pub(super) struct Timeline<'a> {
    table: &'a Table,
    key: &'a RowKey,
    pub(super) state: RowState,
    /// The row's last known values, by column identity.
    values: HashMap<String, KnownValue>,
    sequence: u64,
    pub(super) entries: Vec<HistoryEntry>,
    /// The number of bytes in the entries' names and values.
    pub(super) size: usize,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(table: &'a Table, key: &'a RowKey, state: RowState) -> Self {
        Self {
            table,
            key,
            state,
            values: HashMap::new(),
            sequence: 0,
            entries: Vec::new(),
            size: 0,
        }
    }

    /// Returns the records from which the known values came, oldest first. [`Self::restore_values`] restores
    /// the values from them.
    pub(super) fn value_sources(&self) -> Vec<RecordPlace> {
        let mut known: Vec<_> = self.values.values().collect();
        known.sort_by_key(|value| value.sequence);
        let mut places: Vec<_> = known.into_iter().map(|value| value.source).collect();
        places.dedup();
        places
    }

    /// Restores the values that came from one of [`Self::value_sources`].
    pub(super) fn restore_values(&mut self, place: RecordPlace, event: &ChangeEvent<'_>) {
        if let Membership::Searched(version) = self.membership(event) {
            self.remember(&RowEvent::new(event, version, place));
        }
    }

    pub(super) fn forget_values(&mut self) {
        self.values.clear();
    }

    /// Reports that retention deleted records which the search had yet to read.
    pub(super) fn report_retention_gap(&mut self, partition: i32, from: i64, start: i64) {
        let note = format!(
            "Retention deleted offsets {from} to {} before the search reached them.",
            start - 1
        );
        self.gap(HistoryEntry { kind: EntryKind::Gap, partition, ..Default::default() }.note(note));
    }

    /// Adds the topic's next event. The caller has dropped duplicates.
    pub(super) fn observe(&mut self, place: RecordPlace, event: &ChangeEvent<'_>) {
        let generation = event.hw.generation;
        if self.state.generation.replace(generation).is_some_and(|former| former != generation) {
            let note = "The connector's position was moved or reset, or its configuration changed. \
                        Changes around this point may be missing or repeated.";
            let entry = entry_of(EntryKind::Gap, place, event);
            self.gap(entry.outside_transaction().note(note));
        }

        let version = match (event.operation, self.membership(event)) {
            (Operation::Ddl, _) => return self.schema_change(place, event),
            (_, Membership::Other) => return,
            (_, Membership::Searched(version)) => Some(version),
            (_, Membership::Undescribed) => None,
        };
        match (event.operation, version) {
            (Operation::SnapshotBegin, _) => {
                let table = event.qualified_table().unwrap_or_default().to_owned();
                self.state.snapshot =
                    Some(OpenSnapshot { table, has_rows: false, has_searched_row: false });
            }
            (Operation::SnapshotEnd, _) => self.snapshot_end(place, event, version),
            (Operation::Truncate, _) => {
                let entry = entry_of(EntryKind::Truncate, place, event);
                self.remove_all(entry.note("The table was truncated."));
            }
            (Operation::Gap, _) => self.add_skipped(place, event, version),
            (_, Some(version)) => self.add_row_event(place, event, version),
            (_, None) => self.count_unreadable(),
        }
    }

    pub(super) const fn count_unreadable(&mut self) {
        self.state.unreadable = self.state.unreadable.saturating_add(1);
    }

    fn membership(&self, event: &ChangeEvent<'_>) -> Membership<'a> {
        match event.qualified_table() {
            Some(name) => self.table.membership(name, event.hw.table_version),
            None => Membership::Other,
        }
    }

    fn push(&mut self, entry: HistoryEntry) {
        self.size += entry_size(&entry);
        self.entries.push(entry);
    }

    fn push_change(&mut self, entry: HistoryEntry) {
        self.state.changes = self.state.changes.saturating_add(1);
        self.push(entry);
    }

    fn set_absent(&mut self) {
        self.state.presence = Presence::Absent;
        self.values.clear();
    }

    /// Adds an event that removes every row. It counts as a change only if the row was there.
    fn remove_all(&mut self, entry: HistoryEntry) {
        match self.state.presence {
            Presence::Present => self.push_change(entry),
            Presence::Unknown => self.push(entry),
            Presence::Absent => {}
        }
        self.set_absent();
    }

    /// Adds an entry after which changes may be missing, and forgets the row's values.
    fn gap(&mut self, entry: HistoryEntry) {
        if self.state.presence == Presence::Absent {
            self.state.presence = Presence::Unknown;
        }
        // The row may be among the missing records, so the snapshot no longer proves its absence.
        self.state.snapshot = None;
        self.values.clear();
        self.push(entry);
    }

    /// Adds a gap record, unless it names another row.
    fn add_skipped(
        &mut self,
        place: RecordPlace,
        event: &ChangeEvent<'_>,
        version: Option<&Version>,
    ) {
        let columns = version.and_then(|version| version.key.as_deref());
        let is_this_row = columns
            .and_then(|columns| Some(self.key.matches(columns, &parse_key(columns, event.key)?)));
        let subject = match is_this_row {
            Some(false) => return,
            Some(true) => "A record of this row was skipped",
            None => "Records of this table were skipped, possibly of this row",
        };
        let [code, what] = [&event.envelope.code, &event.envelope.what]
            .map(|it| it.as_deref().unwrap_or_default());
        let note = format!("{subject}. {code}: {what}");
        self.gap(entry_of(EntryKind::Gap, place, event).note(note));
    }

    /// Ends the open snapshot. If it did not have the row, the row no longer exists.
    fn snapshot_end(
        &mut self,
        place: RecordPlace,
        event: &ChangeEvent<'_>,
        version: Option<&Version>,
    ) {
        let is_ended = |open: &mut OpenSnapshot| Some(&*open.table) == event.qualified_table();
        let Some(snapshot) = self.state.snapshot.take_if(is_ended) else { return };
        // A rename empties the old name with a snapshot without rows.
        let is_old_name = !snapshot.has_rows && version.is_some_and(|it| it.is_renamed_later);
        if !snapshot.has_searched_row && !is_old_name {
            self.add_missing_from_snapshot(place, event);
        }
    }

    /// Records that a snapshot of the whole table did not have the row.
    fn add_missing_from_snapshot(&mut self, place: RecordPlace, event: &ChangeEvent<'_>) {
        if self.state.presence == Presence::Present || event.operation == Operation::Tombstone {
            let note = "A snapshot of the table no longer has the row. It was removed before this \
                        time, without a delete record.";
            self.push_change(entry_of(EntryKind::Missing, place, event).note(note));
        }
        self.set_absent();
    }

    fn schema_change(&mut self, place: RecordPlace, event: &ChangeEvent<'_>) {
        let Ok(Some(change)) = event.schema_change() else { return };
        let entry = |kind| entry_of(kind, place, event);
        let is_searched_table = match self.table.membership(&change.table, Some(change.version)) {
            Membership::Searched(_) => !change.is_displaced,
            // A DDL record may precede its description.
            _ => change.table_id.is_some() && change.table_id == self.table.id,
        };
        if is_searched_table && change.actions.contains(&SchemaAction::TableDropped) {
            self.remove_all(entry(EntryKind::Drop).note("The table was dropped."));
        } else if self.state.presence == Presence::Present {
            let note = if is_searched_table {
                schema_note(&change)
            } else {
                self.removed_partition(&change)
            };
            if let Some(note) = note {
                self.push(entry(EntryKind::Schema).note(note));
            }
        }
    }

    /// Describes the drop or detachment of one of the searched table's partitions.
    fn removed_partition(&self, change: &SchemaChange) -> Option<String> {
        let mut former_parents = change.actions.iter().flat_map(|action| match action {
            SchemaAction::TableDropped => change.parents.as_slice(),
            SchemaAction::PartitionDetached { parents } => parents.as_slice(),
            _ => &[],
        });
        former_parents.any(|parent| parent.id.is_some() && parent.id == self.table.id).then(|| {
            format!("Partition {} was removed. If the row was in it, it is gone.", change.table)
        })
    }

    /// Adds an insert, update, delete, snapshot row or tombstone, if it concerns the row.
    fn add_row_event(&mut self, place: RecordPlace, event: &ChangeEvent<'_>, version: &Version) {
        let Some(columns) = version.key.as_deref() else {
            self.state.differently_keyed = self.state.differently_keyed.saturating_add(1);
            self.state.snapshot = None;
            return self.values.clear();
        };
        if let Some(snapshot) = &mut self.state.snapshot {
            snapshot.has_rows |= event.operation == Operation::SnapshotRow;
        }

        let key_before = || key_in(columns, event.envelope.before.and_then(Image::parse));
        let event_key = parse_key(columns, event.key)
            .or_else(|| key_in(columns, event.envelope.after.and_then(Image::parse)))
            .or_else(key_before);
        let Some(event_key) = event_key else {
            // After the rename of a key column, tombstones remove the keys with the old name.
            if event.operation != Operation::Tombstone {
                self.count_unreadable();
            }
            return;
        };

        // A key change names a second key: an update has it in its old values, and another record in `other_key`.
        let is_update = event.operation == Operation::Update;
        let other = if is_update { key_before() } else { parse_key(columns, event.other_key) };
        let is_key_searched = self.key.matches(columns, &event_key);
        let is_other_searched = other.as_ref().is_some_and(|key| self.key.matches(columns, key));
        // On per-table topics each key of a key change has its own record.
        if !(is_key_searched || is_update && is_other_searched) {
            return;
        }

        // An update whose old and new keys are both the searched one is no key change.
        let other = other.filter(|_| !(is_update && is_key_searched && is_other_searched));
        let row = RowEvent::new(event, version, place);
        match (event.operation, other) {
            (Operation::Tombstone, _) if self.state.presence == Presence::Absent => {}
            (Operation::Tombstone, _) => self.add_missing_from_snapshot(place, event),
            (Operation::Delete, None) => self.add_delete(&row),
            (Operation::Delete, Some(new)) => self.key_change(&row, &event_key, &new, true),
            (_, Some(old)) => self.key_change(&row, &old, &event_key, !is_key_searched),
            (_, None) => self.add_write(&row, columns),
        }
    }

    fn add_delete(&mut self, row: &RowEvent<'_>) {
        let mut entry = entry_of(EntryKind::Delete, row.place, row.event);
        for column in &row.version.columns {
            let sent = row.value(row.before.as_ref(), &column.name);
            let before = sent.or_else(|| self.values.get(&column.identity)?.value.clone());
            entry.columns.extend(before.map(|it| difference(&column.name, Some(it), None)));
        }
        self.push_change(entry);
        self.set_absent();
    }

    /// Adds an insert, an update that keeps the key, or a snapshot row.
    fn add_write(&mut self, row: &RowEvent<'_>, key: &[KeyColumn]) {
        let kind = match row.event.operation {
            Operation::Insert => EntryKind::Insert,
            Operation::Update => EntryKind::Update,
            _ => EntryKind::Snapshot,
        };
        if kind == EntryKind::Insert {
            self.values.clear();
        }

        let is_known = !self.values.is_empty();
        let mut entry = entry_of(kind.clone(), row.place, row.event);
        entry.columns = self.differences(row, if kind == EntryKind::Update { key } else { &[] });
        let note = match kind {
            EntryKind::Update if entry.columns.is_empty() => Some("No visible column differs."),
            EntryKind::Update if !is_known && row.before.is_none() => Some(
                "The source sent no old values, and no earlier record has them. Some of these \
                 columns may not have changed.",
            ),
            EntryKind::Snapshot if is_known => {
                Some("The snapshot read other values than the previous record had.")
            }
            _ => None,
        };
        entry.note = note.map(str::to_owned);
        // A snapshot that confirms the known values is no change. This also drops its repeats.
        if !(kind == EntryKind::Snapshot && is_known && entry.columns.is_empty()) {
            self.push_change(entry);
        }
        self.set_present(row);
    }

    /// Adds a key change. `is_leaving` is true if `old` is the searched key, and false if `new` is.
    fn key_change(&mut self, row: &RowEvent<'_>, old: &[&str], new: &[&str], is_leaving: bool) {
        if !is_leaving {
            self.values.clear();
        }

        let columns = row.version.key.as_deref().unwrap_or_default();
        let mut entry = entry_of(EntryKind::KeyChange, row.place, row.event);
        for ((column, old), new) in columns.iter().zip(old).zip(new) {
            if old != new {
                entry.columns.push(difference(&column.name, Some(cell(old)), Some(cell(new))));
            }
        }

        entry.columns.extend(self.differences(row, columns));
        let named = |texts: &[&str]| {
            let value = |(column, json): (&KeyColumn, &&str)| KeyValue {
                column: column.name.clone(),
                value: cell(json),
            };
            Some(self.table.key.columns.iter().zip(texts).map(value).collect())
        };
        if is_leaving {
            entry.new_key = named(new);
            self.push_change(entry.note("The row has another key from here on."));
            self.set_absent();
        } else {
            entry.old_key = named(old);
            self.push_change(entry.note("The row had another key until here."));
            self.set_present(row);
        }
    }

    /// Compares the new values with the old ones that the source sent, or else with the known ones.
    fn differences(&self, row: &RowEvent<'_>, omitted: &[KeyColumn]) -> Vec<ColumnChange> {
        let mut differences = Vec::new();
        for column in &row.version.columns {
            let name = &column.name;
            let known = self.values.get(&column.identity);
            let before = row.value(row.before.as_ref(), name).or_else(|| known?.value.clone());
            let after = row.value(row.after.as_ref(), name);
            // The other columns are known, so this one was added to the table. Its NULL is no change.
            let is_added = before.is_none() && known.is_none() && !self.values.is_empty();
            let differs = match &after {
                Some(Value::Null) if is_added => false,
                Some(_) => before != after,
                // An unchanged value, such as PostgreSQL's TOAST, is no difference.
                None => row.after.is_some() && row.is_unavailable(name),
            };
            if differs && omitted.iter().all(|key| key.name != *name) {
                differences.push(difference(name, before, after));
            }
        }
        differences
    }

    fn set_present(&mut self, row: &RowEvent<'_>) {
        self.state.presence = Presence::Present;
        if let Some(snapshot) = &mut self.state.snapshot {
            snapshot.has_searched_row = true;
        }
        self.remember(row);
    }

    fn remember(&mut self, row: &RowEvent<'_>) {
        self.sequence += 1;
        for column in &row.version.columns {
            let value = row.value(row.after.as_ref(), &column.name);
            // A value that was omitted as unchanged keeps the known one.
            let is_kept = value.is_none() && !row.is_unavailable(&column.name);
            if !(is_kept && self.values.contains_key(&column.identity)) {
                let known = KnownValue { value, source: row.place, sequence: self.sequence };
                self.values.insert(column.identity.clone(), known);
            }
        }
    }
}
