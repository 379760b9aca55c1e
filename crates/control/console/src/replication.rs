//! A sink's target and tables, and the comparison of a replication with its source.
//!
//! A feed is the records that a sink receives from one source. It is a replication if the sink keeps
//! a copy of each table, and only a replication can be compared.

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect};
use axum::routing::get;
use highwater_access::{Operation, Resource, operates_pipeline_of};
use highwater_api::overview::ConnectorKind;
use highwater_api::snapshots::SnapshotRequest;
use highwater_api::target::{SinkTarget, TableState};
use highwater_api::verify::{VerifyRequest, VerifyStage, VerifyState, VerifyStatus};
use highwater_api::{ConnectorDirection, ConnectorStatus};
use highwater_pipeline_traits::text::segment;
use serde_json::{Value, json};

use super::Routes;
use super::connector::{self, ConnectorHeading, connect, highwater_path};
use super::visit::{Failure, Page, Visit};

/// The states of the tables that need no attention, which are listed last.
const SETTLED: [TableState; 5] = [
    TableState::Following,
    TableState::Copied,
    TableState::Selected,
    TableState::LeftOut,
    TableState::NoLongerUpdated,
];

pub(super) fn routes() -> Routes {
    Routes::new().route("/console/connectors/{name}/target", get(show).post(act))
}

/// Shows a tab of a connector. A sink's tables are on the tab of its target.
pub(super) async fn tab(visit: Visit) -> Page {
    if visit.param("part") == "tables" {
        let status_path = connect(&visit, "status");
        let status: ConnectorStatus = visit.fetch(&status_path).await?;
        if status.direction == ConnectorDirection::Sink {
            return Ok(redirect_to_tab(&visit, "target"));
        }
    }
    connector::show(visit).await
}

/// Redirects to a tab of this connector. `tab` may end in a query.
fn redirect_to_tab(visit: &Visit, tab: &str) -> axum::response::Response {
    let connector_path = connect(visit, tab);
    Redirect::to(&format!("/console{connector_path}")).into_response()
}

async fn show(visit: Visit) -> Page {
    render(&visit, None).await
}

/// Renders the tab, with the `failure` of the submitted action if there is one. A section that cannot
/// be fetched becomes `{"failure": ERROR}`, and the rest of the page is still shown.
async fn render(visit: &Visit, failure: Option<Failure>) -> Page {
    let mut heading = ConnectorHeading::fetch(visit, "target").await?;
    if heading.connector.body.kind == ConnectorKind::Source {
        return Ok(redirect_to_tab(visit, "tables"));
    }

    let target = visit.fetch_report::<SinkTarget>(&highwater_path(visit, "target")).await;
    let has_replication =
        target.as_ref().is_ok_and(|it| it.feeds.iter().any(|feed| feed.replication));
    heading.may.verify = visit.pass.allows(Operation::ClusterAction, Resource::Cluster)
        || operates_pipeline_of(&visit.pass, visit.param("name"));
    let verify = if heading.may.verify && has_replication {
        visit
            .fetch(&highwater_path(visit, "verify"))
            .await
            .map_or_else(Failure::into_part, comparison)
    } else {
        Value::Null
    };

    let status = failure.as_ref().map_or(StatusCode::OK, |failure| failure.status);
    let content = json!({
        "verify": verify,
        "report": target.map_or_else(Failure::into_part, |target| report(visit, target)),
        "outcome": { "error": failure.map(|failure| failure.error) },
    });
    Ok(heading.page(status, "replication/target.html", content))
}

/// Returns the target's data for the page, with the tables that need attention first.
fn report(visit: &Visit, mut target: SinkTarget) -> Value {
    for feed in &mut target.feeds {
        feed.tables.sort_by_key(|table| SETTLED.contains(&table.state));
    }
    let mut data = json!(target);
    for (at, feed) in target.feeds.iter().enumerate() {
        let source = Resource::Connector(feed.source.as_deref().unwrap_or_default());
        data["feeds"][at]["may_snapshot"] =
            visit.pass.allows(Operation::AlterConfigs, source).into();
    }
    data
}

/// Returns the comparison's data for the page, with the equal tables last.
fn comparison(mut status: VerifyStatus) -> Value {
    if let VerifyStage::Finished(finished) = &mut status.stage {
        finished.report.tables.sort_by_key(|table| table.result == VerifyState::Equal);
    }
    json!(status)
}

async fn act(visit: Visit) -> Page {
    let action = visit.field("action");
    let result = match action {
        "verify" => verify(&visit).await,
        "cancel" => visit.call(Method::DELETE, &highwater_path(&visit, "verify"), None).await,
        "snapshot" => {
            let source = segment(visit.field("source"));
            let path = format!("/highwater/v1/connectors/{source}/snapshots");
            let tables = vec![visit.field("table").to_owned()];
            visit.post(&path, SnapshotRequest { tables, ..Default::default() }).await
        }
        _ => return Err(visit.not_found()),
    };
    match result {
        Ok(_) => Ok(redirect_to_tab(&visit, &format!("target?done={action}"))),
        Err(failure) => render(&visit, Some(failure)).await,
    }
}

async fn verify(visit: &Visit) -> Result<Value, Failure> {
    let seconds = match visit.field("recheck").trim() {
        "" => None,
        text => Some(text.parse::<u64>().map_err(|_| {
            let what = "the time is not a whole number of seconds";
            let remedy = "correct the time";
            visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", what, remedy)
        })?),
    };
    visit
        .post(
            &highwater_path(visit, "verify"),
            VerifyRequest { recheck_seconds: seconds, ..Default::default() },
        )
        .await
}
