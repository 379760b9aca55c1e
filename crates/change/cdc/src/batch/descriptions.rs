//! Caches the table descriptions of schema topics.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_connector::{ConnectorError, SinkContext, TableDescription, TableKey};

/// The descriptions of one schema topic.
pub type DescriptionsByKey = HashMap<TableKey, Arc<TableDescription>>;

/// A cache of the table descriptions in schema topics. It serves one generation of a source, because
/// table versions can start again in the next.
#[derive(Default)]
pub struct Descriptions(HashMap<String, DescriptionsByKey>);

impl Descriptions {
    /// Returns the descriptions in a schema topic, which it reads if `wanted` is not cached. A
    /// description that has not changed keeps its `Arc`.
    ///
    /// # Errors
    /// If the topic cannot be read.
    pub async fn including(
        &mut self,
        context: &dyn SinkContext,
        topic: &str,
        wanted: &TableKey,
    ) -> Result<&DescriptionsByKey, ConnectorError> {
        let cached = self.0.entry(topic.to_owned()).or_default();
        if !cached.contains_key(wanted) {
            let all = context.table_descriptions(topic).await?;
            let mut earlier = std::mem::take(cached);
            for description in all {
                let key = description.key();
                let unchanged = earlier.remove(&key).filter(|earlier| **earlier == description);
                cached.insert(key, unchanged.unwrap_or_else(|| Arc::new(description)));
            }
        }
        Ok(cached)
    }
}
