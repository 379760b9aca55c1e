//! Classifies the records of a trail, and finds the descriptions of their tables.
//!
//! A *trail* is the topic in which a source writes its changes and snapshots in order. A *gap* is a record
//! that stands for changes which the trail lacks. A *description* lists the columns of one version of a
//! table, and is stored in the trail's schema topic.

use highwater_cdc::apply::{Descriptions, is_source_envelope};
use highwater_cdc::decode::{ChangeEvent, Operation, stated_format};
use highwater_cdc::schema::CHANGES_REPLACED;
use highwater_cdc::{DirectSinks, defaults};
use highwater_connector::{LogRecord, SinkContext, TableDescription, TableKey, schema_topic};
use highwater_sink_task::Entry;

use crate::Result;

/// The meaning of a record for the copy of its table.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TableEvent {
    /// An insert, an update, a delete, or a snapshot's row.
    Row,
    /// The table has lost all its rows.
    Truncate,
    /// A snapshot of the whole table begins. It replaces any that has not ended.
    SnapshotBegin,
    /// The snapshot has delivered every row.
    SnapshotEnd,
    /// The table's definition has changed.
    SchemaChange,
    /// The trail lacks changes of the table, or of any table if the record names none.
    Gap(Gap),
}

/// The changes that a gap record stands for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Gap {
    /// The source could not deliver a change. A snapshot would meet the same cause.
    SkippedChange,
    /// The trail lacks rows or changes that any later snapshot supplies.
    NeedsSnapshot,
    /// The existing rows have got a new column's default. No row was left out.
    MissingDefault,
}

impl Gap {
    /// Returns true if a gap stands for rows that were copied to other sinks without passing through the
    /// trail. The source does not follow such a gap with a snapshot.
    pub fn is_direct_copy(event: &ChangeEvent<'_>) -> bool {
        event.envelope.code.as_deref() == Some(DirectSinks::GAP_CODE)
    }
}

impl TableEvent {
    /// Classifies a decoded record. An unknown gap counts as a skipped change.
    pub fn of(event: &ChangeEvent<'_>) -> Self {
        use Operation as Op;

        match event.operation {
            Op::Insert | Op::Update | Op::Delete | Op::Tombstone | Op::SnapshotRow => Self::Row,
            Op::Truncate => Self::Truncate,
            Op::SnapshotBegin => Self::SnapshotBegin,
            Op::SnapshotEnd => Self::SnapshotEnd,
            Op::Ddl => Self::SchemaChange,
            Op::Gap => Self::Gap(match event.envelope.code.as_deref() {
                Some(CHANGES_REPLACED | DirectSinks::GAP_CODE) => Gap::NeedsSnapshot,
                Some(defaults::CODE) => Gap::MissingDefault,
                _ => Gap::SkippedChange,
            }),
        }
    }
}

/// Decodes a trail's record. The event borrows its values.
///
/// # Errors
/// The reason, if the record is not from a trail, or its values are not the source's own text.
#[inline]
pub fn decode_entry<T>(Entry { record, hw, .. }: &Entry<T>) -> Result<ChangeEvent<'_>, String> {
    let LogRecord { from, offset, key, value, headers, .. } = record;
    let hw = hw.clone().ok_or("it has no source position")?;
    let event = ChangeEvent::decode_with(hw, *offset, key.as_deref(), value.as_deref(), headers)
        .map_err(|error| error.detail)?;

    let has_source_text =
        is_source_envelope(stated_format(headers), value.as_deref().unwrap_or_default());
    let is_from_trail = event.server() == Some(&from.topic);
    let has_row = event.table_key().is_some();
    if !is_from_trail || (has_row && !has_source_text) {
        return Err("it is not a trail's record with the source's own text".to_owned());
    }
    Ok(event)
}

/// Returns the description of an event's table, unless another table has taken its name.
///
/// # Errors
/// If the schema topic cannot be read.
pub async fn describe(
    cache: &mut Descriptions,
    context: &dyn SinkContext,
    trail: &str,
    event: &ChangeEvent<'_>,
) -> Result<Option<TableDescription>> {
    let Some(table) = event.qualified_table() else { return Ok(None) };
    let key = TableKey { table: table.to_owned(), version: event.hw.table_version.unwrap_or(0) };
    let known = cache.including(context, &schema_topic(trail), Some(&key)).await?;

    // A record without a row need not name a version, and then gets the newest one. A displaced
    // description is that of a dropped table whose name another table has taken.
    let mut found = known.get(&key);
    if found.is_none() && event.table_key().is_none() {
        let versions = known.values().filter(|it| it.table == table && !it.identity.is_displaced);
        found = versions.max_by_key(|it| it.version);
    }
    Ok(found.filter(|it| !it.identity.is_displaced).cloned())
}
