//! Finds the `message_key` of each table version.
//!
//! The setting names the source's columns, but the sink's rules may have renamed or removed them in the
//! descriptions that the sink gets. So the source's own descriptions are read from the schema topic.
//! Their lineage has the former names of each table and column.

use std::sync::Arc;

use highwater_cdc::rules::Lineage;
use highwater_cdc::rules::events::{MessageKeyError, OrderColumns, SimpleTable};
use highwater_connector::{OwnRecord, SinkContext, TableDescription, schema_topic};

use crate::error::{CODES, Result};
use crate::settings::KafkaSinkSettings;

/// The source's descriptions, as far as they have been needed.
#[derive(Default)]
pub(super) struct KeyFinder {
    lineage: Lineage,
}

impl KeyFinder {
    /// Returns the message key of a table version, or `None` if the setting has none for the table.
    /// `narrowed` is the version's description after the sink's rules.
    ///
    /// The outer error means that the descriptions cannot be read. The inner one means that the key
    /// does not fit this version, which affects only its rows.
    pub(super) async fn find(
        &mut self,
        context: &dyn SinkContext,
        trail: &str,
        settings: &KafkaSinkSettings,
        narrowed: &TableDescription,
    ) -> Result<Result<Option<OrderColumns>, MessageKeyError>> {
        if settings.message_keys.is_empty() {
            return Ok(Ok(None));
        }

        let version = narrowed.key();
        if self.lineage.description(&version).is_none() {
            self.load(context, trail).await?;
        }
        let source = self.lineage.description(&version).ok_or_else(|| {
            CODES.interrupted(format!("the description of {} cannot be read", narrowed.table))
        })?;

        // `shape` maps the source's columns to the sink's. It is `None` if no rule concerns the
        // table. A rule that does not fit has already stopped the table.
        let hidden_columns = &[];
        let shape = settings.selection.shape().bind(&self.lineage, &source, hidden_columns);
        let shape = shape.ok().flatten();
        let shown = SimpleTable::new(&narrowed.table, narrowed);
        Ok(settings.message_keys.order_columns(&self.lineage, &source, shape.as_ref(), &shown))
    }

    async fn load(&mut self, context: &dyn SinkContext, trail: &str) -> Result<()> {
        let Some(topics) = context.side_topics() else { return Ok(()) };
        let mut lineage = Lineage::default();
        topics
            .read(&schema_topic(trail), &mut |record: OwnRecord| {
                add_description(&mut lineage, record);
            })
            .await?;
        self.lineage = lineage;
        Ok(())
    }
}

/// Adds a record of the schema topic, unless it is a tombstone or not a description.
fn add_description(lineage: &mut Lineage, record: OwnRecord) {
    if let Some(Ok(description)) = record.value.map(|json| serde_json::from_slice(&json)) {
        lineage.add(Arc::new(description));
    }
}
