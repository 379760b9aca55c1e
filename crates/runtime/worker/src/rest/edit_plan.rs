//! The route that previews a patch of a connector's configuration.

use axum::Json;
use axum::extract::State;
use highwater_api::edits::{EditPlan, EditQuery, KeyChange, KeyProblem};
use serde_json::json;

use super::request::{Body, Configuration, Params, Segments};
use super::{Answer, App};

pub(crate) const PATH: &str = "/highwater/v1/connectors/{connector}/config/plan";

pub(crate) async fn plan(
    State(herder): App,
    Segments(name): Segments<String>,
    Params(options): Params<EditQuery>,
    Body(Configuration(given)): Body<Configuration>,
) -> Answer<EditPlan> {
    let patch = given.into_iter().map(|(key, value)| (key, value.into_inner())).collect();
    let planned = herder.edit_planner.plan_edit(&name, &patch, &options);
    let plan = Box::pin(planned).await?;
    let difference = plan.difference;
    let changes = difference.changes.into_iter().map(|it| KeyChange {
        key: it.key,
        before: it.before,
        after: it.after,
    });
    let problems =
        plan.problems.into_iter().map(|it| KeyProblem { key: it.key, message: it.message });
    Ok(Json(EditPlan {
        stored: difference.stored,
        changes: changes.collect(),
        secret_keys: difference.secret_keys,
        new_addresses: difference.new_addresses,
        kept_secrets: difference.kept_secrets,
        revision: plan.revision,
        declared_in: plan.declared_in,
        problems: problems.collect(),
        warnings: plan.warnings,
        findings: plan.findings.map(|all| all.iter().map(|finding| json!(finding)).collect()),
    }))
}
