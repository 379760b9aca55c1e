//! Distinguishes a stopped CDC capture job from an idle database. A stopped job causes no query
//! error, so it must be detected explicitly.

use super::history::{self, Clock};
use super::{Database, Platform};
use crate::client::{Connection, Fields, sql};
use crate::error::Result;
use crate::settings::Settings;

/// The capture job is considered stopped if the newest row of `cdc.lsn_time_mapping` is older than
/// this many seconds. A running job adds a row about every five minutes, even when idle.
const IDLE_ROW_SECONDS: i64 = 900;

/// The state of the capture job.
#[derive(Debug, Default)]
pub(crate) struct JobState {
    /// The reason that the job appears to be stopped.
    pub(crate) stall: Option<String>,
    /// Whether the database user has permission to see the capture job's log scans.
    pub(crate) is_visible: bool,
}

/// One completed scan of the transaction log by the CDC capture job.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Scan {
    /// The time at which the log scan ended, in the server's local time.
    pub(crate) ended: i64,
    /// Whether the scan found no transaction.
    pub(crate) is_empty: bool,
}

/// Returns the last completed scan, if the user may see it.
pub(crate) async fn last_scan(connection: &mut Connection) -> Result<Option<Scan>> {
    let row = connection.if_allowed(sql::LAST_SCAN).await?;
    Ok(row.and_then(|row| Some(Scan { ended: row.time(0)?, is_empty: row.number(1) == Some(0) })))
}

/// Determines whether the capture job is running, from its log scans, the newest captured commit
/// and the state of SQL Server Agent. Ages and limits are in microseconds.
pub(crate) async fn read(
    connection: &mut Connection,
    database: &Database,
    clock: &Clock,
    settings: &Settings,
) -> Result<JobState> {
    let limit = i64::try_from(settings.stall_timeout.as_micros()).unwrap_or(i64::MAX);
    let age = |time: i64| clock.utc(clock.now) - clock.utc(time);
    let last_scan = connection.if_allowed(sql::LAST_SCAN).await?;
    let is_visible = last_scan.is_some();
    // A secondary replica has no scans of its own.
    // `scan_age` is `None` if scans cannot be seen, and `Some(None)` if none has completed.
    let scan_age = last_scan.filter(|_| !database.is_replica).map(|row| row.time(0).map(age));
    if scan_age.flatten().is_some_and(|age| age <= limit) {
        return Ok(JobState { stall: None, is_visible });
    }

    let commit_age = history::newest(connection).await?.map(|commit| age(commit.time));
    let agent_running = match database.is_replica || database.platform == Platform::AzureDatabase {
        true => None,
        false => connection.if_allowed(sql::AGENT).await?.and_then(|row| row.number(0)),
    };
    let current = match scan_age {
        Some(_) => connection.if_allowed(sql::CURRENT_SCAN).await?,
        None => None,
    };
    // A scan is in progress if its phase is not "Done" and its error count is 0.
    let is_active =
        |row: &Fields| row.text(1).as_deref() != Some("Done") && row.number(2) == Some(0);
    let active_age = current.filter(is_active).and_then(|row| row.time(0)).map(age);

    let mut stall = match (scan_age, commit_age) {
        _ if agent_running == Some(0) => Some("SQL Server Agent is stopped".to_owned()),
        (_, Some(age)) if age <= limit => None,
        // The scan of a large transaction is slow. A job that was killed may leave its scan unfinished.
        _ if active_age.is_some() => active_age
            .filter(|age| *age > limit.max(IDLE_ROW_SECONDS * 1_000_000))
            .map(|age| format!("the scan that began {} s ago has not ended", age / 1_000_000)),
        (Some(Some(age)), _) => Some(format!("its last scan ended {} s ago", age / 1_000_000)),
        (Some(None), Some(_)) => {
            Some("it has not scanned the log since the server started".to_owned())
        }
        // SQL Server Agent is off by default on Linux and in Microsoft's container image.
        (_, None) => {
            let enabled = connection.one(sql::FIRST_ENABLED).await?.time(0).map(age);
            let limit =
                if scan_age.is_some() { limit } else { limit.max(IDLE_ROW_SECONDS * 1_000_000) };
            enabled.filter(|age| *age > limit).map(|age| {
                format!("it has captured nothing since CDC was enabled {} s ago", age / 1_000_000)
            })
        }
        (_, Some(age)) => Some(age / 1_000_000)
            .filter(|seconds| *seconds > IDLE_ROW_SECONDS)
            .map(|seconds| format!("its newest row in cdc.lsn_time_mapping is {seconds} s old")),
    };

    if let Some(stall) = &mut stall {
        // Only the error's number is reported, because its message may quote a row value.
        let number = connection.if_allowed(sql::LAST_ERROR).await?.and_then(|row| row.number(0));
        stall.extend(number.map(|number| format!("; sys.dm_cdc_errors has error {number}")));
    }
    Ok(JobState { stall, is_visible })
}
