//! The route that previews a patch of a connector's configuration.

use axum::Json;
use axum::extract::State;
use serde::Deserialize;
use serde_json::json;

use super::request::{Body, Configuration, Params, Segments, Text, truth};
use super::{Answer, App};

pub(crate) const PATH: &str = "/highwater/v1/connectors/{connector}/config/plan";

/// The query of a plan.
#[derive(Deserialize)]
pub(crate) struct Options {
    /// Whether to contact the source or target with the new configuration.
    #[serde(default, deserialize_with = "truth")]
    connect: bool,
    /// The revision that the configuration must still have.
    revision: Option<String>,
}

pub(crate) async fn plan(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(options): Params<Options>,
    Body(Configuration(given)): Body<Configuration>,
) -> Answer {
    let patch = given.into_iter().map(|(key, Text(value))| (key, value)).collect();
    let planned = herder.plan_edit(&name, &patch, options.revision.as_deref(), options.connect);
    let plan = Box::pin(planned).await?;
    let problems = plan.problems.iter().map(|it| json!({ "key": it.key, "message": it.message }));
    let mut answer = json!(plan.difference);
    answer["revision"] = json!(plan.revision);
    answer["declared_in"] = json!(plan.declared_in);
    answer["problems"] = problems.collect();
    answer["warnings"] = json!(plan.warnings);
    answer["findings"] = json!(plan.findings);
    Ok(Json(answer))
}
