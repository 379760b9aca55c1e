//! The route that waits until a source has written everything committed before the request.

use axum::Json;
use axum::extract::State;
use highwater_api::snapshots::{self, Barrier, BarrierRequest, StaleTable};

use super::request::{Body, Form, Segments};
use super::{Answer, App};
use crate::herder::{BarrierState, Refusal, TrailEnd};
use crate::status::Ticket;

pub(crate) const PATH: &str = "/highwater/v1/connectors/{connector}/barrier";

impl Form for BarrierRequest {
    const FORM: &'static str = r#"{}, or {"barrier": ID} with the ID of the previous response"#;
}

pub(crate) async fn wait(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(BarrierRequest { barrier, .. }): Body<BarrierRequest>,
) -> Answer<Barrier> {
    let ticket = barrier.map(|text| Ticket::parse(&text).ok_or_else(invalid_ticket)).transpose()?;
    Ok(Json(match herder.barriers.wait(&name, ticket).await? {
        BarrierState::Waiting { ticket, activity } => {
            let ticket = ticket.as_ref().map(Ticket::to_string);
            Barrier {
                state: snapshots::BarrierState::Waiting,
                barrier: Some(ticket),
                activity: Some(activity),
                ..Default::default()
            }
        }
        BarrierState::Reached { trail, stale_tables } => {
            let (trail, offset) =
                trail.map(|TrailEnd { topic, offset }| (topic, offset.to_string())).unzip();
            let stale = stale_tables
                .into_iter()
                .map(|stale| StaleTable { table: stale.table, reason: stale.reason });
            Barrier {
                state: snapshots::BarrierState::Reached,
                trail,
                offset,
                stale_tables: Some(stale.collect()),
                ..Default::default()
            }
        }
    }))
}

fn invalid_ticket() -> Refusal {
    Refusal::Unreadable {
        why: "\"barrier\" is not the ID of a barrier".to_owned(),
        form: BarrierRequest::FORM,
    }
}
