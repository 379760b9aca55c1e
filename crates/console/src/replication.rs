//! A sink's target and tables, and the comparison of a replication with its source.

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect};
use axum::routing::get;
use highwater_access::{Operation, Resource};
use highwater_control::text::{items, segment};
use serde_json::{Value, json};

use super::Routes;
use super::connector::{self, connect, heading, own};
use super::visit::{Failure, Page, Visit};

/// The states of the tables that need no attention, which are listed last.
const SETTLED: [&str; 4] = ["following", "copied", "selected", "left_out"];

pub(super) fn routes() -> Routes {
    Routes::new().route("/console/connectors/{name}/target", get(show).post(act))
}

/// Shows a tab of a connector. A sink's tables are on the tab of its target.
pub(super) async fn tab(visit: Visit) -> Page {
    if visit.param("part") == "tables"
        && visit.get(&connect(&visit, "status")).await?["type"] == "sink"
    {
        return Ok(redirect(&visit, "target"));
    }
    connector::show(visit).await
}

fn redirect(visit: &Visit, rest: &str) -> axum::response::Response {
    Redirect::to(&format!("/console{}", connect(visit, rest))).into_response()
}

async fn show(visit: Visit) -> Page {
    render(&visit, None).await
}

async fn render(visit: &Visit, failure: Option<Failure>) -> Page {
    let mut data = heading(visit, "target").await?;
    if data["connector"]["type"] == "source" {
        return Ok(redirect(visit, "tables"));
    }
    let mut report = visit.get_part(&own(visit, "target")).await;
    for feed in report.get_mut("feeds").and_then(Value::as_array_mut).into_iter().flatten() {
        let source = Resource::Connector(feed["source"].as_str().unwrap_or_default());
        feed["may_snapshot"] = visit.pass.allows(Operation::AlterConfigs, source).into();
        if let Some(tables) = feed.get_mut("tables").and_then(Value::as_array_mut) {
            tables.sort_by_key(|table| SETTLED.iter().any(|state| table["state"] == *state));
        }
    }
    let may_verify = visit.pass.allows(Operation::ClusterAction, Resource::Cluster);
    if may_verify && items(&report["feeds"]).iter().any(|feed| feed["replication"] == true) {
        let mut verify = visit.get_part(&own(visit, "verify")).await;
        if let Some(tables) = verify.get_mut("tables").and_then(Value::as_array_mut) {
            tables.sort_by_key(|table| table["result"] == "equal");
        }
        data["verify"] = verify;
    }
    data["may"]["verify"] = may_verify.into();
    data["report"] = report;
    let status = failure.as_ref().map_or(StatusCode::OK, |failure| failure.status);
    data["outcome"] = json!({ "error": failure.map(|failure| failure.error) });
    Ok(visit.page_with(status, "replication/target.html", &data))
}

async fn act(visit: Visit) -> Page {
    let action = visit.field("action");
    let result = match action {
        "verify" => verify(&visit).await,
        "cancel" => visit.call(Method::DELETE, &own(&visit, "verify"), None).await,
        "snapshot" => {
            let source = segment(visit.field("source"));
            let path = format!("/highwater/v1/connectors/{source}/snapshots");
            visit.call(Method::POST, &path, Some(json!({ "tables": [visit.field("table")] }))).await
        }
        _ => return Err(visit.not_found()),
    };
    match result {
        Ok(_) => Ok(redirect(&visit, &format!("target?done={action}"))),
        Err(failure) => render(&visit, Some(failure)).await,
    }
}

async fn verify(visit: &Visit) -> Result<Value, Failure> {
    let seconds = match visit.field("recheck").trim() {
        "" => None,
        text => Some(text.parse::<u64>().map_err(|_| {
            let (what, remedy) = ("the time is not a whole number of seconds", "correct the time");
            visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", what, remedy)
        })?),
    };
    let body = json!({ "recheck_seconds": seconds });
    visit.call(Method::POST, &own(visit, "verify"), Some(body)).await
}
