//! `/connectors/{name}/reports/{report}` and `/connectors/{name}/orders/{order}`: Highwater's
//! extensions to Kafka Connect's API.

use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use serde_json::{Map, Value};

use super::request::{Body, Form, Segments};
use super::{Answer, App, Requester};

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
    herder.report(&name, &report).await.map(Json)
}

pub(crate) async fn order(
    State(herder): App,
    Segments((name, order)): Segments<(String, String)>,
    Requester(who): Requester,
    Body(Arguments(arguments)): Body<Arguments>,
) -> Answer {
    herder.order_by(who, &name, &order, &arguments.into()).await.map(Json)
}
