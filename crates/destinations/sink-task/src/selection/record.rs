//! Removes the hidden columns from a trail's record, so that not even its dead letter has them. No I/O.

use highwater_cdc::columns::ColumnRedaction;
use highwater_cdc::decode::{ChangeEvent, Image, key_columns};
use highwater_cdc::schema::SchemaChange;
use highwater_connector::LogRecord;

use super::selector::TableDecision;

/// Returns the name of a hidden column that is part of the table's or the record's key.
pub(super) fn hidden_key<'a>(
    decision: &'a TableDecision,
    event: &ChangeEvent<'_>,
) -> Option<&'a str> {
    if decision.hidden.is_empty() {
        return None;
    }

    let key = event.key.and_then(key_columns).and_then(Image::parse);
    decision.hidden.iter().map(|column| column.name.as_str()).find(|name| {
        decision.table.key_columns().any(|own| own == *name)
            || key.as_ref().is_some_and(|key| key.value(name).is_some())
    })
}

/// Returns the record without the hidden columns, or `None` if it is malformed. `event` must have
/// been decoded from `record`, and `change` replaces its schema change.
pub(super) fn narrowed(
    record: &LogRecord,
    event: &ChangeEvent<'_>,
    change: Option<SchemaChange>,
    decision: &TableDecision,
) -> Option<LogRecord> {
    let redaction = ColumnRedaction { excludes: &|name| decision.hides(name), masks: &[] };
    let (value, headers) =
        redaction.apply(record.value.as_deref()?, &record.headers, event, change)?;

    let from = record.from.clone();
    let key = record.key.clone();
    Some(LogRecord { from, key, value: Some(value), headers, ..*record })
}
