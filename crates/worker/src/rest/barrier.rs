//! The route that waits until a source has written everything committed before the request.

use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use serde_json::json;

use super::request::{Body, Form, Segments};
use super::{Answer, App};
use crate::herder::{BarrierState, Refusal, TrailEnd};
use crate::status::{Ticket, stale_json};

pub(crate) const PATH: &str = "/highwater/v1/connectors/{connector}/barrier";

/// The body of a request for a barrier.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct BarrierRequest {
    barrier: Option<String>,
}

impl Form for BarrierRequest {
    const FORM: &'static str = r#"{}, or {"barrier": ID} with the ID of the previous response"#;
}

pub(crate) async fn wait(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(BarrierRequest { barrier }): Body<BarrierRequest>,
) -> Answer {
    let invalid = || Refusal::Unreadable {
        why: "\"barrier\" is not the ID of a barrier".to_owned(),
        form: BarrierRequest::FORM,
    };
    let ticket = barrier.map(|text| Ticket::parse(&text).ok_or_else(invalid)).transpose()?;
    Ok(Json(match herder.barrier(&name, ticket).await? {
        BarrierState::Waiting { ticket, activity } => {
            let ticket = ticket.as_ref().map(Ticket::to_string);
            json!({ "state": "waiting", "barrier": ticket, "activity": activity })
        }
        BarrierState::Reached { trail, stale_tables } => {
            let mut answer = json!({ "state": "reached" });
            if let Some(TrailEnd { topic, offset }) = trail {
                answer["trail"] = topic.into();
                answer["offset"] = offset.to_string().into();
            }
            answer["stale_tables"] = stale_json(&stale_tables);
            answer
        }
    }))
}
