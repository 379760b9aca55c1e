//! Keeps the values from before a source's new mask or exclusion out of new documents.
//!
//! A source applies such a rule only to later records, so the rows in the local file still have the clear
//! values. The source's schema topic shows the rule, and each commit checks that topic before it sends.

use highwater_connector::{TableDescription, TopicPartition, schema_topic};
use highwater_keyed_sink::keyed::KeyedStore;
use highwater_keyed_sink::keyed::layer::SavedState;
use jiff::Timestamp;

use super::exposure::{SentTable, awaits_exclusion, masked_fields};
use super::session::Session;
use crate::Result;
use crate::join::{Join, Obstacle};

/// The time by which a description's timestamp may precede its arrival in the schema topic.
const DESCRIPTION_DELAY_MS: i64 = 5_000;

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

    /// Reviews the descriptions if they may have changed, which is cheaper to ask than to read them.
    pub(super) async fn review_new_descriptions(&mut self) -> Result<()> {
        let schemas = TopicPartition::new(schema_topic(&self.claimant.trail).as_str(), 0);
        let since = self.reviewed_at_ms - DESCRIPTION_DELAY_MS;
        if std::mem::take(&mut self.needs_mask_check)
            || !self.awaiting_exclusion.is_empty()
            || !matches!(self.claimant.context.record_time(&schemas, since).await, Ok(None))
        {
            self.review_descriptions().await?;
        }
        Ok(())
    }

    /// Holds the ready outputs whose documents could have an excluded column. Their marks stay.
    pub(super) fn hold_for_exclusions(&mut self, rows: &SavedState) {
        let is_exposed =
            |_: &String, join: &mut Join| self.awaiting_exclusion.iter().any(|it| join.uses(*it));
        for (name, _) in self.outputs.ready.extract_if(.., is_exposed) {
            if let Some(root) = rows.tables.get(&name) {
                self.outputs.held.insert(root.source.clone(), Obstacle::Incomplete);
            }
        }
    }

    /// Learns the ids of the outline's tables, and the source's masks, from the schema topic.
    pub(super) async fn review_descriptions(&mut self) -> Result<()> {
        let began = Timestamp::now();
        let descriptions = self.descriptions().await?;
        self.reviewed_at_ms = began.as_millisecond();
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

        let awaited = std::mem::take(&mut self.awaiting_exclusion);
        for (name, stored) in &mut self.catalog.tables {
            let Some(table) = rows.tables.get(name) else { continue };
            let in_file = SentTable::new(table, &stored.clear_columns, &self.selection);
            let lacks_mask = in_file.lacks_mask(descriptions);
            let masked_fields = masked_fields(table, descriptions);
            self.needs_commit |=
                stored.lacks_mask != lacks_mask || stored.masked_fields != masked_fields;
            stored.lacks_mask = lacks_mask;
            stored.masked_fields = masked_fields;
            if awaits_exclusion(table, descriptions) {
                self.awaiting_exclusion.insert(stored.number);
            }
        }
        self.needs_commit |= awaited != self.awaiting_exclusion;
    }

    /// Reads all versions of all tables from the schema topic.
    pub(super) async fn descriptions(&mut self) -> Result<Vec<TableDescription>> {
        let topic = schema_topic(&self.claimant.trail);
        self.claimant.context.table_descriptions(&topic).await
    }
}
