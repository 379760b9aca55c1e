//! Pauses, resumes, recovers and deletes a pipeline.

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Redirect};
use highwater_api::lifecycle::{
    DeleteRequest, PauseRequest, PipelinePlan, PlanState, RecoverRequest, Steered,
};

use super::{PLAN_CHANGED, address, path, plan_data};
use crate::visit::{Page, Visit};

/// Pauses or resumes the pipeline. The notice is `partly` if stopped connectors were left alone.
pub(super) async fn steer(visit: Visit, action: &str) -> Page {
    let request = PauseRequest { source: !visit.field("source").is_empty() };
    let body = (action == "pause").then(|| serde_json::json!(request));
    let answer = visit.call(Method::POST, &path(&visit, action), body).await?;
    let steered: Steered = visit.decode(&answer)?;

    let done = if steered.stopped.is_empty() { action } else { "partly" };
    Ok(Redirect::to(&address(&visit, &format!("?done={done}"))).into_response())
}

/// Returns the hash of the plan that the submitted form has shown.
fn approved_hash(visit: &Visit) -> Option<String> {
    Some(visit.field("approve").to_owned()).filter(|hash| !hash.is_empty())
}

/// Shows the plan of a deletion. Runs it if the form has the plan's hash and the pipeline's name.
pub(super) async fn delete(visit: Visit) -> Page {
    let is_name_confirmed = visit.field("confirm").trim() == visit.param("name");
    let approve = if is_name_confirmed { approved_hash(&visit) } else { None };
    let request =
        DeleteRequest { approve, force: !visit.field("force").is_empty(), ..Default::default() };
    let plan: PipelinePlan = visit.post(&path(&visit, "delete"), &request).await?;

    let (status, notice) = if plan.state != PlanState::Planned || approved_hash(&visit).is_none() {
        (StatusCode::OK, None)
    } else if is_name_confirmed {
        (StatusCode::CONFLICT, Some(PLAN_CHANGED))
    } else {
        (StatusCode::BAD_REQUEST, Some("That is not the pipeline's name, so nothing was deleted."))
    };
    Ok(visit.page_with(status, "pipeline/delete.html", &plan_data(&plan, notice)))
}

/// Shows the plan of a recovery. Begins it if the form has the plan's hash.
pub(super) async fn recover(visit: Visit) -> Page {
    let request =
        RecoverRequest { approve: approved_hash(&visit), retry: true, ..Default::default() };
    let plan: PipelinePlan = visit.post(&path(&visit, "recover"), &request).await?;
    if plan.state == PlanState::Applied {
        return Ok(Redirect::to(&address(&visit, "")).into_response());
    }

    let is_outdated = request.approve.is_some() && plan.state == PlanState::Planned;
    Ok(visit.page("pipeline/recover.html", &plan_data(&plan, is_outdated.then_some(PLAN_CHANGED))))
}
