//! The HTTP sink's errors. Their messages show only the scheme, host and port of the URL, and never
//! include a response body.

use highwater_connector::remedy::Action;
use highwater_connector::{ConnectorError, ErrorKind, LogRecord, Problem};
use highwater_net::http::StatusCode;

use crate::settings::{MAX_REJECTIONS, RETRIED, SECRETS, URL};

const KEPT: &str = "all records; the offsets do not advance past one that was not delivered";

pub(crate) fn invalid(Problem { key, message }: Problem) -> ConnectorError {
    let (what, remedy) = (format!("{key} {message}"), format!("correct {key}"));
    ConnectorError::stop("CONFIG_INVALID", ErrorKind::Configuration, what, remedy)
}

/// Formats a status as, for example, `HTTP 404 Not Found`. The reason phrase is the standard one,
/// never text from the receiver.
pub(crate) fn status_text(status: StatusCode) -> String {
    let reason = status.canonical_reason().unwrap_or_default();
    format!("HTTP {} {reason}", status.as_u16()).trim_end().to_owned()
}

pub(crate) fn unavailable(what: String) -> ConnectorError {
    ConnectorError::again("HTTP_SINK_UNAVAILABLE", ErrorKind::Sink, what).keeping(KEPT)
}

/// Returns the error for a status that indicates a wrong URL or credentials, rather than a bad
/// record.
pub(crate) fn refused(origin: &str, status: StatusCode) -> ConnectorError {
    let fix = match status.as_u16() {
        300..=399 => format!("set {URL} to the final address, because redirects are not followed"),
        401 | 403 => format!("correct {SECRETS}, or the credentials in http.headers.* or {URL}"),
        _ => format!("correct {URL}"),
    };
    let remedy = format!(
        "{fix}; or fix the receiver and restart the connector; or add {} to {RETRIED}",
        status.as_u16()
    );
    stopped(format!("{origin} answered {}", status_text(status)), remedy)
}

/// Returns the error that stops the task after the receiver has rejected `count` records in a row.
///
/// So many rejections usually point to a configuration problem. For example, some receivers answer
/// a wrong signature or token with the same status as an invalid record.
pub(crate) fn rejects_all(origin: &str, status: StatusCode, count: u64) -> ConnectorError {
    let what = format!(
        "{origin} rejected {count} records in a row, the last with {}, so the cause is probably \
         not in the records",
        status_text(status)
    );
    let remedy = format!(
        "correct {SECRETS} or http.headers.*; or fix the receiver and restart the connector; or \
         keep skipping records: {patch}",
        patch = Action::set(MAX_REJECTIONS, "-1")
    );
    stopped(what, remedy).keeping("all records that were not skipped before the task stopped")
}

fn stopped(what: String, remedy: String) -> ConnectorError {
    ConnectorError::stop("HTTP_SINK_REFUSED", ErrorKind::Sink, what, remedy).keeping(KEPT)
}

pub(crate) fn bad_record(record: &LogRecord, why: &str) -> ConnectorError {
    let what = format!("record {}@{} {why}", record.from, record.offset);
    let remedy = format!(
        "make the receiver accept the record and restart the connector; or move such records to a \
         dead-letter topic: {patch}",
        patch = Action::set_all(&[
            ("errors.tolerance", "all"),
            ("errors.deadletterqueue.topic.name", "http-dead-letters")
        ])
    );
    ConnectorError::stop("HTTP_SINK_RECORD_REJECTED", ErrorKind::Data, what, remedy)
        .keeping("the record, which is still in its topic")
}

pub(crate) fn panicked() -> ConnectorError {
    ConnectorError::again("TASK_PANICKED", ErrorKind::Sink, "a request panicked").keeping(KEPT)
}
