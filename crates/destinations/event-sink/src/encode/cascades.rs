//! Finds the tables that a change alters through foreign key actions that are not logged. No I/O.

use highwater_cdc::apply::{Cell, reached_keys, runs_action};
use highwater_cdc::decode::{ChangeEvent, Image, Operation};
use highwater_connector::{CascadeColumn, LogRecord, NO_CASCADE_HEADER, TableDescription};
use serde_json::value::RawValue;

/// Returns the tables whose rows a change of `parent` may have deleted or updated.
pub(super) fn reached_tables<'a>(
    record: &LogRecord,
    change: &ChangeEvent<'_>,
    parent: &'a TableDescription,
) -> Vec<&'a str> {
    if parent.identity.cascades.is_empty()
        || !matches!(change.operation, Operation::Update | Operation::Delete)
        || record.headers.iter().any(|(name, _)| name == NO_CASCADE_HEADER)
    {
        return Vec::new();
    }

    let old = cells(change.envelope.before, parent);
    let new = (change.operation == Operation::Update).then(|| cells(change.envelope.after, parent));
    let index_of =
        |column: &CascadeColumn| parent.columns.iter().position(|it| it.name == column.name);
    let keys = Vec::from_iter(&parent.identity.cascades);
    let direct = keys.iter().enumerate().filter(|(_, key)| {
        Some(&key.parent_id) == parent.identity.id.as_ref()
            && runs_action(key, &old, new.as_deref(), index_of)
    });
    let reached = direct.flat_map(|(first, _)| reached_keys(&keys, first));
    reached.map(|index| keys[index].table.as_str()).collect()
}

fn cells<'a>(row: Option<&'a RawValue>, table: &TableDescription) -> Vec<Cell<&'a str>> {
    let row = row.and_then(Image::parse);
    let values = table.columns.iter().map(|column| row.as_ref()?.value(&column.name));
    values.map(|value| value.map_or(Cell::Missing, Cell::Text)).collect()
}
