//! Collects the data of a pipeline's page. The condition is the server's, and is only shown.

use std::sync::Arc;
use std::time::Instant;

use axum::Extension;
use futures_util::future::{join, join_all};
use highwater_api::lifecycle::{PartStatus, PipelineStatus};
use highwater_api::overview::{ConnectorOverview, ServerOverview};
use highwater_api::target::{SinkTarget, TargetFeed};
use highwater_api::topics::SourceActivity;
use highwater_pipeline_traits::server::own_path;
use serde::Serialize;
use serde_json::{Value, json};

use super::first_copy::{CopyPaces, CopyProgress};
use super::tables::{TableChoice, TablePage, add_uncopied};
use super::{PipelineRights, cards, path};
use crate::overview;
use crate::visit::{Page, Visit};

/// A destination that keeps a copy of tables.
#[derive(Serialize)]
struct WatchedCopy<'a> {
    destination: &'a PartStatus,
    #[serde(skip)]
    feed: TargetFeed,
    /// The reason why the states of its tables are unknown.
    failure: Value,
}

pub(super) async fn show(Extension(paces): Extension<Arc<CopyPaces>>, visit: Visit) -> Page {
    let status: PipelineStatus = visit.fetch(&path(&visit, "status")).await?;
    let overview: ServerOverview = visit.fetch(overview::route(&visit)).await?;
    let flow = overview.pipelines.iter().find(|it| {
        it.name.as_ref() == Some(&status.name)
            || it.sources.iter().any(|step| step.name == status.name)
    });
    let connectors = read_connectors(&visit, &status).await;

    let copies = status.destinations.iter().filter(|it| it.kind == "copy");
    let copies: Vec<_> = copies.map(|it| read_copy(&visit, it)).collect();
    let activity_path = own_path(&status.name, "/activity");
    let (activity, copies) = join(visit.fetch_report(&activity_path), join_all(copies)).await;
    let (activity, tables_failure) = match activity {
        Ok(activity) => (activity, None),
        Err(failure) => (SourceActivity::default(), Some(failure.error)),
    };

    let choice = TableChoice {
        filter: visit.field("q"),
        order: visit.field("sort"),
        page: visit.field("page").parse().unwrap_or(1),
    };
    let feeds: Vec<_> = copies.iter().map(|copy| &copy.feed).collect();
    let data = json!({
        "name": status.name,
        "pipeline": status,
        "cards": cards::of_status(&status),
        "flow": flow,
        "is_complete": overview.pipelines_complete,
        "connectors": connectors,
        "connector_index": overview::index(connectors.iter().map(|it| &it.name)),
        "first_copies": first_copies(&paces, &status.name, &activity, &copies, &connectors),
        "copies": copies,
        "tables": TablePage::of(&activity.tables, &feeds, &choice),
        "tables_failure": tables_failure,
        "counted_since": activity.counted_since,
        "counted_until": activity.counted_until,
        "query": visit.fields,
        "may": PipelineRights::of(&visit),
    });
    Ok(visit.page("pipeline/page.html", &data))
}

/// Returns the source and the sinks with their histories. One that was just deleted is left out.
async fn read_connectors(visit: &Visit, status: &PipelineStatus) -> Vec<ConnectorOverview> {
    let mut connectors = Vec::new();
    for part in status.source.iter().chain(&status.destinations) {
        if part.kind != "stream"
            && let Ok(connector) = visit.fetch(&own_path(&part.part, "/overview")).await
        {
            connectors.push(connector);
        }
    }
    connectors
}

async fn read_copy<'a>(visit: &Visit, destination: &'a PartStatus) -> WatchedCopy<'a> {
    match visit.fetch_report::<SinkTarget>(&own_path(&destination.part, "/target")).await {
        Ok(target) => {
            let is_own = |feed: &TargetFeed| feed.source.as_deref() == Some(visit.param("name"));
            let mut feed = target.feeds.into_iter().find(is_own).unwrap_or_default();
            if let Some(audit) = &destination.audit {
                add_uncopied(&mut feed, audit);
            }
            WatchedCopy { destination, failure: json!(feed.error), feed }
        }
        Err(failure) => {
            WatchedCopy { destination, feed: TargetFeed::default(), failure: failure.error }
        }
    }
}

/// Returns the progress of each unfinished copy, or else that of the source's read.
fn first_copies(
    paces: &CopyPaces,
    source: &str,
    activity: &SourceActivity,
    copies: &[WatchedCopy<'_>],
    connectors: &[ConnectorOverview],
) -> Vec<CopyProgress> {
    let connector = |name: &str| connectors.iter().find(|it| it.name == name);
    let Some(source) = connector(source) else { return Vec::new() };
    let now = Instant::now();

    let of_copy = |copy: &WatchedCopy<'_>| {
        let sink = connector(&copy.destination.part)?;
        let backlog = sink.lag_records.as_deref();
        let mut progress = CopyProgress::of_copy(&activity.tables, &copy.feed, backlog)?;
        progress.destination = Some(copy.destination.name.clone());
        Some(paces.timed(progress, source, sink, now))
    };
    let mut all: Vec<_> = copies.iter().filter_map(of_copy).collect();

    if all.is_empty() {
        let reading = CopyProgress::of_source(&activity.tables);
        all.extend(reading.map(|progress| paces.timed(progress, source, source, now)));
    }
    all
}
