//! Identifies a source connector's trail, lists its tables, and requests their snapshots.

use highwater_api::snapshots::SnapshotRequest;
use highwater_api::topics::{SourceTables, TopicList};
use http::Method;
use serde_json::json;

use super::{Server, fetch, own_path};
use crate::error::{CommandError, Exit};

/// Returns the id of a trail, or `None` if it does not exist. A target whose checkpoint has that id is a
/// copy of this source, and not of an earlier one with its name.
pub async fn trail_id(api: &dyn Server, trail: &str) -> Result<Option<String>, CommandError> {
    let list: TopicList = fetch(api, "/highwater/v1/topics").await?;
    Ok(list.topics.into_iter().find(|topic| topic.name == trail).map(|topic| topic.id))
}

/// Returns the names of the tables for which a source connector has published a schema.
pub async fn described_tables(
    api: &dyn Server,
    connector: &str,
) -> Result<Vec<String>, CommandError> {
    let described: SourceTables = fetch(api, &own_path(connector, "/tables")).await?;
    Ok(described.tables.into_iter().flatten().map(|entry| entry.table).collect())
}

/// Requests snapshots of `tables`, and prints a warning for each table that the connector rejects.
/// Fails if the connector rejects all of them.
///
/// The request is an operator's consent to remove the rows that only a copy has.
pub async fn request_snapshots(
    api: &dyn Server,
    name: &str,
    tables: &[String],
) -> Result<(), CommandError> {
    request_at(api, &own_path(name, "/snapshots"), tables).await
}

/// Posts a snapshot request to `path`. If it is rejected, requests each table separately, and
/// succeeds if any of them is accepted.
pub(crate) async fn request_at(
    api: &dyn Server,
    path: &str,
    tables: &[String],
) -> Result<(), CommandError> {
    let request = async |tables: &[String]| {
        let body = SnapshotRequest { tables: tables.to_vec(), ..Default::default() };
        api.call(Method::POST, path, Some(&json!(body))).await.map(drop)
    };
    let mut result = request(tables).await;
    // One table that the connector does not capture, such as an unpublished one, fails the whole request.
    if result.as_ref().is_err_and(|error| matches!(error.exit, Exit::Refused | Exit::NotFound)) {
        for table in tables.chunks(1) {
            match request(table).await {
                Err(error) if matches!(error.exit, Exit::Refused | Exit::NotFound) => {
                    api.operator().warn(&format!("a table is not copied: {}", error.what))
                }
                requested => result = Ok(requested?),
            }
        }
    }
    result
}
