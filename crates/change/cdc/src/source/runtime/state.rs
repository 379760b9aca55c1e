//! The state of a source's tables, and its entries in the state topic (rule P9).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_connector::Position;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use super::DatabaseSource;
use crate::source::{Jobs, Name, Output, SourceSettings, TableJobs};
use crate::task::journal::{self, Journal, Mark, StoredRecords};

type JobsOf<S> = Jobs<<S as super::DatabasePlugin>::Name, <S as DatabaseSource>::Cursor>;

/// The part of a source's stored state that is not specific to a table. `H` has the source's own
/// fields.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Header<H> {
    /// The offset of the next record in each signal topic.
    #[serde(default)]
    pub signals: BTreeMap<String, i64>,
    /// Whether a signal has paused the snapshot jobs.
    #[serde(default)]
    pub is_paused: bool,
    /// The source-specific fields.
    #[serde(flatten)]
    pub own: H,
}

/// The key of one entry in a source's stored state.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum EntryId<N> {
    /// Identifies the entry for the state that is not specific to a table, the [`Header`].
    Header,
    /// The state of a table.
    Table(N),
    /// The snapshot jobs of a table, and the outcome of its last job.
    Snapshots(N),
}

/// A source's format for entries in the state topic, with conversions to and from its state in
/// memory.
pub trait StateEntry<S: DatabaseSource>: journal::Entry<Id = EntryId<S::Name>> {
    /// Loads this stored entry into the in-memory `state` or `jobs`.
    fn restore(self, state: &mut State<S>, jobs: &mut JobsOf<S>);

    /// Builds the entry to store for `id` from the in-memory `state` and `jobs`.
    fn current(id: EntryId<S::Name>, state: &State<S>, jobs: &JobsOf<S>) -> Self;

    /// Returns the id of the entry that stores a table's snapshot jobs.
    fn id_of_jobs(table: S::Name) -> EntryId<S::Name> {
        EntryId::Snapshots(table)
    }
}

/// The standard format of an entry in the state topic. A value of `None` removes the entry.
///
/// `N`, `T`, `C` and `H` are the source's types for the table name, table state, snapshot cursor
/// and header.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry<N, T, C, H> {
    /// The state that belongs to no table.
    Header(Header<H>),
    /// The state of a table.
    Table(N, Option<T>),
    /// The snapshot jobs of a table, and the outcome of its last job.
    Snapshots(N, Option<TableJobs<C>>),
}

impl<N: Name, T, C, H> journal::Entry for Entry<N, T, C, H>
where
    Self: Serialize + DeserializeOwned,
{
    type Id = EntryId<N>;

    fn id(&self) -> (Self::Id, bool) {
        match self {
            Self::Header(_) => (EntryId::Header, true),
            Self::Table(name, state) => (EntryId::Table(name.clone()), state.is_some()),
            Self::Snapshots(name, jobs) => (EntryId::Snapshots(name.clone()), jobs.is_some()),
        }
    }
}

impl<S: DatabaseSource> StateEntry<S> for Entry<S::Name, S::TableState, S::Cursor, S::Header>
where
    Self: Serialize + DeserializeOwned,
{
    fn restore(self, state: &mut State<S>, jobs: &mut JobsOf<S>) {
        match self {
            Self::Header(header) => *state.header_mut() = header,
            Self::Table(name, table) => state.set_table(&name, table),
            Self::Snapshots(name, snapshots) => jobs.set(&name, snapshots.unwrap_or_default()),
        }
    }

    fn current(id: EntryId<S::Name>, state: &State<S>, jobs: &JobsOf<S>) -> Self {
        match id {
            EntryId::Header => Self::Header(state.header.clone()),
            EntryId::Table(name) => Self::Table(name.clone(), state.tables.get(&name).cloned()),
            EntryId::Snapshots(name) => {
                Self::Snapshots(name.clone(), jobs.tables().get(&name).cloned())
            }
        }
    }
}

/// A source's persistent state for all of its tables.
///
/// A change takes effect in memory at once. It becomes durable after
/// [`Context::save_state`](super::Context::save_state) has written it and the resulting offset has
/// been stored.
pub struct State<S: DatabaseSource> {
    header: Header<S::Header>,
    tables: BTreeMap<S::Name, S::TableState>,
    changed: BTreeSet<EntryId<S::Name>>,
    journal: Journal<EntryId<S::Name>>,
}

impl<S: DatabaseSource> State<S> {
    /// Rebuilds the table state and snapshot jobs from the state topic's `records`. Records after
    /// `mark`, the point saved in the stored offset, are ignored.
    pub fn load(
        settings: &SourceSettings,
        records: StoredRecords<S::Entry>,
        mark: Option<Mark>,
    ) -> (Self, JobsOf<S>) {
        let (journal, entries) = Journal::open(records, mark);
        let mut jobs = Jobs::new(settings);
        let mut state = Self {
            header: Header::default(),
            tables: BTreeMap::new(),
            changed: BTreeSet::new(),
            journal,
        };

        for entry in entries {
            entry.restore(&mut state, &mut jobs);
        }
        jobs.is_paused = state.header.is_paused;

        // Restoring marks the entries as changed, although they are already stored.
        jobs.take_changed();
        state.changed.clear();
        (state, jobs)
    }

    /// Returns the current end of the state topic. The source saves it in its offset, so that a
    /// restart loads all state written so far.
    pub fn mark(&self) -> Mark {
        self.journal.mark()
    }

    /// Returns the state that belongs to no table.
    pub const fn header(&self) -> &Header<S::Header> {
        &self.header
    }

    /// Returns the state that belongs to no table, for modification.
    pub fn header_mut(&mut self) -> &mut Header<S::Header> {
        self.changed.insert(EntryId::Header);
        &mut self.header
    }

    /// Returns the state of each table.
    pub const fn tables(&self) -> &BTreeMap<S::Name, S::TableState> {
        &self.tables
    }

    /// Sets or removes the state of a table.
    pub fn set_table(&mut self, name: &S::Name, table: Option<S::TableState>) {
        if self.tables.get(name) != table.as_ref() {
            self.changed.insert(EntryId::Table(name.clone()));
            match table {
                Some(table) => self.tables.insert(name.clone(), table),
                None => self.tables.remove(name),
            };
        }
    }

    /// Modifies the state of a table, if it has one.
    pub fn change_table(&mut self, name: &S::Name, change: impl FnOnce(&mut S::TableState)) {
        let mut table = self.tables.get(name).cloned();
        if let Some(table) = &mut table {
            change(table);
        }
        self.set_table(name, table);
    }

    #[inline]
    pub(super) fn has_changes(&self, jobs: &JobsOf<S>) -> bool {
        !self.changed.is_empty() || jobs.has_changes() || jobs.is_paused != self.header.is_paused
    }

    /// Appends a state topic record for each changed entry, and tombstones for obsolete records.
    ///
    /// `stored` is the sequence number of the last state record that a restart would load.
    pub(super) fn save(
        &mut self,
        jobs: &mut JobsOf<S>,
        stored: u64,
        output: &mut Output,
        position: &Arc<dyn Position>,
    ) {
        if jobs.is_paused != self.header.is_paused {
            self.header_mut().is_paused = jobs.is_paused;
        }
        self.changed.extend(jobs.take_changed().into_iter().map(S::Entry::id_of_jobs));
        output.notify(jobs.take_notifications(), position);

        // The tombstones come first, because a new record may reuse one of their keys.
        for key in self.journal.take_obsolete(stored) {
            output.state(key, None, position);
        }
        for id in std::mem::take(&mut self.changed) {
            let entry = S::Entry::current(id, self, jobs);
            let (key, value) = self.journal.append(entry, output.generation());
            output.state(key, Some(value), position);
        }
    }
}
