//! The handle through which a test advances the database, opens sessions, injects faults and reads
//! the ground truth.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_oracle::{RedoThread, Scn, SessionError, TableName};
use parking_lot::Mutex;

use crate::activity::client::AppliedChange;
use crate::database::Database;
use crate::fault::{Call, FaultPlan, Faults, Moment};
use crate::logminer::capture::SimSession;
use crate::settings::SimulationSettings;
use crate::storage::table::{StoredRow, Table};
use crate::truth::{self, DdlStatement, OpenNow, RowImage, ThreadHistory};

/// A simulated database. Clones share its state.
///
/// The state after n actions depends only on the settings and n, regardless of concurrent reads.
#[derive(Clone)]
pub struct Simulation {
    pub(crate) database: Arc<Mutex<Database>>,
    faults: Arc<Mutex<Faults>>,
}

impl Simulation {
    /// Creates a database that has run no actions.
    pub fn new(settings: SimulationSettings) -> Self {
        let faults = Faults::new(&settings);
        let database = Database::new(settings);
        Self { database: Arc::new(Mutex::new(database)), faults: Arc::new(Mutex::new(faults)) }
    }

    /// Creates a database and runs `actions` actions.
    pub fn at(settings: SimulationSettings, actions: u64) -> Self {
        let simulation = Self::new(settings);
        simulation.run(actions);
        simulation
    }

    /// Makes each session's query of `V$DATABASE.CURRENT_SCN` advance the SCN, as on a real server. The
    /// SCNs of later actions then depend on how the database is read.
    pub fn advance_scn_on_read(&self) {
        self.faults.lock().advances_scn = true;
    }

    /// Returns how often sessions have started LogMiner.
    pub fn mining_starts(&self) -> u64 {
        self.calls(Call::StartMining)
    }

    /// Returns how often sessions have called a method.
    pub fn calls(&self, call: Call) -> u64 {
        self.faults.lock().calls.get(&call).copied().unwrap_or(0)
    }

    /// Runs one action of a client or of the database itself.
    pub fn step(&self) {
        self.database.lock().step();
    }

    /// Runs `actions` actions.
    pub fn run(&self, actions: u64) {
        let mut database = self.database.lock();
        (0..actions).for_each(|_| database.step());
    }

    /// Runs actions until their total reaches `actions`.
    pub fn run_to(&self, actions: u64) {
        let mut database = self.database.lock();
        while database.actions < actions {
            database.step();
        }
    }

    /// Runs actions until every thread has switched its log `switches` times.
    pub(crate) fn run_until_switched(&self, switches: u64) {
        let mut database = self.database.lock();
        let wanted: Vec<_> =
            database.threads.iter().map(|redo| redo.current().sequence + switches).collect();
        let is_due = |database: &Database| {
            let threads = database.threads.iter().zip(&wanted);
            threads.into_iter().any(|(redo, wanted)| redo.current().sequence < *wanted)
        };
        let generation = database.generation;
        while is_due(&database) && database.generation == generation {
            database.step();
        }
    }

    /// Returns the number of actions run so far.
    pub fn actions(&self) -> u64 {
        self.database.lock().actions
    }

    /// Opens a session.
    pub fn session(&self) -> SimSession {
        SimSession::new(self.clone(), Arc::clone(&self.database), Arc::clone(&self.faults))
    }

    /// Returns `CURRENT_SCN` without using a session.
    pub fn scn(&self) -> Scn {
        self.database.lock().clock.scn()
    }

    /// Returns the SCN of the newest commit in [`history`](Self::history).
    pub fn last_commit(&self) -> Option<Scn> {
        let database = self.database.lock();
        let newest = database.books.iter().filter_map(|book| database.captured(book).next_back());
        newest.map(|entry| entry.commit.scn).max()
    }

    /// Returns true if a commit has the current SCN. No mining step reads that SCN, because it may
    /// still receive redo. A real database advances the SCN when it is queried.
    pub fn has_commit_now(&self) -> bool {
        self.last_commit() == Some(self.scn())
    }

    /// Disables all random faults and read disturbances.
    pub fn calm(&self) {
        self.faults.lock().calm();
    }

    /// Returns true if no transient condition blocks mining: no pluggable database is closed, and
    /// the newest logs are listed.
    pub fn is_readable(&self) -> bool {
        let database = self.database.lock();
        let is_listed = |redo: &crate::logs::redo::RedoLogs| redo.hidden_until <= database.actions;
        database.check_pdbs().is_ok() && database.threads.iter().all(is_listed)
    }

    /// Makes the next call of this kind fail, in any session.
    pub fn fail_next(&self, call: Call, moment: Moment, error: SessionError) {
        self.faults.lock().plan(call, moment, error);
    }

    /// Sets the plan of random faults. `None` removes it.
    pub fn plan_faults(&self, plan: Option<FaultPlan>) {
        self.faults.lock().seed(plan);
    }

    /// Switches a thread's log, like `ALTER SYSTEM SWITCH LOGFILE`. This is not a workload action,
    /// so the redo then differs from other runs of the same seed.
    pub fn switch_log(&self, thread: RedoThread) {
        self.database.lock().switch(thread);
    }

    /// Deletes a thread's archived logs below a sequence, and marks them as deleted in the catalog.
    pub fn purge_logs(&self, thread: RedoThread, below: u64) {
        self.database.lock().archive.purge(thread, below);
    }

    /// Deletes an archived log's files without updating the catalog.
    pub fn remove_files(&self, thread: RedoThread, sequence: u64) {
        self.database.lock().archive.remove_files(thread, sequence);
    }

    /// Returns each thread's commits to captured tables in redo order, omitting the excluded user.
    pub fn history(&self) -> Vec<ThreadHistory> {
        let database = self.database.lock();
        let of_thread =
            |(redo, book): (&crate::logs::redo::RedoLogs, &Vec<truth::CommitRecord>)| {
                ThreadHistory {
                    thread: redo.thread,
                    transactions: database
                        .captured(book)
                        .map(truth::CommitRecord::committed)
                        .collect(),
                }
            };
        database.threads.iter().zip(&database.books).map(of_thread).collect()
    }

    /// Returns the DDL on captured tables in execution order, including statements that remove rows
    /// without row redo.
    pub fn definitions(&self) -> Vec<DdlStatement> {
        self.database.lock().definitions.clone()
    }

    /// Returns the committed rows of each captured table in key order, omitting the excluded
    /// user's.
    pub fn tables_now(&self) -> BTreeMap<TableName, Vec<RowImage>> {
        let database = self.database.lock();
        let captured =
            database.tables.iter().enumerate().filter(|(_, it)| it.is_captured && !it.is_dropped);
        captured
            .map(|(number, table)| {
                (table.layout.name.clone(), database.committed_rows(number, table))
            })
            .collect()
    }

    /// Returns the initial rows of each captured table, omitting the excluded user's.
    pub fn tables_first(&self) -> BTreeMap<TableName, Vec<RowImage>> {
        Self::new(self.database.lock().settings.clone()).tables_now()
    }

    /// Returns the open transactions, including the excluded user's.
    pub fn open_now(&self) -> Vec<OpenNow> {
        let database = self.database.lock();
        let clients = database.clients.iter();
        let is_captured = |done: &&AppliedChange| {
            database.tables.get(done.change.table).is_some_and(|table| table.is_captured)
        };
        let open = clients.filter_map(|client| {
            let open = client.transaction.as_ref()?;
            Some(OpenNow {
                key: open.key(),
                thread: client.thread,
                start: open.start,
                user: client.user.clone(),
                changes: open.done.iter().filter(is_captured).count(),
            })
        });
        open.collect()
    }
}

impl Database {
    /// Returns the commits in `book` that changed captured tables, omitting the excluded user's.
    fn captured<'a>(
        &'a self,
        book: &'a [truth::CommitRecord],
    ) -> impl DoubleEndedIterator<Item = &'a truth::CommitRecord> {
        let excluded = Some(&self.settings.excluded_user);
        book.iter()
            .filter(move |entry| !entry.changes.is_empty() && entry.user.as_ref() != excluded)
    }

    /// Returns a table's committed rows in key order.
    fn committed_rows(&self, number: usize, table: &Table) -> Vec<RowImage> {
        let rows = self.without_open_work(number, table);
        let mut rows: Vec<&StoredRow> = rows.values().filter(|row| !row.is_excluded).collect();
        rows.sort_by_key(|row| table.key_number(&row.image));
        rows.into_iter().map(|row| truth::image(&table.layout, &row.image, |_| true)).collect()
    }
}
