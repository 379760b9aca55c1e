//! Finds each table version's `message_key`. It names the source's columns, so it needs the descriptions
//! from before the sink's own rules, with their history of renames.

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
    /// Returns the message key of a version that the sink sees as `narrowed`, or the reason why it has none
    /// although it should.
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

        // A rule that does not fit has already stopped the table.
        let shape = settings.selection.shape().bind(&self.lineage, &source, &[]).ok().flatten();
        let shown = SimpleTable::new(&narrowed.table, narrowed);
        Ok(settings.message_keys.order_columns(&self.lineage, &source, shape.as_ref(), &shown))
    }

    async fn load(&mut self, context: &dyn SinkContext, trail: &str) -> Result<()> {
        let Some(topics) = context.side_topics() else { return Ok(()) };
        let mut lineage = Lineage::default();
        let mut add = |record: OwnRecord| {
            if let Some(Ok(description)) = record.value.map(|json| serde_json::from_slice(&json)) {
                lineage.add(Arc::new(description));
            }
        };
        topics.read(&schema_topic(trail), &mut add).await?;
        self.lineage = lineage;
        Ok(())
    }
}
