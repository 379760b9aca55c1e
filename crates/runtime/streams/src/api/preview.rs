//! Runs a stream configuration over the newest records of its topic, without storing it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Bytes;
use axum::extract::{Path, State};
use axum::http::{HeaderMap, StatusCode};
use axum::{Extension, Json};
use highwater_access::{Session as UserSession, VisibleColumns};
use highwater_api::problem::{ErrorDetails, ErrorObject};
use highwater_api::streams::{PreviewRecord, PreviewWarning, StreamPreview};
use highwater_cdc::decode::{DedupState, Operation, Overlap};
use highwater_kafka_client::ReadRecord;
use serde_json::Value;

use super::rest::{JSON, json_body, parse_resource};
use crate::api_error::ApiError;
use crate::format::batch::{Batch, Piece};
use crate::format::close_reason::CloseReason;
use crate::pipeline::processor::{Outcome, Processor, RequiredTable};
use crate::pipeline::stream_context::StreamContext;
use crate::pipeline::table_aliases::TableAliases;
use crate::registry::{Checker, validate_topic};
use crate::resource::Resource;
use crate::service::Service;
use crate::source::log::{Scan, TopicPartition, decode};

pub(super) const PATH: &str = "/highwater/v1/topics/{topic}/stream-preview";

/// The number of offsets that are read, and the maximum size of the records that are examined.
const MAX_OFFSETS: i64 = 500;
const MAX_BYTES: usize = 16 << 20;

/// The number of delivered records in the answer, and the size above which one is left out.
const MAX_SHOWN_RECORDS: usize = 20;
const MAX_SHOWN_BYTES: usize = 32 << 10;

const TIMEOUT: Duration = Duration::from_secs(20);

/// The stream name in a preview's records. It is not valid, so no stream accepts their `pos`.
const NAME: &str = "(preview)";

/// Handles a preview. Rules see unmasked values, so the route needs permission to read the topic.
pub(super) async fn run(
    State(service): State<Arc<Service>>,
    Path(topic): Path<String>,
    user: Option<Extension<UserSession>>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Json<StreamPreview>, ApiError> {
    let resource = parse_resource(&json_body(&headers, &body, &[JSON])?)?;
    if resource.source().topic != topic {
        let what = format!("source does not name the topic {topic}");
        let remedy = "name the same topic in the path and in source";
        return Err(ApiError::bad_request("configuration_invalid", what, remedy));
    }

    // The user's grants limit the preview only if the stream requires grants.
    let sight = user.filter(|_| resource.require_grants).and_then(|user| user.sight());
    let answer = tokio::time::timeout(TIMEOUT, Box::pin(answer(&service, &resource, sight))).await;
    let timed_out = |_| {
        let what = format!("the preview did not finish within {} s", TIMEOUT.as_secs());
        let remedy = "retry in a few seconds";
        ApiError::new(StatusCode::SERVICE_UNAVAILABLE, "log_unavailable", what, remedy)
    };
    answer.map_err(timed_out)?.map(Json)
}

async fn answer(
    service: &Service,
    resource: &Resource,
    sight: Option<VisibleColumns>,
) -> Result<StreamPreview, ApiError> {
    let log = &service.log;
    let source = resource.source();
    let mut last_preview = service.previews.lock().await;
    validate_topic::check(log.as_ref(), resource).await?;
    let topic = log.topic(&source.topic).await?;
    let topic = topic.ok_or_else(|| ApiError::trail_missing(&source.topic))?;
    let records = read_newest_records(service, &source).await?;

    let wait = service.config.limits.table_wait;
    let aliases = TableAliases::new(log.clone(), service.schemas.clone(), source.clone(), wait);
    let shape = resource.trial_shape().map_err(|what| {
        ApiError::bad_request("configuration_invalid", what, "correct the shape")
    })?;
    let context = StreamContext::of(NAME, &topic, resource, sight, None, aliases)
        .shaped_by(shape)
        .without_gaps();
    let mut processor = Processor::new(context, resource.quality_of_service, DedupState::default());

    let mut preview = StreamPreview::default();
    if let Err(CloseReason::Closed { code, what, remedy, .. }) =
        examine(&mut preview, service, &mut processor, &records).await
    {
        preview.error = Some(ErrorObject::of(ErrorDetails {
            code: code.to_owned(),
            what,
            remedy: Some(remedy),
            ..Default::default()
        }));
    }

    // The checker remembers the source's answer, so that typing cannot load its database.
    if last_preview.topic != source.topic {
        (last_preview.topic, last_preview.checker) = (source.topic, Checker::default());
    }

    let warnings =
        last_preview.checker.warnings(resource, None, &service.schemas, &service.config).await;
    let warnings = warnings.into_iter().map(|it| PreviewWarning {
        code: it.code.into(),
        what: it.what,
        sql: it.sql,
    });
    preview.warnings = warnings.collect();
    Ok(preview)
}

/// Returns the newest records of a partition, oldest first.
async fn read_newest_records(
    service: &Service,
    source: &TopicPartition,
) -> Result<Vec<ReadRecord>, ApiError> {
    let log = service.log.as_ref();
    let end = log.end_offset(source).await?;
    let mut scan =
        Scan::retained(log, source, log.start_offset(source).await?.max(end - MAX_OFFSETS)..end);
    let size = |record: &ReadRecord| record.value.as_ref().map_or(0, |value| value.len());
    let mut records = VecDeque::new();
    let mut bytes = 0;
    while let Some(record) = scan.next().await? {
        bytes += size(&record);
        records.push_back(record);
        while bytes > MAX_BYTES && records.len() > 1 {
            bytes -= records.pop_front().as_ref().map_or(0, size);
        }
    }
    Ok(records.into())
}

/// Passes each record through the processor, and adds the counts and the output to `preview`.
async fn examine(
    preview: &mut StreamPreview,
    service: &Service,
    processor: &mut Processor,
    mut records: &[ReadRecord],
) -> Result<(), CloseReason> {
    while let [record, later @ ..] = records {
        let mut batch = processor.begin_batch();
        // A `Needs…` outcome asks for more input. Supply it, then pass the same record again.
        let outcome = loop {
            match processor.process(record, &mut batch)? {
                Outcome::NeedsTable(RequiredTable { key, server }) => {
                    let tables = service.schemas.of_server(&server).await?;
                    let table = tables.get(&key, service.config.limits.table_wait).await;
                    let missing =
                        || CloseReason::undescribed(&key.table, key.version, tables.topic());
                    processor.describe(&table.ok_or_else(missing)?, &mut batch);
                }
                Outcome::NeedsAliases(missing) => {
                    processor.context().load_aliases(&missing).await?;
                }
                Outcome::NeedsOverlap(_) => processor.set_overlap(Overlap::default()),
                Outcome::NeedsEnd(mut extent) => {
                    while let Some(missing) = processor.extend(&mut extent, later)? {
                        processor.context().load_aliases(&missing).await?;
                    }
                    processor.set_extent(extent);
                }
                outcome => break outcome,
            }
        };
        count_outcome(preview, record, &outcome);
        add_output(preview, record, batch);
        records = later;
    }
    Ok(())
}

/// Counts a record as a duplicate, or as delivered or excluded for its table.
fn count_outcome(preview: &mut StreamPreview, record: &ReadRecord, outcome: &Outcome) {
    let Ok(change) = decode(record) else { return };
    // These records are delivered as part of another one.
    let is_part = change.operation == Operation::Tombstone
        || change.operation == Operation::Delete && change.other_key.is_some();
    if *outcome == Outcome::Suppressed {
        preview.duplicates += 1;
    } else if *outcome == Outcome::Sent || !is_part {
        let table = change.qualified_table().unwrap_or_default().to_owned();
        let counts = preview.tables.entry(table).or_default();
        if *outcome == Outcome::Sent {
            counts.delivered += 1;
            preview.delivered += 1;
        } else {
            counts.excluded += 1;
            preview.excluded += 1;
        }
    }
}

/// Adds a record's output to the preview, newest first. Output that is too large becomes null.
fn add_output(preview: &mut StreamPreview, record: &ReadRecord, batch: Batch) {
    let offset = record.offset.to_string();
    for piece in batch.into_pieces() {
        let Piece::Run(run) = piece else { continue };
        let sent: Vec<Value> = match run.text.len() > MAX_SHOWN_BYTES {
            true => vec![Value::Null],
            false => serde_json::from_slice(&run.text).unwrap_or_default(),
        };
        for sent in sent {
            preview.records.push_front(PreviewRecord { offset: offset.clone(), record: sent });
        }
    }
    preview.records.truncate(MAX_SHOWN_RECORDS);
}
