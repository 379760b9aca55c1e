//! Checks that a topic can be streamed, when a stream is created or changed.

use axum::http::StatusCode;

use crate::api_error::ApiError;
use crate::resource::Resource;
use crate::source::log::{Log, TopicPartition, decode, first_and_last_records};

/// Checks that the topic and partition exist, and that the first and last records can be decoded.
///
/// # Errors
/// Fails if a check fails or the log is unavailable.
pub(crate) async fn check(log: &dyn Log, resource: &Resource) -> Result<(), ApiError> {
    let source = resource.source();
    let topic = &source.topic;
    if topic.starts_with("highwater.") || topic.starts_with("__") {
        return Err(refused(
            "trail_internal",
            format!("the topic {topic} is internal to the server"),
            "specify a topic that a connector writes: its topic.prefix, or the topic of a table",
        ));
    }

    let described = log.topic(topic).await?;
    let described = described.ok_or_else(|| {
        refused(
            "trail_missing",
            format!("the topic {topic} does not exist"),
            "start the connector that writes the topic, or specify another topic in source",
        )
    })?;
    check_partition(resource, described.partitions)?;
    check_records(log, &source).await
}

/// Checks that the stream's partition exists. If the topic has several partitions, the stream must
/// specify one.
fn check_partition(resource: &Resource, partitions: i32) -> Result<(), ApiError> {
    let TopicPartition { topic, partition } = resource.source();
    let last = partitions - 1;
    if partition > last {
        return Err(refused(
            "partition_missing",
            format!(
                "the topic {topic} has {partitions} partitions; partition {partition} does not exist"
            ),
            format!("set source.partition to a value from 0 to {last}"),
        ));
    }

    if partitions > 1 && !resource.names_partition() {
        return Err(refused(
            "trail_partitioned",
            format!("the topic {topic} has {partitions} partitions, but a stream reads only one"),
            format!(
                "create one stream per partition, with {{\"topic\": \"{topic}\", \"partition\": 0 to {last}}} \
                 in source; or capture with topic.routing=trail, which writes a single-partition topic"
            ),
        ));
    }
    Ok(())
}

async fn check_records(log: &dyn Log, source: &TopicPartition) -> Result<(), ApiError> {
    let records = first_and_last_records(log, source).await?;
    match records.iter().find_map(|record| decode(record).err()) {
        None => Ok(()),
        Some(error) => Err(refused(
            "trail_undecodable",
            format!("topic {source}: {error}"),
            "specify a topic that a Highwater connector writes as schemaless JSON in an envelope (for \
             ServiceNow, set snow.source.emit.envelope=true)",
        )),
    }
}

fn refused(code: &'static str, what: String, remedy: impl Into<String>) -> ApiError {
    ApiError::new(StatusCode::BAD_REQUEST, code, what, remedy)
        .keeping("everything: no stream was created or changed")
}
