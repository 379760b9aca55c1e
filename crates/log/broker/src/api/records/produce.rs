//! The handler for Produce requests. It appends the records immediately. With `acks=-1`, it
//! responds only once the records are durable.

use std::sync::Arc;
use std::time::Duration;

use highwater_coordinator::blocking;
use highwater_protocol::{
    BatchIndexAndErrorMessage, ErrorCode, PartitionProduceData, PartitionProduceResponse,
    ProduceRequest, ProduceResponse, TopicProduceData, TopicProduceResponse,
};
use highwater_storage::{Appended, LogError, Partition};
use tokio::time::{Instant, timeout_at};

use super::produce_checks;
use super::verification::{self, BatchToVerify};
use crate::api::call::{Call, Reply, RequestError};
use crate::api::error_counts::ErrorCounts;
use crate::api::topics::internal_topic::check_not_internal;
use crate::api_error::ApiError;
use crate::auth::authorizer::Authorizer;
use crate::node::Node;

/// The `acks` setting of a Produce request.
#[derive(Clone, Copy)]
enum Acks {
    /// Do not respond (`acks=0`).
    Never,
    /// Respond once the records are written (`acks=1`).
    Written,
    /// Respond once the records are durable (`acks=-1`).
    Durable,
}

/// The values of a Produce request that apply to all of its partitions.
#[derive(Clone, Copy)]
struct ProduceContext<'a> {
    version: i16,
    acks_are_valid: bool,
    transactional_id: Option<&'a str>,
    /// The error with which adding the partitions to the producer's transaction failed.
    add_error: Option<ErrorCode>,
    /// Whether the client is one of the server's own components.
    is_in_process: bool,
}

/// The result of the append to one partition.
struct PartitionAppend {
    index: i32,
    outcome: Result<(Arc<Partition>, Appended), ApiError>,
}

/// The append results of a request, grouped by topic.
type TopicAppends = Vec<(String, Vec<PartitionAppend>)>;

pub(crate) async fn begin(
    auth: &Authorizer,
    call: Call,
    request: ProduceRequest,
    refused: crate::auth::filter::DeniedParts<ProduceResponse>,
) -> Result<Reply, RequestError> {
    let acks = acks(request.acks);
    let deadline = Instant::now() + request_timeout(request.timeout_ms);
    let node = Arc::clone(&auth.node);
    let version = call.version;
    let is_in_process = auth.session.is_in_process();

    let add_error = verification::add_partitions(&node, version, &request).await.err();
    let mut entries =
        blocking(move || append(&node, version, acks.is_some(), add_error, is_in_process, request))
            .await;

    let response = |entries| {
        let mut response = response(entries);
        refused.add_to(&mut response);
        response
    };
    match acks {
        Some(Acks::Never) => finish_without_response(call, &response(entries)),
        Some(Acks::Durable) => Ok(Reply::Later(Box::pin(async move {
            wait_until_durable(&mut entries, deadline).await;
            call.answer(&response(entries))
        }))),
        // With an invalid `acks`, every entry is already an error.
        Some(Acks::Written) | None => Ok(Reply::Ready(call.answer(&response(entries)))),
    }
}

fn acks(wire: i16) -> Option<Acks> {
    match wire {
        -1 => Some(Acks::Durable),
        0 => Some(Acks::Never),
        1 => Some(Acks::Written),
        _ => None,
    }
}

fn request_timeout(timeout_ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(timeout_ms).unwrap_or(0))
}

/// Appends the records of every partition. Blocks on disk I/O.
fn append(
    node: &Node,
    version: i16,
    acks_are_valid: bool,
    add_error: Option<ErrorCode>,
    is_in_process: bool,
    request: ProduceRequest,
) -> TopicAppends {
    let request_error = find_request_error(&request);
    let id = request.transactional_id;
    let context = ProduceContext {
        version,
        acks_are_valid,
        transactional_id: id.as_deref(),
        add_error,
        is_in_process,
    };

    let of_partition = |topic: &str, data: PartitionProduceData| PartitionAppend {
        index: data.index,
        outcome: match &request_error {
            Some(error) => Err(error.clone()),
            None => append_one(node, context, topic, data),
        },
    };
    let of_topic = |topic: TopicProduceData| {
        let entries =
            topic.partition_data.into_iter().map(|data| of_partition(&topic.name, data)).collect();
        (topic.name, entries)
    };
    request.topic_data.into_iter().map(of_topic).collect()
}

/// Returns the error that rejects the whole request, if any.
fn find_request_error(request: &ProduceRequest) -> Option<ApiError> {
    let mut data = request.topic_data.iter().flat_map(|topic| &topic.partition_data);
    if request.transactional_id.is_none() && data.any(is_transactional) {
        let text = "the request contains a transactional batch but no transactional id";
        return Some(ApiError::new(ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED, text));
    }
    None
}

fn is_transactional(data: &PartitionProduceData) -> bool {
    data.records.as_ref().and_then(verification::transactional_header).is_some()
}

fn append_one(
    node: &Node,
    context: ProduceContext<'_>,
    topic: &str,
    data: PartitionProduceData,
) -> Result<(Arc<Partition>, Appended), ApiError> {
    check_not_internal(topic)?;
    let partition = node.partition(topic, data.index)?;
    let batches = data.records.unwrap_or_default();
    produce_checks::check(context.version, &batches)?;
    if !context.acks_are_valid {
        let text = "acks must be -1, 0 or 1";
        return Err(ApiError::new(ErrorCode::INVALID_REQUIRED_ACKS, text));
    }

    let ProduceContext { version, transactional_id, add_error, .. } = context;
    let batch = BatchToVerify { version, transactional_id, topic, index: data.index, add_error };
    let options = verification::options(node, batch, &partition, &batches)?;

    let sequence_check = verification::check_first_sequence(version, &partition, &batches);
    let appended = sequence_check.and_then(|()| {
        if context.is_in_process {
            partition.append_own(batches, options)
        } else {
            partition.append(batches, options)
        }
    });
    let appended = appended.map_err(|error| to_api_error(&partition, error))?;
    Ok((partition, appended))
}

fn to_api_error(partition: &Partition, error: LogError) -> ApiError {
    let has_log_start = produce_checks::includes_log_start(&error);
    let log_start_offset = if has_log_start { partition.watermarks_now().log_start } else { -1 };
    let records = error.records().to_vec();
    ApiError { log_start_offset, records, ..error.into() }
}

/// Waits until every append is durable or has failed, or until the deadline.
async fn wait_until_durable(entries: &mut TopicAppends, deadline: Instant) {
    for entry in entries.iter_mut().flat_map(|(_, entries)| entries) {
        let Ok((partition, appended)) = &entry.outcome else { continue };
        let error = match timeout_at(deadline, partition.durable(appended)).await {
            Ok(Ok(())) => continue,
            Ok(Err(error)) => ApiError::from(error),
            Err(_) => ApiError::new(
                ErrorCode::REQUEST_TIMED_OUT,
                "the records were written, but the request timed out before they were synced to disk",
            ),
        };
        entry.outcome = Err(error);
    }
}

/// Completes an `acks=0` request. No response is sent, so an error is reported by closing the
/// connection.
fn finish_without_response(call: Call, response: &ProduceResponse) -> Result<Reply, RequestError> {
    call.count(response);
    let mut failed = false;
    response.each_error(&mut |error| failed |= !error.is_ok());
    if failed { Err(RequestError::Unanswered) } else { Ok(Reply::Silent) }
}

fn response(entries: TopicAppends) -> ProduceResponse {
    let of_topic = |(name, entries): (String, Vec<PartitionAppend>)| TopicProduceResponse {
        name,
        partition_responses: entries.into_iter().map(partition_response).collect(),
    };
    let responses = entries.into_iter().map(of_topic).collect();
    ProduceResponse { responses, ..Default::default() }
}

fn record_error(batch_index: i32) -> BatchIndexAndErrorMessage {
    BatchIndexAndErrorMessage { batch_index, batch_index_error_message: None }
}

fn partition_response(entry: PartitionAppend) -> PartitionProduceResponse {
    match entry.outcome {
        Ok((_, appended)) => PartitionProduceResponse {
            index: entry.index,
            base_offset: appended.base_offset,
            log_append_time_ms: appended.log_append_time_ms.unwrap_or(-1),
            log_start_offset: appended.log_start_offset,
            ..Default::default()
        },
        Err(error) => PartitionProduceResponse {
            index: entry.index,
            error_code: error.code,
            base_offset: -1,
            log_start_offset: error.log_start_offset,
            record_errors: error.records.into_iter().map(record_error).collect(),
            error_message: Some(error.text),
            ..Default::default()
        },
    }
}
