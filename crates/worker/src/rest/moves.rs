//! Plans, applies and lists moves of a connector's offsets.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use serde::Deserialize;

use super::request::{Body, Form, Segments, Text};
use super::{Answer, App, Requester};
use crate::herder::{Approval, MoveRequest, OffsetChangeOptions};

pub(crate) const PLAN: &str = "/highwater/v1/connectors/{connector}/offsets/plan";
pub(crate) const APPLY: &str = "/highwater/v1/connectors/{connector}/offsets/apply";
pub(crate) const HISTORY: &str = "/highwater/v1/connectors/{connector}/history";

type Partition = Option<BTreeMap<String, Text>>;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct PlanBody {
    to: String,
    partition: Partition,
}

impl Form for PlanBody {
    const FORM: &'static str = r#"{"to": TEXT, "partition": OPTIONAL {FIELD: TEXT}}"#;
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ApplyBody {
    to: String,
    partition: Partition,
    hash: String,
    reason: String,
    allow_skip: Option<String>,
    resume: Option<bool>,
}

impl Form for ApplyBody {
    const FORM: &'static str = r#"the body of the plan request with "hash" and "reason", and optionally "allow_skip": TEXT and "resume": true"#;
}

fn request(to: String, partition: Partition) -> MoveRequest {
    let fields = partition.into_iter().flatten();
    let partition = fields.map(|(name, Text(value))| (name, value.unwrap_or_default())).collect();
    MoveRequest { to, partition }
}

pub(crate) async fn plan(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(PlanBody { to, partition }): Body<PlanBody>,
) -> Answer {
    herder.plan_move(&name, &request(to, partition)).await.map(Json)
}

pub(crate) async fn apply(
    State(herder): App,
    Segments(name): Segments<String>,
    Requester(who): Requester,
    Body(body): Body<ApplyBody>,
) -> Answer {
    let ApplyBody { to, partition, hash, reason, allow_skip, resume } = body;
    let terms = OffsetChangeOptions { reason, who, ..OffsetChangeOptions::default() };
    let approval = Approval { hash, allow_skip, resume: resume == Some(true), terms };
    herder.apply_move(&name, &request(to, partition), &approval).await.map(Json)
}

pub(crate) async fn history(State(herder): App, Segments(name): Segments<String>) -> Answer {
    herder.move_history(&name).await.map(Json)
}
