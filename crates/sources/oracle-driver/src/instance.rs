//! Queries about the database, its redo threads and its sessions.

use highwater_oracle::{
    ArchiveDestination, ClientSession, Database, Identity, OpenMode, OpenTransaction, RedoThread,
    Role, Scn, SessionError, SupplementalLogging, ThreadState, TransactionKey, Xid,
};

use crate::cells::Cells;
use crate::containers::ROOT;
use crate::link::Link;
use crate::statement::Statement;

pub(crate) fn database(link: &mut Link) -> Result<Database, SessionError> {
    let version = link.one(Statement::select("VERSION_FULL", "V$INSTANCE"), Cells::text)?;
    let columns = "SYS_CONTEXT('USERENV', 'CON_ID'), DBID, RESETLOGS_CHANGE#, NAME, LOG_MODE, \
                   SUPPLEMENTAL_LOG_DATA_MIN, DATABASE_ROLE, OPEN_MODE";
    link.one(Statement::select(columns, "V$DATABASE"), |row| {
        let container: u32 = row.number()?;
        Ok(Database {
            identity: Identity { dbid: row.number()?, resetlogs: row.scn()? },
            name: row.text()?,
            version: version.clone(),
            is_cdb_root: container == ROOT,
            is_in_pdb: container > ROOT,
            is_archiving: row.is("ARCHIVELOG")?,
            // The value is YES, or IMPLICIT if a higher level is enabled.
            has_supplemental_logging: !row.is("NO")?,
            role: role(row.text()?),
            open_mode: open_mode(row.text()?),
        })
    })
}

fn role(text: String) -> Role {
    match text.as_str() {
        "PRIMARY" => Role::Primary,
        "PHYSICAL STANDBY" => Role::PhysicalStandby,
        _ => Role::Other(text),
    }
}

fn open_mode(text: String) -> OpenMode {
    match text.as_str() {
        "READ WRITE" => OpenMode::ReadWrite,
        "READ ONLY" | "READ ONLY WITH APPLY" => OpenMode::ReadOnly,
        _ => OpenMode::Other(text),
    }
}

/// Returns the database-wide supplemental logging level.
pub(crate) fn logging(link: &mut Link) -> Result<SupplementalLogging, SessionError> {
    let query =
        Statement::select("SUPPLEMENTAL_LOG_DATA_ALL, SUPPLEMENTAL_LOG_DATA_PK", "V$DATABASE");
    link.one(query, logging_level)
}

/// Reads whether all columns are logged, and whether primary keys are.
pub(crate) fn logging_level(row: &mut Cells) -> Result<SupplementalLogging, SessionError> {
    Ok(match (row.is("YES")?, row.is("YES")?) {
        (true, _) => SupplementalLogging::All,
        (_, true) => SupplementalLogging::PrimaryKey,
        _ => SupplementalLogging::None,
    })
}

pub(crate) fn current_scn(link: &mut Link) -> Result<Scn, SessionError> {
    link.one(Statement::select("CURRENT_SCN", "V$DATABASE"), Cells::scn)
}

pub(crate) fn threads(link: &mut Link) -> Result<Vec<ThreadState>, SessionError> {
    link.list_dynamic_view(Statement::select("THREAD#, ENABLED, STATUS", "V$THREAD"), |row| {
        let thread = RedoThread(row.number()?);
        Ok(ThreadState { thread, is_enabled: !row.is("DISABLED")?, is_open: row.is("OPEN")? })
    })
}

pub(crate) fn archive_destinations(
    link: &mut Link,
) -> Result<Vec<ArchiveDestination>, SessionError> {
    let from = "V$ARCHIVE_DEST_STATUS WHERE STATUS <> 'INACTIVE'";
    link.list_dynamic_view(Statement::select("DEST_ID, DEST_NAME, STATUS, TYPE", from), |row| {
        let id = row.number()?;
        let name = row.text()?;
        // `&` does not short-circuit, so both STATUS and TYPE are read.
        Ok(ArchiveDestination { id, name, is_usable: row.is("VALID")? & row.is("LOCAL")? })
    })
}

/// Lists the database's open transactions. A transaction that is just starting has no start SCN
/// yet, so the SCN read before the query is used as a lower bound.
pub(crate) fn open_transactions(link: &mut Link) -> Result<Vec<OpenTransaction>, SessionError> {
    let before = current_scn(link)?;
    link.list_dynamic_view(
        Statement::select("CON_ID, XIDUSN, XIDSLOT, XIDSQN, START_SCN", "GV$TRANSACTION"),
        |row| {
            let container = row.number()?;
            let xid = Xid { usn: row.number()?, slot: row.number()?, sequence: row.number()? };
            let start =
                Some(Scn(row.number_or_zero()?)).filter(|start| *start > Scn(0)).unwrap_or(before);
            Ok(OpenTransaction { key: TransactionKey { container, xid }, start })
        },
    )
}

pub(crate) fn is_alive(link: &mut Link, session: &ClientSession) -> Result<bool, SessionError> {
    let query = Statement::select("SID", "GV$SESSION WHERE SID = :1 AND SERIAL# = :2");
    Ok(!link
        .list_dynamic_view(query.bind(session.number).bind(session.serial), |_| Ok(()))?
        .is_empty())
}
