//! Extracts ORA codes from error messages and classifies them.

use std::collections::BTreeSet;

use highwater_connector::advice;
use highwater_connector::remedy::{RESTART_CONNECTOR, RESTART_TASK};

use crate::error::start_over;
use crate::session::{ErrorClass, SessionError};
use crate::{Code, OracleError};

/// ORA-00604, an error in recursive SQL. It only wraps the real error.
const RECURSIVE: u32 = 604;

/// Codes for a lost connection, an unavailable instance or a temporarily closed container.
const TRANSIENT: [u32; 27] = [
    28, 31, 1001, 1033, 1034, 1089, 1090, 1092, 1109, 2396, 3113, 3114, 3135, 4068, 12_170, 12_514,
    12_516, 12_528, 12_537, 12_541, 12_543, 16_331, 17_002, 17_008, 17_410, 17_800, 25_408,
];

/// Codes for a log that was switched, overwritten or is being archived. The same range can be read
/// again shortly.
const STEP_RETRY: [u32; 9] = [310, 334, 1013, 1289, 1291, 1327, 1333, 1343, 1368];

/// Codes for a log that is in the catalog but cannot be opened or read.
const LOG_PURGED: [u32; 4] = [308, 1284, 1285, 16_226];

const PRIVILEGE: [u32; 7] = [942, 1017, 1031, 1045, 28_000, 28_001, 41_900];

/// Codes for a process or instance PGA that is out of memory.
const OUT_OF_MEMORY: [u32; 2] = [4030, 4036];

const SNAPSHOT_TOO_OLD: [u32; 2] = [1555, 8181];

const TABLE_CHANGED: [u32; 1] = [1466];

/// Classifier that maps ORA codes to error classes.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OraClasses {
    transient: BTreeSet<u32>,
}

impl OraClasses {
    /// Creates a classifier that also treats the `extra` codes as transient
    /// (`cdc.retry.extra.error.codes`).
    pub fn with_transient(extra: impl IntoIterator<Item = u32>) -> Self {
        Self { transient: extra.into_iter().collect() }
    }

    /// Returns the class of a code.
    pub fn class_of(&self, code: u32) -> ErrorClass {
        let classes: [(&[u32], ErrorClass); 7] = [
            (&TRANSIENT, ErrorClass::Transient),
            (&STEP_RETRY, ErrorClass::StepRetry),
            (&LOG_PURGED, ErrorClass::LogPurged),
            (&PRIVILEGE, ErrorClass::Privilege),
            (&OUT_OF_MEMORY, ErrorClass::OutOfMemory),
            (&SNAPSHOT_TOO_OLD, ErrorClass::SnapshotTooOld),
            (&TABLE_CHANGED, ErrorClass::TableChanged),
        ];
        if self.transient.contains(&code) {
            return ErrorClass::Transient;
        }
        let known = classes.iter().find(|(codes, _)| codes.contains(&code));
        known.map_or(ErrorClass::Unknown, |(_, class)| *class)
    }

    /// Classifies a database error message by its first ORA code.
    ///
    /// If that code is ORA-00604, the next different code is used, because ORA-00604 wraps errors
    /// as different as a missing log and a lost connection.
    pub fn read(&self, message: impl Into<String>) -> SessionError {
        let message = message.into();
        let code = deciding_code(&message);
        let class = match code {
            // LogMiner's internal errors in its dictionary cache end with the session (Debezium DBZ-8125).
            Some(600) if message.contains("[krvrd") => ErrorClass::Transient,
            code => code.map_or(ErrorClass::Unknown, |code| self.class_of(code)),
        };
        SessionError { ora: code, class, message }
    }
}

fn deciding_code(message: &str) -> Option<u32> {
    let first = first_code(message)?;
    match first {
        RECURSIVE => Some(codes(message).find(|code| *code != RECURSIVE).unwrap_or(first)),
        _ => Some(first),
    }
}

/// Returns the number of the first `ORA-nnnnn` in a text.
fn first_code(text: &str) -> Option<u32> {
    codes(text).next()
}

/// Returns the numbers of all `ORA-nnnnn` in a text, in order.
pub fn codes(text: &str) -> impl Iterator<Item = u32> {
    text.split("ORA-").skip(1).filter_map(leading_number)
}

/// Parses a configured code such as `ORA-01291`. Returns `None` for any other text.
pub(crate) fn parse_code(text: &str) -> Option<u32> {
    let digits = text.trim().strip_prefix("ORA-")?;
    let is_number = (1..=5).contains(&digits.len()) && digits.bytes().all(|b| b.is_ascii_digit());
    is_number.then(|| digits.parse().ok()).flatten()
}

fn leading_number(text: &str) -> Option<u32> {
    let end = text.find(|letter: char| !letter.is_ascii_digit()).unwrap_or(text.len());
    text.get(..end)?.parse().ok()
}

/// Converts a database error that is not retried into the error that stops the task.
pub fn stop(error: &SessionError) -> OracleError {
    let message = &error.message;
    match error.class {
        ErrorClass::LogPurged => OracleError::new(
            Code::LogPurged,
            format!("cannot read a redo log that is listed in the catalog: {message}"),
            advice!("restore the log and {RESTART_CONNECTOR}; or {}", start_over()),
        ),
        ErrorClass::Privilege => OracleError::new(
            Code::Privilege,
            format!("the database denied access that capture requires: {message}"),
            "check the user's password, and ask a DBA to run the script that highwater oracle setup-sql prints",
        ),
        ErrorClass::Unfit => OracleError::new(
            Code::Topology,
            message.as_str(),
            "correct the connector's cdc.database keys or the database configuration, as the error message \
             indicates",
        ),
        ErrorClass::Transient => OracleError::new(
            Code::TransientDatabase,
            format!("the database is unreachable: {message}"),
            advice!(
                "check that the database and its listener are running and reachable, then {RESTART_TASK}"
            ),
        ),
        _ if message.contains("invalid encoded string") => OracleError::new(
            Code::TransientDatabase,
            format!("the database returned text that is not valid in its character set: {message}"),
            "exclude the table that has the text with cdc.tables.exclude, or move past the change with \
             highwater offsets set --allow-skip and reload the table",
        ),
        _ => OracleError::new(
            Code::TransientDatabase,
            format!("the database returned an unrecognized error: {message}"),
            "find the cause of the error; if it is transient, add its code to cdc.retry.extra.error.codes",
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn class(message: &str) -> (Option<u32>, ErrorClass) {
        let error = OraClasses::default().read(message);
        (error.ora, error.class)
    }

    #[test]
    fn known_codes_have_the_expected_class() {
        for (code, expected) in [
            (3113, ErrorClass::Transient),
            (16_331, ErrorClass::Transient),
            (310, ErrorClass::StepRetry),
            (1291, ErrorClass::StepRetry),
            (1284, ErrorClass::LogPurged),
            (16_226, ErrorClass::LogPurged),
            (1017, ErrorClass::Privilege),
            (4036, ErrorClass::OutOfMemory),
            (8181, ErrorClass::SnapshotTooOld),
            (1466, ErrorClass::TableChanged),
            (600, ErrorClass::Unknown),
        ] {
            assert_eq!(OraClasses::default().class_of(code), expected, "ORA-{code:05}");
        }
    }

    #[test]
    fn the_first_code_of_a_message_decides() {
        let message = "ORA-01291: missing log file\nORA-06512: at \"SYS.DBMS_LOGMNR\", line 72";
        assert_eq!(class(message), (Some(1291), ErrorClass::StepRetry));
        assert_eq!(class("connection reset"), (None, ErrorClass::Unknown));
    }

    #[test]
    fn recursive_error_is_classified_by_the_error_it_wraps() {
        let lost = "ORA-00604: error occurred at recursive SQL level 1\nORA-01284: file /a/1_7.arc \
                    cannot be opened\nORA-00308: cannot open archived log";
        assert_eq!(class(lost), (Some(1284), ErrorClass::LogPurged));
        let twice = "ORA-00604: level 2\nORA-00604: level 1\nORA-03113: end of file";
        assert_eq!(class(twice), (Some(3113), ErrorClass::Transient));
        assert_eq!(class("ORA-00604: level 1"), (Some(604), ErrorClass::Unknown));
    }

    #[test]
    fn configured_code_is_transient() {
        let classes = OraClasses::with_transient([600, 308]);
        assert_eq!(classes.class_of(600), ErrorClass::Transient);
        assert_eq!(classes.class_of(308), ErrorClass::Transient);
    }

    #[test]
    fn configured_codes_are_parsed() {
        assert_eq!(parse_code(" ORA-00600 "), Some(600));
        for text in ["600", "ORA-", "ORA-x", "ORA-123456", "ora-1", "ORA-+1"] {
            assert_eq!(parse_code(text), None, "{text}");
        }
    }

    #[test]
    fn code_search_tolerates_malformed_text() {
        assert_eq!(codes("ORA-").count(), 0);
        assert_eq!(codes("ORA-99999999999999 ORA-7é ORA-ORA-00001").collect::<Vec<_>>(), [7, 1]);
    }

    #[test]
    fn unlisted_code_stops_as_an_unrecognized_error() {
        let stopped = stop(&OraClasses::default().read("ORA-00600: internal error"));
        assert_eq!(stopped.code, Code::TransientDatabase);
        assert!(stopped.what.contains("unrecognized error") && stopped.what.contains("ORA-00600"));
    }
}
