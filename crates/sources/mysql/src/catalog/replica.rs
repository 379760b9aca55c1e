//! Finds out whether the server is a replica that has stopped replaying.

use highwater_connector::{Finding, Severity};
use highwater_database::mysql::{Connection, Flavor, Row};

use crate::error::{Result, code};

/// The index of `Replica_IO_Running` in MySQL's replica status. `Replica_SQL_Running` follows it.
const RECEIVER_COLUMN: usize = 10;
/// The distance from that column to `Last_Errno`.
const ERROR_COLUMN_OFFSET: usize = 8;

/// The reason why a replica does not replay.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Stall {
    /// A writable server with transactions of its own has stopped replaying, and the user cannot
    /// see whether it still has a primary.
    Unknown,
    /// Replication is stopped on a writable server, which may have been promoted.
    StoppedOrPromoted,
    /// A writable server has no connection to its primary, which may be the passive one of a pair.
    DisconnectedOrActive,
    Stopped,
    Disconnected,
    /// The applier failed with this error number.
    Failed(u32),
}

impl Stall {
    /// Classifies one channel. `receiver` is the index of the column that has the receiver's state.
    fn of(channel: &Row, receiver: usize, is_read_only: bool) -> Option<Self> {
        match (
            channel.text(receiver),
            channel.text(receiver + 1),
            channel.number(receiver + ERROR_COLUMN_OFFSET),
        ) {
            // The fields say whether the receiver runs, whether the applier runs, and the last error number.
            ("Yes", "Yes", _) => None,
            (_, "Yes", _) if !is_read_only => Some(Self::DisconnectedOrActive),
            (_, "Yes", _) => Some(Self::Disconnected),
            ("No", _, 0) if !is_read_only => Some(Self::StoppedOrPromoted),
            (_, _, 0) => Some(Self::Stopped),
            (_, _, number) => Some(Self::Failed(number)),
        }
    }

    /// Classifies a writable MariaDB server that does not replay, by the GTIDs that it last `logged` and
    /// `replayed`. Its counters do not show `RESET REPLICA ALL`.
    fn of_positions(logged: &str, replayed: &str) -> Option<Self> {
        if logged == replayed {
            return Some(Self::StoppedOrPromoted);
        }
        // A server that has never replayed a transaction is not known to be a replica.
        (!replayed.is_empty()).then_some(Self::Unknown)
    }

    /// Returns true if the server may be the one that the application writes to.
    pub(crate) const fn may_be_primary(self) -> bool {
        matches!(self, Self::Unknown | Self::StoppedOrPromoted | Self::DisconnectedOrActive)
    }

    pub(crate) fn finding(self) -> Finding {
        let start = "on the replica: START REPLICA; or, if it was promoted: RESET REPLICA ALL";
        let (what, remedy) = match self {
            Self::Unknown => {
                let what = "the server no longer replicates, and without the privilege SLAVE \
                            MONITOR the connector cannot tell whether it was stopped or promoted";
                let reason = "if it was stopped, committed changes do not arrive";
                let remedy = "GRANT SLAVE MONITOR ON *.* to the connector's user";
                return Finding::new(Severity::Warning, code::STALLED, what, reason, remedy);
            }
            Self::StoppedOrPromoted | Self::Stopped => {
                ("its replication is stopped".to_owned(), start)
            }
            Self::DisconnectedOrActive | Self::Disconnected => (
                "it is not connected to its primary".to_owned(),
                "check the primary, and Last_IO_Error in SHOW REPLICA STATUS",
            ),
            // The error's text can quote rows.
            Self::Failed(number) => (
                format!("its replication has failed with error {number}"),
                "fix the Last_SQL_Error in SHOW REPLICA STATUS, then START REPLICA",
            ),
        };
        let what = format!("the server is a replica, and {what}");
        let reason = "committed changes do not arrive, although the pipeline looks idle";
        Finding::new(Severity::Warning, code::STALLED, what, reason, remedy)
    }
}

/// Returns the worst stall among the server's replication channels.
pub(crate) async fn stall(session: &mut Connection) -> Result<Option<Stall>> {
    let (sql, receiver) = match session.flavor {
        Flavor::MySql => ("SHOW REPLICA STATUS", RECEIVER_COLUMN),
        // This statement has two more columns at the start.
        Flavor::MariaDb => ("SHOW ALL SLAVES STATUS", RECEIVER_COLUMN + 2),
    };
    let channels = match (session.optional(sql).await?, session.flavor) {
        (Some(channels), _) => channels,
        // MySQL before 8.0.22.
        (None, Flavor::MySql) => session.optional("SHOW SLAVE STATUS").await?.unwrap_or_default(),
        (None, Flavor::MariaDb) => return stall_without_status(session).await,
    };
    if channels.is_empty() {
        return Ok(None);
    }
    let is_read_only = is_read_only(session).await?;
    Ok(channels.iter().filter_map(|channel| Stall::of(channel, receiver, is_read_only)).max())
}

/// Classifies a MariaDB server by its counters, for a user without the privilege `SLAVE MONITOR`.
async fn stall_without_status(session: &mut Connection) -> Result<Option<Stall>> {
    let sql =
        "SHOW GLOBAL STATUS WHERE Variable_name IN ('Slave_running', 'Slave_heartbeat_period')";
    let rows = session.optional(sql).await?.unwrap_or_default();
    let named = |name: &str| rows.iter().find(|row| row.text(0) == name);
    // The period is zero unless a primary is or was configured.
    let has_primary = named("Slave_heartbeat_period").is_some_and(|row| row.number::<f64>(1) > 0.0);
    if !has_primary || named("Slave_running").is_none_or(|row| row.text(1) == "ON") {
        return Ok(None);
    }
    if is_read_only(session).await? {
        return Ok(Some(Stall::Stopped));
    }
    let positions = session.row("SELECT @@gtid_binlog_pos, @@gtid_slave_pos").await?;
    Ok(Stall::of_positions(positions.text(0), positions.text(1)))
}

async fn is_read_only(session: &mut Connection) -> Result<bool> {
    Ok(!matches!(session.row("SELECT @@GLOBAL.read_only").await?.text(0), "0" | "OFF"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_local_write_does_not_hide_a_stopped_replica() {
        assert_eq!(Stall::of_positions("0-1-7", "0-1-7"), Some(Stall::StoppedOrPromoted));
        assert_eq!(Stall::of_positions("0-2-8", "0-1-7"), Some(Stall::Unknown));
        assert_eq!(Stall::of_positions("0-2-8", ""), None);
    }

    #[test]
    fn each_state_of_a_channel_has_its_own_answer() {
        for (receiver, applier, error, is_read_only, expected) in [
            ("Yes", "Yes", "0", true, None),
            ("Connecting", "Yes", "0", true, Some(Stall::Disconnected)),
            ("Connecting", "Yes", "0", false, Some(Stall::DisconnectedOrActive)),
            ("Yes", "No", "0", false, Some(Stall::Stopped)),
            ("Yes", "No", "1062", false, Some(Stall::Failed(1062))),
            ("No", "No", "0", true, Some(Stall::Stopped)),
            ("No", "No", "0", false, Some(Stall::StoppedOrPromoted)),
        ] {
            let fields = [receiver, applier, "", "", "", "", "", "", error];
            let row = Row(fields.map(|text| Some(text.to_owned())).to_vec());
            assert_eq!(Stall::of(&row, 0, is_read_only), expected, "{row:?}");
        }
    }
}
