//! Checks which archived logs can really be read. The catalog does not notice a file deleted
//! outside RMAN or an unmounted disk. LogMiner does, because it opens each log that it is given.

use std::collections::BTreeMap;

use highwater_connector::{OffsetChange, OffsetDecision};

use super::offset_change::verdict;
use super::{Available, Position};
use crate::mining::logs::topology::Topology;
use crate::mining::{MiningError, MiningSettings};
use crate::{Dictionary, ErrorClass, LogPlace, LogQuery, MiningStart, RedoLog, Scn};
use crate::{Session, SessionError};

/// ORA-01291: missing log file.
const MISSING_LOG: u32 = 1291;

/// Validates an edit with [`judge`](super::judge), against the logs that the database lists and can
/// open.
///
/// # Errors
/// Same as [`Available::ask`].
pub fn check(
    session: &mut dyn Session,
    settings: &MiningSettings,
    change: &OffsetChange,
) -> Result<OffsetDecision, MiningError> {
    check_move(session, settings, change, change.allow_skip)
}

/// Validates an operator's edit of the offset against the logs that the database lists and can
/// open. `may_advance` allows moving the offset forward.
pub(crate) fn check_move(
    session: &mut dyn Session,
    settings: &MiningSettings,
    change: &OffsetChange,
    may_advance: bool,
) -> Result<OffsetDecision, MiningError> {
    let mut available = Available::ask(session, settings)?;
    // The SCN from which redo is needed is known only after the edit has been completed.
    if let OffsetDecision::Accepted(Some(offset)) = verdict(change, may_advance, &available) {
        available.open_logs(session, settings, Position::read(&offset)?.lanes.lowest().scn)?;
    }
    Ok(verdict(change, may_advance, &available))
}

impl Available {
    /// Checks that the archived logs from SCN `from` on are readable, by having LogMiner open them.
    /// If a log cannot be opened, its thread's oldest available SCN is moved past that log.
    ///
    /// # Errors
    /// Same as [`Available::ask`].
    pub(crate) fn open_logs(
        &mut self,
        session: &mut dyn Session,
        settings: &MiningSettings,
        from: Scn,
    ) -> Result<(), MiningError> {
        let Topology { destination, is_range_mode, .. } = Topology::probe(session, settings, None)?;
        let listed =
            session.logs(&LogQuery { from, to: Scn::MAX, destination, with_online: false })?;
        for (thread, oldest) in &mut self.oldest {
            let own = listed.iter().filter(|log| log.thread == *thread);
            let logs = archived(own, from.max(*oldest));
            let mut opens = |logs: &[RedoLog]| opens(session, logs, from, is_range_mode);
            *oldest = last_unreadable(&logs, &mut opens)?.map_or(*oldest, |lost| lost.next);
        }
        Ok(())
    }
}

/// Returns one thread's archived logs that end after SCN `from`, in sequence order. If a log has
/// several copies, only the first is returned, because mining uses that copy.
fn archived<'a>(logs: impl Iterator<Item = &'a RedoLog>, from: Scn) -> Vec<RedoLog> {
    let mut first = BTreeMap::new();
    for log in logs.filter(|log| log.place == LogPlace::Archived { is_purged: false }) {
        first.entry(log.sequence).or_insert(log);
    }
    first.into_values().filter(|log| log.next > from).cloned().collect()
}

/// Finds the last log that cannot be opened, by bisection. If all logs open, LogMiner is started
/// only once.
fn last_unreadable<'a>(
    logs: &'a [RedoLog],
    can_open: &mut dyn FnMut(&[RedoLog]) -> Result<bool, SessionError>,
) -> Result<Option<&'a RedoLog>, SessionError> {
    if can_open(logs)? {
        return Ok(None);
    }
    if let [lost] = logs {
        return Ok(Some(lost));
    }
    let (earlier, later) = logs.split_at(logs.len() / 2);
    match last_unreadable(later, can_open)? {
        None => last_unreadable(earlier, can_open),
        lost => Ok(lost),
    }
}

/// Returns true if LogMiner can open all of `logs`.
fn opens(
    session: &mut dyn Session,
    logs: &[RedoLog],
    from: Scn,
    is_range_mode: bool,
) -> Result<bool, SessionError> {
    let (Some(first), Some(last)) = (logs.first(), logs.last()) else { return Ok(true) };
    let started = session.start_mining(&MiningStart {
        logs: if is_range_mode { Vec::new() } else { logs.to_vec() },
        start: first.first.max(from),
        end: last.next.previous().max(first.first),
        dictionary: Dictionary::Online,
    });
    session.end_mining();
    match started {
        Err(error) if error.class == ErrorClass::LogPurged => Ok(false),
        // In range mode, the database omits logs that it cannot open. Otherwise the error concerns
        // other threads' logs, and these logs were opened.
        Err(error) if error.ora == Some(MISSING_LOG) => Ok(!is_range_mode),
        Err(error) if error.class == ErrorClass::StepRetry => Ok(true),
        started => started.map(|()| true),
    }
}
