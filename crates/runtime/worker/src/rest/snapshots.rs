//! REST handlers for on-demand table snapshots. The handlers call two operator actions and one
//! report of the source connector.

use axum::Json;
use axum::extract::State;
use highwater_api::snapshots::{SnapshotCause, SnapshotQuery, SnapshotRequest};
use highwater_cdc::ReadReason;
use serde_json::{Value, json};

use super::request::{Body, Form, Params, Segments};
use super::{Answer, App};
use crate::herder::{Refusal, ResourceKind};

pub(crate) const PATH: &str = "/highwater/v1/connectors/{connector}/snapshots";

impl Form for SnapshotRequest {
    const FORM: &'static str = r#"{"tables": [TABLE, …], "where": OPTIONAL SQL}"#;
}

pub(crate) async fn request(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(query): Params<SnapshotQuery>,
    Body(request): Body<SnapshotRequest>,
) -> Answer {
    let arguments = json!(request);
    let reason = match query.automatic {
        None => return to_response(&name, herder.actions.run(&name, "snapshot", &arguments).await),
        Some(SnapshotCause::Change) => ReadReason::Change,
        Some(_) => ReadReason::Gap,
    };
    to_response(&name, herder.actions.request_automatic_snapshot(&name, &arguments, reason).await)
}

pub(crate) async fn progress(State(herder): App, Segments(name): Segments<String>) -> Answer {
    to_response(&name, herder.sources.report(&name, "snapshot").await)
}

pub(crate) async fn cancel(State(herder): App, Segments(name): Segments<String>) -> Answer {
    to_response(&name, herder.actions.run(&name, "snapshot-cancel", &json!({})).await)
}

fn to_response(name: &str, answer: Result<Value, Refusal>) -> Answer {
    match answer {
        Ok(mut answer) => {
            // These actions never stop the connector.
            answer.as_object_mut().map(|members| members.remove("stopped"));
            Ok(Json(answer))
        }
        Err(Refusal::Unknown(ResourceKind::Order, _)) => Err(Refusal::Unknown(
            ResourceKind::Order,
            format!("Connector {name} does not support snapshots; only database sources do"),
        )),
        Err(refusal) => Err(refusal),
    }
}
