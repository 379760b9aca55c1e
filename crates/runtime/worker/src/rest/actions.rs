//! `/connectors/{name}/reports/{report}` and `/connectors/{name}/orders/{order}`: Highwater's
//! extensions to Kafka Connect's API.

use axum::Json;
use axum::extract::State;
use highwater_cdc::rules::CATALOG_REPORT;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::request::{Body, Form, Segments};
use super::{Answer, App, Requester};
use crate::herder::Refusal;

/// The request body of an operator action.
#[derive(Deserialize)]
#[serde(transparent)]
pub(crate) struct Arguments(Map<String, Value>);

impl Form for Arguments {
    const FORM: &'static str = r#"the arguments of the action, {"NAME": VALUE, …}"#;
}

pub(crate) async fn report(
    State(herder): App,
    Segments((name, report)): Segments<(String, String)>,
) -> Answer {
    // It describes excluded columns too, and each request would read the source's whole catalog.
    if report == CATALOG_REPORT {
        return Err(Refusal::BadRequest(format!("report {report} is internal to the server")));
    }
    herder.sources.report(&name, &report).await.map(Json)
}

pub(crate) async fn order(
    State(herder): App,
    Segments((name, order)): Segments<(String, String)>,
    Requester(who): Requester,
    Body(Arguments(arguments)): Body<Arguments>,
) -> Answer {
    herder.actions.run_as(who, &name, &order, &arguments.into()).await.map(Json)
}
