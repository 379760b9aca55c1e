//! The database's clock. Times in redo and the dictionary are the host's local time, without a
//! zone.

use highwater_oracle::delivery::DATE_MASK;
use highwater_oracle::{Scn, SessionError};
use jiff::Timestamp;

use crate::instance;
use crate::link::Link;
use crate::statement::Statement;

/// The ORA codes for a time that is too old to map to an SCN.
const NOT_MAPPED: std::ops::RangeInclusive<u32> = 8180..=8189;

/// Granularity of time zone offsets, in seconds.
const QUARTER_S: i64 = 900;

/// A reading of the database's clock.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    /// The clock's offset from UTC, in seconds.
    pub(crate) offset_s: i64,
    /// The time of the reading, in microseconds since 1970.
    pub(crate) now_us: i64,
}

impl Clock {
    pub(crate) fn read(link: &mut Link) -> Result<Self, SessionError> {
        link.one(Statement::select("SYSDATE, SYS_EXTRACT_UTC(SYSTIMESTAMP)", "DUAL"), |row| {
            let local = row.seconds()?;
            let utc = row.seconds()?;
            // Round the difference to the nearest quarter of an hour.
            let offset_s = (local - utc + QUARTER_S / 2).div_euclid(QUARTER_S) * QUARTER_S;
            Ok(Self { offset_s, now_us: utc * 1_000_000 })
        })
    }

    /// Converts a database local time in seconds to UTC microseconds since 1970.
    pub(crate) const fn time_us(self, local_s: i64) -> i64 {
        (local_s - self.offset_s) * 1_000_000
    }
}

/// Implements [`Session::scn_at`](highwater_oracle::Session::scn_at). A future time maps to the
/// current SCN, because the database would reject it with the same error as a time that is too old.
pub(crate) fn scn_at(link: &mut Link, time_us: i64) -> Result<Option<Scn>, SessionError> {
    let clock = Clock::read(link)?;
    if time_us >= clock.now_us {
        return instance::current_scn(link).map(Some);
    }
    let Ok(local) = Timestamp::from_second(time_us / 1_000_000 + clock.offset_s) else {
        return Ok(None);
    };
    let local = local.strftime("%Y-%m-%d %H:%M:%S").to_string();
    let query =
        Statement::select(&format!("TIMESTAMP_TO_SCN(TO_TIMESTAMP(:1, '{DATE_MASK}'))"), "DUAL");
    match link.one(query.bind(&*local), |row| row.scn()) {
        Err(error) if error.ora.is_some_and(|code| NOT_MAPPED.contains(&code)) => Ok(None),
        found => found.map(Some),
    }
}
