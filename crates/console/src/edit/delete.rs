//! The page that deletes a connector. It first lists what is deleted and what remains.

use std::collections::BTreeSet;

use axum::http::Method;
use highwater_access::{Operation, Resource};
use highwater_api::overview::{
    ConnectorKind, ConnectorOverview, PipelineOverview, ServerOverview, StepKind,
};
use highwater_api::topics::TopicList;
use highwater_control::text::{items, plain, segment};
use serde_json::{Value, json};

use super::{check_confirmation, plan, render};
use crate::connector::{connect, own};
use crate::overview;
use crate::visit::{Failure, Page, Visit};

pub(super) async fn show(visit: Visit) -> Page {
    show_page(&visit, None).await
}

pub(super) async fn submit(visit: Visit) -> Page {
    if let Err(failure) = check_confirmation(&visit) {
        return show_page(&visit, Some(failure)).await;
    }
    let mut data = belongings(&visit).await?;
    let releases = visit.field("position") == "release";
    let path = format!("/connectors/{}?release={releases}", segment(visit.param("name")));
    match visit.call(Method::DELETE, &path, None).await {
        Ok(answer) => {
            data["name"] = visit.param("name").into();
            data["releases"] = releases.into();
            data["released"] = answer["released"].clone();
            Ok(visit.page("edit/deleted.html", &data))
        }
        Err(failure) => show_page(&visit, Some(failure)).await,
    }
}

async fn show_page(visit: &Visit, failure: Option<Failure>) -> Page {
    let may = |operation| visit.pass.allows(operation, Resource::Connector(visit.param("name")));
    let mut data = belongings(visit).await?;
    if may(Operation::AlterConfigs)
        && let Ok(planned) = plan(visit, "", json!({})).await
    {
        data["declared_in"] = json!(planned.declared_in);
    }
    data["may_delete"] = may(Operation::Delete).into();
    data["position"] = visit.field("position").into();
    render(visit, "edit/delete.html", data, failure).await
}

/// Returns what a connector has in its database and in the log, and what reads its topics.
async fn belongings(visit: &Visit) -> Result<Value, Failure> {
    let connector: ConnectorOverview = visit.fetch(&own(visit, "overview")).await?;
    let mut data = json!({ "is_source": connector.kind != ConnectorKind::Sink });
    if connector.kind == ConnectorKind::Sink {
        return Ok(data);
    }

    let config = visit.get_part(&connect(visit, "config")).await;
    if connector.class.is_some_and(|class| class.ends_with(".PostgresConnector")) {
        let is_known = config.get("connector.class").is_some();
        let name = |key: &str, default| is_known.then(|| config[key].as_str().unwrap_or(default));
        data["postgres"] = json!({
            "slot": name("slot.name", "debezium"),
            "publication": name("publication.name", "dbz_publication"),
        });
    }

    let server: ServerOverview = visit.fetch(overview::route(visit)).await?;
    let is_own =
        |it: &PipelineOverview| it.sources.iter().any(|step| step.name == visit.param("name"));
    let pipeline = server.pipelines.into_iter().find(is_own).unwrap_or_default();
    for kind in [StepKind::Stream, StepKind::Sink, StepKind::Group] {
        let readers = pipeline.readers.iter().filter(|step| step.kind == kind);
        data[format!("{kind}s")] = readers.map(|step| step.name.clone()).collect();
    }
    data["topics"] = json!(existing_topics(visit, pipeline).await);
    Ok(data)
}

/// Returns the existing topics of a source: those of its pipeline, with their schema topics, and any
/// others that it has written.
async fn existing_topics(visit: &Visit, pipeline: PipelineOverview) -> BTreeSet<String> {
    let used = visit.get_part(&connect(visit, "topics")).await;
    let mut own: BTreeSet<_> =
        items(&used[visit.param("name")]["topics"]).iter().map(plain).collect();
    for topic in pipeline.topics {
        own.extend([format!("{topic}.schema"), topic]);
    }
    let all: TopicList = visit.fetch("/highwater/v1/topics").await.unwrap_or_default();
    let names = all.topics.into_iter().map(|topic| topic.name);
    names.filter(|name| own.contains(name)).collect()
}
