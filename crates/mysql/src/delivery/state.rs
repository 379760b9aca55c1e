//! The stored state of each table: its definition and its snapshots (rule P9).

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use highwater_cdc::task::journal::{self, Journal, Mark};
use highwater_cdc::task::reread::{Removal, TableRead};
use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

use crate::name::TableName;
use crate::schema::Definition;
use crate::settings::Settings;

/// The contents of the state topic.
pub(crate) type StoredRecords = journal::StoredRecords<Entry>;

/// The state that belongs to no table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Header {
    /// The fingerprint of the settings under which the tables were listed.
    pub(crate) fingerprint: String,
    /// The offset of the next record in each topic of signals.
    pub(crate) signals: BTreeMap<String, i64>,
    /// The number of snapshot steps so far. It distinguishes steps at the same log location.
    pub(crate) steps: u64,
    pub(crate) is_paused: bool,
}

/// The known definition of a captured table at the stream's position.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Known {
    /// The definition in force.
    Exact(Definition),
    /// The current definition is unknown, and this is a later one. It is used only to supplement
    /// table maps that have column names.
    Later(Definition),
    /// The table was changed again before its definition could be read.
    Unknown,
    /// A sequence, whose rows are not changes.
    Sequence,
}

impl Known {
    pub(crate) const fn definition(&self) -> Option<&Definition> {
        match self {
            Self::Exact(definition) | Self::Later(definition) => Some(definition),
            Self::Unknown | Self::Sequence => None,
        }
    }
}

/// The range of a table's keys whose changes are delivered. Rows with other keys are left for the
/// first snapshot to read.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Reach {
    Nothing,
    UpTo(Vec<String>),
    #[default]
    All,
}

/// A chunk whose records may be in the log. It is stored before the first of them is written.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Intent {
    /// The position that the chunk's records carry.
    pub(crate) point: String,
    pub(crate) generation: Generation,
    /// The keys whose changes were delivered before this chunk.
    pub(crate) reach: Reach,
}

/// A snapshot of one table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) is_first: bool,
    /// Whether rows were delivered before this reading, so that the topic may have vanished keys.
    pub(crate) is_repeat: bool,
    /// Whether this is a first snapshot of a table that had been delivered before the job was
    /// queued.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(crate) is_returning: bool,
    /// The id of the request or the signal.
    pub(crate) request: Option<String>,
    /// The reason that the connector started this snapshot without a request.
    pub(crate) reason: Option<String>,
    pub(crate) condition: Option<String>,
    /// The position and the generation of the snapshot's first record.
    pub(crate) began: Option<(String, Generation)>,
    /// The key of the last row that is delivered.
    pub(crate) frontier: Option<Vec<String>>,
    pub(crate) reach: Reach,
    pub(crate) intent: Option<Intent>,
    pub(crate) rows: u64,
    /// Whether all rows are delivered, so that only the tombstones of vanished keys remain to be
    /// written.
    pub(crate) is_read: bool,
}

impl Job {
    /// Resets the job so that the snapshot starts over. Changes of keys that consumers may already
    /// have continue to be delivered.
    pub(crate) fn restart(&mut self) {
        let reach = if self.reach == Reach::Nothing { Reach::Nothing } else { Reach::All };
        let Self { is_first, is_repeat, is_returning, request, reason, condition, .. } =
            std::mem::take(self);
        let is_repeat = is_repeat || reach == Reach::All;
        let flags = Self { is_first, is_repeat, is_returning, ..Self::default() };
        *self = Self { request, reason, condition, reach, ..flags };
    }

    /// Returns the method by which consumers learn to remove rows that this snapshot does not
    /// deliver.
    pub(crate) fn removal(&self, settings: &Settings) -> Removal {
        let Settings { is_per_table, skipped, .. } = *settings;
        // On a trail, a first snapshot that starts over must void the rows of its earlier attempt.
        let has_rows = if is_per_table { self.is_repeat } else { self.is_returning };
        let (is_partial, is_repeat) = (self.condition.is_some(), !self.is_first || has_rows);
        TableRead { is_per_table, skipped, path: settings.options.path, is_partial, is_repeat }
            .removal()
    }
}

/// The outcome of a table's last snapshot, in the form of the report.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Outcome {
    /// The final state: `completed`, `cancelled`, `failed`, or `stale` after a change without row
    /// events.
    pub(crate) state: String,
    pub(crate) rows: u64,
    pub(crate) request: Option<String>,
    pub(crate) reason: Option<String>,
}

/// The snapshots of one table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Snapshots {
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) last: Option<Outcome>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub(crate) enum EntryId {
    Header,
    Table(TableName),
    Snapshots(TableName),
}

/// The new value of a state entry. `None` removes the entry.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Entry {
    Header(Header),
    Table(TableName, Option<Known>),
    Snapshots(TableName, Option<Snapshots>),
}

impl journal::Entry for Entry {
    type Id = EntryId;

    fn id(&self) -> (EntryId, bool) {
        match self {
            Self::Header(_) => (EntryId::Header, true),
            Self::Table(name, known) => (EntryId::Table(name.clone()), known.is_some()),
            Self::Snapshots(name, state) => (EntryId::Snapshots(name.clone()), state.is_some()),
        }
    }
}

/// The in-memory state of all tables. Changes are durable once a stored offset covers the records
/// from [`State::take_records`].
#[derive(Debug)]
pub(crate) struct State {
    header: Header,
    tables: BTreeMap<TableName, Known>,
    snapshots: BTreeMap<TableName, Snapshots>,
    /// The tables that have snapshot jobs. The flag is true if the job has not started, so running
    /// jobs sort first.
    queue: BTreeSet<(bool, TableName)>,
    changed: BTreeSet<EntryId>,
    journal: Journal<EntryId>,
    /// The last sequence number that a stored offset covers.
    pub(crate) stored: u64,
}

impl State {
    /// Loads the entries that `mark` covers.
    pub(crate) fn load(records: StoredRecords, mark: Option<Mark>) -> Self {
        let (journal, entries) = Journal::open(records, mark);
        let (header, tables, snapshots, queue, changed) = Default::default();
        let mut state = Self {
            header,
            tables,
            snapshots,
            queue,
            changed,
            stored: journal.mark().sequence,
            journal,
        };
        for entry in entries {
            match entry {
                Entry::Header(header) => state.header = header,
                Entry::Table(name, known) => state.set_table(&name, known),
                Entry::Snapshots(name, stored) => {
                    state.change_snapshots(&name, |it| *it = stored.unwrap_or_default())
                }
            }
        }
        state.changed.clear();
        state
    }

    pub(crate) fn mark(&self) -> Mark {
        self.journal.mark()
    }

    pub(crate) const fn header(&self) -> &Header {
        &self.header
    }

    pub(crate) fn header_mut(&mut self) -> &mut Header {
        self.changed.insert(EntryId::Header);
        &mut self.header
    }

    pub(crate) const fn tables(&self) -> &BTreeMap<TableName, Known> {
        &self.tables
    }

    pub(crate) fn set_table(&mut self, name: &TableName, known: Option<Known>) {
        if self.tables.get(name) != known.as_ref() {
            self.changed.insert(EntryId::Table(name.clone()));
            match known {
                Some(known) => self.tables.insert(name.clone(), known),
                None => self.tables.remove(name),
            };
        }
    }

    pub(crate) const fn snapshots(&self) -> &BTreeMap<TableName, Snapshots> {
        &self.snapshots
    }

    pub(crate) fn change_snapshots(
        &mut self,
        name: &TableName,
        change: impl FnOnce(&mut Snapshots),
    ) {
        let place = |it: &Snapshots| Some((it.jobs.front()?.began.is_none(), name.clone()));
        let before = self.snapshots.remove(name).unwrap_or_default();
        let mut after = before.clone();
        change(&mut after);
        if after != before {
            self.changed.insert(EntryId::Snapshots(name.clone()));
            if let Some(old) = place(&before) {
                self.queue.remove(&old);
            }
            self.queue.extend(place(&after));
        }
        self.snapshots.extend((after != Snapshots::default()).then(|| (name.clone(), after)));
    }

    /// Returns the table's current or next snapshot job.
    pub(crate) fn job(&self, name: &TableName) -> Option<&Job> {
        self.snapshots.get(name)?.jobs.front()
    }

    pub(crate) fn change_job(&mut self, name: &TableName, change: impl FnOnce(&mut Job)) {
        self.change_snapshots(name, |it| it.jobs.front_mut().map_or((), change));
    }

    /// Lists the tables that have jobs: one that has begun, and then the others by name.
    pub(crate) fn waiting(&self) -> impl ExactSizeIterator<Item = &TableName> + Clone {
        self.queue.iter().map(|(_, name)| name)
    }

    /// Ends a table's first job.
    pub(crate) fn end_job(&mut self, name: &TableName, state: &str, failure: Option<String>) {
        self.change_snapshots(name, |snapshots| {
            let Some(Job { rows, request, reason, .. }) = snapshots.jobs.pop_front() else {
                return;
            };
            snapshots.last = Some(Outcome {
                state: state.to_owned(),
                rows,
                request,
                reason: failure.or(reason),
            });
        });
    }

    #[inline]
    pub(crate) fn has_changes(&self) -> bool {
        !self.changed.is_empty()
    }

    /// Returns the key and value of a state topic record for each pending change of the state.
    pub(crate) fn take_records(&mut self, generation: Generation) -> Vec<(Bytes, Option<Bytes>)> {
        let mut records: Vec<_> =
            self.journal.take_obsolete(self.stored).map(|key| (key, None)).collect();
        for id in std::mem::take(&mut self.changed) {
            let entry = match id {
                EntryId::Header => Entry::Header(self.header.clone()),
                EntryId::Table(name) => Entry::Table(name.clone(), self.tables.get(&name).cloned()),
                EntryId::Snapshots(name) => {
                    Entry::Snapshots(name.clone(), self.snapshots.get(&name).cloned())
                }
            };
            let (key, value) = self.journal.append(entry, generation);
            records.push((key, Some(value)));
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::{OwnRecord, SourceOffset};
    use serde_json::Value;

    use super::*;
    use crate::position::Offset;

    /// The fixture has an offset and the state topic from the middle of a first snapshot.
    #[test]
    fn the_first_stored_form_opens_whole() {
        let fixture: Value =
            serde_json::from_str(include_str!("../../tests/fixtures/stored-form-1.json")).unwrap();
        let offset: SourceOffset = serde_json::from_value(fixture["offset"].clone()).unwrap();
        let (mark, mut records) = (Offset::read(&offset).unwrap().state, StoredRecords::default());
        for record in fixture["state"].as_array().unwrap() {
            let [key, value] =
                [0, 1].map(|at| (!record[at].is_null()).then(|| record[at].to_string().into()));
            records.add(&OwnRecord { offset: 0, key, value });
        }
        let state = State::load(records, mark);
        assert_eq!(Some(state.mark()), mark);
        assert_eq!(
            state.tables()[&TableName::new("shop", "a")].definition().unwrap().columns.len(),
            22
        );
        assert!(matches!(state.job(&TableName::new("shop", "b")).unwrap().reach, Reach::UpTo(_)));
    }
}
