//! A connector's page, and the actions on it.

use std::collections::BTreeMap;

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect, Response};
use highwater_access::{Operation, Resource};
use highwater_api::Received;
use highwater_api::moves::{MoveApproval, MoveRequest};
use highwater_api::overview::ConnectorOverview;
use highwater_api::snapshots::{SnapshotProgress, SnapshotRequest, SnapshotState, TableSnapshot};
use highwater_api::topics::SourceTables;
use highwater_pipeline_traits::text::{items, plain, segment};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::render::merged;
use super::repair;
use super::visit::{Failure, Page, Visit};

/// The tabs that this module renders.
const TABS: [&str; 5] = ["status", "tables", "position", "configuration", "history"];

/// Returns the URL path of a Kafka Connect REST endpoint for the connector that this page shows.
/// `rest` is appended to the path.
pub(super) fn connect(visit: &Visit, rest: &str) -> String {
    format!("/connectors/{}/{rest}", segment(visit.param("name")))
}

/// Returns the URL path of a Highwater-specific REST endpoint for the connector that this page
/// shows. `rest` is appended to the path.
pub(super) fn highwater_path(visit: &Visit, rest: &str) -> String {
    format!("/highwater/v1{}", connect(visit, rest))
}

pub(super) async fn show(visit: Visit) -> Page {
    let tab = Some(visit.param("part")).filter(|tab| !tab.is_empty()).unwrap_or("status");
    render(&visit, tab, StatusCode::OK, Value::Null).await
}

/// The data of `connector/layout.html`, which every tab extends.
pub(super) struct ConnectorHeading<'a> {
    visit: &'a Visit,
    tab: &'a str,
    pub(super) connector: Received<ConnectorOverview>,
    pub(super) may: ConnectorPermissions,
    /// Whether the template gets the request's fields.
    pub(super) shows_fields: bool,
}

/// The visitor's permissions on a connector.
#[derive(Serialize)]
pub(super) struct ConnectorPermissions {
    operate: bool,
    administer: bool,
    /// Compare a sink's target with its source. Only the tab of the target sets it.
    pub(super) verify: bool,
    /// Read a webhook's attempts. Only their tab sets it.
    pub(super) read: bool,
}

impl<'a> ConnectorHeading<'a> {
    pub(super) async fn fetch(visit: &'a Visit, tab: &'a str) -> Result<Self, Failure> {
        let connector = visit.fetch(&highwater_path(visit, "overview")).await?;

        let resource = || Resource::Connector(visit.param("name"));
        let may = ConnectorPermissions {
            operate: visit.pass.allows(Operation::Alter, resource()),
            administer: visit.pass.allows(Operation::AlterConfigs, resource()),
            verify: false,
            read: false,
        };
        Ok(Self { visit, tab, connector, may, shows_fields: true })
    }

    /// Renders a page below the heading, with the members of `content`.
    pub(super) fn page(&self, status: StatusCode, template: &str, content: Value) -> Response {
        let query = if self.shows_fields { self.visit.fields.clone() } else { Map::new() };
        let heading = json!({
            "connector": self.connector.json,
            "tab": self.tab,
            "query": query,
            "may": self.may,
        });
        self.visit.page_with(status, template, &merged(heading, content))
    }
}

/// Renders one tab of a connector's page. After a form submission, `outcome` contains the resulting
/// `plan` or `error`.
pub(super) async fn render(visit: &Visit, tab: &str, status: StatusCode, outcome: Value) -> Page {
    if !TABS.contains(&tab) {
        return Err(visit.not_found());
    }

    let heading = ConnectorHeading::fetch(visit, tab).await?;
    let content = match tab {
        "status" => json!({
            "status": visit.get_part(&connect(visit, "status")).await,
            "topics": visit.get_part(&connect(visit, "topics")).await,
            "stale_button": repair::stale_button(&heading.connector.body),
        }),
        "tables" => tables_tab(visit).await,
        "position" => position_tab(visit).await,
        "configuration" => json!({ "config": visit.get_part(&connect(visit, "config")).await }),
        _ => json!({ "history": visit.get_part(&highwater_path(visit, "history")).await }),
    };

    let content = merged(content, json!({ "outcome": outcome }));
    Ok(heading.page(status, &format!("connector/{tab}.html"), content))
}

async fn tables_tab(visit: &Visit) -> Value {
    let status = visit.get_part(&connect(visit, "status")).await;
    let described = visit.get_part(&highwater_path(visit, "tables")).await;
    let snapshots = visit.get_part(&highwater_path(visit, "snapshots")).await;

    // A part that has failed shows its own error, and adds no tables.
    let rows = table_rows(
        visit.decode(&described).unwrap_or_default(),
        visit.decode(&snapshots).unwrap_or_default(),
    );
    json!({ "status": status, "described": described, "snapshots": snapshots, "tables": rows })
}

async fn position_tab(visit: &Visit) -> Value {
    let stored = visit.get_part(&connect(visit, "offsets")).await;
    let history = visit.get_part(&highwater_path(visit, "history")).await;

    let offsets = items(&stored["offsets"]);
    let partitions: Vec<_> = offsets.iter().map(|it| it["partition"].to_string()).collect();
    json!({ "stored": stored, "history": history, "partitions": partitions })
}

/// Merges a connector's table list with each table's snapshot progress. Tables with an unfinished
/// snapshot come first.
fn table_rows(described: SourceTables, snapshots: SnapshotProgress) -> Value {
    let mut rows = BTreeMap::<_, (Value, Option<TableSnapshot>)>::new();
    for table in described.tables.into_iter().flatten() {
        rows.insert(table.table.clone(), (json!(table), None));
    }

    for snapshot in snapshots.tables {
        let name = &snapshot.table;
        let (row, shown) =
            rows.entry(name.clone()).or_insert_with(|| (json!({ "table": name }), None));
        // If a table is listed more than once, the snapshot that is reading it takes precedence.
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

/// Runs the action that a button has posted, and shows the tab with its result.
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
            let body = SnapshotRequest {
                tables: vec![visit.field("table").trim().to_owned()],
                ..Default::default()
            };
            ("tables", visit.post(&highwater_path(&visit, "snapshots"), body).await)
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
fn move_request(visit: &Visit) -> MoveRequest {
    let fields = serde_json::from_str::<Map<_, _>>(visit.field("partition")).ok();
    let partition =
        fields.map(|all| all.into_iter().map(|(key, it)| (key, plain(&it).into())).collect());
    MoveRequest { to: visit.field("to").trim().to_owned(), partition }
}

/// Plans an offset move and shows the plan. `earlier` is the failure of an attempt to apply it.
pub(super) async fn plan(visit: &Visit, earlier: Option<Failure>) -> Page {
    let planned = visit.post(&highwater_path(visit, "offsets/plan"), move_request(visit)).await;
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

    let MoveRequest { to, partition, .. } = move_request(visit);
    let allow_skip = Some(visit.field("allow_skip")).filter(|text| !text.is_empty());
    let body = MoveApproval {
        to,
        partition,
        hash: visit.field("hash").to_owned(),
        reason: visit.field("reason").to_owned(),
        allow_skip: allow_skip.map(|text| text.trim().to_owned()),
        resume: Some(!visit.field("resume").is_empty()),
        ..Default::default()
    };
    visit.post(&highwater_path(visit, "offsets/apply"), body).await
}
