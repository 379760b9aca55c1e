//! The page that deletes a connector. It first lists what is deleted and what remains.

use std::collections::BTreeSet;

use axum::http::Method;
use highwater_access::{Operation, Resource};
use highwater_api::overview::{
    ConnectorKind, ConnectorOverview, PipelineOverview, ServerOverview, StepKind,
};
use highwater_api::topics::TopicList;
use highwater_pipeline_traits::text::{items, plain, segment};
use serde::Serialize;
use serde_json::{Value, json};

use super::{check_confirmation, plan, render};
use crate::connector::{connect, highwater_path};
use crate::overview;
use crate::render::merged;
use crate::visit::{Failure, Page, Visit};

/// A connector's objects in its database and in the log, and the readers of its topics.
#[derive(Default, Serialize)]
struct ConnectorResources {
    is_source: bool,
    /// The names of the slot and the publication.
    postgres: Option<Value>,
    streams: Vec<String>,
    sinks: Vec<String>,
    groups: Vec<String>,
    topics: BTreeSet<String>,
}

pub(super) async fn show(visit: Visit) -> Page {
    show_page(&visit, None).await
}

pub(super) async fn submit(visit: Visit) -> Page {
    if let Err(failure) = check_confirmation(&visit) {
        return show_page(&visit, Some(failure)).await;
    }

    let belongings = belongings(&visit).await?;
    let releases = visit.field("position") == "release";
    let path = format!("/connectors/{}?release={releases}", segment(visit.param("name")));
    match visit.call(Method::DELETE, &path, None).await {
        Ok(answer) => {
            let deletion = json!({
                "name": visit.param("name"),
                "releases": releases,
                "released": answer["released"],
            });
            Ok(visit.page("edit/deleted.html", &merged(json!(belongings), deletion)))
        }
        Err(failure) => show_page(&visit, Some(failure)).await,
    }
}

async fn show_page(visit: &Visit, failure: Option<Failure>) -> Page {
    let may = |operation| visit.pass.allows(operation, Resource::Connector(visit.param("name")));
    let belongings = belongings(visit).await?;
    let declared_in = if may(Operation::AlterConfigs) {
        plan(visit, "", json!({})).await.ok().and_then(|planned| planned.declared_in)
    } else {
        None
    };

    let form = json!({
        "declared_in": declared_in,
        "may_delete": may(Operation::Delete),
        "position": visit.field("position"),
    });
    render(visit, "edit/delete.html", merged(json!(belongings), form), failure).await
}

async fn belongings(visit: &Visit) -> Result<ConnectorResources, Failure> {
    let connector: ConnectorOverview = visit.fetch(&highwater_path(visit, "overview")).await?;
    if connector.kind == ConnectorKind::Sink {
        return Ok(ConnectorResources::default());
    }

    let config = visit.get_part(&connect(visit, "config")).await;
    let is_postgres = connector.class.is_some_and(|class| class.ends_with(".PostgresConnector"));
    // If the configuration could not be read, the names are unknown rather than the defaults.
    let is_known = config.get("connector.class").is_some();
    let name = |key: &str, default| is_known.then(|| config[key].as_str().unwrap_or(default));
    let postgres = is_postgres.then(|| {
        json!({
            "slot": name("slot.name", "debezium"),
            "publication": name("publication.name", "dbz_publication"),
        })
    });

    let server: ServerOverview = visit.fetch(overview::route(visit)).await?;
    let is_own =
        |it: &PipelineOverview| it.sources.iter().any(|step| step.name == visit.param("name"));
    let pipeline = server.pipelines.into_iter().find(is_own).unwrap_or_default();
    let readers = |kind: StepKind| -> Vec<String> {
        let of_kind = pipeline.readers.iter().filter(|step| step.kind == kind);
        of_kind.map(|step| step.name.clone()).collect()
    };

    Ok(ConnectorResources {
        is_source: true,
        postgres,
        streams: readers(StepKind::Stream),
        sinks: readers(StepKind::Sink),
        groups: readers(StepKind::Group),
        topics: existing_topics(visit, &pipeline.topics).await,
    })
}

/// Returns the existing topics of a source: those of its pipeline, with their schema topics, and any
/// others that it has written.
async fn existing_topics(visit: &Visit, pipeline_topics: &[String]) -> BTreeSet<String> {
    let used = visit.get_part(&connect(visit, "topics")).await;
    let mut written: BTreeSet<_> =
        items(&used[visit.param("name")]["topics"]).iter().map(plain).collect();
    for topic in pipeline_topics {
        written.extend([format!("{topic}.schema"), topic.clone()]);
    }

    let all: TopicList = visit.fetch("/highwater/v1/topics").await.unwrap_or_default();
    let names = all.topics.into_iter().map(|topic| topic.name);
    names.filter(|name| written.contains(name)).collect()
}
