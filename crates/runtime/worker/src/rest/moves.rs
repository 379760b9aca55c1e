//! Plans, applies and lists moves of a connector's offsets.

use std::collections::BTreeMap;

use axum::Json;
use axum::extract::State;
use highwater_api::moves::{MoveApproval, MoveHistory, MovePlan, MoveRequest, MoveResult};

use super::request::{Body, Form, Segments, Text};
use super::{Answer, App, Requester};
use crate::herder::{self, Approval, OffsetChangeOptions};

pub(crate) const PLAN: &str = "/highwater/v1/connectors/{connector}/offsets/plan";
pub(crate) const APPLY: &str = "/highwater/v1/connectors/{connector}/offsets/apply";
pub(crate) const HISTORY: &str = "/highwater/v1/connectors/{connector}/history";

type Partition = Option<BTreeMap<String, Text>>;

impl Form for MoveRequest {
    const FORM: &'static str = r#"{"to": TEXT, "partition": OPTIONAL {FIELD: TEXT}}"#;
}

impl Form for MoveApproval {
    const FORM: &'static str = r#"the body of the plan request with "hash" and "reason", and optionally "allow_skip": TEXT and "resume": true"#;
}

fn request(to: String, partition: Partition) -> herder::MoveRequest {
    let fields = partition.into_iter().flatten();
    let partition =
        fields.map(|(name, value)| (name, value.into_inner().unwrap_or_default())).collect();
    herder::MoveRequest { to, partition }
}

pub(crate) async fn plan(
    State(herder): App,
    Segments(name): Segments<String>,
    Body(MoveRequest { to, partition, .. }): Body<MoveRequest>,
) -> Answer<MovePlan> {
    herder.mover.plan_move(&name, &request(to, partition)).await.map(Json)
}

pub(crate) async fn apply(
    State(herder): App,
    Segments(name): Segments<String>,
    Requester(who): Requester,
    Body(body): Body<MoveApproval>,
) -> Answer<MoveResult> {
    let MoveApproval { to, partition, hash, reason, allow_skip, resume, automatic, .. } = body;
    let options = OffsetChangeOptions {
        reason,
        who,
        is_automatic: automatic,
        ..OffsetChangeOptions::default()
    };
    let approval = Approval { hash, allow_skip, resume: resume == Some(true), options };
    herder.mover.apply_move(&name, &request(to, partition), &approval).await.map(Json)
}

pub(crate) async fn history(
    State(herder): App,
    Segments(name): Segments<String>,
) -> Answer<MoveHistory> {
    herder.move_log.history(&name).await.map(Json)
}
