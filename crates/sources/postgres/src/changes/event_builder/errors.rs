//! The errors with which the event builder stops a task.

use highwater_cdc::settings::raise_record_limit;
use highwater_connector::remedy::OffsetEdit;
use highwater_connector::{ConnectorError, ErrorKind, advice};

use crate::error::{code, unreadable};
use crate::offset::Partial;
use crate::settings::RECORD_LIMIT;

pub(super) fn message_too_large(prefix: &str, size: usize) -> ConnectorError {
    ConnectorError::stop(
        code::TOO_LARGE,
        ErrorKind::Data,
        format!(
            "a logical decoding message with prefix {prefix:.100} has {size} bytes, which exceeds {RECORD_LIMIT}"
        ),
        format!(
            "raise {RECORD_LIMIT} and the topic's max.message.bytes, or add the prefix to message.prefix.exclude.list"
        ),
    )
}

pub(super) fn outbox_message_too_large(trail: &str, prefix: &str, size: usize) -> ConnectorError {
    let remedy = raise_record_limit(trail, size);
    ConnectorError { remedy, ..message_too_large(prefix, size) }
}

pub(super) fn undescribed(oid: u32) -> ConnectorError {
    unreadable(format!("received a row of table {oid} before its Relation message"))
}

pub(super) fn transaction_not_resent(partial: Partial) -> ConnectorError {
    altered_transaction(format!(
        "the server did not resend the transaction at {}, of which {} events were delivered",
        partial.commit_lsn, partial.event_index
    ))
}

pub(super) fn fewer_events(partial: Partial, found: u64) -> ConnectorError {
    altered_transaction(format!(
        "the transaction at {} has {found} events, but {} were already delivered",
        partial.commit_lsn, partial.event_index
    ))
}

fn altered_transaction(what: String) -> ConnectorError {
    ConnectorError::stop(
        code::TRANSACTION,
        ErrorKind::Position,
        format!("{what}: the publication or its tables were altered"),
        advice!(
            "redeliver the transaction in its current form: {}",
            OffsetEdit::default()
                .remove("commit_lsn")
                .remove("event_index")
                .action()
                .while_stopped()
        ),
    )
}
