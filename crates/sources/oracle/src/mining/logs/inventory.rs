//! Selects the redo logs that remain to be mined. For each redo thread, it picks one copy of each
//! log and checks that no log is missing.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_CONNECTOR;

use crate::error::start_over;
use crate::session::{LogPlace, RedoLog, SessionError, ThreadState};
use crate::{Code, Cursor, Marks, OracleError, RedoThread, Scn};

use crate::mining::failure::MiningError;
use crate::mining::settings::CaptureMode;

/// The logs of one thread in sequence order, with one copy per sequence and no gaps.
pub type ThreadLogs = Vec<RedoLog>;

/// The inputs for selecting logs.
#[derive(Clone, Copy, Debug)]
pub struct InventoryRequest<'a> {
    /// The cursor from which logs are needed.
    pub cursor: &'a Cursor,
    /// The database's redo threads. They must be queried after the current SCN and before the logs.
    /// This order ensures that a closed thread has all its redo up to that SCN in completed logs.
    pub threads: &'a [ThreadState],
    /// The capture mode, which decides whether online logs are mined.
    pub capture: CaptureMode,
    /// Whether the `is_open` flags in `threads` are reliable. They are not on a standby, whose
    /// control file does not record which instances of the primary are up.
    pub knows_open: bool,
}

/// The redo logs that remain to be mined, grouped by redo thread.
///
/// A thread is included if it is enabled. A disabled thread is included if it still has unread
/// logs.
///
/// An open thread may have written redo after its newest listed log, so mining cannot go past the
/// end of that log. A closed or disabled thread writes nothing, so it imposes no such limit. When
/// it reopens, [`choose`] checks that its log sequence numbers continue without a gap.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Inventory {
    /// Logs after the cursor, by thread.
    pub threads: BTreeMap<RedoThread, ThreadLogs>,
    /// The lowest SCN from which redo may exist in a log that the database does not list yet.
    /// [`Scn::MAX`] if every log is listed, including the logs being written.
    pub horizon: Scn,
}

/// Callback that returns the end SCN of the preceding log in the same thread, if the catalog lists
/// it.
pub type EndBefore<'a> = &'a mut dyn FnMut(&RedoLog) -> Result<Option<Scn>, SessionError>;

impl Inventory {
    /// Returns the highest SCN at which a LogMiner query can safely end, because the redo of all
    /// threads is available up to it.
    ///
    /// This is normally the first SCN for which some thread's log is not listed yet. If another log
    /// spans that SCN, the start of that log is returned instead. A query that ended inside the log
    /// could omit rows in its middle while returning later ones.
    pub fn settled(&self) -> Scn {
        let spans_horizon = |log: &&RedoLog| log.first < self.horizon && self.horizon < log.next;
        let begins = self.logs().filter(spans_horizon).map(|log| log.first);
        begins.min().unwrap_or(self.horizon)
    }

    /// Returns all logs, ordered by thread and sequence.
    pub fn logs(&self) -> impl Iterator<Item = &RedoLog> {
        self.threads.values().flatten()
    }
}

/// Selects the needed logs among those listed. Archived copies are preferred to online ones, and
/// purged copies come last.
///
/// # Errors
/// Fails with CDC-2002 if all copies of a log are purged, and with CDC-2001 if logs are missing
/// between others or before a thread's first.
pub fn choose(
    listed: &[RedoLog],
    request: &InventoryRequest<'_>,
    end_before: EndBefore<'_>,
) -> Result<Inventory, MiningError> {
    let mut threads = BTreeMap::new();
    let mut horizon = Scn::MAX;
    for thread in threads_to_mine(listed, request) {
        let logs =
            needed_logs(best_copies(listed, thread, request.capture), thread, request.cursor);
        rule!("logs.purged", check_copies(&logs) => Ok(()))?;
        rule!("logs.begin", check_begin(&logs, request.cursor, end_before) => Ok(()))?;
        rule!("logs.hole", check_sequences(&logs) => Ok(()))?;
        let end = thread_horizon(thread, &logs, listed, request);
        horizon = rule!("logs.horizon", horizon.min(end) => Scn::MAX);
        threads.insert(thread, logs);
    }
    threads.retain(|_, logs: &mut ThreadLogs| !logs.is_empty());
    Ok(Inventory { threads, horizon })
}

/// Returns, for each enabled thread, the first SCN from which its logs can be read without a gap.
pub fn oldest(
    listed: &[RedoLog],
    threads: &[ThreadState],
    capture: CaptureMode,
) -> BTreeMap<RedoThread, Scn> {
    let enabled = threads.iter().filter(|state| state.is_enabled).map(|state| state.thread);
    enabled
        .filter_map(|thread| {
            Some((thread, start_of_unbroken_run(&best_copies(listed, thread, capture))?))
        })
        .collect()
}

/// Returns the first SCN of the unbroken sequence of available logs that ends with the newest log.
fn start_of_unbroken_run(best_copies: &BTreeMap<u64, &RedoLog>) -> Option<Scn> {
    let mut oldest: Option<&RedoLog> = None;
    for log in best_copies.values().rev() {
        let is_next = oldest.is_none_or(|later| log.sequence + 1 == later.sequence);
        if !is_next || matches!(log.place, LogPlace::Archived { is_purged: true }) {
            break;
        }
        oldest = Some(log);
    }
    oldest.map(|log| log.first)
}

/// Returns the enabled threads, and the disabled ones that still have redo to mine.
fn threads_to_mine(listed: &[RedoLog], request: &InventoryRequest<'_>) -> BTreeSet<RedoThread> {
    let enabled = request.threads.iter().filter(|state| state.is_enabled).map(|state| state.thread);
    let with_redo = listed.iter().filter(|log| holds_redo(log, request.cursor));
    enabled.chain(with_redo.map(|log| log.thread)).collect()
}

/// Returns true if a log may contain redo that must be mined, even if the log's redo thread is now
/// disabled.
///
/// Oracle may list the last log of a long-disabled thread without an end SCN. Such a log is mined
/// only if the connector has read that thread before.
fn holds_redo(log: &RedoLog, cursor: &Cursor) -> bool {
    let was_read = matches!(&cursor.marks, Marks::Threads(it) if it.contains_key(&log.thread));
    log.next > cursor.scn && (log.next != Scn::MAX || was_read)
}

/// Returns one copy of each of a redo thread's logs, keyed by sequence number. Archived copies are
/// preferred to online ones, and deleted copies come last.
fn best_copies(
    listed: &[RedoLog],
    thread: RedoThread,
    capture: CaptureMode,
) -> BTreeMap<u64, &RedoLog> {
    let mut best: BTreeMap<u64, &RedoLog> = BTreeMap::new();
    let is_read = |log: &&RedoLog| capture == CaptureMode::Online || log.place != LogPlace::Online;
    for log in listed.iter().filter(|log| log.thread == thread).filter(is_read) {
        let best_copy = best.entry(log.sequence).or_insert(log);
        if preference(log) < preference(best_copy) {
            *best_copy = log;
        }
    }
    best
}

const fn preference(log: &RedoLog) -> u8 {
    match log.place {
        LogPlace::Archived { is_purged: false } => 0,
        LogPlace::Online => 1,
        LogPlace::Archived { is_purged: true } => 2,
    }
}

const fn is_purged(log: &RedoLog) -> bool {
    matches!(log.place, LogPlace::Archived { is_purged: true })
}

/// Returns a thread's logs that end after the cursor's SCN.
///
/// A log that ends exactly at that SCN is included if it contains the thread's last applied redo
/// address. Such a log may have been read while Oracle was still writing to it.
fn needed_logs(
    best_copies: BTreeMap<u64, &RedoLog>,
    thread: RedoThread,
    cursor: &Cursor,
) -> ThreadLogs {
    let marked = cursor.mark(thread).map(|mark| mark.sequence);
    let is_needed = |log: &&RedoLog| {
        let ends_there = log.next == cursor.scn && marked.is_some_and(|it| log.sequence >= it);
        log.next > cursor.scn || (ends_there && !is_purged(log))
    };
    best_copies.into_values().filter(is_needed).cloned().collect()
}

fn check_copies(logs: &[RedoLog]) -> Result<(), OracleError> {
    let purged = logs.iter().find(|log| is_purged(log));
    purged.map_or(Ok(()), |log| Err(purged_error(log)))
}

/// Returns CDC-2002 for a needed log that was deleted.
fn purged_error(log: &RedoLog) -> OracleError {
    OracleError::new(
        Code::LogPurged,
        format!(
            "log {} of thread {} (SCNs {} to {}) was deleted: {}",
            log.sequence,
            log.thread,
            log.first,
            log.next.previous(),
            log.name
        ),
        advice!(
            "RMAN> RESTORE ARCHIVELOG SEQUENCE {} THREAD {}; then {RESTART_CONNECTOR}; or {}",
            log.sequence,
            log.thread,
            start_over()
        ),
    )
}

/// Checks that no needed log is missing before a thread's first listed log.
///
/// Nothing is missing if the first log begins at or before the cursor, by SCN or by redo address,
/// or has sequence number 1. Nothing is missing either if the preceding log ended by the cursor's
/// SCN. In that case, the thread was closed between the two logs.
fn check_begin(
    logs: &[RedoLog],
    cursor: &Cursor,
    end_before: EndBefore<'_>,
) -> Result<(), MiningError> {
    let Some(first) = logs.first() else { return Ok(()) };
    let is_marked = cursor.mark(first.thread).is_some_and(|mark| first.sequence <= mark.sequence);
    if first.first <= cursor.scn || is_marked || first.sequence == 1 {
        return Ok(());
    }
    match end_before(first)? {
        Some(end) if end <= cursor.scn => Ok(()),
        _ => Err(missing_before(cursor, first).into()),
    }
}

fn missing_before(cursor: &Cursor, first: &RedoLog) -> OracleError {
    let last = first.sequence.saturating_sub(1);
    let missing = match cursor.mark(first.thread) {
        Some(mark) => sequences(mark.sequence, last),
        None => format!("sequences up to {last}"),
    };
    log_gap_error(first.thread, &missing, cursor.scn, first.first)
}

fn check_sequences(logs: &[RedoLog]) -> Result<(), OracleError> {
    let hole =
        logs.windows(2).find(|pair| pair[0].sequence.checked_add(1) != Some(pair[1].sequence));
    let Some([before, after]) = hole else { return Ok(()) };
    let missing = sequences(before.sequence.saturating_add(1), after.sequence.saturating_sub(1));
    Err(log_gap_error(before.thread, &missing, before.next, after.first))
}

fn sequences(from: u64, to: u64) -> String {
    match from == to {
        true => format!("sequence {from}"),
        false => format!("sequences {from} to {to}"),
    }
}

/// Returns CDC-2001 for missing logs.
fn log_gap_error(thread: RedoThread, missing: &str, from: Scn, until: Scn) -> OracleError {
    OracleError::new(
        Code::LogGap,
        format!(
            "logs of thread {thread} are missing: {missing}, with SCNs {from} to {}",
            until.previous()
        ),
        advice!(
            "set cdc.archive.destination to a destination that has the logs, or restore them with RMAN \
             and {RESTART_CONNECTOR}; or {}",
            start_over()
        ),
    )
}

/// Returns the SCN from which a thread may have redo that is not in `logs`. Returns the maximum SCN
/// if no more redo is expected from the thread.
fn thread_horizon(
    thread: RedoThread,
    logs: &[RedoLog],
    listed: &[RedoLog],
    request: &InventoryRequest<'_>,
) -> Scn {
    let newest = logs.last();
    let end = newest.map_or(request.cursor.scn, |log| log.next);
    let state = request.threads.iter().find(|state| state.thread == thread);
    let is_enabled = state.is_some_and(|state| state.is_enabled);
    let may_write_more = is_enabled && state.is_some_and(|it| it.is_open || !request.knows_open);
    // In archive-only mode, a thread's last logs may still be online.
    let is_later_log = |log: &RedoLog| {
        log.thread == thread
            && log.next > request.cursor.scn
            && newest.is_none_or(|newest| log.sequence > newest.sequence)
            && (is_enabled || log.next != Scn::MAX)
    };
    match rule!("logs.open_thread", may_write_more => false) || listed.iter().any(is_later_log) {
        true => end,
        false => Scn::MAX,
    }
}
