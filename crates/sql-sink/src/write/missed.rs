//! Records in the target that a copy may lack changes, so that no command calls it complete.

use super::Entry;
use super::apply::Applier;
use crate::error::Result;
use crate::evolve::Mapping;
use crate::target::{CopyEvent, Defect};

impl Applier {
    /// Reports the table of a record that `errors.tolerance` has skipped.
    pub(super) async fn note_skipped(&mut self, entry: &Entry) -> Result<()> {
        // Only Highwater's own sources send the snapshot that ends the report.
        let is_reported = entry.hw.is_some();
        match &entry.change {
            Some(change) => {
                if is_reported {
                    self.target.note(&change.shape, CopyEvent::MissedChange).await?;
                }
                self.target.note(&change.shape, CopyEvent::Skipped).await
            }
            None if is_reported => self.note_unread().await,
            None => Ok(()),
        }
    }

    /// Reports every table, after a record was skipped whose table is not known.
    pub(super) async fn note_unread(&mut self) -> Result<()> {
        let reported = self.target.defects().await?;
        let is_due = |it: &&Mapping| {
            let has_copy = !it.is_dropped && !it.columns.is_empty() && it.table != it.aside_name();
            let defect = reported.get(&it.table.to_string()).and_then(|state| state.defect);
            has_copy && defect < Some(Defect::MissedChanges)
        };
        for mapping in Vec::from_iter(self.mappings.values().filter(is_due).cloned()) {
            self.note_copy(&mapping, CopyEvent::MissedChange).await?;
        }
        Ok(())
    }

    /// Reports the tables whose truncate has no order relative to the rows in other partitions.
    pub(super) async fn note_unordered(&mut self, truncates: &[Entry]) -> Result<()> {
        for entry in truncates {
            let Some((binding, _)) = entry.action() else { continue };
            // A trail has one partition, and the records of a table without a key use only one.
            let is_trail = binding.shape.identity.as_ref().is_some_and(|it| it.is_trail);
            if !is_trail
                && !binding.table.keys.is_empty()
                && let Some(topics) = self.context.side_topics()
                && topics.partition_count(&entry.record.from.topic).await? > Some(1)
            {
                tracing::warn!(
                    table = %binding.table.name,
                    "a truncate has no order relative to the topic's other partitions, so the copy may differ"
                );
                self.target.note(&binding.shape, CopyEvent::MissedChange).await?;
            }
        }
        Ok(())
    }
}
