//! Upgrades an HTTP request to a stream connection. All checks run before the upgrade, so that a
//! client can read a rejection as an HTTP response.

use std::sync::Arc;

use axum::extract::{Query, Request};
use axum::http::{HeaderMap, Uri, header};
use axum::response::Response;
use highwater_access::{Operation, Session as UserSession};
use highwater_kafka_client::{OffsetSpec, TopicDescription};

use super::snapshot::Snapshots;
use super::start::StartResolver;
use super::{revocation, websocket};
use crate::api_error::ApiError;
use crate::fanout::group::FanoutKey;
use crate::pipeline::stream_context::StreamContext;
use crate::pipeline::table_aliases::TableAliases;
use crate::position::query::{Begin, ConnectionRequest, TransactionDelivery};
use crate::registry::Stream;
use crate::registry::lease::Lease;
use crate::resource::Resource;
use crate::service::Service;
use crate::session::Session;
use crate::source::log::TopicPartition;

pub(crate) fn is_requested(headers: &HeaderMap) -> bool {
    let upgrade = headers.get(header::UPGRADE).and_then(|upgrade| upgrade.to_str().ok());
    upgrade.is_some_and(|upgrade| upgrade.to_ascii_lowercase().contains("websocket"))
}

pub(crate) async fn connect(
    service: &Arc<Service>,
    stream: &Arc<Stream>,
    http: Request,
) -> Result<Response, ApiError> {
    let answer = websocket::accept(&http)?;
    let request = parse_request(http.uri(), &stream.resource)?;
    let session = open(service, stream, request, http.extensions().get().cloned()).await?;
    // Claim the name last, so that a rejected connection never fences another.
    let lease = claim(&session).await?;
    tokio::spawn(session.run(hyper::upgrade::on(http), lease));
    Ok(answer)
}

fn parse_request(uri: &Uri, resource: &Resource) -> Result<ConnectionRequest, ApiError> {
    let Query(pairs) = Query::<Vec<_>>::try_from_uri(uri).map_err(|rejection| {
        let what = format!("the query string is invalid: {rejection}");
        ApiError::bad_request("parameter_malformed", what, "percent-encode the value of begin")
    })?;
    let request = ConnectionRequest::parse(&pairs, resource.quality_of_service)?;
    let needs_trail = [
        (request.transactions == TransactionDelivery::Whole).then_some("transactions=whole"),
        (request.begin == Begin::Snapshot).then_some("begin=snapshot"),
        request.shard.map(|_| "shard"),
    ];
    if let Some(option) = needs_trail.into_iter().flatten().next()
        && !resource.reads_trail()
    {
        let what = format!(
            "{option} is not supported on a per-table topic, which contains only part of each transaction"
        );
        return Err(ApiError::bad_request(
            "parameter_malformed",
            what,
            "use a stream that reads a trail",
        ));
    }
    Ok(request)
}

pub(crate) async fn open(
    service: &Arc<Service>,
    stream: &Arc<Stream>,
    request: ConnectionRequest,
    user: Option<UserSession>,
) -> Result<Session, ApiError> {
    let admission = service.registry.admit(stream, &request)?;
    let topic = topic(service, stream.resource.source()).await?;
    let sight = user.as_ref().and_then(|user| revocation::sight(user, stream));
    let log = &service.log;
    let limits = &service.config.limits;
    let resource = &stream.resource;
    let aliases = TableAliases::new(
        log.clone(),
        service.schemas.clone(),
        resource.source(),
        limits.table_wait,
    );

    let mut context =
        StreamContext::of(&stream.name, &topic, resource, sight, request.shard, aliases)
            .shaped_by(service.shape(resource)?);
    context.skips_hidden_history = stream.creation.skips_hidden_history;
    let context = Arc::new(context);

    let granted = highwater_access::Resource::Stream(&stream.name);
    let may_read = user.as_ref().is_none_or(|user| user.allows(Operation::Snapshot, granted));
    let snapshots = Snapshots { service, stream, context: &context, may_read };
    let resolver = StartResolver::new(log, &context, limits, &service.scans).await?;
    let start = resolver.with_snapshots(snapshots).start(&request).await?;

    let end = log.list_offset(&context.source, OffsetSpec::Latest).await?;
    let group = stream.group(FanoutKey::of(&context, &request, end.and_then(|it| it.leader_epoch)));
    Ok(Session { service: service.clone(), user, admission, context, group, start, request })
}

/// Takes over the connection's consumer name, if it has one, which closes an older connection with
/// that name.
///
/// Each user has separate names, so nobody can close another user's connections.
async fn claim(session: &Session) -> Result<Option<Lease>, ApiError> {
    let Session { service, user, context, request, .. } = session;
    let Some(consumer) = &request.consumer else { return Ok(None) };
    let user_name = user.as_ref().map(|user| user.principal().to_string()).unwrap_or_default();
    let name = format!("{}/{consumer}/{user_name}", context.stream);
    Ok(Some(service.leases.claim(service.log.as_ref(), &name).await?))
}

async fn topic(service: &Service, source: TopicPartition) -> Result<TopicDescription, ApiError> {
    let topic = service.log.topic(&source.topic).await?;
    let topic = topic.filter(|topic| source.partition < topic.partitions);
    topic.ok_or_else(|| ApiError::trail_missing(&source.topic))
}
