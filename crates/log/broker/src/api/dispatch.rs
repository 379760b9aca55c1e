//! Routes each request to its handler. If the broker does not know the response format of a
//! request's API and version, it closes the connection, as Apache Kafka does.

use std::sync::Arc;

use bytes::Bytes;
use highwater_coordinator::Caller;
use highwater_protocol::{
    ApiKey, DecodeError, ErrorCode, RequestHeader, SaslAuthenticateResponse, SaslHandshakeResponse,
};

use super::call::{Call, Reply, RequestError};
use super::cluster::{
    api_versions, describe_cluster, describe_log_dirs, find_coordinator,
    list_partition_reassignments, metadata,
};
use super::error_counts::ErrorCounts;
use super::groups::{
    delete_groups, describe_groups, heartbeat, join_group, leave_group, list_groups, offset_commit,
    offset_delete, offset_fetch, sync_group,
};
use super::records::{
    delete_records, fetch, list_offsets, offset_for_leader_epoch, old_produce, produce,
};
use super::topics::{
    alter_configs, create_partitions, create_topics, delete_topics, describe_configs,
    incremental_alter_configs,
};
use super::transactions::{
    add_offsets_to_txn, add_partitions_to_txn, describe_producers, describe_transactions, end_txn,
    init_producer_id, list_transactions, txn_offset_commit, write_txn_markers,
};
use super::unsupported;
use crate::auth::authorizer::Authorizer;
use crate::auth::filter::{AccessFilter, Authorization};
use crate::config::Limits;

/// Returns the maximum frame size in bytes for this API key and version.
pub(crate) fn frame_limit(key: i16, version: i16, limits: &Limits) -> usize {
    match ApiKey::try_from(key).ok().filter(|api| api.advertised().contains(&version)) {
        Some(ApiKey::Produce) => limits.produce_bytes,
        Some(_) => limits.request_bytes,
        None if unsupported::has_error_response(key, version) => limits.request_bytes,
        None => limits.unknown_frame_bytes,
    }
}

/// Authorizes a request and passes its authorized parts to the handler. The request's changes to
/// the log have been applied when this function returns.
pub(crate) async fn begin(auth: &Authorizer, mut body: Bytes) -> Result<Reply, RequestError> {
    if let Some(reply) = unsupported::answer(&body) {
        return reply;
    }

    let call = Call::read(&body)?;
    if !call.api.versions().contains(&call.version) {
        return unsupported_version(call, body);
    }

    let header = RequestHeader::decode(&mut body)?;
    let node = &auth.node;
    let version = call.version;
    let incoming = IncomingRequest { auth, call, body };

    match call.api {
        ApiKey::Produce => match incoming.authorize()? {
            Authorization::Go(request, refused) => {
                produce::begin(auth, call, request, refused).await
            }
            Authorization::No(answer) => call.ready(&answer),
        },
        ApiKey::Fetch => match incoming.authorize()? {
            Authorization::Go(request, refused) => {
                Ok(fetch::begin(Arc::clone(node), call, request, refused))
            }
            Authorization::No(answer) => call.ready(&answer),
        },
        ApiKey::ListOffsets => {
            incoming.run_async(|it| list_offsets::answer(node, version, it)).await
        }
        ApiKey::Metadata => incoming.run_async(|it| metadata::answer(node, version, it)).await,
        ApiKey::OffsetCommit => incoming.defer(|it| offset_commit::begin(node, version, it)),
        ApiKey::OffsetFetch => incoming.ready(|it| offset_fetch::answer(node, version, it)),
        ApiKey::FindCoordinator => incoming.ready(|it| find_coordinator::answer(node, version, it)),
        ApiKey::JoinGroup => {
            incoming.defer(|it| join_group::begin(node, caller(auth, header), version, it))
        }
        ApiKey::Heartbeat => incoming.ready(|it| heartbeat::answer(node, &it)),
        ApiKey::LeaveGroup => incoming.ready(|it| leave_group::answer(node, version, it)),
        ApiKey::SyncGroup => incoming.defer(|it| sync_group::begin(node, version, it)),
        ApiKey::DescribeGroups => incoming.ready(|it| describe_groups::answer(node, version, it)),
        ApiKey::ListGroups => incoming.ready(|it| list_groups::answer(node, &it)),
        // SASL requests arrive here only when no login is in progress.
        ApiKey::SaslHandshake => call.ready(&SaslHandshakeResponse {
            error_code: ErrorCode::ILLEGAL_SASL_STATE,
            mechanisms: Vec::new(),
        }),
        ApiKey::ApiVersions => incoming.ready(|it| api_versions::answer(version, &it)),
        ApiKey::CreateTopics => incoming.run_async(|it| create_topics::answer(node, it)).await,
        ApiKey::DeleteTopics => incoming.run_async(|it| delete_topics::answer(node, it)).await,
        ApiKey::DeleteRecords => incoming.run_async(|it| delete_records::answer(node, it)).await,
        ApiKey::InitProducerId => {
            incoming.run_async(|it| init_producer_id::answer(node, version, it)).await
        }
        ApiKey::OffsetForLeaderEpoch => {
            incoming.run_async(|it| offset_for_leader_epoch::answer(node, it)).await
        }
        ApiKey::AddPartitionsToTxn => {
            incoming.run_async(|it| add_partitions_to_txn::answer(node, version, it)).await
        }
        ApiKey::AddOffsetsToTxn => {
            incoming.run_async(|it| add_offsets_to_txn::answer(node, version, it)).await
        }
        ApiKey::EndTxn => incoming.run_async(|it| end_txn::answer(node, version, it)).await,
        ApiKey::WriteTxnMarkers => {
            incoming.run_async(|it| write_txn_markers::answer(node, it)).await
        }
        ApiKey::TxnOffsetCommit if version >= txn_offset_commit::ADDS_SINCE => {
            incoming.run_async(|it| txn_offset_commit::add_and_answer(node, version, it)).await
        }
        ApiKey::TxnOffsetCommit => {
            incoming.defer(|it| txn_offset_commit::begin(node, version, it, None))
        }
        ApiKey::DescribeConfigs => incoming.ready(|it| describe_configs::answer(node, it)),
        ApiKey::AlterConfigs => incoming.run_async(|it| alter_configs::answer(node, it)).await,
        ApiKey::DescribeLogDirs => {
            incoming.run_async(|it| describe_log_dirs::answer(node, it)).await
        }
        ApiKey::SaslAuthenticate => call.ready(&SaslAuthenticateResponse {
            error_code: ErrorCode::ILLEGAL_SASL_STATE,
            error_message: Some("no SASL authentication is in progress".to_owned()),
            ..Default::default()
        }),
        ApiKey::CreatePartitions => {
            incoming.run_async(|it| create_partitions::answer(node, it)).await
        }
        ApiKey::DeleteGroups => incoming.defer(|it| delete_groups::begin(node, it)),
        ApiKey::IncrementalAlterConfigs => {
            incoming.run_async(|it| incremental_alter_configs::answer(node, it)).await
        }
        ApiKey::ListPartitionReassignments => {
            incoming.ready(|it| list_partition_reassignments::answer(&it))
        }
        ApiKey::OffsetDelete => incoming.defer(|it| offset_delete::begin(node, it)),
        ApiKey::DescribeCluster => incoming.ready(|it| describe_cluster::answer(node, it)),
        ApiKey::DescribeProducers => {
            incoming.run_async(|it| describe_producers::answer(node, it)).await
        }
        ApiKey::DescribeTransactions => {
            incoming.run_async(|it| describe_transactions::answer(node, it)).await
        }
        ApiKey::ListTransactions => {
            incoming.run_async(|it| list_transactions::answer(node, it)).await
        }
    }
}

/// Handles a request whose API version is not supported.
///
/// ApiVersions and Produce versions 0 to 2 get an error response. For any other request, returns an
/// error that closes the connection.
fn unsupported_version(call: Call, frame: Bytes) -> Result<Reply, RequestError> {
    match call.api {
        // A newer client can read the version 0 response (KIP-511).
        ApiKey::ApiVersions => Call { version: 0, ..call }.ready(&api_versions::unsupported()),
        ApiKey::Produce if call.api.advertised().contains(&call.version) => {
            old_produce::refuse(call, frame)
        }
        api => Err(RequestError::Version { api, version: call.version }),
    }
}

/// Returns the client id and host to report for this client in DescribeGroups responses.
fn caller(auth: &Authorizer, header: RequestHeader) -> Caller {
    let client_id = header.client_id.unwrap_or_default();
    Caller { client_id, client_host: format!("/{}", auth.session.peer.ip()) }
}

/// A request whose header has been parsed. Its handler receives only the authorized parts; errors
/// for the rest are added to the response.
struct IncomingRequest<'a> {
    auth: &'a Authorizer,
    call: Call,
    body: Bytes,
}

impl IncomingRequest<'_> {
    fn authorize<R: AccessFilter>(self) -> Result<Authorization<R>, DecodeError> {
        Ok(self.call.decode::<R>(self.body)?.authorize(self.auth))
    }

    /// Runs a synchronous handler.
    fn ready<R>(self, handler: impl FnOnce(R) -> R::Response) -> Result<Reply, RequestError>
    where
        R: AccessFilter,
        R::Response: ErrorCounts,
    {
        let call = self.call;
        match self.authorize()? {
            Authorization::Go(request, refused) => {
                let mut answer = handler(request);
                refused.add_to(&mut answer);
                call.ready(&answer)
            }
            Authorization::No(answer) => call.ready(&answer),
        }
    }

    /// Runs an asynchronous handler to completion. The connection's next request waits for it.
    async fn run_async<R, F>(self, handler: impl FnOnce(R) -> F) -> Result<Reply, RequestError>
    where
        R: AccessFilter,
        R::Response: ErrorCounts,
        F: Future<Output = R::Response>,
    {
        let call = self.call;
        match self.authorize()? {
            Authorization::Go(request, refused) => {
                let mut answer = handler(request).await;
                refused.add_to(&mut answer);
                call.ready(&answer)
            }
            Authorization::No(answer) => call.ready(&answer),
        }
    }

    /// Starts a handler without waiting for its response, so that the connection's next request can
    /// start. The response is sent when the handler's future completes.
    fn defer<R, F>(self, handler: impl FnOnce(R) -> F) -> Result<Reply, RequestError>
    where
        R: AccessFilter,
        R::Response: ErrorCounts + Send + 'static,
        F: Future<Output = R::Response> + Send + 'static,
    {
        let call = self.call;
        match self.authorize()? {
            Authorization::Go(request, refused) => {
                let answering = handler(request);
                Ok(Reply::Later(Box::pin(async move {
                    let mut answer = answering.await;
                    refused.add_to(&mut answer);
                    call.answer(&answer)
                })))
            }
            Authorization::No(answer) => call.ready(&answer),
        }
    }
}
