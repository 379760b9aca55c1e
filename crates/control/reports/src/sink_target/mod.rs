//! Reports a sink's target and its tables, for `GET /highwater/v1/connectors/NAME/target`.
//!
//! The answer comes from the log and the connectors' statuses, never from a database. `place`
//! describes the target, and `tables` lists the tables of one source.
//! For a replication, `backlog` indexes the records that the target has not confirmed, and
//! `progress` decides each table's state.

mod backlog;
mod place;
mod progress;
mod tables;

pub(super) use progress::has_incomplete_copy;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use axum::{Extension, Json, Router};
use highwater_access::{Operation, Resource, Session};
use highwater_api::problem::ErrorObject;
use highwater_api::target::{SinkTarget, TargetFeed};
use highwater_connector::ConnectorError;
use highwater_kafka_client::Bootstrap;
use highwater_pipeline_traits::cluster::Cluster;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::Kinds;
use highwater_worker::{ConnectorSummary, Feed, SinkInputs, Worker};

use self::place::SinkKind;
use crate::detailed_status::DetailedStatus;
use crate::overview::audit::table_audits;
use crate::response::{REPORT_TIMEOUT, connector_not_found, http_error};
use backlog::Backlog;
use progress::Replication;

/// Time after the last request for which a sink's backlog stays indexed.
const BACKLOG_CACHE_TIME: Duration = Duration::from_mins(1);

struct Targets {
    cluster: Cluster,
    worker: Worker,
    kinds: Kinds,
    backlogs: parking_lot::Mutex<HashMap<BacklogKey, CachedBacklog>>,
}

#[derive(PartialEq, Eq, Hash)]
struct BacklogKey {
    sink: String,
    trail: String,
}

struct CachedBacklog {
    backlog: Arc<tokio::sync::Mutex<Backlog>>,
    used_at: Instant,
}

pub(super) fn router(bootstrap: &Bootstrap, worker: Worker, kinds: Kinds) -> Router {
    let targets =
        Targets { cluster: Cluster::new(bootstrap), worker, kinds, backlogs: Default::default() };
    Router::new()
        .route("/highwater/v1/connectors/{name}/target", get(target))
        .with_state(Arc::new(targets))
}

async fn target(
    State(targets): State<Arc<Targets>>,
    Extension(session): Extension<Session>,
    Path(name): Path<String>,
) -> Response {
    let Some(sink) = targets.worker.summary(&name) else { return connector_not_found(&name) };
    match tokio::time::timeout(REPORT_TIMEOUT, targets.report(&sink, &session)).await {
        Ok(Ok(Some(report))) => Json(report).into_response(),
        Ok(Ok(None)) => {
            let what = format!("connector {name} is a source, so it has no target");
            let remedy = "request the path that ends in /tables instead";
            http_error(StatusCode::BAD_REQUEST, "REQUEST_INVALID", &what, remedy)
        }
        Ok(Err(ConnectorError { code, what, remedy, .. })) => {
            let is_invalid = code == "CONFIG_INVALID";
            let status =
                if is_invalid { StatusCode::BAD_REQUEST } else { StatusCode::SERVICE_UNAVAILABLE };
            http_error(status, code, &what, remedy)
        }
        Err(_) => {
            let what = format!("the log did not answer within {} s", REPORT_TIMEOUT.as_secs());
            let remedy = "retry; highwater doctor checks the log";
            http_error(StatusCode::SERVICE_UNAVAILABLE, "REQUEST_NOT_DONE", &what, remedy)
        }
    }
}

impl Targets {
    async fn report(
        &self,
        sink: &ConnectorSummary,
        session: &Session,
    ) -> Result<Option<SinkTarget>, ConnectorError> {
        let Some(inputs) = self.worker.sink_inputs(&sink.name).await? else { return Ok(None) };
        let kind = SinkKind::of(&self.kinds, inputs.settings.class);
        // The target's address and its names for tables are parts of the configuration.
        let may_see_config =
            session.allows(Operation::DescribeConfigs, Resource::Connector(&sink.name));
        let mut feeds = Vec::new();
        for feed in &inputs.feeds {
            let mut entry = self.feed(sink, &inputs, feed, session).await;
            if !may_see_config {
                entry.tables.iter_mut().for_each(|table| table.target = None);
            }
            feeds.push(entry);
        }

        Ok(Some(SinkTarget {
            name: sink.name.clone(),
            kind: kind.name().to_owned(),
            target: may_see_config.then(|| kind.place(&inputs.settings.shown)),
            feeds,
        }))
    }

    async fn feed(
        &self,
        sink: &ConnectorSummary,
        inputs: &SinkInputs,
        feed: &Feed,
        session: &Session,
    ) -> TargetFeed {
        let is_visible =
            |source: &&str| session.allows(Operation::Describe, Resource::Connector(source));
        let source = feed.source.as_deref().filter(is_visible);
        let mut entry = TargetFeed {
            source: source.map(str::to_owned),
            source_hidden: source.is_none() && feed.source.is_some(),
            topics: feed.topics.clone(),
            ..Default::default()
        };
        let Some(source) = source else { return entry };
        let trail = feed.trail.as_deref();
        let kind = SinkKind::of(&self.kinds, inputs.settings.class);
        let Some(trail) = trail.filter(|_| matches!(kind, SinkKind::Copy(_))) else {
            entry.tables = tables::delivered(&kind, inputs, feed);
            return entry;
        };

        entry.replication = true;
        let replication = self.replication(sink, inputs, source, trail).await;
        entry.tables = tables::replicated(&kind, inputs, feed, replication.as_ref().ok());
        if let Some(stored) = self.worker.audit(&sink.name) {
            let mut audits = table_audits(&stored);
            for table in &mut entry.tables {
                table.audit = audits.remove(&table.table);
            }
        }

        match replication {
            Ok(Replication { position, unconfirmed, .. }) => {
                entry.snapshot_requested = Some(position.captured.has_pending_signals);
                entry.backlog_partial = Some(unconfirmed.doubt.is_some());
            }
            Err(error) => entry.error = Some(ErrorObject::of(error)),
        }
        entry
    }

    async fn replication(
        &self,
        sink: &ConnectorSummary,
        inputs: &SinkInputs,
        source: &str,
        trail: &str,
    ) -> Result<Replication, CommandError> {
        let shared = self.backlog(&sink.name, trail);
        let mut backlog = shared.lock().await;
        let position = self.worker.trail_position(&sink.name, source, trail).await;
        let position = position.map_err(|error| {
            CommandError::unchanged(Exit::Failed, error.code, error.what).remedy(error.remedy)
        })?;
        // The trail is read after the source's state, so it has the marks of every finished snapshot.
        let unconfirmed = backlog.update(&self.cluster, trail, &position).await?;
        // The sink's status is read last, so it has the defects of every confirmed record.
        let [source, sink] = [source, &sink.name]
            .map(|name| DetailedStatus::of(&self.worker.summary(name).unwrap_or_default().status));

        Ok(Replication {
            position,
            unconfirmed,
            source,
            sink,
            reroutes: inputs.reroutes,
            began_at_end: progress::begins_at_end(&inputs.settings.resolved),
        })
    }

    fn backlog(&self, sink: &str, trail: &str) -> Arc<tokio::sync::Mutex<Backlog>> {
        let mut backlogs = self.backlogs.lock();
        let now = Instant::now();
        backlogs.retain(|_, cached| now.duration_since(cached.used_at) < BACKLOG_CACHE_TIME);
        let cached = backlogs
            .entry(BacklogKey { sink: sink.to_owned(), trail: trail.to_owned() })
            .or_insert_with(|| CachedBacklog { backlog: Arc::default(), used_at: now });
        cached.used_at = now;
        Arc::clone(&cached.backlog)
    }
}
