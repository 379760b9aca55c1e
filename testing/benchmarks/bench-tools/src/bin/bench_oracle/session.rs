//! A database session backed only by a file of redo rows.

use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use highwater_oracle::settings::{DatabaseSettings, QuerySettings, Target};
use highwater_oracle::{
    ArchiveDestination, ClientSession, Database, ErrorClass, Identity, LogPlace, LogQuery,
    MiningStart, OpenMode, OpenTransaction, RedoLog, RedoRow, RedoThread, Role, RowQuery, Scn,
    Session, SessionError, Sessions, TableLayout, TableName, TableObject, ThreadState,
};

use crate::history::OBJECT;
use crate::row_file::{self, Log, LogRows};
use crate::table;

/// Returns the description of the simulated database.
pub(crate) fn about() -> Database {
    Database {
        identity: Identity { dbid: 4_711, resetlogs: Scn(1) },
        name: "BENCH".to_owned(),
        version: "19.22.0.0.0".to_owned(),
        is_cdb_root: false,
        is_in_pdb: false,
        is_archiving: true,
        has_supplemental_logging: true,
        role: Role::Primary,
        open_mode: OpenMode::ReadWrite,
    }
}

/// A session factory that opens the directory given in `cdc.database.url` as `file:FOLDER`.
pub(crate) struct Files;

impl Sessions for Files {
    fn open(
        &self,
        database: &DatabaseSettings,
        _: &QuerySettings,
    ) -> Result<Box<dyn Session>, SessionError> {
        let folder = match &database.target {
            Target::ConnectString(text) => text.strip_prefix("file:"),
            Target::Service { .. } | Target::Sid { .. } => None,
        };
        let folder = folder.ok_or_else(|| told("cdc.database.url is not file:FOLDER"))?;
        Ok(Box::new(FileSession::open(Path::new(folder)).map_err(told)?))
    }
}

/// A session that reads a generated history. All logs are archived except the last, which is empty.
pub(crate) struct FileSession {
    folder: PathBuf,
    logs: Vec<Log>,
    /// Sequence numbers of the logs that LogMiner was started with.
    started: Vec<u64>,
}

impl FileSession {
    /// Opens the history in `folder`.
    pub(crate) fn open(folder: &Path) -> io::Result<Self> {
        let logs = row_file::logs(folder)?;
        Ok(Self { folder: folder.to_owned(), logs, started: Vec::new() })
    }

    /// Reads and discards all rows, and returns their number.
    pub(crate) fn read_all(&mut self) -> Result<u64, SessionError> {
        self.started = self.logs.iter().map(|log| log.sequence).collect();
        let query = RowQuery {
            marks: Vec::new(),
            from: Scn(0),
            until: Scn::MAX,
            objects: vec![OBJECT],
            tables: Vec::new(),
            unnamed_until: Scn(0),
            excluded_users: Vec::new(),
        };
        let mut count = 0;
        self.rows(&query, &mut |row| {
            count += u64::from(!row.row_id.is_empty());
            ControlFlow::Continue(())
        })?;
        Ok(count)
    }

    fn redo_log(&self, log: &Log) -> RedoLog {
        let is_online = log.next == 0;
        RedoLog {
            thread: RedoThread(1),
            sequence: log.sequence,
            first: Scn(log.first),
            next: if is_online { Scn::MAX } else { Scn(log.next) },
            name: format!("{}/log_{}", self.folder.display(), log.sequence),
            place: match is_online {
                true => LogPlace::Online,
                false => LogPlace::Archived { is_purged: false },
            },
            begins_dictionary: false,
            ends_dictionary: false,
        }
    }
}

fn told(error: impl ToString) -> SessionError {
    SessionError { ora: None, class: ErrorClass::Unknown, message: error.to_string() }
}

/// Returns true if the row is past its thread's mark or, without a mark, at or after the query's
/// start SCN.
fn is_wanted(row: &RedoRow, query: &RowQuery) -> bool {
    let Some(address) = row.at.address else { return false };
    match query.marks.first() {
        Some(mark) if mark.is_inclusive => address >= mark.address,
        Some(mark) => address > mark.address,
        None => row.at.scn >= query.from,
    }
}

impl Session for FileSession {
    fn database(&mut self) -> Result<Database, SessionError> {
        Ok(about())
    }

    fn current_scn(&mut self) -> Result<Scn, SessionError> {
        Ok(Scn(self.logs.last().map_or(0, |log| log.first)))
    }

    fn threads(&mut self) -> Result<Vec<ThreadState>, SessionError> {
        Ok(vec![ThreadState { thread: RedoThread(1), is_enabled: true, is_open: true }])
    }

    fn archive_destinations(&mut self) -> Result<Vec<ArchiveDestination>, SessionError> {
        let name = "LOG_ARCHIVE_DEST_1".to_owned();
        Ok(vec![ArchiveDestination { id: 1, name, is_usable: true }])
    }

    fn logs(&mut self, query: &LogQuery) -> Result<Vec<RedoLog>, SessionError> {
        let logs = self.logs.iter().map(|log| self.redo_log(log));
        Ok(logs.filter(|log| log.first <= query.to && log.next > query.from).collect())
    }

    fn start_mining(&mut self, start: &MiningStart) -> Result<(), SessionError> {
        self.started = start.logs.iter().map(|log| log.sequence).collect();
        Ok(())
    }

    /// Scans each log from its first row, as LogMiner does.
    fn rows(
        &mut self,
        query: &RowQuery,
        take: &mut dyn FnMut(RedoRow) -> ControlFlow<()>,
    ) -> Result<(), SessionError> {
        for log in self.logs.iter().filter(|log| self.started.contains(&log.sequence)) {
            let mut rows = LogRows::open(&self.folder, log).map_err(told)?;
            while let Some(row) = rows.next().map_err(told)? {
                if row.at.scn >= query.until {
                    return Ok(());
                }
                if is_wanted(&row, query) && take(row).is_break() {
                    return Ok(());
                }
            }
        }
        Ok(())
    }

    fn end_mining(&mut self) {}

    fn open_transactions(&mut self) -> Result<Vec<OpenTransaction>, SessionError> {
        Ok(Vec::new())
    }

    fn is_alive(&mut self, _: &ClientSession) -> Result<bool, SessionError> {
        Ok(true)
    }

    fn table_objects(&mut self) -> Result<Vec<TableObject>, SessionError> {
        Ok(vec![TableObject { id: OBJECT, table: table::name() }])
    }

    fn layout(&mut self, name: &TableName) -> Result<Option<TableLayout>, SessionError> {
        Ok((*name == table::name()).then(table::layout))
    }

    fn scn_at(&mut self, _: i64) -> Result<Option<Scn>, SessionError> {
        Ok(None)
    }

    fn reconnect(&mut self) -> Result<(), SessionError> {
        Ok(())
    }
}
