//! A connector's page, and the actions on it.

use std::collections::BTreeMap;

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect};
use highwater_access::{Operation, Resource};
use highwater_api::build;
use highwater_api::moves::{MoveApproval, MoveRequest};
use highwater_api::snapshots::{SnapshotProgress, SnapshotRequest, SnapshotState, TableSnapshot};
use highwater_api::topics::SourceTables;
use highwater_control::text::{items, plain, segment};
use serde_json::{Map, Value, json};

use super::repair;
use super::visit::{Failure, Page, Visit};

/// Returns the URL path of a Kafka Connect REST endpoint for the connector that this page shows.
/// `rest` is appended to the path.
pub(super) fn connect(visit: &Visit, rest: &str) -> String {
    format!("/connectors/{}/{rest}", segment(visit.param("name")))
}

/// Returns the URL path of a Highwater-specific REST endpoint for the connector that this page
/// shows. `rest` is appended to the path.
pub(super) fn own(visit: &Visit, rest: &str) -> String {
    format!("/highwater/v1{}", connect(visit, rest))
}

pub(super) async fn show(visit: Visit) -> Page {
    let tab = Some(visit.param("part")).filter(|tab| !tab.is_empty()).unwrap_or("status");
    render(&visit, tab, StatusCode::OK, Value::Null).await
}

/// Returns the data of `connector/layout.html`, which every tab extends.
pub(super) async fn heading(visit: &Visit, tab: &str) -> Result<Value, Failure> {
    let may = |operation| visit.pass.allows(operation, Resource::Connector(visit.param("name")));
    Ok(json!({
        "connector": visit.get(&own(visit, "overview")).await?,
        "tab": tab,
        "query": visit.fields,
        "may": { "operate": may(Operation::Alter), "administer": may(Operation::AlterConfigs) },
    }))
}

/// Renders one tab of a connector's page. After a form submission, `outcome` contains the resulting
/// `plan` or `error`.
pub(super) async fn render(visit: &Visit, tab: &str, status: StatusCode, outcome: Value) -> Page {
    let parts = match tab {
        "status" => {
            vec![("status", connect(visit, "status")), ("topics", connect(visit, "topics"))]
        }
        "tables" => vec![
            ("status", connect(visit, "status")),
            ("described", own(visit, "tables")),
            ("snapshots", own(visit, "snapshots")),
        ],
        "position" => {
            vec![("stored", connect(visit, "offsets")), ("history", own(visit, "history"))]
        }
        "configuration" => vec![("config", connect(visit, "config"))],
        "history" => vec![("history", own(visit, "history"))],
        _ => return Err(visit.not_found()),
    };
    let mut data = heading(visit, tab).await?;
    data["outcome"] = outcome;
    data["stale_button"] = repair::stale_button(&data["connector"]);
    for (name, path) in parts {
        data[name] = visit.get_part(&path).await;
    }

    // A part that has failed shows its own error, and adds no tables.
    let described = visit.decode(&data["described"]).unwrap_or_default();
    data["tables"] = tables(described, visit.decode(&data["snapshots"]).unwrap_or_default());
    let partitions = items(&data["stored"]["offsets"]).iter().map(|it| it["partition"].to_string());
    data["partitions"] = partitions.collect();
    Ok(visit.page_with(status, &format!("connector/{tab}.html"), &data))
}

/// Merges a connector's table list with each table's snapshot progress. Tables with an unfinished
/// snapshot come first.
fn tables(described: SourceTables, snapshots: SnapshotProgress) -> Value {
    let mut rows = BTreeMap::<_, (Value, Option<TableSnapshot>)>::new();
    for table in described.tables.into_iter().flatten() {
        rows.insert(table.table.clone(), (json!(table), None));
    }

    for snapshot in snapshots.tables {
        let name = &snapshot.table;
        let (row, shown) =
            rows.entry(name.clone()).or_insert_with(|| (json!({ "table": name }), None));
        if shown.as_ref().is_none_or(|it| it.state != SnapshotState::Reading) {
            row["snapshot"] = json!(snapshot);
            *shown = Some(snapshot);
        }
    }

    let mut rows: Vec<_> = rows.into_values().collect();
    rows.sort_by_key(|(_, shown)| {
        shown.as_ref().is_none_or(|it| it.state == SnapshotState::Completed)
    });
    rows.into_iter().map(|(row, _)| row).collect()
}

pub(super) async fn act(visit: Visit) -> Page {
    let action = visit.param("part");
    let (tab, result) = match action {
        "pause" | "resume" => {
            ("status", visit.call(Method::PUT, &connect(&visit, action), None).await)
        }
        "restart" => {
            let path = connect(&visit, "restart?includeTasks=true");
            ("status", visit.call(Method::POST, &path, None).await)
        }
        "snapshot" => {
            let body =
                build!(SnapshotRequest { tables: vec![visit.field("table").trim().to_owned()] });
            ("tables", visit.post(&own(&visit, "snapshots"), body).await)
        }
        "plan" => return plan(&visit, None).await,
        "apply" => match apply(&visit).await {
            // A plan that has become stale is replaced by the current one.
            Err(failure) => return plan(&visit, Some(failure)).await,
            applied => ("position", applied),
        },
        _ => return Err(visit.not_found()),
    };
    match result {
        Ok(_) => {
            let page = format!("/console{}?done={action}", connect(&visit, tab));
            Ok(Redirect::to(&page).into_response())
        }
        Err(failure) => {
            render(&visit, tab, failure.status, json!({ "error": failure.error })).await
        }
    }
}

/// Builds the request body for an offset move from the form's `to` and `partition` fields. The
/// values are strings, as the routes require.
fn target(visit: &Visit) -> MoveRequest {
    let fields = serde_json::from_str::<Map<_, _>>(visit.field("partition")).ok();
    let partition =
        fields.map(|all| all.into_iter().map(|(key, it)| (key, plain(&it).into())).collect());
    build!(MoveRequest { to: visit.field("to").trim().to_owned(), partition })
}

pub(super) async fn plan(visit: &Visit, earlier: Option<Failure>) -> Page {
    let planned = visit.post(&own(visit, "offsets/plan"), target(visit)).await;
    let (plan, failure) = match planned {
        Ok(plan) => (plan, earlier),
        Err(failure) => (Value::Null, earlier.or(Some(failure))),
    };
    let status = failure.as_ref().map_or(StatusCode::OK, |it| it.status);
    let outcome = json!({ "plan": plan, "error": failure.map(|it| it.error) });
    render(visit, "position", status, outcome).await
}

async fn apply(visit: &Visit) -> Result<Value, Failure> {
    if visit.field("confirm").trim() != visit.param("name") {
        let what = "the confirmation is not the connector's name";
        let remedy = "type the name again";
        return Err(visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", what, remedy));
    }

    let MoveRequest { to, partition, .. } = target(visit);
    let allow_skip = Some(visit.field("allow_skip")).filter(|text| !text.is_empty());
    let body = build!(MoveApproval {
        to,
        partition,
        hash: visit.field("hash").to_owned(),
        reason: visit.field("reason").to_owned(),
        allow_skip: allow_skip.map(|text| text.trim().to_owned()),
        resume: Some(!visit.field("resume").is_empty())
    });
    visit.post(&own(visit, "offsets/apply"), body).await
}
