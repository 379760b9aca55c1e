//! Keeps the adopted rows that a snapshot would remove.
//!
//! A source reports some drops only as a snapshot: a table that has left its selection is read as
//! empty, and a MySQL table is read again after `DROP PARTITION`.

use highwater_cdc::ReadReason;

use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::record::Action;
use crate::shared::settings::Settings;
use crate::shared::sql::Binding;
use crate::write::Entry;
use crate::write::migration::{SchemaEditor, hold_rows};
use crate::write::session::WriteSession;
use crate::write::snapshots::tracked_keys;
use crate::write::tables::{MappingStore, TargetTables};

/// Returns true if `entry` marks the beginning or end of a snapshot, and [`hold_before_mark`] must see it
/// before it is applied.
pub(crate) fn may_remove_adopted(
    settings: &Settings,
    mappings: &MappingStore,
    entry: &Entry,
) -> bool {
    let Some((binding, Action::SnapshotBegin | Action::SnapshotEnd)) = entry.action() else {
        return false;
    };

    // A baseline reaches this sink only as a repair.
    let reason = ReadReason::of_mark(&entry.record.headers);
    let has_consent = matches!(reason, ReadReason::Requested | ReadReason::Baseline);
    settings.sweeps && !has_consent && adopted_mapping(mappings, binding).is_some()
}

fn adopted_mapping<'a>(mappings: &'a MappingStore, binding: &Binding) -> Option<&'a TableMapping> {
    let is_bound = |mapping: &&TableMapping| match binding.shape.partition() {
        Some(partition) => mapping.id == partition.id,
        None => mapping.table == binding.shape.table,
    };
    mappings.iter().filter(|mapping| mapping.is_adopted && !mapping.is_dropped).find(is_bound)
}

/// Saves the rows that `mark` is about to remove. All earlier records must have been written. If
/// `is_open` is true, this runs in the open PostgreSQL transaction.
pub(crate) async fn hold_before_mark(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    mark: &mut Entry,
    is_open: bool,
) -> Result<()> {
    let Some((binding, action)) = mark.action() else { return Ok(()) };
    let Some(mapping) = adopted_mapping(&tables.mappings, binding).cloned() else { return Ok(()) };
    let occasion = format!("{} {}", mark.record.offset, mark.record.timestamp);
    let held = TableMapping::held(&mapping.wanted, &occasion);

    editor.begin(session, is_open).await?;

    // The source describes no columns of a table that it no longer has.
    if binding.shape.columns.is_empty() && mapping.member.is_none() {
        hold_departed(session, tables, editor, mapping, held).await?;
        mark.binding = None;
        mark.change = None;
    } else if let Some(removed) =
        removal_condition(session, &tables.mappings, binding, action).await?
    {
        hold_rows(session, &mut tables.mappings, editor, held, &binding.table, &removed).await?;
    }

    editor.end(session, is_open).await
}

/// Returns the condition for the rows that a mark removes, if it may remove any.
async fn removal_condition(
    session: &mut WriteSession,
    mappings: &MappingStore,
    binding: &Binding,
    mark: &Action,
) -> Result<Option<String>> {
    let keys = tracked_keys(&session.settings, binding);
    // Without tracked keys, a snapshot clears the table at its start. With them, it removes at its end the
    // rows that it has not delivered.
    match (mark, keys) {
        (Action::SnapshotBegin, None) => {
            let scope = mappings.scope(session, binding).await?;
            Ok(Some(scope.unwrap_or_else(|| "TRUE".to_owned())))
        }
        (Action::SnapshotEnd, Some(keys)) => {
            let has_unseen = session.finds_row(&keys.any()).await?;
            Ok(has_unseen.then(|| keys.is_unseen()))
        }
        _ => Ok(None),
    }
}

/// Hands the table of `own` over to `held`. The source table may return with its id, and then gets a
/// new copy.
async fn hold_departed(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    editor: &mut SchemaEditor,
    mut own: TableMapping,
    mut held: TableMapping,
) -> Result<()> {
    editor.isolate(session, &own.table, false).await?;
    session.target.move_state(&own.table, None, None).await?;

    held.table.clone_from(&own.table);
    held.marker.clone_from(&own.marker);
    tables.mappings.store(session, &held).await?;

    own.release_copy();
    tables.forget_all();
    tables.mappings.store(session, &own).await
}
