//! The page that deletes a connector, after it has said what goes and what stays.

use std::collections::BTreeSet;

use axum::http::Method;
use highwater_access::{Operation, Resource};
use serde_json::{Value, json};

use super::{check_confirmation, plan, render};
use crate::output::{items, plain, segment};
use crate::server::console::connector::{connect, own};
use crate::server::console::overview;
use crate::server::console::visit::{Failure, Page, Visit};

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
        data["declared_in"] = planned["declared_in"].clone();
    }
    data["may_delete"] = may(Operation::Delete).into();
    data["position"] = visit.field("position").into();
    render(visit, "edit/delete.html", data, failure).await
}

/// Returns the topics that a connector has used.
async fn used_topics(visit: &Visit, name: &str) -> BTreeSet<String> {
    let answer = visit.get_part(&format!("/connectors/{}/topics", segment(name))).await;
    items(&answer[name]["topics"]).iter().map(plain).collect()
}

/// Returns what a connector has in its database and in the log, and what reads its topics.
async fn belongings(visit: &Visit) -> Result<Value, Failure> {
    let connector = visit.get(&own(visit, "overview")).await?;
    let mut data = json!({ "is_source": connector["type"] != "sink" });
    if connector["type"] == "sink" {
        return Ok(data);
    }
    let config = visit.get_part(&connect(visit, "config")).await;
    if plain(&connector["class"]).ends_with(".PostgresConnector") {
        let is_known = config.get("connector.class").is_some();
        let name = |key: &str, default| is_known.then(|| config[key].as_str().unwrap_or(default));
        data["postgres"] = json!({
            "slot": name("slot.name", "debezium"),
            "publication": name("publication.name", "dbz_publication"),
        });
    }
    let mut topics = used_topics(visit, visit.param("name")).await;
    // Topic tracking may be off, or may have been reset.
    if let Some(prefix) = config["topic.prefix"].as_str() {
        let all = visit.get_part("/highwater/v1/topics").await;
        let names = items(&all["topics"]).iter().map(|topic| plain(&topic["name"]));
        topics.extend(names.filter(|name| name == prefix || *name == format!("{prefix}.schema")));
    }
    let server = visit.get_part(overview::route(visit)).await;
    let streams = items(&server["streams"]).iter();
    let streams = streams.filter(|stream| topics.contains(&plain(&stream["topic"])));
    data["streams"] = streams.map(|stream| stream["name"].clone()).collect();
    let mut sinks = Vec::new();
    for sink in items(&server["connectors"]).iter().filter(|it| it["type"] == "sink") {
        let name = plain(&sink["name"]);
        let mut read = used_topics(visit, &name).await;
        let config = visit.get_part(&format!("/connectors/{}/config", segment(&name))).await;
        let listed = config["topics"].as_str().unwrap_or_default().split(',');
        read.extend(listed.map(|topic| topic.trim().to_owned()));
        if !read.is_disjoint(&topics) {
            sinks.push(name);
        }
    }
    data["sinks"] = json!(sinks);
    data["topics"] = json!(topics);
    Ok(data)
}
