//! Performs the action of a button on a pipeline's page.
//!
//! The page shows each problem of the pipeline as a card, whose buttons apply its remedy. A request
//! carries only a button's id.

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Redirect};
use highwater_api::lifecycle::PipelineStatus;
use highwater_api::snapshots::SnapshotRequest;
use highwater_api::warnings::AcknowledgeRequest;
use highwater_pipeline_traits::server::own_path;
use highwater_pipeline_traits::text::segment;
use serde_json::{Value, json};

use super::cards::{self, CardAction, WarningKey};
use super::{address, path};
use crate::visit::{Failure, Page, Visit};

/// Performs the action, or first asks for a confirmation. The button is looked up among the current
/// cards, so that the remedy of a problem that has ended is never applied.
pub(super) async fn act(visit: Visit) -> Page {
    let status: PipelineStatus = visit.fetch(&path(&visit, "status")).await?;
    let cards = cards::of_status(&status);
    let found = cards.iter().find_map(|card| {
        Some((card, card.buttons.iter().find(|button| button.id == visit.field("button"))?))
    });
    let Some((card, button)) = found else {
        let what = "this action is no longer part of the pipeline's remedies";
        let remedy = "read the pipeline's current condition";
        return Err(visit.fail(StatusCode::CONFLICT, "CONSOLE_REMEDY_STALE", what, remedy));
    };

    let needs_confirmation =
        matches!(button.action, CardAction::Snapshot { .. } | CardAction::Repaired(_));
    if needs_confirmation && visit.field("confirm").is_empty() {
        let data = json!({ "name": status.name, "card": card, "button": button });
        return Ok(visit.page("pipeline/remedy.html", &data));
    }

    let notice = perform(&visit, &button.action).await?;
    Ok(Redirect::to(&address(&visit, &format!("?remedied={notice}"))).into_response())
}

/// Sends the action to the server. Returns the name of the notice that the pipeline's page shows.
async fn perform(visit: &Visit, action: &CardAction) -> Result<&'static str, Failure> {
    match action {
        CardAction::Restart { part } => {
            let route = format!("/connectors/{}/restart?includeTasks=true", segment(part));
            visit.call(Method::POST, &route, None).await.and(Ok("restart"))
        }
        CardAction::Resume { part } => {
            let route = format!("/connectors/{}/resume", segment(part));
            visit.call(Method::PUT, &route, None).await.and(Ok("resume"))
        }
        CardAction::Snapshot { tables } => {
            let request = SnapshotRequest { tables: tables.clone(), ..Default::default() };
            let route = own_path(visit.param("name"), "/snapshots");
            visit.post::<Value>(&route, request).await.and(Ok("snapshot"))
        }
        CardAction::Acknowledge(warning) => {
            post_acknowledgement(visit, action, warning).await.and(Ok("acknowledge"))
        }
        CardAction::Withdraw(warning) => {
            post_acknowledgement(visit, action, warning).await.and(Ok("withdraw"))
        }
        CardAction::Repaired(warning) => {
            post_acknowledgement(visit, action, warning).await.and(Ok("repaired"))
        }
        // These buttons lead to their own pages.
        CardAction::DeadLetters { .. } | CardAction::Repair | CardAction::Finish => {
            Err(visit.not_found())
        }
    }
}

async fn post_acknowledgement(
    visit: &Visit,
    action: &CardAction,
    WarningKey { part, code, subjects }: &WarningKey,
) -> Result<Value, Failure> {
    let request = AcknowledgeRequest {
        code: code.clone(),
        subjects: subjects.clone(),
        destination: (part != visit.param("name")).then(|| part.clone()),
        withdraw: matches!(action, CardAction::Withdraw(_)),
        repaired: matches!(action, CardAction::Repaired(_)),
    };
    visit.post(&path(visit, "acknowledge"), request).await
}
