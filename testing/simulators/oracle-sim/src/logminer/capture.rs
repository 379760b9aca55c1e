//! The capture engine's session, answered by the simulated database.

use std::collections::BTreeSet;
use std::ops::ControlFlow;
use std::sync::Arc;

use highwater_oracle::{
    ArchiveDestination, ClientSession, ColumnDefaults, Database as About, LogQuery, MiningStart,
    ObjectId, OpenMode, OpenTransaction, RedoLog, RedoRow, Role, RowQuery, Scn, Session,
    SessionError, TableLayout, TableName, TableObject, TableRead, TableRow, ThreadState,
};
use parking_lot::Mutex;

use crate::database::{self, Database};
use crate::fault::{Call, Disturbance, Faults, Moment, ora};
use crate::logminer::query::RowFilter;
use crate::logminer::reader::{AddedLog, Mining, Reader, missing};
use crate::simulation::Simulation;
use crate::storage::flashback::{self, PastRow};
use crate::storage::table::Layout;

/// A session with the simulated database. Several may be open at once.
pub struct SimSession {
    simulation: Simulation,
    database: Arc<Mutex<Database>>,
    faults: Arc<Mutex<Faults>>,
    mining: Option<Mining>,
    /// The instance generation at which the session connected.
    generation: u64,
}

impl SimSession {
    pub(crate) fn new(
        simulation: Simulation,
        database: Arc<Mutex<Database>>,
        faults: Arc<Mutex<Faults>>,
    ) -> Self {
        let generation = database.lock().generation;
        Self { simulation, database, faults, mining: None, generation }
    }

    /// Passes the rows of `V$LOGMNR_CONTENTS` that match `query` to `take`, or all rows without a
    /// query.
    ///
    /// # Errors
    /// See [`Session::rows`].
    pub fn contents(
        &mut self,
        query: Option<&RowQuery>,
        take: &mut dyn FnMut(RedoRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        let fault = self.faults.lock().next(Call::Rows);
        let Some(mining) = &self.mining else {
            return Err(ora(
                1306,
                "LogMiner must be started before a SELECT from V$LOGMNR_CONTENTS",
            ));
        };
        let mut reader = Reader::new(mining, query.map(RowFilter::new));
        let online_logs = self.database.lock().settings.online_logs;
        let mut disturbance = self.faults.lock().disturbance(online_logs);
        let mut given = 0;
        loop {
            if let Some((moment, error)) = &fault
                && is_due(*moment, given)
            {
                return Err(error.clone());
            }
            self.pause(&mut disturbance, given);
            let Some(row) = self.next_row(&mut reader)? else { break };
            given += 1;
            if take(row).is_break() {
                return Ok(());
            }
        }
        fault.map_or(Ok(()), |(_, error)| Err(error))
    }

    /// Returns a table's rows as of an SCN, in unspecified order.
    ///
    /// # Errors
    /// ORA-00942 if the table does not exist, or ORA-01466 if it has had a DDL since.
    pub fn rows_as_of(&self, table: &TableName, scn: Scn) -> Result<Vec<PastRow>, SessionError> {
        self.call(Call::TableRows, |database| database.rows_as_of(table, scn))
    }

    fn stored_layout(&self, table: &TableName) -> Result<Option<Arc<Layout>>, SessionError> {
        self.call(Call::Layout, |database| {
            let mut tables = database.tables.iter().filter(|it| !it.is_dropped);
            Ok(tables.find(|it| it.layout.name == *table).map(|it| Arc::clone(&it.layout)))
        })
    }

    /// Runs a non-streaming call, unless a fault is due or the session is broken.
    fn call<T>(
        &self,
        call: Call,
        answer: impl FnOnce(&Database) -> Result<T, SessionError>,
    ) -> Result<T, SessionError> {
        if let Some((_, error)) = self.faults.lock().next(call) {
            return Err(error);
        }
        let database = self.database.lock();
        self.check(&database)?;
        answer(&database)
    }

    /// Fails if the instance has restarted since the session connected.
    fn check(&self, database: &Database) -> Result<(), SessionError> {
        match self.generation == database.generation {
            true => Ok(()),
            false => Err(ora(3113, "end-of-file on communication channel")),
        }
    }

    /// Runs the planned disturbance between two rows, once it is due.
    fn pause(&self, disturbance: &mut Option<Disturbance>, given: u64) {
        if let Some(due) = disturbance.take_if(|due| due.after <= given) {
            // Hold the lock, so that the database cannot advance after `calm` has returned.
            let faults = self.faults.lock();
            if faults.disturbs() {
                self.simulation.run_until_switched(due.switches);
            }
        }
    }

    /// Returns the next row. Fails if the session or a required log is gone.
    fn next_row(&self, reader: &mut Reader) -> Result<Option<RedoRow>, SessionError> {
        let database = self.database.lock();
        self.check(&database)?;
        database.check_pdbs()?;
        reader.next(&database)
    }
}

impl Session for SimSession {
    fn database(&mut self) -> Result<About, SessionError> {
        self.call(Call::Database, |database| Ok(database.about()))
    }

    fn current_scn(&mut self) -> Result<Scn, SessionError> {
        if self.faults.lock().advances_scn {
            self.database.lock().clock.advance();
        }
        self.call(Call::CurrentScn, |database| Ok(database.clock.scn()))
    }

    fn threads(&mut self) -> Result<Vec<ThreadState>, SessionError> {
        self.call(Call::Threads, |database| {
            let state = |thread| ThreadState { thread, is_enabled: true, is_open: true };
            Ok(database.threads.iter().map(|redo| state(redo.thread)).collect())
        })
    }

    fn archive_destinations(&mut self) -> Result<Vec<ArchiveDestination>, SessionError> {
        let destination =
            |id| ArchiveDestination { id, name: format!("LOG_ARCHIVE_DEST_{id}"), is_usable: true };
        self.call(Call::ArchiveDestinations, |_| {
            Ok(database::destinations().map(destination).collect())
        })
    }

    fn logs(&mut self, query: &LogQuery) -> Result<Vec<RedoLog>, SessionError> {
        self.call(Call::Logs, |database| Ok(database.logs(query)))
    }

    fn start_mining(&mut self, start: &MiningStart) -> Result<(), SessionError> {
        self.mining = None;
        self.mining = Some(self.call(Call::StartMining, |database| database.start_mining(start))?);
        Ok(())
    }

    fn rows(
        &mut self,
        query: &RowQuery,
        take: &mut dyn FnMut(RedoRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        self.contents(Some(query), take)
    }

    fn end_mining(&mut self) {
        self.mining = None;
    }

    fn open_transactions(&mut self) -> Result<Vec<OpenTransaction>, SessionError> {
        self.call(Call::OpenTransactions, |database| {
            let open = database.clients.iter().filter_map(|client| client.transaction.as_ref());
            Ok(open.map(|open| OpenTransaction { key: open.key(), start: open.start }).collect())
        })
    }

    fn is_alive(&mut self, session: &ClientSession) -> Result<bool, SessionError> {
        self.call(Call::IsAlive, |database| {
            let is_it =
                |own: &ClientSession| own.number == session.number && own.serial == session.serial;
            Ok(database.clients.iter().any(|client| is_it(&client.session)))
        })
    }

    fn table_objects(&mut self) -> Result<Vec<TableObject>, SessionError> {
        self.call(Call::TableObjects, |database| Ok(database.table_objects()))
    }

    fn data_objects(&mut self) -> Result<Vec<(ObjectId, u64)>, SessionError> {
        let database = self.database.lock();
        let tables = database.tables.iter().filter(|table| !table.is_dropped);
        let renewed = tables.filter_map(|table| {
            Some((ObjectId { container: table.container, number: table.own }, table.segment?))
        });
        Ok(renewed.collect())
    }

    fn layout(&mut self, table: &TableName) -> Result<Option<TableLayout>, SessionError> {
        self.call(Call::Layout, |database| {
            let mut tables = database.tables.iter().filter(|it| !it.is_dropped);
            Ok(tables
                .find(|it| it.layout.name == *table)
                .map(|it| it.dictionary(database.settings.has_primary_keys)))
        })
    }

    fn storage(
        &mut self,
        table: &TableName,
    ) -> Result<Option<highwater_oracle::TableStorage>, SessionError> {
        let Some(layout) = self.stored_layout(table)? else { return Ok(None) };

        let storage = highwater_oracle::TableStorage {
            positions: layout.stored_names(),
            charset: "AL32UTF8".to_owned(),
            national_charset: "AL16UTF16".to_owned(),
            time_zone: "+00:00".to_owned(),
        };
        Ok(Some(storage))
    }

    fn column_defaults(
        &mut self,
        table: &TableName,
    ) -> Result<Option<ColumnDefaults>, SessionError> {
        let Some(layout) = self.stored_layout(table)? else { return Ok(None) };
        let positions = layout.stored_names();
        let guard = layout.guard_position().and_then(|at| positions.get(&(at as u32)));

        let mut defaults = ColumnDefaults {
            columns: layout.columns.iter().map(|column| column.name.clone()).collect(),
            defaulted: layout.names(|column| column.has_default),
            ..Default::default()
        };
        defaults.set_guards(&Vec::from_iter(guard.cloned()), &positions);
        Ok(Some(defaults))
    }

    fn child_tables(&mut self, table: &TableName) -> Result<Vec<TableName>, SessionError> {
        self.faults.lock().count(Call::ChildTables);
        let catalog = self.simulation.catalog().into_iter();
        Ok(catalog
            .filter(|it| it.parent.as_ref() == Some(table))
            .map(|it| it.layout.name)
            .collect())
    }

    fn scn_at(&mut self, time_us: i64) -> Result<Option<Scn>, SessionError> {
        self.call(Call::ScnAt, |database| Ok(database.clock.scn_at(time_us)))
    }

    fn table_rows(
        &mut self,
        read: &TableRead<'_>,
        take: &mut dyn FnMut(TableRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        let rows = flashback::select(self.rows_as_of(read.table, read.as_of)?, read)?;
        let _ = rows.into_iter().try_for_each(take);
        Ok(())
    }

    fn build_dictionary(&mut self) -> Result<(), SessionError> {
        self.call(Call::BuildDictionary, |_| Ok(()))?;
        self.database.lock().build_dictionary();
        Ok(())
    }

    fn reconnect(&mut self) -> Result<(), SessionError> {
        self.mining = None;
        self.generation = self.database.lock().generation;
        self.call(Call::Reconnect, |_| Ok(()))
    }
}

const fn is_due(moment: Moment, given: u64) -> bool {
    match moment {
        Moment::Before => true,
        Moment::AfterRows(rows) => given >= rows,
        Moment::AtEnd => false,
    }
}

impl Database {
    fn about(&self) -> About {
        About {
            identity: self.identity,
            name: "SIM".to_owned(),
            version: "19.22.0.0.0".to_owned(),
            is_cdb_root: self.settings.pdb_count() > 0 && !self.settings.is_in_pdb,
            is_in_pdb: self.settings.is_in_pdb,
            is_archiving: true,
            has_supplemental_logging: true,
            role: Role::Primary,
            open_mode: OpenMode::ReadWrite,
        }
    }

    fn start_mining(&self, start: &MiningStart) -> Result<Mining, SessionError> {
        if self.settings.is_in_pdb && !start.logs.is_empty() {
            return Err(ora(65_040, "operation not allowed from within a pluggable database"));
        }
        self.check_pdbs()?;
        let logs = match start.logs.is_empty() {
            true => self.find_logs(start.start, start.end)?,
            false => start.logs.clone(),
        };
        let added = logs.iter().map(|log| self.add_log(log)).collect::<Result<Vec<_>, _>>()?;
        let knowledge = self.knowledge(start, &added)?;
        covers(&logs, &added, start)?;
        Ok(Mining { logs: added, start: start.start, end: start.end, knowledge })
    }

    /// Chooses the logs for range mode, from all destinations.
    fn find_logs(&self, start: Scn, end: Scn) -> Result<Vec<RedoLog>, SessionError> {
        let query = |destination| LogQuery { from: start, to: end, destination, with_online: true };
        let listed =
            database::destinations().flat_map(|destination| self.logs(&query(destination)));
        let mut logs: Vec<_> = listed.filter(|log| self.add_log(log).is_ok()).collect();
        logs.sort_by_key(|log| (log.thread, log.sequence));
        logs.dedup_by_key(|log| (log.thread, log.sequence));
        let is_begun = |thread| logs.iter().any(|log| log.thread == thread && log.first <= start);
        match self.threads.iter().all(|redo| is_begun(redo.thread)) {
            true => Ok(logs),
            false => Err(missing(&format!("nothing holds {start}"))),
        }
    }

    fn table_objects(&self) -> Vec<TableObject> {
        let tables = self.tables.iter().filter(|table| !table.is_dropped);
        let objects = tables.flat_map(|table| {
            let own = [table.own];
            let numbers: BTreeSet<_> = table.objects.iter().copied().chain(own).collect();
            numbers.into_iter().map(|number| TableObject {
                id: ObjectId { container: table.container, number },
                table: table.layout.name.clone(),
            })
        });
        objects.collect()
    }
}

/// Checks that the added logs cover the range, without a gap in any thread.
fn covers(logs: &[RedoLog], added: &[AddedLog], start: &MiningStart) -> Result<(), SessionError> {
    let begins = logs.iter().any(|log| log.first <= start.start);
    let ends = start.end == Scn::MAX || logs.iter().any(|log| log.next >= start.end);
    if !begins || !ends {
        return Err(missing(&format!("no added log holds {} to {}", start.start, start.end)));
    }
    let mut held: Vec<_> = added.iter().map(|log| (log.thread, log.sequence)).collect();
    held.sort_unstable();
    held.dedup();
    let gap = held.windows(2).find(|pair| pair[0].0 == pair[1].0 && pair[0].1 + 1 != pair[1].1);
    match gap {
        Some(pair) => Err(missing(&format!("thread {} after sequence {}", pair[0].0, pair[0].1))),
        None => Ok(()),
    }
}
