//! The errors of the file connectors.

use std::io::{Error, ErrorKind as Io};
use std::path::Path;

use highwater_connector::remedy::{Advice, OffsetEdit, RESTART_CONNECTOR};
use highwater_connector::{ConnectorError, ErrorKind, advice};

/// Converts an I/O error on a file. Permission errors and unsuitable paths stop the task, and other
/// errors are retried.
/// `verb` is a past participle, such as "read".
pub(crate) fn failed(path: &Path, verb: &str, error: &Error) -> ConnectorError {
    let path = path.display();
    let permanent = |code, remedy: Advice| {
        let what = format!("{path} cannot be {verb}: {error}");
        ConnectorError::stop(code, ErrorKind::Source, what, remedy)
    };
    match error.kind() {
        Io::PermissionDenied => permanent(
            "FILE_NOT_ALLOWED",
            advice!(
                "add a parent directory of the file to worker.allowed_paths, or give the server's user permission \
                 to open the file, then {RESTART_CONNECTOR}"
            ),
        ),
        Io::InvalidInput | Io::IsADirectory => permanent(
            "FILE_UNFIT",
            "specify a regular file in the connector's configuration".into(),
        ),
        _ => ConnectorError::again(
            "FILE_FAILED",
            ErrorKind::Source,
            format!("{path} cannot be {verb}: {error}"),
        ),
    }
}

/// Adds the command that plans a new start. Unlike a snapshot, it removes nothing from a copy.
fn with_plan(goal: &str) -> Advice {
    let plan = OffsetEdit::start_over().action();

    advice!("{goal} (this prints the plan and the command that applies it): {plan}")
}

/// Returns the error for a file that is shorter than the position already read.
pub(crate) fn truncated(path: &Path, position: u64, length: u64) -> ConnectorError {
    ConnectorError::stop(
        "FILE_TRUNCATED",
        ErrorKind::Position,
        format!(
            "{} has {length} bytes, but was read up to byte {position}: the file was truncated or replaced, \
             so the connector cannot tell which lines it has already read",
            path.display()
        ),
        with_plan("restore the file, or read the new file from the beginning"),
    )
}

/// Returns the error for a file that was replaced by another file of the same name.
pub(crate) fn replaced(path: &Path, position: u64) -> ConnectorError {
    ConnectorError::stop(
        "FILE_REPLACED",
        ErrorKind::Position,
        format!(
            "{} was replaced by another file after it was read to its end at byte {position}",
            path.display()
        ),
        with_plan("read the new file from the beginning"),
    )
}

/// Returns the error for a line that exceeds the length limit.
pub(crate) fn too_long(path: &Path, position: u64, key: &str, limit: usize) -> ConnectorError {
    ConnectorError::stop(
        "FILE_LINE_TOO_LONG",
        ErrorKind::Data,
        format!(
            "the line that begins at byte {position} of {} is longer than {key}, which is {limit}",
            path.display()
        ),
        advice!(
            "raise {key} in the connector's configuration, or correct the file, then {RESTART_CONNECTOR}"
        ),
    )
}

/// Returns the error for a line that is not valid UTF-8.
pub(crate) fn not_text(path: &Path, position: u64) -> ConnectorError {
    ConnectorError::stop(
        "FILE_NOT_TEXT",
        ErrorKind::Data,
        format!(
            "the line that begins at byte {position} of {} is not valid UTF-8, and may be Windows-1252 or Latin-1",
            path.display()
        ),
        advice!(
            "correct the file, or skip the line by changing the connector's offset, then {RESTART_CONNECTOR}"
        ),
    )
}

/// Returns the error for a file in UTF-16.
pub(crate) fn other_encoding(path: &Path, encoding: &str) -> ConnectorError {
    ConnectorError::stop(
        "FILE_NOT_TEXT",
        ErrorKind::Data,
        format!(
            "{} is encoded as {encoding}, and the file source reads only UTF-8",
            path.display()
        ),
        advice!("convert the file with iconv -f {encoding} -t UTF-8, then {RESTART_CONNECTOR}"),
    )
}

/// Returns the error for a stored offset without a valid position.
pub(crate) fn offset_invalid(offset: &str) -> ConnectorError {
    ConnectorError::stop(
        "FILE_OFFSET_INVALID",
        ErrorKind::Position,
        format!("the stored offset {offset} has no position that is a non-negative integer"),
        with_plan("set a byte position with --to, or read the file from the beginning"),
    )
}

/// Returns the error for a sink file that was deleted while it was being written.
pub(crate) fn removed(path: &Path) -> ConnectorError {
    ConnectorError::stop(
        "FILE_REMOVED",
        ErrorKind::Source,
        format!("{} was deleted while the connector was writing to it", path.display()),
        advice!(
            "{RESTART_CONNECTOR}: it recreates the file and rewrites the records that were not yet synced; \
             records that were already synced were lost with the file"
        ),
    )
}

/// Returns the error for a failed fsync. It stops the task, because a retry could falsely report
/// success.
pub(crate) fn not_durable(path: &Path, error: &Error) -> ConnectorError {
    ConnectorError::stop(
        "FILE_NOT_DURABLE",
        ErrorKind::Source,
        format!("could not sync {} to disk: {error}", path.display()),
        advice!(
            "check that the disk is healthy and has free space, then {RESTART_CONNECTOR}: it rewrites the \
             records that were not synced"
        ),
    )
}

/// Returns the error for a record value that cannot be written as a line.
pub(crate) fn not_a_line(place: &str, why: &str) -> ConnectorError {
    ConnectorError::stop(
        "FILE_RECORD_UNREADABLE",
        ErrorKind::Data,
        format!("the value of record {place} cannot be written as a line: {why}"),
        advice!("set a value.converter that can read the topic, then {RESTART_CONNECTOR}"),
    )
}
