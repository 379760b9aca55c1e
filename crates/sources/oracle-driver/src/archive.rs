//! The times and sizes of archived redo logs.

use std::collections::BTreeMap;

use highwater_oracle::{RedoHour, Scn, SessionError};
use jiff::Timestamp;

use crate::clock::Clock;
use crate::link::Link;
use crate::statement::Statement;

pub(crate) const HOUR_S: i64 = 3_600;

/// An archived log. Its end time is in seconds since 1970.
struct Log {
    thread: u32,
    ended_s: i64,
    bytes: u64,
    is_deleted: bool,
}

/// The archived logs of one destination, as recorded in the control file.
pub(crate) struct Archive {
    now_s: i64,
    logs: Vec<Log>,
}

impl Archive {
    pub(crate) fn read(
        link: &mut Link,
        destination: u32,
        resetlogs: Scn,
    ) -> Result<Self, SessionError> {
        let clock = Clock::read(link)?;
        let from =
            "V$ARCHIVED_LOG WHERE DEST_ID = :1 AND RESETLOGS_CHANGE# = :2 AND STANDBY_DEST = 'NO'";
        let query = Statement::select("THREAD#, NEXT_TIME, BLOCKS, BLOCK_SIZE, DELETED", from);
        let logs = link.list(query.bind(destination).bind(resetlogs), |row| {
            let thread = row.number()?;
            let ended_s = row.seconds()? - clock.offset_s;
            let bytes = row.number_or_zero::<u64>()?.saturating_mul(row.number_or_zero()?);
            Ok(Log { thread, ended_s, bytes, is_deleted: row.is("YES")? })
        })?;
        Ok(Self { now_s: clock.now_us / 1_000_000, logs })
    }

    /// Returns the number and size of the logs that each thread archived in each of the last
    /// `count` hours.
    pub(crate) fn hours(&self, count: i64) -> Vec<RedoHour> {
        let mut hours = BTreeMap::<(i64, u32), (u64, u64)>::new();
        for log in self.logs.iter().filter(|log| log.ended_s > self.now_s - count * HOUR_S) {
            let (logs, bytes) = hours.entry((log.ended_s / HOUR_S, log.thread)).or_default();
            (*logs, *bytes) = (*logs + 1, bytes.saturating_add(log.bytes));
        }
        let format_hour =
            |hour| Timestamp::from_second(hour * HOUR_S).unwrap_or_default().to_string();
        let hour = |((hour, thread), (logs, bytes))| RedoHour {
            hour: format_hour(hour),
            thread,
            logs,
            bytes,
        };
        hours.into_iter().map(hour).collect()
    }

    /// Returns how many hours of redo are still available, measured from the end of the newest
    /// deleted archived log. Returns `None` if no log was deleted, as in a new database.
    pub(crate) fn reach_h(&self) -> Option<u64> {
        let ended_s = self.logs.iter().filter(|log| log.is_deleted).map(|log| log.ended_s).max()?;
        Some(u64::try_from((self.now_s - ended_s) / HOUR_S).unwrap_or(0))
    }
}
