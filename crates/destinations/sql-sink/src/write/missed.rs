//! Records in the target that a copy may lack changes, so that no command calls it complete.

use super::Entry;
use super::session::WriteSession;
use super::tables::MappingStore;
use crate::error::Result;
use crate::shared::target::{CopyEvent, Defect};

/// Reports the table of a record that `errors.tolerance` has skipped.
pub(super) async fn note_skipped(
    session: &mut WriteSession,
    mappings: &MappingStore,
    entry: &Entry,
) -> Result<()> {
    // Only Highwater's own sources send the snapshot that ends the report.
    let is_reported = entry.hw.is_some();
    match &entry.change {
        Some(change) => {
            if is_reported {
                session.target.note(&change.shape, CopyEvent::MissedChange).await?;
            }
            session.target.note(&change.shape, CopyEvent::Skipped).await
        }
        None if is_reported => note_unread(session, mappings).await,
        None => Ok(()),
    }
}

/// Reports every table, after a record was skipped whose table is not known.
pub(super) async fn note_unread(session: &mut WriteSession, mappings: &MappingStore) -> Result<()> {
    let reported = session.target.defects().await?;

    for mapping in mappings.by_id().values() {
        let has_copy =
            !mapping.is_dropped && !mapping.columns.is_empty() && !mapping.has_aside_name();
        let defect = reported.get(&mapping.table.to_string()).and_then(|state| state.defect);
        // A table that already has this defect or a worse one needs no write.
        if has_copy && defect < Some(Defect::MissedChanges) {
            mappings.note_copy(session, mapping, CopyEvent::MissedChange).await?;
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
            session.target.note(&binding.shape, CopyEvent::MissedChange).await?;
        }
    }
    Ok(())
}
