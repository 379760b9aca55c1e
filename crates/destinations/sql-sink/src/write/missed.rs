//! Records in the target that a copy may lack changes, so that no command calls it complete.

use super::Entry;
use super::session::WriteSession;
use super::tables::{MappingStore, TargetTables};
use crate::error::Result;
use crate::shared::record::{TableName, source_table};
use crate::shared::sql::{SinkDialect as _, SnapshotKeys};
use crate::shared::target::{CopyName, Defects, SKIPPED, StateChange};

/// Reports the table of a record that `errors.tolerance` has skipped.
pub(super) async fn note_skipped(
    session: &mut WriteSession,
    mappings: &MappingStore,
    entry: &Entry,
) -> Result<()> {
    match &entry.change {
        // Only Highwater's own sources send the snapshot that ends the report.
        _ if entry.hw.is_none() => Ok(()),
        Some(change) => session.target.note(&change.shape, SKIPPED).await,
        None => note_unread(session, mappings).await,
    }
}

/// Reports the source table `table`, whose records the sink has given up, so that it is read again.
///
/// Only a record shows the name of a table without a mapping. Until [`place_lost_records`] finds
/// one, the report is stored under the source's name.
pub(super) async fn note_lost_records(
    session: &mut WriteSession,
    tables: &mut TargetTables,
    table: &str,
) -> Result<()> {
    let TargetTables { mappings, snapshots, .. } = tables;
    mappings.read_if_empty(session).await?;
    snapshots.clear();

    let source = source_table(table);
    let mapping =
        mappings.iter().find(|it| !it.is_dropped && has_source(it.origin.as_ref(), &source));
    let Some(mapping) = mapping else {
        let name = CopyName { table: source, source: Some(table.to_owned()) };
        return session.target.note_named(name, StateChange::RecordsLost).await;
    };

    // A running snapshot may lack rows, so its end must not delete any.
    let members = mapping.member.iter().chain(mappings.members(&mapping.id));
    let partitions = members.map(|member| member.partition.id.clone());
    let tracked: Vec<_> = partitions.chain([session.engine().qualified(&mapping.table)]).collect();
    for name in tracked {
        let discard = SnapshotKeys::discard_named(&session.settings.connector, &name);
        session.target.execute(discard).await?;
    }

    match &mapping.member {
        Some(member) => {
            let name = CopyName::from(&member.partition);
            session.target.note_named(name, StateChange::RecordsLost).await
        }
        None => mappings.note_copy(session, mapping, StateChange::RecordsLost).await,
    }
}

fn has_source(origin: Option<&(String, String)>, table: &TableName) -> bool {
    origin.is_some_and(|(_, name)| source_table(name) == *table)
}

/// Moves the reports that are stored under a source's name to the tables that `batch` writes.
pub(super) async fn place_lost_records(
    session: &mut WriteSession,
    unplaced: Vec<TableName>,
    batch: &[Entry],
) -> Result<()> {
    for source in unplaced {
        let mut shapes = batch.iter().filter_map(|entry| Some(&entry.change.as_ref()?.shape));
        let Some(shape) = shapes.find(|shape| has_source(shape.source.as_ref(), &source)) else {
            continue;
        };
        if shape.table != source {
            session.target.note(shape, StateChange::RecordsLost).await?;
            session.target.move_state(&source, None, None).await?;
        }
    }
    Ok(())
}

/// Returns the source tables whose lost records are reported under their own names.
pub(super) fn unplaced_tables(defects: &Defects) -> Vec<TableName> {
    let lost = defects.iter().filter(|(_, state)| state.has_lost_records && !state.is_written);
    let sources = lost.filter_map(|(name, state)| {
        Some(source_table(state.source.as_deref()?)).filter(|it| it.to_string() == *name)
    });
    sources.collect()
}

/// Reports every table, after a record was skipped whose table is not known.
pub(super) async fn note_unread(session: &mut WriteSession, mappings: &MappingStore) -> Result<()> {
    let reported = session.target.defects().await?;

    for mapping in mappings.by_id().values() {
        let has_copy =
            !mapping.is_dropped && !mapping.columns.is_empty() && !mapping.has_aside_name();
        let state = reported.get(&mapping.table.to_string());
        if has_copy && state.is_none_or(|state| state.copy.changes_with(&SKIPPED)) {
            mappings.note_copy(session, mapping, SKIPPED).await?;
        }
    }
    Ok(())
}

/// Reports the tables whose truncate has no order relative to the rows in other partitions.
pub(super) async fn note_unordered(session: &mut WriteSession, truncates: &[Entry]) -> Result<()> {
    for entry in truncates {
        let Some((binding, _)) = entry.action() else { continue };

        // A trail has one partition, and the records of a table without a key use only one.
        let is_trail = binding.shape.identity.as_ref().is_some_and(|it| it.is_trail);
        if !is_trail
            && !binding.table.keys.is_empty()
            && let Some(topics) = session.context.side_topics()
            && topics.partition_count(&entry.record.from.topic).await? > Some(1)
        {
            tracing::warn!(
                table = %binding.table.name,
                "a truncate has no order relative to the topic's other partitions, so the copy may differ"
            );
            session.target.note(&binding.shape, SKIPPED).await?;
        }
    }
    Ok(())
}
