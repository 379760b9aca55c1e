//! The status of a running task, and the periodic check of the capture job.

use std::sync::atomic::Ordering;

use highwater_cdc::source::{CodedWarning, Status, warning_code};
use highwater_cdc::task::now_us;

use crate::catalog::capture_job;
use crate::catalog::history::Clock;
use crate::client::{Platform, sql};
use crate::error::{Result, code};
use crate::preflight::{Session, stopped_job};
use crate::source::SqlServer;

const STOPPED_JOB: &str = "capture job";
const WRAPPED_TIMES: &str = "wrapped times";

impl SqlServer {
    /// Reads the server's clock and retention, and warns while the capture job does not run.
    pub(crate) async fn check_capture_job(&mut self) -> Result<()> {
        let Session { connection, database, clock, .. } = &mut self.session;
        *clock = Clock::read(connection, &self.settings).await?;
        let stall = capture_job::read(connection, database, clock, &self.settings).await?.stall;
        // The status sentence has the cause, which changes with time.
        let warning = format!("the capture job of database {} is not running", database.name);
        self.context.warnings.replace_general(
            STOPPED_JOB,
            code::CAPTURE_STOPPED,
            stall.as_ref().map(|_| warning),
        );
        self.polling.stall = stall;
        if self.polling.may_read_retention {
            let query = if database.platform == Platform::AzureDatabase {
                sql::AZURE_RETENTION
            } else {
                sql::RETENTION
            };
            let row = connection.if_allowed(query).await?;
            self.polling.may_read_retention = row.is_some();
            self.polling.retention_minutes = row.and_then(|row| row.number(0));
        }
        Ok(())
    }

    /// Raises a warning for each table in which a timestamp overflowed when it was encoded as
    /// 64-bit nanoseconds, as 9999-12-31 does.
    pub(crate) fn report_wrapped_times(&mut self) {
        for (name, table) in &self.tables {
            if table.has_wrapped.swap(false, Ordering::Relaxed) {
                let warning = format!(
                    "times of {name} on 0001-01-01 or 9999-12-31 do not fit into nanoseconds, and \
                     arrive as Debezium's overflowed numbers, in the years 1754 and 1816; for exact \
                     values, set time.precision.mode=isostring"
                );
                let warning = CodedWarning::occurrence(warning_code::ROWS_DIFFER, name, warning);
                self.context.warnings.put(WRAPPED_TIMES, name, [warning]);
            }
        }
    }

    pub(crate) fn change_status(&self) -> Status {
        let offset = &self.context.offset;
        let database = &self.session.database;
        let lsn = offset.lsn;
        let committed = offset.anchor.map(|anchor| self.session.clock.utc(anchor.time));
        let age = committed.map(|time| (now_us() - time).max(0) / 1_000_000);
        let mut facts = vec![("commit_lsn", lsn.to_string()), ("database", database.name.clone())];
        let activity = match (age.filter(|_| self.polling.has_backlog), &self.polling.stall) {
            _ if !self.streams() => "snapshot.mode=initial_only reads no changes".to_owned(),
            (Some(seconds), _) => {
                facts.push(("lag_seconds", seconds.to_string()));
                format!("reading changes at LSN {lsn}, committed {seconds} s ago")
            }
            (None, Some(why)) => {
                let stall = stopped_job(database, why).what;
                format!("no changes arrive after LSN {lsn}, because {stall}")
            }
            (None, None) => format!("waiting for changes after LSN {lsn}"),
        };
        facts.extend(age.map(|seconds| ("last_commit_seconds", seconds.to_string())));
        let retention = self.polling.retention_minutes.map(|minutes| minutes.saturating_mul(60));
        facts.extend(retention.map(|seconds| ("log_retention_seconds", seconds.to_string())));
        Status::new(activity, facts)
    }
}
