//! A decoded record of the trail, with its position.

use std::sync::OnceLock;

use highwater_cdc::batch::TableChange;
use highwater_cdc::decode::ChangeEvent;
use highwater_cdc::rules::events::outbox::message::TrailMessage;
use highwater_connector::{ConnectorError, Hw, LogRecord};
use highwater_sink_task::{Entry, TrailItem};

use crate::error::{Result, bad_record};

const SKIP_REMEDY: &str = "exclude the table, or set errors.tolerance=all to skip the record";

/// Returns the error for a record that cannot be delivered, whatever its topic accepts.
pub(crate) fn unreadable(record: &LogRecord, reason: &str) -> ConnectorError {
    let what = format!("the record at position {} cannot be delivered: {reason}", record.offset);
    bad_record(what, SKIP_REMEDY)
}

/// Returns true for a record without a row: a truncate, a snapshot mark, a gap or a schema change.
pub(crate) fn is_mark(entry: &Entry<TrailItem>) -> bool {
    // A message has no row either, but needs no batch of its own.
    matches!(&entry.item, Some(Ok(change)) if !change.has_rows())
        && TrailMessage::of(&entry.record.headers).is_none()
}

/// The change of an entry, to which it dereferences.
pub(crate) struct TrailChange<'a> {
    pub(crate) record: &'a LogRecord,
    pub(crate) hw: &'a Hw,
    change: &'a TableChange,
    envelope: OnceLock<ChangeEvent<'a>>,
}

impl<'a> TrailChange<'a> {
    /// Fails if the entry has no change of a trail.
    pub(crate) fn of(entry: &'a Entry<TrailItem>) -> Result<Self> {
        let Entry { record, hw, item, .. } = entry;
        match (item, hw) {
            (Some(Ok(change)), Some(hw)) => {
                Ok(Self { record, hw, change, envelope: OnceLock::new() })
            }
            (Some(Err(bad)), _) => Err(unreadable(record, &bad.to_string())),
            _ => Err(unreadable(record, "it has no source position")),
        }
    }

    /// Returns the parsed envelope, on which the rules of events and the format `simple` work. A copy
    /// in another format needs it only once for each version of a table.
    pub(crate) fn envelope(&self) -> Result<&ChangeEvent<'a>> {
        if let Some(envelope) = self.envelope.get() {
            return Ok(envelope);
        }
        let LogRecord { offset, key, value, headers, .. } = self.record;
        let envelope = ChangeEvent::decode_with(
            self.hw.clone(),
            *offset,
            key.as_deref(),
            value.as_deref(),
            headers,
        );
        let envelope = envelope.map_err(|error| unreadable(self.record, &error.detail))?;
        Ok(self.envelope.get_or_init(|| envelope))
    }
}

impl std::ops::Deref for TrailChange<'_> {
    type Target = TableChange;

    fn deref(&self) -> &TableChange {
        self.change
    }
}
