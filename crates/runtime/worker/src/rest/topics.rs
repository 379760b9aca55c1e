//! `/connectors/{name}/topics` (KIP-558).

use axum::Json;
use axum::extract::State;
use axum::http::StatusCode;
use serde_json::json;

use super::bodies::ActiveTopics;
use super::request::Segments;
use super::{Answer, App};
use crate::config::TopicTracking;
use crate::herder::Refusal;

/// Lists a connector's active topics. As in Kafka Connect, an unknown connector has an empty list.
pub(crate) async fn list(State(herder): App, Segments(name): Segments<String>) -> Answer {
    if herder.config.topic_tracking == TopicTracking::Off {
        return Err(forbidden("Topic tracking is disabled."));
    }
    let topics = herder.shared.active_topics.of(&name);
    Ok(Json(json!({ name: ActiveTopics { topics } })))
}

pub(crate) async fn reset(
    State(herder): App,
    Segments(name): Segments<String>,
) -> Result<StatusCode, Refusal> {
    match herder.config.topic_tracking {
        TopicTracking::Off => Err(forbidden("Topic tracking is disabled.")),
        TopicTracking::WithoutReset => Err(forbidden("Topic tracking reset is disabled.")),
        TopicTracking::On => {
            herder.shared.active_topics.reset(&name).await.map_err(Refusal::Log)?;
            Ok(StatusCode::ACCEPTED)
        }
    }
}

fn forbidden(text: &str) -> Refusal {
    Refusal::Http(StatusCode::FORBIDDEN, text.to_owned())
}
