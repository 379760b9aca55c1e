//! Chooses the starting point of capture when no position is stored.

use std::collections::BTreeSet;

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_CONNECTOR;

use crate::session::{OpenTransaction, Session};
use crate::{Code, Cursor, Marks, OracleError, Scn};

use super::failure::MiningError;
use super::logs::survey::survey;
use super::logs::topology::Topology;
use super::settings::MiningSettings;
use super::start_floor::StartFloor;

/// The starting point of capture when no position is stored.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct FirstStart {
    /// The cursor at which mining begins.
    pub cursor: Cursor,
    /// The SCN from which commits are captured, with the transactions that were open at that SCN.
    /// Mining starts earlier to read those transactions completely. `None` if mining starts at that
    /// same SCN.
    pub floor: Option<StartFloor>,
}

impl FirstStart {
    /// Chooses where capture starts when no offset is stored.
    ///
    /// Reads the current SCN, lists the open transactions, and reads the SCN again. Commits are
    /// captured from the second SCN on, or from `cdc.start.scn` if that is set.
    ///
    /// A transaction that is open at the second SCN either is in the list or began after the first
    /// SCN. Mining begins early enough to cover both cases. All open transactions are considered,
    /// because their tables are unknown until their rows are read.
    ///
    /// A standby cannot list the transactions that are open on the primary. On a standby, such a
    /// transaction is delivered without its earlier changes.
    ///
    /// # Errors
    /// Fails with CDC-5001 if `cdc.start.scn` is ahead of the database, with CDC-2002 if redo back
    /// to the oldest open transaction is gone, or with the session's error.
    pub(crate) fn take(
        session: &mut dyn Session,
        settings: &MiningSettings,
        topology: &Topology,
    ) -> Result<Self, MiningError> {
        let before = session.current_scn()?;
        let open = session.open_transactions()?;
        let after = session.current_scn()?;
        let floor = settings.start_scn.unwrap_or(after);
        if floor > after {
            return Err(start_scn_ahead(floor, after).into());
        }
        let start = Self::plan(before.min(floor), &open, floor);
        check_redo(session, settings, topology, &start, &open)?;
        Ok(start)
    }

    /// Starts at `listed`, an SCN from before `open` was read, or at the oldest open transaction.
    fn plan(listed: Scn, open: &[OpenTransaction], floor: Scn) -> Self {
        let open: Vec<_> = open.iter().filter(|open| open.start < floor).collect();
        let oldest = open.iter().map(|open| open.start).min();
        let from = oldest
            .map_or(listed, |oldest| rule!("start.oldest_open", oldest.min(listed) => listed));
        let keys: BTreeSet<_> = open.iter().map(|open| open.key).collect();
        let floor =
            (from < floor).then_some(StartFloor { scn: floor, open_scn: listed, open: keys });
        Self { cursor: Cursor { scn: from, marks: Marks::None }, floor }
    }
}

fn start_scn_ahead(floor: Scn, current: Scn) -> OracleError {
    OracleError::new(
        Code::Topology,
        format!("cdc.start.scn is {floor}, but the database is only at SCN {current}"),
        "set cdc.start.scn to an SCN that the database has already reached, or remove the key",
    )
}

/// Checks that the redo from the starting point on is available. Starting later is no alternative,
/// because that would lose the first rows of the oldest open transaction.
fn check_redo(
    session: &mut dyn Session,
    settings: &MiningSettings,
    topology: &Topology,
    start: &FirstStart,
    open: &[OpenTransaction],
) -> Result<(), MiningError> {
    match survey(session, settings, topology, &start.cursor) {
        Err(MiningError::Stop(error)) if is_missing_redo(error.code) => {
            Err(redo_unavailable(start, open, &error).into())
        }
        other => other.map(drop),
    }
}

const fn is_missing_redo(code: Code) -> bool {
    matches!(code, Code::LogGap | Code::LogPurged)
}

fn redo_unavailable(
    start: &FirstStart,
    open: &[OpenTransaction],
    error: &OracleError,
) -> OracleError {
    let from = start.cursor.scn;
    let oldest_open = open.iter().find(|open| open.start == from);
    let (what, remedy) = match oldest_open {
        Some(open) => (
            format!(
                "transaction {} has been open since SCN {from}, and the redo from that SCN",
                open.key
            ),
            advice!(
                "restore the logs or wait for that transaction to end, then {RESTART_CONNECTOR}"
            ),
        ),
        None => (
            format!("the redo from the start SCN {from}"),
            advice!(
                "restore the logs and {RESTART_CONNECTOR}, or start over with cdc.start.scn=0 and \
                 cdc.snapshot.mode=initial"
            ),
        ),
    };
    OracleError::new(
        Code::LogPurged,
        format!("{what} is no longer available: {}", error.what),
        remedy,
    )
}
