//! Finds a copy of the data dictionary in the redo logs. LogMiner needs such a copy for redo that
//! the current dictionary can no longer decode.

use crate::error::reread_remedy;
use crate::model::row::RedoRow;
use crate::session::{LogPlace, RedoLog, ThreadState};
use crate::{Code, Cursor, Marks, OracleError, Scn};

use super::logs::inventory::{self, InventoryRequest};
use super::logs::plan::Plan;
use super::settings::CaptureMode;

/// Returns the logs that LogMiner needs to decode an SCN range with a data dictionary stored in the
/// redo.
///
/// The result starts at the newest dictionary that was completely written before the range, and
/// extends to the end of the range. `listed` contains every log that the database lists.
///
/// # Errors
/// Fails with CDC-6001 if there is no such build, or a log between the build and the step's end is
/// missing.
pub(crate) fn logs_with_dictionary(
    listed: &[RedoLog],
    plan: &Plan,
    threads: &[ThreadState],
    capture: CaptureMode,
) -> Result<Vec<RedoLog>, OracleError> {
    let from = newest_build(listed, plan.start).ok_or_else(|| {
        unavailable(&format!(
            "no dictionary was written to the redo logs before SCN {}",
            plan.start
        ))
    })?;
    let cursor = Cursor { scn: from, marks: Marks::None };
    let request = InventoryRequest { cursor: &cursor, threads, capture, knows_open: true };
    let mut end_before = |log: &RedoLog| {
        let is_before = |older: &&RedoLog| {
            older.thread == log.thread && older.sequence.checked_add(1) == Some(log.sequence)
        };
        Ok(listed.iter().find(is_before).map(|older| older.next))
    };
    let inventory = inventory::choose(listed, &request, &mut end_before).map_err(|error| {
        unavailable(&format!(
            "redo is missing between the dictionary at SCN {from} and the current mining step: {error}"
        ))
    })?;
    Ok(inventory.logs().filter(|log| log.first < plan.mined_until).cloned().collect())
}

/// Returns the first SCN of the newest usable dictionary build in the redo.
///
/// A build is usable if it was complete at `start` and its first and last logs are readable. A
/// build may span several logs of one thread.
fn newest_build(listed: &[RedoLog], start: Scn) -> Option<Scn> {
    let is_readable = |log: &&RedoLog| log.place == LogPlace::Archived { is_purged: false };
    let complete = listed.iter().filter(|log| log.ends_dictionary && log.next <= start);
    let begin_of = |end: &RedoLog| {
        let begins = listed.iter().filter(is_readable).filter(|log| {
            log.begins_dictionary && log.thread == end.thread && log.sequence <= end.sequence
        });
        begins.max_by_key(|log| log.sequence).map(|begin| (end.next, begin.first))
    };
    complete.filter(is_readable).filter_map(begin_of).max().map(|(_, first)| first)
}

fn unavailable(what: &str) -> OracleError {
    OracleError::new(
        Code::DictionaryUnavailable,
        format!("rows written before a DDL statement cannot be decoded: {what}"),
        reread_remedy(),
    )
}

/// Returns the CDC-6001 error for `cdc.mining.mode=range`. In that mode the database selects the
/// logs, so the connector cannot add the logs that contain a dictionary.
pub(crate) fn unavailable_in_range_mode() -> OracleError {
    unavailable(
        "a session in a pluggable database cannot read a dictionary from the redo logs (ORA-01371)",
    )
}

/// Returns CDC-6001 for rows that even the dictionary in the redo cannot decode.
pub(crate) fn still_generic(table: &str) -> OracleError {
    unavailable(&format!("the dictionary in the redo logs does not contain the columns of {table}"))
}

/// Returns CDC-6001 for a row whose table is missing even from the dictionary in the redo.
pub(crate) fn still_unnamed(row: &RedoRow) -> OracleError {
    unavailable(&format!(
        "the dictionary in the redo logs has no table for object {} in container {}, which has a row at SCN {}",
        row.object.number, row.object.container, row.at.scn
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RedoThread;

    /// Returns archived logs 1 to 6 of thread 1, with ten SCNs each, starting at SCN 100.
    fn logs(builds: &[(u64, u64)]) -> Vec<RedoLog> {
        let log = |sequence: u64| RedoLog {
            thread: RedoThread(1),
            sequence,
            first: Scn(90 + sequence * 10),
            next: Scn(100 + sequence * 10),
            name: format!("/arch/{sequence}"),
            place: LogPlace::Archived { is_purged: false },
            begins_dictionary: builds.iter().any(|build| build.0 == sequence),
            ends_dictionary: builds.iter().any(|build| build.1 == sequence),
        };
        (1..=6).map(log).collect()
    }

    fn plan() -> Plan {
        Plan { until: Scn(155), mined_until: Scn(160), start: Scn(150), logs: Vec::new() }
    }

    fn chosen(listed: &[RedoLog]) -> Result<Vec<u64>, OracleError> {
        let threads = [ThreadState { thread: RedoThread(1), is_enabled: true, is_open: true }];
        let logs = logs_with_dictionary(listed, &plan(), &threads, CaptureMode::Online)?;
        Ok(logs.iter().map(|log| log.sequence).collect())
    }

    #[test]
    fn newest_complete_build_and_all_later_logs_are_chosen() {
        assert_eq!(chosen(&logs(&[(1, 2), (3, 4)])), Ok(vec![3, 4, 5, 6]));
        assert_eq!(chosen(&logs(&[(2, 2)])), Ok(vec![2, 3, 4, 5, 6]));
    }

    #[test]
    fn build_incomplete_at_the_step_start_is_ignored() {
        assert_eq!(chosen(&logs(&[(1, 2), (5, 6)])), Ok(vec![1, 2, 3, 4, 5, 6]));
        let error = chosen(&logs(&[(5, 6)])).unwrap_err();
        assert_eq!(error.code, Code::DictionaryUnavailable);
    }

    #[test]
    fn purged_build_log_makes_the_dictionary_unavailable() {
        for gone in [2, 3] {
            let mut listed = logs(&[(1, 1), (3, 4)]);
            listed[gone].place = LogPlace::Archived { is_purged: true };
            let error = chosen(&listed).unwrap_err();
            assert_eq!(error.code, Code::DictionaryUnavailable, "a log since log 1 is deleted");
        }
    }

    #[test]
    fn missing_log_after_the_build_is_an_error() {
        let mut listed = logs(&[(2, 3)]);
        listed.remove(4);
        let error = chosen(&listed).unwrap_err();
        assert!(error.what.contains("sequence 5"), "{error}");
    }
}
