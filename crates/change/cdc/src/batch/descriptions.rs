//! Caches the table descriptions of schema topics, and finds those of marks.
//!
//! A source can store a description just after the mark that names it. The decoder may then have
//! missed it, so a writer looks again when it reaches the mark.

use std::collections::HashMap;
use std::sync::Arc;

use highwater_connector::{ConnectorError, SinkContext, TableDescription, TableKey, schema_topic};

use super::change::TableChange;
use crate::schema::SchemaChange;

type Lookup = Result<Option<Arc<TableDescription>>, ConnectorError>;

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

    /// Returns the description of the version that a record of `trail` names.
    ///
    /// # Errors
    /// If the schema topic cannot be read.
    pub async fn named_by(
        &mut self,
        context: &dyn SinkContext,
        trail: &str,
        change: &TableChange,
    ) -> Lookup {
        if let Some(table) = change.table() {
            return Ok(Some(Arc::clone(&table.stored)));
        }
        let Some((table, version)) = change.table_name().zip(change.version()) else {
            return Ok(None);
        };
        self.find(context, trail, &TableKey { table: table.to_owned(), version }).await
    }

    /// Returns the description of a record's table, unless it was dropped and another table has taken
    /// its name. A mark whose version is not described gets the newest one.
    ///
    /// # Errors
    /// If the schema topic cannot be read.
    pub async fn present(
        &mut self,
        context: &dyn SinkContext,
        trail: &str,
        change: &TableChange,
    ) -> Lookup {
        let is_present = |description: &&Arc<TableDescription>| !description.identity.is_displaced;
        if let Some(table) = change.table() {
            return Ok(Some(&table.stored).filter(is_present).cloned());
        }
        let Some(table) = change.table_name().filter(|_| !change.has_rows()) else {
            return Ok(None);
        };

        // No description has version 0, so a mark that names none always reads the topic.
        let key = TableKey { table: table.to_owned(), version: change.version().unwrap_or(0) };
        let known = self.including(context, &schema_topic(trail), &key).await?;
        let versions = known.values().filter(|it| it.table == table).filter(is_present);
        let found = known.get(&key).or_else(|| versions.max_by_key(|it| it.version));
        Ok(found.filter(is_present).cloned())
    }

    /// Returns the description that a schema change leads to. Unlike the change, it lists the excluded
    /// columns.
    ///
    /// # Errors
    /// If the schema topic cannot be read.
    pub async fn after(
        &mut self,
        context: &dyn SinkContext,
        trail: &str,
        change: &SchemaChange,
    ) -> Lookup {
        self.find(
            context,
            trail,
            &TableKey { table: change.table.clone(), version: change.version },
        )
        .await
    }

    async fn find(&mut self, context: &dyn SinkContext, trail: &str, key: &TableKey) -> Lookup {
        Ok(self.including(context, &schema_topic(trail), key).await?.get(key).cloned())
    }
}
