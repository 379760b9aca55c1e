//! Keeps the values from before a source's new mask out of new documents.
//!
//! A source applies a new mask only to later records, so the rows in the local file still have the clear
//! values. The source's schema topic shows the mask. The sink reads that topic every 5 seconds, and at the
//! first commit after the start of the task, the end of a snapshot, or a row of a new table version. A commit
//! between a new mask and the next such read can still send clear values.

use highwater_connector::{TableDescription, schema_topic};
use highwater_keyed_sink::keyed::KeyedStore;
use highwater_keyed_sink::keyed::layer::SavedState;

use super::exposure::{SentTable, masked_fields};
use super::session::Session;
use crate::Result;
use crate::join::Join;

impl<S: KeyedStore> Session<S> {
    /// Describes the tables from which a join's documents are built. The target's state keeps the result,
    /// so that a later rule can be compared with what was sent.
    pub(super) fn sent_tables(&self, rows: &SavedState, join: &Join) -> Vec<SentTable> {
        let mut sent = Vec::new();
        for (name, stored) in &self.catalog.tables {
            if join.uses(stored.number)
                && let Some(table) = rows.tables.get(name)
            {
                sent.push(SentTable::new(table, &stored.clear_columns, &self.selection));
            }
        }
        sent
    }

    /// Learns the ids of the outline's tables, and the source's masks, from the schema topic.
    pub(super) async fn review_descriptions(&mut self) -> Result<()> {
        let descriptions = self.descriptions().await?;
        for table in self.outline.tables() {
            self.needs_commit |= self.catalog.known_ids.learn_id(table, &descriptions);
        }
        self.check_source_masks(&descriptions);
        Ok(())
    }

    /// Sets `lacks_mask` for each table that has values from before a mask, and clears it for the others.
    ///
    /// Such a table counts as incomplete: its documents are held back, and the source is asked to read it.
    fn check_source_masks(&mut self, descriptions: &[TableDescription]) {
        let Some(rows) = &self.committed else { return };

        for (name, stored) in &mut self.catalog.tables {
            let Some(table) = rows.tables.get(name) else { continue };
            let in_file = SentTable::new(table, &stored.clear_columns, &self.selection);
            let lacks_mask = in_file.lacks_mask(descriptions);
            let masked_fields = masked_fields(table, descriptions);
            self.needs_commit |=
                stored.lacks_mask != lacks_mask || stored.masked_fields != masked_fields;
            stored.lacks_mask = lacks_mask;
            stored.masked_fields = masked_fields;
        }
    }

    /// Reads all versions of all tables from the schema topic.
    pub(super) async fn descriptions(&mut self) -> Result<Vec<TableDescription>> {
        let topic = schema_topic(&self.claimant.trail);
        self.claimant.context.table_descriptions(&topic).await
    }
}
