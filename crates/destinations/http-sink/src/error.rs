//! The webhook's errors. Their messages show only the scheme, host and port of the URL, and never
//! include a response body.

use highwater_cdc::decode::key_columns;
use highwater_cdc::source::CodedWarning;
use highwater_connector::remedy::{Action, Advice, RESTART_CONNECTOR};
use highwater_connector::text::row_data;
use highwater_connector::{ConnectorError, ErrorKind, LogRecord, Problem, advice};
use highwater_net::http::StatusCode;

use crate::encode::decode;
use crate::settings::{
    DELETE_METHOD, DELETE_PATH, EVENTS_VERSION, MAX_REJECTIONS, RETRIED, SECRETS, Settings, URL,
};

const KEPT: &str = "all records; the position does not advance past one that was not delivered";

/// The code of the warnings that a receiver lacks changes.
pub(crate) const RECEIVER_DIFFERS: &str = "WEBHOOK_COPY_DIFFERS";

/// The code of the warnings about changes that a receiver of events will never get.
pub(crate) const MISSED_CHANGES: &str = "EVENTS_MISSED";

/// The code of the warning that a foreign key action has changed rows without a record.
pub(crate) const UNLOGGED_CASCADE: &str = "MYSQL_CASCADE_NOT_LOGGED";

/// The code of the warning that a webhook of events reports some updates as inserts and deletes.
const UPDATES_REWRITTEN: &str = "WEBHOOK_UPDATES_REWRITTEN";

const MAX_KEY_CHARS: usize = 200;

pub(crate) fn invalid(Problem { key, message }: Problem) -> ConnectorError {
    let what = format!("{key} {message}");
    let remedy = format!("correct {key}");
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
    let remedy = advice!(
        "{fix}; or fix the receiver and {RESTART_CONNECTOR}; or add {} to {RETRIED}",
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
    let remedy = advice!(
        "correct {SECRETS} or http.headers.*; or fix the receiver and {RESTART_CONNECTOR}; or \
         keep skipping records: {}",
        Action::set(MAX_REJECTIONS, "-1")
    );
    stopped(what, remedy).keeping("all records that were not skipped before the webhook stopped")
}

fn stopped(what: String, remedy: Advice) -> ConnectorError {
    ConnectorError::stop("HTTP_SINK_REFUSED", ErrorKind::Sink, what, remedy).keeping(KEPT)
}

/// Names a change by its table and key, and any other record by its partition and offset.
pub(crate) fn describe(record: &LogRecord) -> String {
    let LogRecord { from, offset, key, .. } = record;
    let Some(table) = decode(record).and_then(|change| change.table) else {
        return format!("record {from}@{offset}");
    };
    let key = key.as_deref().and_then(key_columns).map(|key| {
        format!(" with key {}", row_data(format_args!("{:.MAX_KEY_CHARS$}", key.get())))
    });
    format!("the record of {table}{} (offset {offset} of {from})", key.unwrap_or_default())
}

pub(crate) fn bad_record(record: &LogRecord, why: &str) -> ConnectorError {
    let what = format!("{} {why}", describe(record));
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
/// `subject` names the record or the document.
pub(crate) fn deletes_collection(
    settings: &Settings,
    subject: &str,
    key_columns: &[&str],
) -> ConnectorError {
    let what = format!(
        "{subject} needs a DELETE of a URL at {} that lacks the row's whole key, which can delete a whole \
         collection",
        settings.origin
    );
    let remedy = advice!(
        "put the key into the path: {}; or, if the receiver finds the row in the body, allow \
         the request: {}",
        Action::set(DELETE_PATH, settings.deletes.path_with_key(key_columns)),
        Action::set(DELETE_METHOD, "DELETE")
    );
    ConnectorError::stop("WEBHOOK_DELETES_COLLECTION", ErrorKind::Configuration, what, remedy)
        .keeping(KEPT)
}

pub(crate) fn panicked() -> ConnectorError {
    ConnectorError::again("TASK_PANICKED", ErrorKind::Sink, "a request panicked").keeping(KEPT)
}

#[cfg(test)]
mod tests {
    use highwater_connector::text::{hide_row_data, show_row_data};

    use super::*;
    use crate::encode::tests::change_record;

    #[test]
    fn a_bad_change_is_named_by_its_table_and_by_its_key_as_row_data() {
        let what = bad_record(&change_record(serde_json::json!({"op": "c"})), "failed").what;
        let expected = r#"the record of s.t with key {"id":1} (offset 19 of shop-0) failed"#;
        assert_eq!(show_row_data(&what), expected);
        assert!(!hide_row_data(&what).contains(r#""id""#));
    }
}
