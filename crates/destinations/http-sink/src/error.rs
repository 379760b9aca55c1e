//! The webhook's errors. Their messages show only the scheme, host and port of the URL, and never
//! include a response body.

use std::fmt::Display;

use highwater_cdc::source::CodedWarning;
use highwater_connector::remedy::{Action, Advice, RESTART_CONNECTOR};
use highwater_connector::{ConnectorError, ErrorKind, advice};
use highwater_event_sink::{Failure, RECORDS_KEPT};
use highwater_net::http::StatusCode;

use crate::settings::{
    DELETE_METHOD, DELETE_PATH, EVENTS_VERSION, MAX_REJECTIONS, RETRIED, SECRETS, URL,
};

/// The code of the warning that a webhook of events reports some updates as inserts and deletes.
const UPDATES_REWRITTEN: &str = "WEBHOOK_UPDATES_REWRITTEN";

/// Formats a status as, for example, `HTTP 404 Not Found`. The reason phrase is the standard one,
/// never text from the receiver.
pub(crate) fn status_text(status: StatusCode) -> String {
    let reason = status.canonical_reason().unwrap_or_default();
    format!("HTTP {} {reason}", status.as_u16()).trim_end().to_owned()
}

/// Gives one of the engine's failures its code and remedy.
pub(crate) fn of_failure(failure: Failure, what: String) -> ConnectorError {
    match failure {
        Failure::Unavailable => {
            ConnectorError::again("HTTP_SINK_UNAVAILABLE", ErrorKind::Sink, what)
                .keeping(RECORDS_KEPT)
        }
        Failure::BadRecord => bad_record(what),
        Failure::Refused { status } => refused(what, status.unwrap_or_default()),
        Failure::RejectsAll => rejects_all(what),
    }
}

/// Returns the error for a status that indicates a wrong URL or credentials, rather than a bad
/// record.
fn refused(what: String, status: u16) -> ConnectorError {
    let fix = match status {
        300..=399 => format!("set {URL} to the final address, because redirects are not followed"),
        401 | 403 => format!("correct {SECRETS}, or the credentials in http.headers.* or {URL}"),
        _ => format!("correct {URL}"),
    };
    let remedy =
        advice!("{fix}; or fix the receiver and {RESTART_CONNECTOR}; or add {status} to {RETRIED}");
    stopped(what, remedy)
}

/// Returns the error that stops the task after the receiver has rejected too many records in a row.
///
/// So many rejections usually point to a configuration problem. For example, some receivers answer
/// a wrong signature or token with the same status as an invalid record.
fn rejects_all(what: String) -> ConnectorError {
    let remedy = advice!(
        "correct {SECRETS} or http.headers.*; or fix the receiver and {RESTART_CONNECTOR}; or \
         keep skipping records: {}",
        Action::set(MAX_REJECTIONS, "-1")
    );
    stopped(what, remedy).keeping("all records that were not skipped before the webhook stopped")
}

fn stopped(what: String, remedy: Advice) -> ConnectorError {
    ConnectorError::stop("HTTP_SINK_REFUSED", ErrorKind::Sink, what, remedy).keeping(RECORDS_KEPT)
}

fn bad_record(what: String) -> ConnectorError {
    let remedy = advice!(
        "make the receiver accept the record and {RESTART_CONNECTOR}; or move such records to a \
         dead-letter topic: {}",
        Action::set_all(&[
            ("errors.tolerance", "all"),
            ("errors.deadletterqueue.topic.name", "http-dead-letters")
        ])
    );
    ConnectorError::stop("HTTP_SINK_RECORD_REJECTED", ErrorKind::Data, what, remedy)
        .keeping("the record, which is still in the log")
}

pub(crate) fn updates_rewritten() -> CodedWarning {
    let text = format!(
        "an update that moves a row into or out of `where` is sent as an insert or a delete; to get it \
         as an update, set {EVENTS_VERSION}=2"
    );
    CodedWarning::general(UPDATES_REWRITTEN, text)
}

/// Returns the error that stops a task before a DELETE whose URL lacks a part of the row's key.
/// `subject` names the record or the document, and `path_with_key` is the path to propose.
pub(crate) fn deletes_collection(
    origin: &str,
    subject: &dyn Display,
    path_with_key: String,
) -> ConnectorError {
    let what = format!(
        "{subject} needs a DELETE of a URL at {origin} that lacks the row's whole key, which can delete a whole \
         collection"
    );
    let remedy = advice!(
        "put the key into the path: {}; or, if the receiver finds the row in the body, allow \
         the request: {}",
        Action::set(DELETE_PATH, path_with_key),
        Action::set(DELETE_METHOD, "DELETE")
    );
    ConnectorError::stop("WEBHOOK_DELETES_COLLECTION", ErrorKind::Configuration, what, remedy)
        .keeping(RECORDS_KEPT)
}
