//! Stores the last known definition of each captured table, and detects table changes that produce
//! no row events, such as a rewrite. No I/O.
//!
//! `state` and `entry` define the stored data. `compare`, `values` and `follow` compare that data
//! with the current catalog.
//!
//! `attribution` decides whether a streamed table is captured, and `families` remembers the former
//! parents of partitions. `evidence` and `numbering` assign ids to the columns of streamed tables.
//! `checked` assigns ids to columns that are read from the catalog. `restart` handles a first
//! snapshot that cannot be resumed, and `restore` recognizes tables that a dump has replaced.
//! `renames` keeps a listed table captured under a new name.
//!
//! See rule R7 in `internals/invariants.md`.

pub(crate) mod attribution;
mod baseline;
pub(crate) mod checked;
pub(crate) mod compare;
pub(crate) mod defaults;
mod entry;
pub(crate) mod evidence;
mod families;
mod follow;
pub(crate) mod job;
mod new_tables;
mod numbering;
mod renames;
mod renewal;
mod response;
pub(crate) mod restart;
pub(crate) mod restore;
pub(crate) mod state;
mod values;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_cdc::route::plain_record;
use highwater_cdc::source::Jobs;
use highwater_cdc::task::journal::{self, Journal, Mark};
use highwater_connector::remedy::OffsetEdit;
use highwater_connector::{
    ConnectorError, ErrorKind, Generation, Position, SourceItem, SourceRecord, advice,
};

use crate::error::code;
use crate::name::TableName;
use crate::offset::lsn::Lsn;
use crate::offset::xid::{Commit, Horizon, precedes};
use crate::offset::{Positions, Reached, StateMark, StoredOffset};
use crate::schema::identity::IdPrefix;
use crate::schema::lineage::Families;
use crate::settings::{Settings, state_topic};
use entry::{Entry, EntryId, StoredSnapshots};
use job::JobCursor;
pub(crate) use response::Notice;
use state::{Header, Snapshots, TableState};

/// The records that were read from the state topic, in which the connector stores its per-table
/// state.
pub(crate) type StoredRecords = journal::StoredRecords<Entry>;

/// The connector's stored state for all captured tables, together with the source offset that
/// refers to that state.
///
/// A change takes effect in memory immediately. [`flush`](Self::flush) writes all changes to the
/// state topic as one batch of records. The batch is committed when the offset of its last record
/// is stored.
#[derive(Debug)]
pub(crate) struct Tracker {
    settings: Arc<Settings>,
    /// The working copy of the connector's source offset.
    ///
    /// The offsets attached to new records reflect a change to this field only after the next call
    /// to [`Self::flush`].
    pub(crate) offset: StoredOffset,
    /// The range of transaction ids at the last catalog check. `None` until the baseline is taken.
    horizon: Option<Horizon>,
    header: Header,
    tables: BTreeMap<u32, TableState>,
    snapshots: BTreeMap<TableName, Snapshots>,
    /// The current and former children of each table that has an exclusion or a column mask.
    /// Persisted as part of `snapshots`.
    families: Families,
    /// The queued and running incremental snapshot jobs of each table.
    pub(crate) jobs: Jobs<TableName, JobCursor>,
    /// The entries that the next flush must write.
    changed: BTreeSet<EntryId>,
    /// For each table OID, the last streamed transaction that contained both a Relation message and
    /// a row change for the table.
    written: BTreeMap<u32, Commit>,
    /// The defaults that no catalog check has confirmed yet, by table OID and column number.
    pub(crate) defaults: BTreeMap<(u32, i16), defaults::AnnouncedDefault>,
    journal: Journal<EntryId>,
    /// The sequence number of the last state topic record whose offset has been stored.
    stored: u64,
    positions: Positions,
    topic: Arc<str>,
}

impl Tracker {
    /// Loads the table state as it was when `offset` was stored. The state is empty if the offset
    /// refers to no records of the state topic.
    ///
    /// # Errors
    /// When records are missing from the state topic. An operator can accept that loss by removing
    /// the offset's `publication` field.
    pub(crate) fn load(
        settings: &Arc<Settings>,
        records: StoredRecords,
        offset: StoredOffset,
    ) -> Result<Self, ConnectorError> {
        let mark = offset.tables.map(|StateMark { epoch, sequence, entries, .. }| Mark {
            epoch,
            sequence,
            entries,
        });
        let (journal, entries) = Journal::open(records, mark);
        let is_complete = offset.tables.is_none_or(|mark| mark.entries == journal.mark().entries);
        let topic = state_topic(&settings.prefix);
        if !is_complete && offset.publication.is_some() {
            return Err(state_lost(&topic));
        }

        let mut tracker = Self {
            settings: Arc::clone(settings),
            horizon: offset.tables.filter(|_| is_complete).map(|mark| mark.horizon),
            header: Header::default(),
            tables: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            families: Families::default(),
            jobs: Jobs::new(settings),
            changed: BTreeSet::new(),
            written: BTreeMap::new(),
            defaults: BTreeMap::new(),
            stored: journal.mark().sequence,
            journal,
            positions: Positions::new(&offset),
            topic: topic.into(),
            offset,
        };
        for entry in entries {
            match entry {
                Entry::Header(header) => tracker.header = header,
                Entry::Table(oid, state) => tracker.set_table(oid, state),
                Entry::Snapshots(name, state) => {
                    let (snapshots, jobs) = state.unwrap_or_default().split();
                    tracker.change_snapshots(&name, |stored| *stored = snapshots);
                    tracker.jobs.set(&name, jobs);
                }
            }
        }

        tracker.changed.clear();
        tracker.jobs.take_changed();
        tracker.jobs.is_paused = tracker.header.is_paused;
        if tracker.header.id_prefix.is_empty() {
            let StoredOffset { system_id, database, .. } = &tracker.offset;
            let [system_id, database] = [system_id, database].map(|it| it.as_deref().unwrap_or(""));
            tracker.header_mut().id_prefix = IdPrefix::new(system_id, database);
        }
        Ok(tracker)
    }

    /// Loads the latest table state from the state topic, including records written after the
    /// offset was stored.
    pub(crate) fn load_newest(
        settings: &Arc<Settings>,
        records: StoredRecords,
        offset: StoredOffset,
    ) -> Result<Self, ConnectorError> {
        let tables = offset.tables.map(|mark| StateMark { sequence: u64::MAX, ..mark });
        let mut tracker =
            Self::load(settings, records, StoredOffset { tables, publication: None, ..offset })?;
        tracker.horizon = tables.map(|mark| mark.horizon);
        Ok(tracker)
    }

    /// Returns true if the initial table state has been recorded, so that later catalog reads can
    /// be compared with it.
    pub(crate) const fn has_baseline(&self) -> bool {
        self.horizon.is_some()
    }

    pub(crate) const fn header(&self) -> &Header {
        &self.header
    }

    pub(crate) fn header_mut(&mut self) -> &mut Header {
        self.changed.insert(EntryId::Header);
        &mut self.header
    }

    pub(crate) fn table(&self, oid: u32) -> Option<&TableState> {
        self.tables.get(&oid)
    }

    /// Returns the stored state of the table `oid`. Returns `None` if the table is unknown, or has
    /// so far been seen only in the stream and not by a catalog check.
    pub(crate) fn checked(&self, oid: u32) -> Option<&TableState> {
        self.tables.get(&oid).filter(|state| state.first_seen.is_none())
    }

    /// Returns true if a transaction had ended before the last catalog check.
    pub(crate) fn precedes_check(&self, xid: u32) -> bool {
        self.horizon.is_some_and(|horizon| precedes(xid, horizon.xmin))
    }

    pub(crate) fn table_id(&self, oid: u32) -> String {
        self.header.id_prefix.table_id(oid)
    }

    pub(crate) fn tables(&self) -> impl Iterator<Item = (u32, &TableState)> {
        self.tables.iter().map(|(oid, state)| (*oid, state))
    }

    /// Returns the partitioned tables above the table with this name, nearest first.
    pub(crate) fn ancestors_of(&self, name: &TableName) -> Vec<TableName> {
        let table = self.tables.values().find(|it| it.name == *name && it.first_seen.is_none());
        table.map(TableState::ancestor_names).unwrap_or_default()
    }

    /// Returns the configured SQL condition that filters a table's rows in snapshots, if there is
    /// one.
    pub(crate) fn snapshot_condition(&self, name: &TableName) -> Option<&str> {
        let settings = &self.settings;
        let ancestors = settings.options.snapshot.key().map(|_| self.ancestors_of(name));
        settings.snapshot_condition(name, &ancestors.unwrap_or_default())
    }

    pub(crate) fn snapshots(&self, name: &TableName) -> Option<&Snapshots> {
        self.snapshots.get(name)
    }

    pub(crate) fn all_snapshots(&self) -> impl Iterator<Item = (&TableName, &Snapshots)> {
        self.snapshots.iter()
    }

    fn set_table(&mut self, oid: u32, state: Option<TableState>) {
        if self.tables.get(&oid) == state.as_ref() {
            return;
        }
        self.changed.insert(EntryId::Table(oid));
        self.settings.filter.note_stored(oid, state.as_ref().map(|state| &state.name));
        match state {
            Some(state) => drop(self.tables.insert(oid, state)),
            None => drop((self.tables.remove(&oid), self.written.remove(&oid))),
        }
    }

    /// Modifies the snapshot state of a table.
    pub(crate) fn change_snapshots(
        &mut self,
        name: &TableName,
        change: impl FnOnce(&mut Snapshots),
    ) {
        let before = self.snapshots.remove(name).unwrap_or_default();
        let mut state = before.clone();
        change(&mut state);
        if state != before {
            self.changed.insert(EntryId::Snapshots(name.clone()));
            match &state.family {
                Some(family) => self.families.0.insert(name.clone(), family.clone()),
                None => self.families.0.remove(name),
            };
        }
        if state != Snapshots::default() {
            self.snapshots.insert(name.clone(), state);
        }
    }

    /// Returns the source position to attach to a record at the stream position `at`. It refers to
    /// the table state that [`Self::flush`] last wrote.
    #[inline]
    pub(crate) fn position(&self, at: Reached) -> Arc<dyn Position> {
        self.positions.at(at, self.offset.witness)
    }

    /// Notes a transaction with rows that the server has sent completely.
    pub(crate) const fn witness(&mut self, commit_lsn: Lsn, time: i64) {
        if let Some(witness) = &mut self.offset.witness {
            (witness.lsn, witness.time) = (commit_lsn, Some(time));
        }
    }

    /// Records that a source offset has been stored. `mark` is that offset's pointer into the state
    /// topic; the state records up to it are now committed.
    pub(crate) fn set_stored(&mut self, mark: Option<StateMark>) {
        let mark = mark.filter(|mark| mark.epoch == self.journal.mark().epoch);
        self.stored = self.stored.max(mark.map_or(0, |mark| mark.sequence));
    }

    /// Returns true if the table state has changes that are not yet written to the state topic.
    #[inline]
    pub(crate) fn has_changes(&self) -> bool {
        !self.changed.is_empty() || self.jobs.has_changes()
    }

    /// Appends a state topic record for each entry of the table state that has changed.
    ///
    /// The offsets of these records still refer to the previous table state. To commit the new
    /// state, the caller must call [`position`](Self::position) afterwards and attach the result to
    /// the last record.
    pub(crate) fn flush(&mut self, at: Reached, generation: Generation, out: &mut Vec<SourceItem>) {
        let position = self.position(at);
        let record = |key, value| {
            let record = plain_record(&self.topic, key, bytes::Bytes::new(), Arc::clone(&position));
            SourceItem::Record(SourceRecord { value, boundary: false, ..record })
        };
        self.changed.extend(self.jobs.take_changed().into_iter().map(EntryId::Snapshots));
        if !self.changed.is_empty() {
            out.extend(self.journal.take_obsolete(self.stored).map(|key| record(key, None)));
        }

        for id in std::mem::take(&mut self.changed) {
            let entry = match id {
                EntryId::Header => Entry::Header(self.header.clone()),
                EntryId::Table(oid) => Entry::Table(oid, self.tables.get(&oid).cloned()),
                EntryId::Snapshots(name) => {
                    let stored = StoredSnapshots::new(
                        self.snapshots.get(&name),
                        self.jobs.tables().get(&name),
                    );
                    Entry::Snapshots(name, stored)
                }
            };
            let (key, value) = self.journal.append(entry, generation);
            out.push(record(key, Some(value)));
        }

        let Mark { epoch, sequence, entries } = self.journal.mark();
        self.offset.tables =
            self.horizon.map(|horizon| StateMark { epoch, sequence, entries, horizon });
        self.positions = Positions::new(&self.offset);
    }
}

fn state_lost(topic: &str) -> ConnectorError {
    ConnectorError::stop(
        code::STATE,
        ErrorKind::Position,
        format!("topic {topic} is missing table state that the stored offset depends on"),
        advice!(
            "restore the topic; or accept the tables as they are now: {}",
            OffsetEdit::default().remove("publication").because("state lost").while_stopped()
        ),
    )
}

#[cfg(test)]
mod tests;
