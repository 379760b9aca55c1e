//! The entries of the state topic (rule P9): each table's capture instance and snapshots.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use highwater_cdc::task::journal::{self, Journal, Mark};
use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

use crate::position::Lsn;
use crate::schema::Instance;
use crate::settings::hash;

pub(crate) type StoredRecords = journal::StoredRecords<Entry>;

/// The capture instance from which a table is read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Capture {
    pub(crate) source: i32,
    pub(crate) instance: i32,
    pub(crate) created: i64,
    /// The instance's lowest available LSN when it was first seen. Only CDC cleanup raises that
    /// LSN.
    pub(crate) since: Lsn,
}

impl Capture {
    pub(crate) const fn of(it: &Instance) -> Self {
        Self { source: it.source, instance: it.id, created: it.created, since: it.start }
    }

    pub(crate) const fn is(&self, instance: &Instance) -> bool {
        self.instance == instance.id && self.created == instance.created
    }
}

/// The randomly generated id of a snapshot job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct JobId(u32);

impl Default for JobId {
    fn default() -> Self {
        Self(Generation::mint().bits() as u32)
    }
}

/// A snapshot of one table.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Job {
    pub(crate) id: JobId,
    pub(crate) request: Option<String>,
    pub(crate) condition: Option<String>,
    pub(crate) reason: Option<String>,
    /// Whether it is the table's first snapshot, which cannot be cancelled.
    pub(crate) is_first: bool,
    /// Whether the table's topic may hold keys that no longer exist.
    pub(crate) has_old_keys: bool,
    /// The number of times that a table without a key was already read.
    pub(crate) attempts: u32,
}

impl Job {
    /// Returns the suffix of this job's record positions, by which a restart finds the records in
    /// the trail.
    pub(crate) fn tag(&self, order: &str) -> String {
        format!("{:08x}", self.id.0 ^ hash(order))
    }
}

/// The outcome of a table's last snapshot, or the reason that the table needs one.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Outcome {
    pub(crate) state: String,
    pub(crate) rows: u64,
    pub(crate) job: Job,
    /// For a table without a key: the server's time when the read ended.
    pub(crate) read_until: Option<i64>,
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct TableState {
    /// The capture instance from which the table is read. `None` while the table has none.
    pub(crate) capture: Option<Capture>,
    pub(crate) jobs: VecDeque<Job>,
    pub(crate) last: Option<Outcome>,
}

impl TableState {
    pub(crate) fn mark_stale(&mut self, reason: String) {
        let job = Job { reason: Some(reason), ..Job::default() };
        self.last = Some(Outcome { state: "stale".to_owned(), job, ..Outcome::default() });
    }

    pub(crate) fn stale_reason(&self) -> Option<&str> {
        let last = self.last.as_ref().filter(|it| it.state == "stale" && self.jobs.is_empty());
        last?.job.reason.as_deref()
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Header {
    /// The next offset in each topic of signals.
    pub(crate) signals: BTreeMap<String, i64>,
    pub(crate) is_paused: bool,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
#[expect(clippy::large_enum_variant, reason = "an entry exists only while it is read or written")]
pub(crate) enum Entry {
    Header(Header),
    Table(String, Option<TableState>),
}

impl journal::Entry for Entry {
    type Id = Option<String>;

    fn id(&self) -> (Self::Id, bool) {
        match self {
            Self::Header(_) => (None, true),
            Self::Table(name, state) => (Some(name.clone()), state.is_some()),
        }
    }
}

pub(crate) struct State {
    header: Header,
    tables: BTreeMap<String, TableState>,
    journal: Journal<Option<String>>,
    unsaved: BTreeSet<Option<String>>,
}

impl State {
    pub(crate) fn load(records: StoredRecords, mark: Option<Mark>) -> Self {
        let (journal, entries) = Journal::open(records, mark);
        let (mut header, mut tables) = (Header::default(), BTreeMap::new());
        for entry in entries {
            match entry {
                Entry::Header(stored) => header = stored,
                Entry::Table(name, Some(state)) => drop(tables.insert(name, state)),
                Entry::Table(name, None) => drop(tables.remove(&name)),
            }
        }
        Self { header, tables, journal, unsaved: BTreeSet::new() }
    }

    pub(crate) fn mark(&self) -> Mark {
        self.journal.mark()
    }

    pub(crate) const fn header(&self) -> &Header {
        &self.header
    }

    pub(crate) fn header_mut(&mut self) -> &mut Header {
        self.unsaved.insert(None);
        &mut self.header
    }

    pub(crate) const fn tables(&self) -> &BTreeMap<String, TableState> {
        &self.tables
    }

    pub(crate) fn table_mut(&mut self, name: &str) -> &mut TableState {
        self.unsaved.insert(Some(name.to_owned()));
        self.tables.entry(name.to_owned()).or_default()
    }

    pub(crate) fn remove(&mut self, name: &str) {
        self.unsaved.insert(Some(name.to_owned()));
        self.tables.remove(name);
    }

    /// Returns each table that has a queued snapshot job, with its next job.
    pub(crate) fn waiting(&self) -> impl Iterator<Item = (&String, &Job)> {
        self.tables.iter().filter_map(|(name, table)| Some((name, table.jobs.front()?)))
    }

    /// Returns the state topic's records for all unsaved changes. `stored` is the sequence number
    /// in the stored offset.
    pub(crate) fn save(
        &mut self,
        generation: Generation,
        stored: u64,
    ) -> Vec<(Bytes, Option<Bytes>)> {
        let mut records: Vec<_> =
            self.journal.take_obsolete(stored).map(|key| (key, None)).collect();
        for id in std::mem::take(&mut self.unsaved) {
            let entry = match id {
                Some(name) => Entry::Table(name.clone(), self.tables.get(&name).cloned()),
                None => Entry::Header(self.header.clone()),
            };
            let (key, value) = self.journal.append(entry, generation);
            records.push((key, Some(value)));
        }
        records
    }
}

#[cfg(test)]
mod tests {
    use highwater_connector::{OwnRecord, Position as _, SourceOffset};
    use serde_json::Value;

    use super::*;
    use crate::position::{Offset, Partial};

    /// Offsets and state written by version 0.2.0 still load completely. The fixture's state
    /// records match its `in_snapshot` offset.
    #[test]
    fn the_first_stored_form_opens_whole() {
        let fixture: Value =
            serde_json::from_str(include_str!("../../tests/fixtures/stored-form-1.json")).unwrap();
        let [snapshot, transaction, idle] = ["in_snapshot", "in_transaction", "idle"].map(|name| {
            let stored: SourceOffset = serde_json::from_value(fixture[name].clone()).unwrap();
            let offset = Offset::read(&stored).unwrap().unwrap();
            assert_eq!(offset.offset(), stored);
            offset
        });
        assert_eq!(idle.first_unread().to_string(), "00000027:00000160:0003");
        assert!(
            matches!(transaction.partial, Some(Partial::After(key, 2)) if key.command == Some(2))
        );

        let mut records = StoredRecords::default();
        for record in fixture["state"].as_array().unwrap() {
            let [key, value] = [0, 1].map(|at| Some(record[at].to_string().into()));
            records.add(&OwnRecord { offset: 0, key, value });
        }
        let state = State::load(records, snapshot.state);
        assert_eq!(Some(state.mark()), snapshot.state);
        assert_eq!(state.header().signals["shop.signals"], 0);
        let keyless = &state.tables()["dbo.k"];
        assert_eq!(keyless.capture.unwrap().instance, 357_576_312);
        assert_eq!(keyless.last.as_ref().unwrap().read_until, Some(1_798_348_426_693_841));
        let (reading, (table, job)) = (snapshot.reading.unwrap(), state.waiting().next().unwrap());
        assert_eq!((table, job.is_first), (&reading.table, true));
        assert_eq!(reading.frontier, ["x", "2"]);
        assert!(reading.began.0.ends_with(&job.tag(&reading.order)));
    }
}
