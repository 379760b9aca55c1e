//! The entries of the state topic (rule P9): each table's capture instance and snapshot jobs. They
//! are saved as JSON, so fields may be added but not changed or removed.

use std::collections::VecDeque;

use highwater_cdc::schema::SchemaChange;
use highwater_cdc::source::{
    self, BaselineOutcome, Ending, EntryId, Header, Job, Jobs, Outcome, State, StateEntry,
    TableJobs,
};
use highwater_cdc::task::journal;
use highwater_connector::Generation;
use serde::{Deserialize, Serialize};

use super::switches::Partitions;
use crate::catalog::instances::Capture;
use crate::schema::TableName;
use crate::settings::hash;
use crate::source::SqlServer;

/// The randomly generated id of a snapshot job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct JobId(u32);

impl Default for JobId {
    fn default() -> Self {
        Self(Generation::mint().bits() as u32)
    }
}

/// The SQL Server-specific state of a snapshot job. It omits the last key read, which is stored in
/// the offset.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Cursor {
    pub(crate) id: JobId,
    /// Whether consumers may have rows of the table from before this job.
    pub(crate) has_old_keys: bool,
    /// The number of times that this snapshot was repeated because the table has no key and changed
    /// while it was read.
    pub(crate) attempts: u32,
    pub(crate) is_begun: bool,
    /// Whether the job replaces changes that were lost.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(crate) follows_gap: bool,
    /// The reason that the table is stale when this job ends, because of a change during the job.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) leaves_stale: Option<String>,
}

impl Cursor {
    /// Returns the initial cursor for a repeated snapshot, of a table whose rows consumers have
    /// already received.
    pub(crate) fn repeat() -> Self {
        Self { has_old_keys: true, ..Self::default() }
    }

    /// Returns a tag that identifies this snapshot job and its sort `order`. The tag ends the
    /// position of each record, so that a restart can find the job's records in the trail.
    pub(crate) fn tag(&self, order: &str) -> String {
        format!("{:08x}", self.id.0 ^ hash(order))
    }
}

impl source::Cursor for Cursor {
    fn has_begun(&self) -> bool {
        self.is_begun
    }

    fn requested(_condition: Option<&str>) -> Self {
        Self::repeat()
    }

    fn inherit(&mut self, replaced: &Job<Self>) {
        self.follows_gap |= replaced.cursor.follows_gap;
    }
}

/// The last completed snapshot of a table without a key.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct KeylessRead {
    pub(crate) job: Job<Cursor>,
    /// The server's time when the read ended.
    pub(crate) until: i64,
}

/// The state of a table that has a capture instance.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct TableState {
    pub(crate) capture: Capture,
    pub(crate) keyless_read: Option<KeylessRead>,
    /// The message of a gap record, which reports lost changes to consumers. It is kept here until
    /// the record is known to be written.
    pub(crate) unwritten_gap: Option<String>,
    /// The schema changes whose `ddl` records wait for the end of a source transaction.
    pub(crate) unwritten_changes: Vec<SchemaChange>,
    /// A summary of the table's partitions, taken at the last check for `ALTER TABLE … SWITCH`.
    pub(crate) partitions: Option<Partitions>,
}

impl TableState {
    pub(super) const fn new(capture: Capture, unwritten_gap: Option<String>) -> Self {
        Self {
            capture,
            keyless_read: None,
            unwritten_gap,
            unwritten_changes: Vec::new(),
            partitions: None,
        }
    }
}

#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct StoredOutcome {
    state: Ending,
    rows: u64,
    job: Job<Cursor>,
    /// The server's local time at which the last snapshot of a table without a key ended. See
    /// [`KeylessRead::until`].
    read_until: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    stale: Option<String>,
}

/// One table's entry in the state topic: its capture state and its snapshot jobs.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredTable {
    capture: Option<Capture>,
    jobs: VecDeque<Job<Cursor>>,
    last: Option<StoredOutcome>,
    #[serde(skip_serializing_if = "Option::is_none")]
    baseline: Option<BaselineOutcome>,
    #[serde(skip_serializing_if = "Option::is_none")]
    unwritten_gap: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unwritten_changes: Vec<SchemaChange>,
    #[serde(skip_serializing_if = "Option::is_none")]
    partitions: Option<Partitions>,
}

/// An update to one entry of the state topic. A `None` value removes the entry.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Entry {
    Header(Header<()>),
    Table(TableName, Option<Box<StoredTable>>),
}

impl journal::Entry for Entry {
    type Id = EntryId<TableName>;

    fn id(&self) -> (Self::Id, bool) {
        match self {
            Self::Header(_) => (EntryId::Header, true),
            Self::Table(name, table) => (EntryId::Table(name.clone()), table.is_some()),
        }
    }
}

impl StateEntry<SqlServer> for Entry {
    fn restore(self, state: &mut State<SqlServer>, all_jobs: &mut Jobs<TableName, Cursor>) {
        let (name, stored) = match self {
            Self::Header(header) => return *state.header_mut() = header,
            Self::Table(name, table) => (name, *table.unwrap_or_default()),
        };
        let StoredTable {
            capture,
            jobs,
            last,
            baseline,
            unwritten_gap,
            unwritten_changes,
            partitions,
        } = stored;
        let keyless_read = last
            .as_ref()
            .and_then(|last| Some(KeylessRead { until: last.read_until?, job: last.job.clone() }));
        let table = capture.map(|capture| TableState {
            capture,
            keyless_read,
            unwritten_gap,
            unwritten_changes,
            partitions,
        });
        state.set_table(&name, table);
        let last = last.map(|StoredOutcome { state, rows, job, stale, .. }| Outcome {
            state,
            rows,
            request: job.request,
            reason: job.reason,
            stale,
        });
        all_jobs.set(&name, TableJobs { jobs, last, baseline });
    }

    fn current(id: Self::Id, state: &State<SqlServer>, jobs: &Jobs<TableName, Cursor>) -> Self {
        let (EntryId::Table(name) | EntryId::Snapshots(name)) = id else {
            return Self::Header(state.header().clone());
        };

        let table = state.tables().get(&name);
        let snapshots = jobs.tables().get(&name);
        let TableJobs { jobs, last, baseline } = snapshots.cloned().unwrap_or_default();
        let read = table.and_then(|table| table.keyless_read.as_ref());
        let last = last.map(|Outcome { state, rows, request, reason, stale }| {
            let job =
                Job { request, reason, ..read.map(|read| read.job.clone()).unwrap_or_default() };
            StoredOutcome { state, rows, job, read_until: read.map(|read| read.until), stale }
        });
        let stored = StoredTable {
            capture: table.map(|table| table.capture),
            jobs,
            last,
            baseline,
            unwritten_gap: table.and_then(|table| table.unwritten_gap.clone()),
            unwritten_changes: table
                .map(|table| table.unwritten_changes.clone())
                .unwrap_or_default(),
            partitions: table.and_then(|table| table.partitions),
        };
        Self::Table(name, (table.is_some() || snapshots.is_some()).then(|| Box::new(stored)))
    }

    fn id_of_jobs(table: TableName) -> Self::Id {
        EntryId::Table(table)
    }
}

#[cfg(test)]
mod tests {
    use highwater_cdc::source::{DatabasePlugin as _, StoredOffset as _};
    use highwater_cdc::task::journal::StoredRecords;
    use highwater_connector::{OwnRecord, Position as _, SourceOffset};
    use serde_json::Value;

    use super::*;
    use crate::offset::{Offset, Partial};

    /// Offsets and state written by version 0.2.0 still load completely. The fixture's state
    /// records match its `in_snapshot` offset.
    #[test]
    fn the_first_stored_form_opens_whole() {
        let fixture: Value =
            serde_json::from_str(include_str!("../../tests/fixtures/stored-form-1.json")).unwrap();
        let [snapshot, transaction, idle] = ["in_snapshot", "in_transaction", "idle"].map(|name| {
            let stored: SourceOffset = serde_json::from_value(fixture[name].clone()).unwrap();
            let offset = Offset::parse(&stored).unwrap().unwrap();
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

        let keys = ["database.hostname", "database.user", "database.names", "topic.prefix"];
        let values = keys.map(|key| (key.to_owned(), "shop".to_owned())).into();
        let config = SqlServer::definition().parse(&values, &[]).unwrap();
        let settings = SqlServer::settings(&config).unwrap();
        let (state, jobs) = State::<SqlServer>::load(&settings.source, records, snapshot.state);
        assert_eq!(Some(state.mark()), snapshot.state);
        assert_eq!(state.header().signals["shop.signals"], 0);
        let keyless = &state.tables()[&TableName::new("dbo", "k")];
        assert_eq!(keyless.capture.instance, 357_576_312);
        assert_eq!(keyless.keyless_read.as_ref().unwrap().until, 1_798_348_426_693_841);
        let reading = snapshot.reading.unwrap();
        let (table, job) = jobs.waiting().next().unwrap();
        assert_eq!((table, job.is_first), (&reading.table, true));
        assert_eq!(reading.frontier, ["x", "2"]);
        assert!(reading.began.0.ends_with(&job.cursor.tag(&reading.order)));
    }
}
