//! Builds the redo profile by mining the newest archived logs without a filter.

use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use highwater_oracle::mining::topology::Topology;
use highwater_oracle::{
    Dictionary, ErrorClass, LogPlace, LogQuery, MiningStart, Operation, RedoLog, RedoProfile, Scn,
    SessionError, TableName,
};

use crate::archive::Archive;
use crate::cells::Cells;
use crate::containers::ROOT;
use crate::link::{Link, Login};
use crate::statement::Statement;
use crate::{logminer, logs};

/// Rows per fetch. The rows are short.
const FETCH: u32 = 1_000;

/// Number of hours of archived logs that the profile covers.
const HOURS: i64 = 24;

/// The selected columns. `SQL_REDO` is fetched only for DDL, which contains no row values.
const COLUMNS: &str = "OPERATION_CODE, SRC_CON_ID, SRC_CON_NAME, SEG_OWNER, TABLE_NAME, \
                       CASE WHEN OPERATION_CODE = 5 THEN SQL_REDO END";

/// Builds a profile of the database's recent redo. Implements
/// [`Sessions::redo_profile`](highwater_oracle::Sessions::redo_profile).
pub(crate) fn profile(
    login: &Login,
    topology: &Topology,
    time_limit: Duration,
) -> Result<RedoProfile, SessionError> {
    let deadline = Instant::now() + time_limit;
    let mut link = Link::open(login)?;
    link.set_deadline(deadline);
    let archive =
        Archive::read(&mut link, topology.destination, topology.database.identity.resetlogs)?;
    let mut profile = RedoProfile::new(archive.hours(HOURS), newest(&mut link, topology)?);
    let starts: Vec<_> = profile.logs.iter().map(|log| start(log, topology)).collect();
    match starts.iter().try_for_each(|start| count(&mut link, start, &mut profile)) {
        Err(error) if error.class == ErrorClass::Timeout || Instant::now() >= deadline => {
            profile.is_cut = true
        }
        counted => counted?,
    }
    Ok(profile)
}

/// Returns the newest archived log of each redo thread.
///
/// If LogMiner selects the log files itself from an SCN range, only one log is returned, because
/// mining that log's SCN range covers all threads.
fn newest(link: &mut Link, topology: &Topology) -> Result<Vec<RedoLog>, SessionError> {
    let query = LogQuery {
        from: Scn(0),
        to: Scn::MAX,
        destination: topology.destination,
        with_online: false,
    };
    let mut logs = logs::logs(link, &query, topology.database.identity.resetlogs)?;
    logs.retain(|log| log.place == LogPlace::Archived { is_purged: false } && log.first < log.next);
    logs.sort_by_key(|log| (log.thread, std::cmp::Reverse(log.sequence)));
    logs.dedup_by_key(|log| log.thread);
    logs.truncate(if topology.is_range_mode { 1 } else { usize::MAX });
    Ok(logs)
}

fn start(log: &RedoLog, topology: &Topology) -> MiningStart {
    let logs = Vec::from_iter((!topology.is_range_mode).then(|| log.clone()));
    MiningStart { logs, start: log.first, end: log.next.previous(), dictionary: Dictionary::Online }
}

/// Mines one range and adds its rows to the profile. Closing the connection ends the LogMiner
/// session.
fn count(
    link: &mut Link,
    start: &MiningStart,
    profile: &mut RedoProfile,
) -> Result<(), SessionError> {
    logminer::set_logs(link, &start.logs)?;
    logminer::start(link, start)?;
    let query = Statement::select(COLUMNS, "V$LOGMNR_CONTENTS WHERE CSF = 0");
    link.stream(query, FETCH, &mut |row| {
        profile.count(Operation::from_code(row.number()?), table(row)?, &row.text()?);
        Ok(ControlFlow::Continue(()))
    })
}

fn table(row: &mut Cells) -> Result<Option<TableName>, SessionError> {
    let container: u32 = row.number_or_zero()?;
    // The root keeps its name here, so that its tables are not taken for captured ones.
    let pdb = row.optional()?.filter(|_| container >= ROOT);
    Ok(row.optional()?.zip(row.optional()?).map(|(owner, table)| TableName { pdb, owner, table }))
}
