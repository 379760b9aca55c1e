//! The engine's `Session` trait, implemented with the driver.

use std::ops::ControlFlow;

use highwater_oracle::{
    ArchiveDestination, ClientSession, ColumnDefaults, Database, Dictionary, LogQuery, MiningStart,
    OpenTransaction, RedoLog, RedoRow, RowQuery, Scn, Session, SessionError, TableLayout,
    TableName, TableObject, TableRead, TableRow, TableStorage, ThreadState,
};

use crate::clock::{self, Clock};
use crate::containers::Containers;
use crate::dictionary::{self, TableViews};
use crate::fetch_size::FetchSize;
use crate::link::{Link, Login};
use crate::statement::{Statement, quoted};
use crate::table::TableReaders;
use crate::{contents, instance, logminer, logs};

/// A session with one connection for LogMiner and the views, and further ones for reading tables.
pub(crate) struct DriverSession {
    login: Login,
    link: Link,
    /// The RESETLOGS SCN of the connected incarnation.
    resetlogs: Scn,
    /// The database's clock, as read when LogMiner was last started. It is read at each start
    /// because its UTC offset can change.
    clock: Clock,
    /// The containers at the last dictionary query.
    containers: Containers,
    fetch: FetchSize,
    /// The logs of the LogMiner session. Empty if the next step needs a new session.
    mined_logs: Vec<RedoLog>,
    tables: TableReaders,
}

impl DriverSession {
    pub(crate) fn open(login: Login) -> Result<Self, SessionError> {
        let mut link = Link::open(&login)?;
        let resetlogs = instance::database(&mut link)?.identity.resetlogs;
        let clock = Clock::read(&mut link)?;
        let containers = Containers::read(&mut link)?;
        containers.check_named(&login.database.pdbs)?;
        Ok(Self {
            tables: TableReaders::new(login.clone(), containers.has_root),
            login,
            link,
            resetlogs,
            clock,
            containers,
            fetch: FetchSize::default(),
            mined_logs: Vec::new(),
        })
    }

    /// Rereads the containers and checks that all captured ones are open.
    fn check_containers(&mut self) -> Result<(), SessionError> {
        self.containers = Containers::read(&mut self.link)?;
        self.containers.check_open(&self.login.database.pdbs)
    }
}

impl Session for DriverSession {
    fn database(&mut self) -> Result<Database, SessionError> {
        instance::database(&mut self.link)
    }

    fn current_scn(&mut self) -> Result<Scn, SessionError> {
        instance::current_scn(&mut self.link)
    }

    fn threads(&mut self) -> Result<Vec<ThreadState>, SessionError> {
        instance::threads(&mut self.link)
    }

    fn archive_destinations(&mut self) -> Result<Vec<ArchiveDestination>, SessionError> {
        instance::archive_destinations(&mut self.link)
    }

    fn logs(&mut self, query: &LogQuery) -> Result<Vec<RedoLog>, SessionError> {
        logs::logs(&mut self.link, query, self.resetlogs)
    }

    fn start_mining(&mut self, start: &MiningStart) -> Result<(), SessionError> {
        self.clock = Clock::read(&mut self.link)?;
        // DDL tracking changes the session's dictionary, and without a list the server chooses the logs.
        let is_reusable = start.dictionary == Dictionary::Online && !start.logs.is_empty();
        // Compare whole logs, because an online log keeps its name when it is overwritten. The list
        // stays empty if a call below fails.
        if std::mem::take(&mut self.mined_logs) != start.logs || !is_reusable {
            logminer::set_logs(&mut self.link, &start.logs)?;
        }
        logminer::start(&mut self.link, start)?;
        if is_reusable {
            self.mined_logs.clone_from(&start.logs);
        }
        Ok(())
    }

    fn rows(
        &mut self,
        query: &RowQuery,
        take: &mut dyn FnMut(RedoRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        let Self { login: Login { queries, .. }, link, clock, fetch, mined_logs, .. } = self;
        let rows = fetch.rows(link.release, queries.fetch_size);
        link.stream(contents::query(query, queries.in_list_max), rows, &mut |cells| {
            let row = contents::row(cells, *clock)?;
            fetch.record_row(cells.bytes);
            Ok(take(row))
        })
        .inspect_err(|_| mined_logs.clear())
    }

    fn end_mining(&mut self) {
        self.mined_logs.clear();
        // Ignore errors: closing the connection also ends LogMiner.
        let _ = logminer::end(&mut self.link);
    }

    fn open_transactions(&mut self) -> Result<Vec<OpenTransaction>, SessionError> {
        instance::open_transactions(&mut self.link)
    }

    fn is_alive(&mut self, session: &ClientSession) -> Result<bool, SessionError> {
        instance::is_alive(&mut self.link, session)
    }

    fn table_objects(&mut self) -> Result<Vec<TableObject>, SessionError> {
        self.check_containers()?;
        // Check again afterwards: a container that closed in between would look empty.
        let objects = dictionary::table_objects(&mut self.link, &self.containers)?;
        self.check_containers()?;
        Ok(objects)
    }

    fn layout(&mut self, table: &TableName) -> Result<Option<TableLayout>, SessionError> {
        self.check_containers()?;
        let Some(container) = self.containers.id_of(table.pdb.as_deref()) else { return Ok(None) };
        let layout = TableViews { link: &mut self.link, container, table }.layout(self.clock)?;
        self.check_containers()?;
        Ok(layout)
    }

    fn storage(&mut self, table: &TableName) -> Result<Option<TableStorage>, SessionError> {
        let Some(container) = self.containers.id_of(table.pdb.as_deref()) else { return Ok(None) };

        let mut storage = self.tables.first()?.encodings(table)?;
        storage.positions =
            TableViews { link: &mut self.link, container, table }.stored_positions()?;
        Ok(Some(storage))
    }

    fn column_defaults(
        &mut self,
        table: &TableName,
    ) -> Result<Option<ColumnDefaults>, SessionError> {
        let Some(container) = self.containers.id_of(table.pdb.as_deref()) else { return Ok(None) };
        let defaults = TableViews { link: &mut self.link, container, table }.defaults()?;
        // A container that has closed would seem to have no defaults.
        self.check_containers()?;
        Ok(defaults)
    }

    fn child_tables(&mut self, table: &TableName) -> Result<Vec<TableName>, SessionError> {
        let Some(container) = self.containers.id_of(table.pdb.as_deref()) else {
            return Ok(Vec::new());
        };
        let children = TableViews { link: &mut self.link, container, table }.children()?;
        self.check_containers()?;
        Ok(children)
    }

    fn virtual_columns(&mut self, table: &TableName) -> Result<Vec<String>, SessionError> {
        let Some(container) = self.containers.id_of(table.pdb.as_deref()) else {
            return Ok(Vec::new());
        };
        TableViews { link: &mut self.link, container, table }.virtual_columns()
    }

    fn hazards(
        &mut self,
        tables: &std::collections::BTreeSet<TableName>,
    ) -> Result<Vec<highwater_connector::Finding>, SessionError> {
        crate::doctor::hazards(&mut self.link, &self.containers, tables)
    }

    fn data_objects(&mut self) -> Result<Vec<(highwater_oracle::ObjectId, u64)>, SessionError> {
        dictionary::data_objects(&mut self.link)
    }

    fn invisible_columns(&mut self, table: &TableName) -> Result<Vec<String>, SessionError> {
        let Some(container) = self.containers.id_of(table.pdb.as_deref()) else {
            return Ok(Vec::new());
        };
        let columns = TableViews { link: &mut self.link, container, table }.columns()?;
        Ok(columns.into_iter().filter(|(_, at)| at.is_none()).map(|(it, _)| it.name).collect())
    }

    fn scn_at(&mut self, time_us: i64) -> Result<Option<Scn>, SessionError> {
        clock::scn_at(&mut self.link, time_us)
    }

    fn table_rows(
        &mut self,
        read: &TableRead<'_>,
        take: &mut dyn FnMut(TableRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        self.tables.read(read, take)
    }

    fn end_snapshot(&mut self) {
        self.tables.close();
    }

    fn execute(&mut self, sql: &str) -> Result<(), SessionError> {
        if let Some(pdb) = self.login.database.pdbs.first().filter(|_| self.containers.has_root) {
            let pdb = quoted(&pdb.to_uppercase());
            self.link.execute(Statement::new(format!("ALTER SESSION SET CONTAINER = {pdb}")))?;
        }
        let word = sql.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
        // Only a PL/SQL block may end with a semicolon.
        let is_block = matches!(&*word, "BEGIN" | "DECLARE");
        let statement =
            Statement::new(if is_block { sql } else { sql.trim().trim_end_matches(';') });
        if matches!(&*word, "SELECT" | "WITH") {
            return self.link.stream(statement, 1, &mut |_| Ok(ControlFlow::Break(())));
        }
        self.link.execute(statement)?;
        self.link.execute(Statement::new("COMMIT"))
    }

    fn build_dictionary(&mut self) -> Result<(), SessionError> {
        logminer::build_dictionary(&mut self.link)
    }

    fn utc_offset_s(&mut self) -> Result<i64, SessionError> {
        Ok(self.clock.offset_s)
    }

    fn reconnect(&mut self) -> Result<(), SessionError> {
        self.link.abandon();
        self.tables.close();
        *self = Self { fetch: self.fetch, ..Self::open(self.login.clone())? };
        Ok(())
    }
}
