//! HTTP endpoints with which the web console lists topics, reads their records, and lists a
//! connector's tables.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Json, Router};
use highwater_access::{Operation, Resource, Session};
use highwater_api::topics::{
    ChangedRow, DescribedTable, ListedTopic, PageEnd, Record, RecordPage, RecordQuery,
    SourceTables, TableQuery, TopicList,
};
use highwater_cdc::decode::{ChangeEvent, Image, key_columns};
use highwater_cdc::schema::LogicalType;
use highwater_cdc::schema::described_types::DescribedTypes;
use highwater_cdc::types::remove_labels;
use highwater_connector::{TableDescription, advice};
use highwater_kafka_client::{Bootstrap, ErrorCode, OffsetSpec, ReadRecord};
use highwater_pipeline_traits::cluster::Cluster;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_worker::Worker;
use serde_json::Map;
use tokio::sync::Semaphore;

use super::row_history;
use crate::record_text;
use crate::response::{Verbatim, connector_not_found, http_error};

const DEFAULT_RECORDS: usize = 50;
const MAX_RECORDS: usize = 500;

/// Byte budget for the keys, values and headers of one response. Longer ones are truncated.
const MAX_BYTES: usize = 1 << 20;

/// Bytes that each record header counts against the response size limit, in addition to its name
/// and value. This covers the JSON syntax, so that empty headers also count.
const HEADER_OVERHEAD: usize = 24;

/// Maximum size of a record key that a response repeats as the key of a row.
const MAX_ROW_KEY_BYTES: usize = 1 << 10;

const FETCH_BYTES: u32 = 1 << 20;

/// Maximum time that one HTTP request spends reading records. When the time is up, the response
/// reports the offset at which to continue.
const READ_BUDGET: Duration = Duration::from_secs(3);

/// Maximum number of concurrent searches, so that they cannot occupy every core.
const SEARCHES_AT_ONCE: usize = 1;

struct Topics {
    cluster: Cluster,
    worker: Worker,
    searches: Semaphore,
}

pub(crate) fn router(bootstrap: &Bootstrap, worker: Worker) -> Router {
    let searches = Semaphore::new(SEARCHES_AT_ONCE);
    Router::new()
        .route("/highwater/v1/topics", get(list))
        .route("/highwater/v1/topics/{topic}/records", get(records))
        .route("/highwater/v1/connectors/{name}/tables", get(tables))
        .with_state(Arc::new(Topics { cluster: Cluster::new(bootstrap), worker, searches }))
}

pub(super) fn failed(error: impl Into<CommandError>) -> Response {
    let error = error.into();
    let status = match error.exit {
        Exit::Usage | Exit::Refused => StatusCode::BAD_REQUEST,
        Exit::Denied => StatusCode::FORBIDDEN,
        Exit::NotFound => StatusCode::NOT_FOUND,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    http_error(status, &error.code, &error.what, &error.remedy)
}

async fn list(
    State(topics): State<Arc<Topics>>,
    Extension(session): Extension<Session>,
) -> Result<Json<TopicList>, Response> {
    let mut all = topics.cluster.admin.topics().await.map_err(failed)?;
    all.retain(|topic| session.allows(Operation::Describe, Resource::Topic(&topic.name)));
    all.sort_by(|a, b| a.name.cmp(&b.name));
    // Not every cluster reports sizes to every client.
    let sizes = topics.cluster.admin.topic_sizes().await.unwrap_or_default();
    let all = all.iter().map(|topic| ListedTopic {
        name: topic.name.clone(),
        id: topic.id.to_string(),
        partitions: topic.partitions,
        internal: topic.internal || highwater_access::is_internal(&topic.name),
        bytes: sizes.get(&topic.name).map(ToString::to_string),
    });
    Ok(Json(TopicList { topics: all.collect() }))
}

async fn records(
    State(topics): State<Arc<Topics>>,
    Path(topic): Path<String>,
    selection: Result<Query<RecordQuery>, QueryRejection>,
) -> Result<(Extension<Verbatim>, Json<RecordPage>), Response> {
    let remedy =
        format!("send q, and partition, from and limit as numbers; limit is 1 to {MAX_RECORDS}");
    let invalid =
        |what: &str| http_error(StatusCode::BAD_REQUEST, "REQUEST_INVALID", what, &remedy);
    let Query(selection) = selection.map_err(|error| {
        invalid(
            &error
                .body_text()
                .replace("Failed to deserialize query string", "the query is invalid"),
        )
    })?;
    let limit = selection.limit.unwrap_or(DEFAULT_RECORDS);
    if !(1..=MAX_RECORDS).contains(&limit) {
        return Err(invalid("limit is out of range"));
    }

    if topic == topics.worker.configs_topic() {
        let what = format!("topic {topic} contains passwords, so it cannot be read over HTTP");
        let remedy =
            "highwater connector show NAME prints a configuration with its passwords masked";
        return Err(http_error(StatusCode::FORBIDDEN, "HTTP_NOT_ALLOWED", &what, remedy));
    }

    let _turn = if selection.q.is_empty() { None } else { topics.searches.acquire().await.ok() };
    let page = read(&topics.cluster, &topic, &selection, limit).await.map_err(failed)?;
    Ok((Extension(Verbatim), Json(page)))
}

async fn read(
    cluster: &Cluster,
    topic: &str,
    RecordQuery { partition, from, q, .. }: &RecordQuery,
    limit: usize,
) -> Result<RecordPage, CommandError> {
    let partitions = match cluster.admin.partitions(topic).await {
        Err(error) if error.is(ErrorCode::INVALID_TOPIC_EXCEPTION) => None,
        partitions => partitions?,
    };
    let partitions = partitions.ok_or_else(|| {
        let what = format!("topic {topic} does not exist");
        CommandError::unchanged(Exit::NotFound, "TOPIC_NOT_FOUND", what)
            .remedy(advice!("<command>highwater topic list</command>"))
    })?;
    let filled =
        if partitions.len() > 1 { filled_partitions(cluster, topic).await } else { Vec::new() };
    let partition = &partition.or(filled.first().copied()).unwrap_or(0);
    if partitions.iter().all(|it| it.index != *partition) {
        let what = format!("topic {topic} has no partition {partition}");
        return Err(CommandError::unchanged(Exit::NotFound, "PARTITION_NOT_FOUND", what)
            .remedy(advice!("<command>highwater topic show {topic}</command>")));
    }

    let offset_at = async |spec| {
        let found = cluster.reader.list_offset(topic, *partition, spec).await;
        found.map(|found| found.map_or(0, |it| it.offset))
    };
    let start = offset_at(OffsetSpec::Earliest).await?;
    let end = offset_at(OffsetSpec::Latest).await?.max(start);
    // By default, a page shows the newest records, and a search begins at the oldest one.
    let last_page_start = end - i64::try_from(limit).unwrap_or(0);
    let first =
        from.unwrap_or(if q.is_empty() { last_page_start } else { start }).clamp(start, end);

    let finder = memchr::memmem::Finder::new(q);
    let matches = |record: &ReadRecord| {
        q.is_empty()
            || [&record.key, &record.value]
                .into_iter()
                .flatten()
                .any(|it| finder.find(it).is_some())
    };
    let began = Instant::now();
    let mut next = first;
    let mut found = Vec::new();
    while next < end && found.len() < limit && began.elapsed() < READ_BUDGET {
        let fetched = cluster.reader.fetch(topic, *partition, next, FETCH_BYTES).await?;
        if fetched.next_offset <= next {
            break;
        }
        next = fetched.next_offset.min(end);
        for record in fetched.records.into_iter().filter(|it| it.offset < end && matches(it)) {
            if found.len() == limit {
                next = record.offset;
                break;
            }
            found.push(truncated(topic, *partition, record, MAX_BYTES / limit));
        }
    }

    let stopped = if next >= end {
        PageEnd::End
    } else if found.len() == limit {
        PageEnd::Limit
    } else {
        PageEnd::Time
    };
    Ok(RecordPage {
        topic: topic.to_owned(),
        partition: *partition,
        partitions: partitions.len(),
        filled_partitions: filled,
        start: start.to_string(),
        end: end.to_string(),
        from: first.to_string(),
        next: next.to_string(),
        stopped,
        records: found,
    })
}

/// Returns the indexes of a topic's non-empty partitions. Returns an empty list if the cluster does
/// not report partition sizes.
async fn filled_partitions(cluster: &Cluster, topic: &str) -> Vec<i32> {
    let sizes = cluster.admin.partition_sizes().await.unwrap_or_default().into_iter();
    sizes
        .filter(|((name, _), bytes)| name == topic && *bytes > 0)
        .map(|((_, index), _)| index)
        .collect()
}

/// Returns the record, with at most `budget` bytes of its headers, key and value.
fn truncated(topic: &str, partition: i32, mut record: ReadRecord, mut budget: usize) -> Record {
    let row = row_of(topic, &record);
    let mut omitted = 0;
    // The headers' names are paid for first. A header whose name does not fit is omitted.
    record.headers.retain(|(name, value)| {
        let left = budget.checked_sub(name.len() + HEADER_OVERHEAD);
        omitted += if left.is_some() { 0 } else { name.len() + value.len() };
        left.inspect(|left| budget = *left).is_some()
    });
    let headers = record.headers.iter_mut().map(|(_, value)| value);
    for part in headers.chain(&mut record.key).chain(&mut record.value) {
        let length = std::str::from_utf8(part)
            .map_or(budget.min(part.len()), |text| text.floor_char_boundary(budget));
        (omitted, budget) = (omitted + part.len() - length, budget - length);
        part.truncate(length);
    }

    let mut body = record_text::body(topic, partition, &record);
    body.omitted_bytes = (omitted > 0).then(|| omitted.to_string());
    body.row = row;
    body
}

/// Returns the table and key of the row that a source's change record is about.
fn row_of(topic: &str, record: &ReadRecord) -> Option<ChangedRow> {
    let key = record.key.as_deref().filter(|key| key.len() <= MAX_ROW_KEY_BYTES)?;
    let event =
        ChangeEvent::decode(record.offset, Some(key), record.value.as_deref(), &record.headers);
    // A copy of the record in another topic, such as a dead letter, has no history there.
    let event = event.ok().filter(|it| it.server().is_some_and(|name| topic.starts_with(name)))?;
    let columns = Image::parse(key_columns(key)?)?.0.into_iter();
    let key: Map<_, _> =
        columns.map(|(name, json)| (name.into(), row_history::cell(json))).collect();
    Some(ChangedRow { table: event.qualified_table()?.to_owned(), key })
}

/// Lists the tables that the connector has described in its schema topic, and names the topic with
/// their changes.
async fn tables(
    State(topics): State<Arc<Topics>>,
    Path(name): Path<String>,
    query: Result<Query<TableQuery>, QueryRejection>,
) -> Result<Json<SourceTables>, Response> {
    let connector = topics.worker.summary(&name).ok_or_else(|| connector_not_found(&name))?;
    let Some(schema_topic) = &connector.schema_topic else {
        return Ok(Json(SourceTables::default()));
    };

    let all = row_history::descriptions(&topics.cluster, schema_topic).await.map_err(failed)?;
    let TableQuery { table: wanted, versions, .. } = query.map(|it| it.0).unwrap_or_default();
    let versions = (versions == Some(true)).then(|| all.iter().map(without_data).collect());
    let topic = match topics.worker.record_layout(&name) {
        Some(layout) => {
            let topic = row_history::topic_of(&topics.cluster, &layout, &all, wanted.as_deref());
            topic.await.map_err(failed)?
        }
        None => None,
    };
    Ok(Json(SourceTables { tables: Some(newest_descriptions(all)), topic: Some(topic), versions }))
}

/// Returns a description without the parts that can quote data: labels, bounds, defaults and the
/// source's own notes. A destination's shaping rules can be resolved against the rest.
fn without_data(original: &TableDescription) -> serde_json::Value {
    let mut table = original.clone();
    table.identity.parents.iter_mut().for_each(|parent| parent.bounds = None);
    match &mut table.notes {
        Some(serde_json::Value::Object(notes)) => notes.retain(|name, _| name == "computed_from"),
        other => *other = None,
    }

    // The labels of an enum or a set are removed from its logical type, and from a type name such as `enum('a','b')`.
    let original_types = DescribedTypes::of(original);
    let mut types = None;
    for column in &mut table.columns {
        let mut described = original_types.column(column);
        if let LogicalType::Enum(labels) | LogicalType::EnumSet(labels) = &mut described.logical {
            labels.clear();
        }
        let is_domain = described.base != column.source_type;
        remove_labels(&mut column.source_type);
        remove_labels(&mut column.type_id);

        let types = types
            .get_or_insert_with(|| described.database.map(DescribedTypes::new).unwrap_or_default());
        if is_domain {
            types.add_domain(&column.source_type, described.base);
        } else {
            types.add(&column.source_type, described.logical);
        }
    }

    // A plan needs these marks to decide about reviews as the tasks do.
    let mut types = types.unwrap_or_default().with_server_of(&original_types);
    if !DescribedTypes::precedes_reviews(original) {
        types = types.reviewable();
    }
    if !DescribedTypes::precedes_labels(original) {
        types = types.labelled();
    }
    types.store_in(&mut table);
    serde_json::json!(table)
}

/// Returns a summary of each table's newest description. Omits dropped tables and the old names of
/// renamed tables.
fn newest_descriptions(all: Vec<TableDescription>) -> Vec<DescribedTable> {
    let mut tables = BTreeMap::<String, TableDescription>::new();
    let mut names_by_id = BTreeMap::<String, String>::new();
    for table in all {
        // Another table may have taken the former name already.
        if let Some(id) = &table.identity.id
            && let Some(former) = names_by_id.insert(id.clone(), table.table.clone())
            && tables.get(&former).is_some_and(|holder| holder.identity.id == table.identity.id)
        {
            tables.remove(&former);
        }
        if !table.identity.is_dropped {
            tables.insert(table.table.clone(), table);
        }
    }

    let entry = |table: &TableDescription| DescribedTable {
        table: table.table.clone(),
        version: table.version,
        columns: table.columns.len(),
        column_names: table.columns.iter().map(|column| column.name.clone()).collect(),
        key: table.key_columns().map(String::from).collect(),
        hidden_columns: table.identity.hidden.iter().map(|it| it.name.clone()).collect(),
    };
    tables.values().map(entry).collect()
}

#[cfg(test)]
mod tests {
    use highwater_connector::Column;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_description_without_data_keeps_the_marks_of_its_release() {
        for (marks, precedes) in [
            (json!({}), (true, true)),
            (json!({"reviewable": true}), (false, true)),
            (json!({"reviewable": true, "labelled": true}), (false, false)),
        ] {
            let column = Column { source_type: "integer".into(), ..Column::default() };
            let notes = Some(json!({"types": marks}));
            let table = TableDescription { columns: vec![column], notes, ..Default::default() };

            let sent: TableDescription = serde_json::from_value(without_data(&table)).unwrap();
            let found =
                (DescribedTypes::precedes_reviews(&sent), DescribedTypes::precedes_labels(&sent));
            assert_eq!(found, precedes);
        }
    }
}
