//! Reports the sizes and changes of a source's tables, for `GET /highwater/v1/connectors/NAME/activity`.
//!
//! `counts` reads the trail, and `sizes` the source's statistics. Both work only when somebody asks.

mod counts;
mod sizes;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::Response;
use axum::routing::get;
use axum::{Json, Router};
use highwater_api::ConnectorStatus;
use highwater_api::topics::{SourceActivity, TableActivity};
use highwater_cdc::baseline::ReadState;
use highwater_cdc::schema::SchemaHistory;
use highwater_connector::Routing;
use highwater_kafka_client::Bootstrap;
use highwater_pipeline_traits::cluster::{Cluster, time_text};
use highwater_pipeline_traits::error::{CommandError, within};
use highwater_pipeline_traits::kind::Kinds;
use highwater_worker::{ConnectorSummary, Worker};
use serde::Deserialize as _;

use self::counts::TrailCounts;
use self::sizes::TableSizes;
use crate::response::{REPORT_TIMEOUT, connector_not_found, http_error};
use crate::row_history::descriptions;

struct Activities {
    cluster: Cluster,
    worker: Worker,
    kinds: Kinds,
    sources: parking_lot::Mutex<HashMap<String, Arc<WatchedSource>>>,
}

#[derive(Default)]
struct WatchedSource {
    counts: tokio::sync::Mutex<TrailCounts>,
    sizes: Arc<TableSizes>,
}

pub(super) fn router(bootstrap: &Bootstrap, worker: Worker, kinds: Kinds) -> Router {
    let cluster = Cluster::new(bootstrap);
    let activities = Activities { cluster, worker, kinds, sources: Default::default() };
    Router::new()
        .route("/highwater/v1/connectors/{name}/activity", get(activity))
        .with_state(Arc::new(activities))
}

async fn activity(
    State(activities): State<Arc<Activities>>,
    Path(name): Path<String>,
) -> Result<Json<SourceActivity>, Response> {
    let source = activities.worker.summary(&name).ok_or_else(|| connector_not_found(&name))?;
    within(REPORT_TIMEOUT, activities.report(&source)).await.map(Json).map_err(|error| {
        http_error(StatusCode::SERVICE_UNAVAILABLE, &error.code, &error.what, &error.remedy)
    })
}

impl Activities {
    async fn report(&self, source: &ConnectorSummary) -> Result<SourceActivity, CommandError> {
        let captured_tables = self.captured_tables(source).await?;
        let status = ConnectorStatus::deserialize(&source.status).ok();
        let fact = |name| status.as_ref()?.tasks.first()?.fact(name);

        let watched = self.watched(&source.name);
        // Only a source that works proves that its login is still right (rule R8).
        if fact("snapshot_table").is_some() || crate::delay_of(source).is_none() {
            watched.sizes.refresh(&self.worker, &self.kinds, &source.name).await;
        }

        let mut counts = watched.counts.lock().await;
        match &source.topics.routing {
            Some(Routing::Trail(trail)) => counts.update(&self.cluster, trail).await?,
            _ => *counts = TrailCounts::default(),
        }

        let entry = |(table, read): (String, ReadState)| {
            let rows_read = if fact("snapshot_table") == Some(table.as_str()) {
                fact("snapshot_rows")
            } else {
                matches!(read, ReadState::Snapshot | ReadState::Baseline).then_some("0")
            };
            let changes = counts.of(&table);

            TableActivity {
                rows_estimate: watched.sizes.of(&table).map(|rows| rows.to_string()),
                rows_read: rows_read.map(str::to_owned),
                inserts: changes.map(|it| it.inserts.to_string()),
                updates: changes.map(|it| it.updates.to_string()),
                deletes: changes.map(|it| it.deletes.to_string()),
                changed_at: changes.and_then(|it| it.changed_at).map(time_text),
                table,
            }
        };
        Ok(SourceActivity {
            counted_since: counts.since().map(time_text),
            counted_until: counts.until().map(time_text),
            tables: captured_tables.into_iter().map(entry).collect(),
        })
    }

    /// Lists the captured tables. Prefers the source's own list, because a table is described only when it is first
    /// read.
    async fn captured_tables(
        &self,
        source: &ConnectorSummary,
    ) -> Result<BTreeMap<String, ReadState>, CommandError> {
        let Some(topic) = &source.schema_topic else { return Ok(BTreeMap::new()) };
        if let Some(tables) = self.worker.source_tables(&source.name).await.and_then(|it| it.tables)
        {
            return Ok(tables);
        }

        let described = SchemaHistory::new(descriptions(&self.cluster, topic).await?).current();
        Ok(described.iter().map(|it| (it.table.clone(), ReadState::Idle)).collect())
    }

    /// Returns the cached counts and sizes of a source. A new source evicts those of deleted connectors.
    fn watched(&self, name: &str) -> Arc<WatchedSource> {
        let mut sources = self.sources.lock();
        if !sources.contains_key(name) {
            sources.retain(|known, _| self.worker.summary(known).is_some());
        }
        Arc::clone(sources.entry(name.to_owned()).or_default())
    }
}
