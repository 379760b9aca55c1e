//! Finds a stream's column masks and filter rules that match no known table or column (rule U5 in
//! `docs/reference/invariants.md`).
//!
//! They are reported as warnings and not as errors, because the table or column may appear later.

use highwater_kafka::KafkaError;

use crate::resource::Resource;
use crate::source::log::{Log, server_of};
use crate::source::schema_cache::SchemaCache;

pub(crate) const CODE: &str = "pattern_unmatched";

/// Returns a warning for each column mask, and each part of a filter rule, that matches no known
/// table, column or operation.
pub(crate) async fn warnings(
    log: &dyn Log,
    schemas: &SchemaCache,
    resource: &Resource,
) -> Vec<String> {
    if resource.masks.is_empty() && resource.rules.is_empty() {
        return Vec::new();
    }
    let found = find(log, schemas, resource).await;
    found.unwrap_or_else(|error| vec![format!("the masks and rules could not be checked: {error}")])
}

async fn find(
    log: &dyn Log,
    schemas: &SchemaCache,
    resource: &Resource,
) -> Result<Vec<String>, KafkaError> {
    let schema_topic = schemas.of_server(&server_of(log, &resource.source()).await?).await?;
    // Some sources, such as ServiceNow, do not describe their tables.
    if log.topic(schema_topic.topic()).await?.is_none() {
        return Ok(Vec::new());
    }
    let tables = schema_topic.all().await?;
    let found = highwater_cdc::rules::warnings(&resource.rules, &resource.masks, &tables);
    Ok(found.into_iter().map(|warning| warning.what).collect())
}
