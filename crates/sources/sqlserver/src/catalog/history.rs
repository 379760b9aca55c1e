//! Reads the captured commits from `cdc.lsn_time_mapping`, and checks that a stored offset is
//! consistent with them.

use std::sync::LazyLock;

use jiff::Timestamp;
use jiff::tz::{self, AmbiguousOffset, TimeZone};

use super::Database;
use crate::client::{Connection, Failure, Fields, sql};
use crate::error::{Result, code, lost_position, transient};
use crate::offset::{Anchor, Lsn, Offset};
use crate::schema::offset_clock;
use crate::settings::Settings;

/// The maximum rounding error of a commit time, in microseconds. SQL Server rounds commit times to
/// 1/300 s.
pub(crate) const TIME_ROUNDING: i64 = 4_000;

/// All time zones of the system's time zone database.
static ALL_ZONES: LazyLock<Vec<TimeZone>> = LazyLock::new(|| {
    let is_copy = |name: &str| name.starts_with("posix/") || name.starts_with("right/");
    let names = tz::db().available().filter(|name| !is_copy(name.as_str()));
    names.filter_map(|name| TimeZone::get(name.as_str()).ok()).collect()
});

/// A reading of the server's clock and time zone. It is needed to convert commit times to UTC,
/// because SQL Server stores them in local time.
#[derive(Clone, Debug)]
pub(crate) struct Clock {
    /// The server's local time when the clock was read, in microseconds.
    pub(crate) now: i64,
    /// The server's UTC offset when its clock was read.
    offset: tz::Offset,
    /// The time zone from `database.server.timezone`. If that is not set, a zone with the server's
    /// current UTC offset.
    zone: TimeZone,
    is_zone_configured: bool,
}

impl Clock {
    pub(crate) async fn read(connection: &mut Connection, settings: &Settings) -> Result<Self> {
        let read = connection.one(sql::CLOCK).await?.0.first().and_then(offset_clock);
        let (now, seconds) = read.ok_or_else(|| transient("the server returned no time"))?;
        let offset = tz::Offset::from_seconds(seconds).unwrap_or(tz::Offset::UTC);
        let zone = settings.zone.clone().unwrap_or(TimeZone::fixed(offset));
        Ok(Self { now, offset, zone, is_zone_configured: settings.zone.is_some() })
    }

    /// Returns true if this local time may have occurred twice because the clock was set back.
    ///
    /// Without a configured zone, the server may be in any zone that has its present UTC offset.
    pub(crate) fn is_repeated(&self, local: i64) -> bool {
        let Ok(time) = Timestamp::from_microsecond(local) else { return false };
        let zones =
            if self.is_zone_configured { std::slice::from_ref(&self.zone) } else { &ALL_ZONES[..] };
        zones.iter().any(|zone| {
            let candidates = zone.to_ambiguous_timestamp(tz::Offset::UTC.to_datetime(time));
            matches!(candidates.offset(), AmbiguousOffset::Fold { after, .. } if after == self.offset)
        })
    }

    /// Converts the server's local time to UTC, in microseconds since 1970. A time that occurs
    /// twice because the clock was set back resolves to its first occurrence.
    pub(crate) fn utc(&self, local: i64) -> i64 {
        let civil =
            Timestamp::from_microsecond(local).map(|time| tz::Offset::UTC.to_datetime(time));
        civil
            .and_then(|civil| self.zone.to_timestamp(civil))
            .map_or(local, Timestamp::as_microsecond)
    }

    pub(crate) fn local(&self, utc: i64) -> i64 {
        let offset =
            Timestamp::from_microsecond(utc).map(|time| self.zone.to_offset(time).seconds());
        utc.saturating_add(i64::from(offset.unwrap_or(0)) * 1_000_000)
    }
}

/// Returns up to `rows` captured commits, starting at LSN `from`.
///
/// The changes of every returned commit are already in the change tables, because the capture job
/// writes each log scan in one transaction.
pub(crate) async fn commits(
    connection: &mut Connection,
    from: Lsn,
    rows: usize,
) -> Result<Vec<Anchor>, Failure> {
    let commit = |row: &Fields| Some(Anchor { lsn: row.lsn(0)?, time: row.time(1).unwrap_or(0) });
    Ok(connection.all(sql::commits(from, rows)).await?.iter().filter_map(commit).collect())
}

/// Returns the oldest and the newest commit LSN.
pub(crate) async fn bounds(connection: &mut Connection) -> Result<Option<(Lsn, Lsn)>, Failure> {
    let row = connection.one(sql::BOUNDS).await?;
    Ok(row.lsn(0).zip(row.lsn(1)))
}

/// Returns the newest commit.
pub(crate) async fn newest(connection: &mut Connection) -> Result<Option<Anchor>, Failure> {
    let Some((_, newest)) = bounds(connection).await? else { return Ok(None) };
    Ok(commits(connection, newest, 1).await?.pop())
}

/// Checks that the database was not restored or replaced since the offset was stored. Returns the
/// oldest remaining commit LSN if CDC cleanup has removed commits that were not yet read.
pub(crate) async fn compare(
    connection: &mut Connection,
    database: &Database,
    offset: &Offset,
) -> Result<Option<Lsn>> {
    // A first start in a database without commits has nothing to compare.
    if offset.lsn == Lsn::ZERO && offset.anchor.is_none() {
        return Ok(None);
    }

    // The anchor is read first, so that a cleanup between the two queries is not taken for a restore.
    let found = match offset.anchor {
        Some(anchor) => commits(connection, anchor.lsn, 1).await?.pop(),
        None => None,
    };
    let name = &database.name;
    let lsn = offset.anchor.map_or(offset.lsn, |anchor| anchor.lsn);
    // If cleanup has removed the stored commit, nothing is left to compare. Otherwise the database
    // must still have that commit.
    let difference = match bounds(connection).await? {
        Some((oldest, _)) if oldest > lsn => {
            return Ok(Some(oldest).filter(|oldest| *oldest > offset.first_unread()));
        }
        Some((_, newest)) if newest >= lsn && found == offset.anchor => return Ok(None),
        Some((_, newest)) if newest >= lsn => format!("lacks the transaction at LSN {lsn}"),
        _ if database.is_replica => {
            return Err(transient(format!("the replica of {name} has not reached LSN {lsn} yet")));
        }
        Some((_, newest)) => format!("ends at LSN {newest}, before the stored LSN {lsn}"),
        None => format!("has no captured transaction, but LSN {lsn} is stored"),
    };
    let what = format!("database {name} {difference}; it was restored, or it is another database");
    Err(lost_position(code::OTHER_DATABASE, what))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_repeated_only_after_the_clock_was_set_back_over_it() {
        let zone = TimeZone::posix("EST5EDT,M3.2.0,M11.1.0").unwrap();
        let clock = |hours| Clock {
            now: 0,
            offset: tz::offset(hours),
            zone: zone.clone(),
            is_zone_configured: true,
        };
        let local =
            |time| format!("2026-11-01T{time}Z").parse::<Timestamp>().unwrap().as_microsecond();
        assert!(clock(-5).is_repeated(local("01:30:00")));
        assert!(!clock(-4).is_repeated(local("01:30:00")));
        assert!(!clock(-5).is_repeated(local("02:00:01")));
        let unknown =
            |hours| Clock { zone: TimeZone::UTC, is_zone_configured: false, ..clock(hours) };
        assert!(unknown(-5).is_repeated(local("01:30:00")));
        assert!(!unknown(-5).is_repeated(local("02:00:01")));
        assert!(!unknown(9).is_repeated(local("01:30:00")));
    }
}
