//! Reads what earlier runs stored: the offset, the table state and the signals.

use std::ops::ControlFlow;
use std::sync::Arc;

use highwater_connector::{ConnectorError, ErrorKind, SourceOffset, TaskStore};

use crate::error::{begin_again, code};
use crate::offset::StoredOffset;
use crate::offset::debezium::is_debezium_offset;
use crate::settings::{Settings, signals_topic, state_topic};
use crate::tracking::{StoredRecords, Tracker};

/// Parses a stored offset.
///
/// # Errors
/// When the offset is invalid. Also when Debezium wrote the offset, but the configuration does not
/// select Debezium's value formats.
pub(crate) fn read(
    offset: &SourceOffset,
    settings: &Settings,
) -> Result<StoredOffset, ConnectorError> {
    if is_debezium_offset(offset) && !settings.accepts_debezium_offset {
        return Err(formats_unstated_error(offset));
    }
    StoredOffset::read(offset).map_err(|error| {
        ConnectorError::stop(
            code::OFFSET,
            ErrorKind::Position,
            format!("the stored offset cannot be read: {error}"),
            begin_again(None),
        )
    })
}

/// Returns the error for resuming from a Debezium offset without configuring Debezium's key and
/// value formats.
///
/// Keys in a different format would go to different partitions, so compaction would not replace the
/// records that Debezium wrote.
pub(crate) fn formats_unstated_error(offset: &SourceOffset) -> ConnectorError {
    ConnectorError::stop(
        code::FORMS,
        ErrorKind::Configuration,
        format!(
            "the offset {offset} was written by Debezium, but the configuration does not specify the key and \
             value formats that Debezium used"
        ),
        "set debezium.defaults=true. Or set topic.routing=table, and set key.converter, value.converter, decimal.handling.mode, \
         time.precision.mode and binary.handling.mode to the Debezium connector's values; to start over with \
         other formats, delete the offset",
    )
    .keeping(
        "the stored offset and everything already in the log; nothing was read from the source",
    )
}

/// Loads the table state that `offset` refers to from the state topic.
///
/// If there is no stored state yet, as at a first start, the requests that are already in the
/// signals topic are skipped.
pub(super) async fn tracker(
    settings: &Arc<Settings>,
    store: &dyn TaskStore,
    offset: StoredOffset,
) -> Result<Tracker, ConnectorError> {
    let mut records = StoredRecords::default();
    store.read_back(&state_topic(&settings.prefix), 0, &mut |record| records.add(&record)).await?;
    let mut tracker = Tracker::load(settings, records, offset)?;
    if !tracker.has_baseline() {
        let mut next = 0;
        store
            .read_back(&signals_topic(&settings.prefix), 0, &mut |it| next = it.offset + 1)
            .await?;
        tracker.header_mut().next_signal = next;
    }

    let stored = tracker.header().next_external_signal.as_ref().map(|(topic, _)| topic);
    if let Some(topic) =
        settings.options.signal_topic.as_ref().filter(|topic| stored != Some(topic))
    {
        let mut next = 0;
        let mut has_records = false;
        // Unlike the other read, this one accepts a topic that its user has not created yet.
        let mut note = |_| {
            has_records = true;
            ControlFlow::Break(())
        };
        store.read_newest_first(topic, &mut note).await?;
        if has_records {
            store.read_back(topic, 0, &mut |it| next = it.offset + 1).await?;
        }
        tracker.header_mut().next_external_signal = Some((topic.clone(), next));
    }
    Ok(tracker)
}
