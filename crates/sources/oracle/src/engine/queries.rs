//! The access to the database that the engine gives to its parts.

use super::Stopped;
use super::output::Closed;
use crate::schema::LastDdl;
use crate::{Scn, Session, SessionError, TableLayout};

/// Runs queries that outlast a lost connection.
pub(super) trait Queries {
    /// Runs a database query, reconnecting and retrying after transient errors.
    fn query<T>(
        &mut self,
        query: impl FnMut(&mut dyn Session) -> Result<T, SessionError>,
    ) -> Result<T, Stopped>;

    /// Fails if the task was stopped. A long series of queries calls this before each.
    fn check_running(&mut self) -> Result<(), Closed>;

    /// Maps the time of a table's last DDL statement to an SCN.
    fn last_ddl(&mut self, layout: &TableLayout) -> Result<LastDdl, Stopped> {
        let with_slack = layout.last_ddl_us.saturating_add(crate::schema::TIME_SLACK_US);
        let scn = self.query(|session| session.scn_at(with_slack))?;
        Ok(scn.map_or(LastDdl::LongAgo, LastDdl::At))
    }

    /// Returns an SCN after a statement at `time_us`, which [`Self::last_ddl`] has mapped to `mapped`.
    ///
    /// The database maps a time to its last sample of the SCN. If it took no sample within the
    /// slack, `mapped` may precede the statement, and only the next sample is known to follow it.
    /// Falls back to `mapped` if no later sample is found.
    fn scn_after_ddl(&mut self, time_us: i64, mapped: Scn) -> Result<Scn, Stopped> {
        if self.query(|session| session.scn_at(time_us))? != Some(mapped) {
            return Ok(mapped);
        }
        // The last attempt is a week later.
        for doublings in 1..=16_u32 {
            let later_us = time_us.saturating_add(crate::schema::TIME_SLACK_US << doublings);
            let later = self.query(|session| session.scn_at(later_us))?;
            if let Some(later) = later.filter(|scn| *scn > mapped) {
                return Ok(later);
            }
        }
        Ok(mapped)
    }

    /// Returns the SCN at which the oldest open transaction began, or [`Scn::MAX`] without one.
    fn oldest_transaction(&mut self) -> Result<Scn, Stopped> {
        let open = self.query(|session| session.open_transactions())?;
        Ok(open.iter().map(|open| open.start).min().unwrap_or(Scn::MAX))
    }
}
