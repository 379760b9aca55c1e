//! Drops the columns that a source has excluded without writing a record for their table.

use std::collections::HashMap;

use highwater_cdc::decode::DedupState;
use highwater_connector::{TableDescription, schema_topic};

use super::{Applier, Result};
use crate::sink::evolve::excluded;

/// The newest description of each table, by the table's id.
pub(super) type DescriptionsById = HashMap<String, TableDescription>;

impl Applier {
    pub(super) fn newest_descriptions(&self) -> Result<DescriptionsById> {
        let Some(trail) = &self.lake.state.ledger.topic else { return Ok(HashMap::new()) };
        let mut all =
            self.runtime.block_on(self.context.table_descriptions(&schema_topic(trail)))?;
        all.sort_by_key(|description| description.identity.revision);
        Ok(all.into_iter().filter_map(|table| Some((table.identity.id.clone()?, table))).collect())
    }

    /// Applies the descriptions whose changes have no record. Returns true if a table has changed.
    pub(in crate::sink) fn follow_descriptions(
        &mut self,
        marks: &DedupState,
        is_quiet: bool,
    ) -> Result<bool> {
        if self.lake.settings.is_history {
            return Ok(false);
        }
        let newest = self.newest_descriptions()?;
        let has_emptied = is_quiet && self.remove_merged_partitions(&newest)?;
        Ok(self.drop_excluded(newest, marks, is_quiet)? || has_emptied)
    }

    /// Drops the excluded columns, and returns true if a table has changed.
    ///
    /// Unread records can still contain such a column, so a description applies only if the trail is
    /// quiet or `marks` have passed it.
    fn drop_excluded(
        &mut self,
        mut reached: DescriptionsById,
        marks: &DedupState,
        is_quiet: bool,
    ) -> Result<bool> {
        reached.retain(|_, it| {
            excluded(it).next().is_some()
                && (is_quiet || marks.lanes.values().any(|mark| mark.position > it.from_position))
        });
        let mut is_changed = false;
        let mut failures = Vec::new();
        for (source, mirror) in &mut self.lake.mirrors {
            let id = mirror.checkpoint.mapping.table_id.as_ref();
            let Some(description) = id.and_then(|id| reached.get(id)) else { continue };
            // The record of a rename can be among those that wait.
            if description.table != *source && mirror.waits_at.is_none() {
                continue;
            }
            match mirror.drop_excluded(description) {
                Ok(has_dropped) => is_changed |= has_dropped,
                Err(error) => failures.push((source.clone(), error)),
            }
        }

        for (source, error) in failures {
            self.lake.close_table(&source, error)?;
        }
        self.lake.exclude_from_closed(&reached);
        Ok(is_changed)
    }
}
