//! The server's settings and the state of its binary log.

use std::collections::HashMap;

use highwater_database::Engine;
use highwater_database::mysql::{ClientError, Connection, Flavor, Row};

use crate::error::{Result, connection};
use crate::offset::resume::{ModeHistory, ServerLog, ServerRun};
use crate::offset::{Gtids, Location};

const VARIABLES: &str = "SHOW GLOBAL VARIABLES WHERE Variable_name LIKE 'binlog%' OR Variable_name IN ('aurora_version', \
    'basedir', 'expire_logs_days', 'gtid_mode', 'innodb_native_foreign_keys', 'log_bin', 'log_replica_updates', \
    'log_slave_updates', 'lower_case_table_names', 'server_id', 'sync_binlog', 'version')";

/// Global variables by name.
#[derive(Clone, Debug, Default)]
pub(crate) struct Variables(pub(crate) HashMap<String, String>);

impl Variables {
    pub(crate) async fn read(session: &mut Connection) -> Result<Self> {
        let pair = |row: &Row| (row.text(0).to_owned(), row.text(1).to_owned());
        Ok(Self(session.query(VARIABLES).await?.iter().map(pair).collect()))
    }

    /// Returns a server variable's value, or an empty string if the server does not have it.
    pub(crate) fn get(&self, name: &str) -> &str {
        self.0.get(name).map_or("", String::as_str)
    }

    pub(crate) fn folds_case(&self) -> bool {
        !matches!(self.get("lower_case_table_names"), "" | "0")
    }
}

/// Returns the binary log status row: the file, the offset, and the databases that are logged and
/// that are ignored.
pub(crate) async fn log_status(session: &mut Connection) -> Result<Row, ClientError> {
    // MySQL 8.4 renamed the statement.
    match session.row("SHOW MASTER STATUS").await {
        Err(ClientError::Server(1064, _)) => session.row("SHOW BINARY LOG STATUS").await,
        status => status,
    }
}

pub(crate) async fn log_end(session: &mut Connection) -> Result<Location> {
    log_status(session)
        .await
        .map(|row| Location::new(row.text(0), row.number(1)))
        .map_err(Into::into)
}

fn gtids(text: &str) -> Result<Gtids> {
    text.parse().map_err(|why| connection(format!("the server's answer {why}")))
}

pub(crate) async fn server_log(session: &mut Connection) -> Result<ServerLog> {
    let sql = match session.flavor {
        Flavor::MySql => "SELECT @@gtid_mode, @@GLOBAL.gtid_executed, @@GLOBAL.gtid_executed",
        Flavor::MariaDb => "SELECT 'ON', @@gtid_binlog_pos, @@gtid_binlog_state",
    };
    // The fields say whether GTIDs are on, the current position, and the server's whole history.
    let state = session.row(sql).await?;
    let files = session.query("SHOW BINARY LOGS").await?;
    let mut files: Vec<_> =
        files.iter().map(|row| Location::new(row.text(0), row.number(1))).collect();
    // The size of the open file can lag, and that of an encrypted one includes a header.
    let end = log_end(session).await?;
    files.retain(|file| file.at(0) < end.at(0));
    files.push(end);

    // These are read after the list of files, so that they cover every purge that it shows.
    let (purged, mode) = match session.flavor {
        Flavor::MySql => (purged_gtids(session).await?, Some(mode_history(session).await?)),
        Flavor::MariaDb => (Gtids::default(), None),
    };
    let mut before_oldest = None;
    // Offset 4 is that of a file's first event.
    if let (Flavor::MariaDb, Some(oldest)) = (session.flavor, files.first()) {
        let file = Engine::MySql.literal(&oldest.file);
        let rows = session.optional(&format!("SELECT BINLOG_GTID_POS({file}, 4)")).await?;
        before_oldest = rows.and_then(|mut rows| rows.pop()?.0.pop()??.parse().ok());
    }

    Ok(ServerLog {
        server: session.server.clone(),
        files,
        gtids: (state.text(0) == "ON").then_some(gtids(state.text(1))?),
        history: gtids(state.text(2))?,
        purged,
        before_oldest,
        mode,
    })
}

/// Returns the server's start time and the number of `RESET` statements since then, or `None` if the
/// server does not report them.
pub(crate) async fn current_run(session: &mut Connection) -> Result<Option<ServerRun>> {
    // The clock is read first, so that the start is never estimated too late.
    let now = session.optional("SELECT UNIX_TIMESTAMP()").await?.and_then(|mut rows| rows.pop());
    let sql = "SHOW GLOBAL STATUS WHERE Variable_name IN ('Uptime', 'Com_reset')";
    let status = session.optional(sql).await?.unwrap_or_default();
    let named = |name: &str| status.iter().find(|row| row.text(0).eq_ignore_ascii_case(name));
    Ok(now.zip(named("Uptime").zip(named("Com_reset"))).map(|(now, (uptime, resets))| ServerRun {
        started: now.number::<i64>(0) - uptime.number::<i64>(1),
        resets: resets.number(1),
    }))
}

/// Returns MySQL's `gtid_purged`.
pub(crate) async fn purged_gtids(session: &mut Connection) -> Result<Gtids> {
    gtids(session.row("SELECT @@gtid_purged").await?.text(0))
}

/// Returns true if MariaDB leaves sequence numbers out in normal operation, as it does with a
/// replication filter or in a Galera cluster.
pub(crate) async fn skips_numbers(session: &mut Connection) -> Result<bool> {
    let sql = "SHOW GLOBAL VARIABLES WHERE Value NOT IN ('', 'OFF') AND (Variable_name = 'wsrep_on' \
               OR Variable_name LIKE 'replicate%db' OR Variable_name LIKE 'replicate%table')";
    Ok(session.optional(sql).await?.is_some_and(|rows| !rows.is_empty()))
}

/// Queries the server's uptime and the time at which `gtid_mode` was last set. Every user may read
/// `performance_schema.variables_info`, but not every server has it.
async fn mode_history(session: &mut Connection) -> Result<ModeHistory> {
    let uptime: i64 = session.row("SHOW GLOBAL STATUS LIKE 'Uptime'").await?.number(1);
    let sql = "SELECT UNIX_TIMESTAMP(), IF(VARIABLE_SOURCE = 'DYNAMIC', FLOOR(UNIX_TIMESTAMP(SET_TIME)), 0) \
               FROM performance_schema.variables_info WHERE VARIABLE_NAME = 'gtid_mode'";
    let row = session.optional(sql).await?.and_then(|mut rows| rows.pop());
    Ok(match row.map(|row| (row.number::<i64>(0), row.number::<i64>(1))) {
        Some((now, 0)) => ModeHistory::SinceStart(now - uptime),
        Some((_, set)) => ModeHistory::SetAt(set),
        None => ModeHistory::Unknown,
    })
}

/// Returns the binlog position up to which commits are visible to this MariaDB session. Inside a
/// consistent snapshot, this is the snapshot's position.
pub(crate) async fn snapshot_location(session: &mut Connection) -> Result<Location> {
    let rows = session.query("SHOW STATUS LIKE 'Binlog\\_snapshot\\_%'").await?;
    let named = |ending: &str| {
        rows.iter().find(|row| row.text(0).ends_with(ending)).cloned().unwrap_or_default()
    };
    Ok(Location::new(named("file").text(1), named("position").number(1)))
}

/// Returns true if queries see every transaction up to `location`.
///
/// The server logs a transaction before it becomes visible. The transaction can stay invisible
/// while it waits for a replica.
///
/// `seen` is the GTID set of the transactions up to `location`. `later` is the number of
/// transactions that have been read after `location`.
pub(crate) async fn is_visible(
    session: &mut Connection,
    location: &Location,
    seen: &Gtids,
    later: u64,
) -> Result<bool> {
    if session.flavor == Flavor::MariaDb {
        return Ok(snapshot_location(session).await? >= *location);
    }
    let state = session.row("SELECT @@GLOBAL.gtid_executed, @@binlog_order_commits").await?;
    // Without GTIDs, these are the transactions that are logged and not committed. With ordered
    // commits they are the last ones in the log.
    let ongoing =
        session.row("SHOW GLOBAL STATUS LIKE 'Ongoing\\_anonymous\\_transaction\\_count'").await?;
    // `binlog_order_commits` is 0 or 1, so without ordered commits none may be ongoing.
    Ok(seen.is_within(&gtids(state.text(0))?)
        && ongoing.number::<u64>(1) <= later * state.number::<u64>(1))
}
