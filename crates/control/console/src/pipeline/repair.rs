//! Compares a pipeline's copies with their source and repairs them, as `highwater pipeline repair` does.

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Redirect};
use highwater_api::lifecycle::{PartStatus, PipelineStatus};
use highwater_api::overview::{ConnectorHealth, ConnectorOverview};
use highwater_api::repair::{RebuildRequest, RebuildStatus, RepairPlan, RepairRequest};
use highwater_api::verify::VerifyRequest;
use highwater_pipeline_traits::server::own_path;
use serde_json::{Value, json};

use super::{PipelineRights, address, path};
use crate::visit::{Failure, Page, Visit};

pub(super) async fn show(visit: Visit) -> Page {
    let status: PipelineStatus = visit.fetch(&path(&visit, "status")).await?;
    let may = PipelineRights::of(&visit);

    let mut copies = Vec::new();
    for copy in &status.destinations {
        // Each refresh would otherwise log a denied request.
        if copy.kind != "copy" || !may.verify {
            continue;
        }

        let verify = visit.get_part(&own_path(&copy.part, "/verify")).await;
        let mut rebuild = Value::Null;
        if may.change {
            rebuild = visit.get_part(&own_path(&copy.part, "/rebuild")).await;
        }
        copies.push(json!({ "destination": copy, "verify": verify, "rebuild": rebuild }));
    }

    let data = json!({ "name": status.name, "copies": copies, "may": may });
    Ok(visit.page("pipeline/repair.html", &data))
}

pub(super) async fn act(visit: Visit) -> Page {
    let status: PipelineStatus = visit.fetch(&path(&visit, "status")).await?;
    let copy = status.destinations.iter().find(|it| it.name == visit.field("destination"));
    let copy = copy.ok_or_else(|| visit.not_found())?;
    let route = |rest| own_path(&copy.part, rest);

    match visit.field("action") {
        "compare" => visit.post(&route("/verify"), comparison_request(&status, copy)).await?,
        "cancel" => visit.call(Method::DELETE, &route("/verify"), None).await?,
        "plan" => {
            let plan: RepairPlan = visit.fetch(&route("/repair")).await?;
            let data = json!({
                "name": status.name,
                "destination": copy.name,
                "plan": plan,
                "has_work": plan.has_work(),
            });
            return Ok(visit.page("pipeline/repair_plan.html", &data));
        }
        "repair" => {
            let comparison = visit.field("comparison").to_owned();
            visit.post(&route("/repair"), RepairRequest { comparison }).await?
        }
        "rebuild" => rebuild(&visit, &route("/rebuild")).await?,
        _ => return Err(visit.not_found()),
    };
    Ok(Redirect::to(&address(&visit, "/repair")).into_response())
}

/// A copy cannot catch up while a connector has failed, so it is then compared as it is.
fn comparison_request(status: &PipelineStatus, copy: &PartStatus) -> VerifyRequest {
    let mut parts = status.source.iter().chain([copy]);
    let as_is = parts.any(|part| part.state == ConnectorHealth::Failed.as_str());
    VerifyRequest { as_is, recheck_seconds: as_is.then_some(0) }
}

async fn rebuild(visit: &Visit, route: &str) -> Result<Value, Failure> {
    let table = visit.field("table").to_owned();
    let status: RebuildStatus = visit.fetch(route).await?;
    let source: ConnectorOverview =
        visit.fetch(&own_path(visit.param("name"), "/overview")).await?;

    let what = if !status.stopped.contains(&table) {
        "the table is no longer stopped"
    } else if source.state == ConnectorHealth::Failed {
        // The source may have been restored, which the consent does not cover (rule R13).
        "the source has failed, so no table can be rebuilt"
    } else {
        return visit.post(route, RebuildRequest { tables: vec![table] }).await;
    };
    let remedy = "read the pipeline's current condition";
    Err(visit.fail(StatusCode::CONFLICT, "CONSOLE_REMEDY_STALE", what, remedy))
}
