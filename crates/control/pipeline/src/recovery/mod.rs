//! Brings a pipeline back whose source or sinks have lost their position.
//!
//! `incident` classifies the failures and `policy` decides whether they need a person. [`recover`]
//! returns the `plan`, and with consent stores it in the pipeline's record. The leader's
//! `supervisor` then runs the `steps`, so a recovery outlives both its client and its server.
//! `client` is the command's side, and `takeover` the start after a lost data folder. The
//! `recorder` keeps each pipeline's `rules` in its copies for that start, and `reviews` restores the
//! reviewed names from them. `pause` interrupts the steps.

mod client;
mod incident;
mod pause;
mod plan;
mod policy;
mod recorder;
mod reviews;
mod rules;
mod steps;
mod supervisor;
mod takeover;
#[cfg(test)]
mod tests;

use highwater_api::lifecycle::{Effect, Phase, PipelinePlan, PlanState, RecoverRequest};
use highwater_connector::advice;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::url_flag;
use highwater_pipeline_traits::text::shell_word;
use serde_json::json;

use self::incident::Incident;
use crate::audit::scope::doubted_tables;
use crate::execute::reservation::reserve;
use crate::model::pipeline::{ObservedPipelines, Pipeline};
use crate::model::record::{BACKGROUND_UPDATE, Record, digest_of};
use crate::model::recovery::{Failure, Recovery, Stage};
use crate::model::{Context, refused};
use crate::plan::effects::{planned, step};

pub use client::{Recovered, record_rules, recover_and_wait, wait_for_automatic};
pub(crate) use pause::interrupt;
pub(crate) use recorder::warn_of_unrecorded;
pub(crate) use reviews::RecordedReviews;
pub(crate) use steps::{patch, resume, source_reached};
pub use supervisor::{has_work, supervise};
pub use takeover::{
    Consent, compare_rules, confirm_takeover, finish_takeover, offer_takeover, take_over_file,
    take_over_source,
};
pub(crate) use takeover::{begin_before_gaps, steps_for_earlier_rules};

type Result<T> = std::result::Result<T, CommandError>;

/// The time for which consent holds that was given because the source's history is intact.
const PROOF_SECONDS: u64 = 60;

/// The name in the step which says that the server begins the plan by itself.
const AUTOMATIC: &str = "automatic";

/// Plans the recovery of the pipeline that has the connector `name`, and begins it with consent.
///
/// The answer's state is `applied` while a recovery runs, and `unchanged` if none is needed.
pub async fn recover(
    context: Context<'_>,
    name: &str,
    request: &RecoverRequest,
) -> Result<PipelinePlan> {
    let pipeline = find(context, name).await?;
    let name = &pipeline.name;
    if let Some(recovery) = &pipeline.record.recovery {
        if pipeline.source.as_ref().is_some_and(pause::is_paused) {
            return Err(pause::held(context, name));
        }
        return progress(context, name, recovery, request.retry).await;
    }

    let has_consent =
        |plan: &PipelinePlan| request.yes || request.approve == Some(plan.hash.clone());
    if let Some(mut plan) = plan::plan_for_inactive_source(&pipeline) {
        plan.hash = consent_hash(&plan);
        if !has_consent(&plan) {
            return Ok(plan);
        }
        steps::resume(context.api, name).await?;
    } else if request.retry || request.yes || request.approve.is_some() {
        incident::refresh(context.api, &pipeline).await?;
    }

    let Some(incident) = Incident::read(context, &pipeline).await? else {
        recorder::update(context, &pipeline).await;
        let doubts = doubted_tables(&json!(Client::new(context.api).status(name).await?));
        let (mut plan, recovery) = plan::of_doubts(&pipeline, &doubts);
        plan.hash = consent_hash(&plan);
        if doubts.is_empty() {
            plan.state = PlanState::Unchanged;
        } else if has_consent(&plan) {
            store(context, name, None, Some(&recovery)).await?;
            plan.state = PlanState::Applied;
        }
        return Ok(plan);
    };

    let mut recovery = plan::recovery(context, &pipeline, &incident)?;
    let mut plan = planned(name, plan::steps(&pipeline, &incident, &recovery));
    plan.hash = consent_hash(&plan);
    if has_consent(&plan) {
        if recovery.compares_first {
            recovery.tables = steps::digest_table_versions(context.api, name).await?;
        }
        if incident.source.is_some_and(|source| source.is_history_intact) {
            recovery.proof_expires_at = Some(policy::now() + PROOF_SECONDS);
        }
        store(context, name, None, Some(&recovery)).await?;
        plan.state = PlanState::Applied;
    } else if policy::policy_of(&pipeline).permits(&incident)
        && policy::is_within_limit(&pipeline.record.recovered_at, policy::now())
    {
        let is_due = policy::is_due(&pipeline.record.recovered_at, policy::now());
        let when = if is_due { "" } else { ", within an hour of its last recovery" };
        let sentence =
            format!("The source's recovery.policy lets the server do this by itself{when}.");
        plan.steps.push(step(Effect::Change, name, vec![AUTOMATIC.to_owned()], sentence));
    }
    Ok(plan)
}

/// Returns the hash to which the operator consents. It covers every step, because the cause decides what
/// a destination loses.
fn consent_hash(plan: &PipelinePlan) -> String {
    let steps: Vec<_> = plan.steps.iter().map(|it| json!([it.effect, it.part, it.names])).collect();
    digest_of(&json!([plan.name, steps]))
}

/// Finds a pipeline by its own name or by that of a sink, because a sink's error has only the latter.
async fn find(context: Context<'_>, name: &str) -> Result<Pipeline> {
    let observed = ObservedPipelines::read(context).await?;
    let of_sink = observed.pipelines.values().find(|it| it.member(name, false).is_some());
    let pipeline = observed.named(name).or_else(|error| of_sink.ok_or(error))?;
    let name = &pipeline.name;
    pipeline.record.require_known(name)?;
    pipeline.require_features(context.kinds)?;
    if pipeline.source.is_none() || pipeline.record.phase == Phase::Deleting {
        let remedy = advice!(
            "<command>highwater pipeline delete {}{}</command>",
            shell_word(name),
            url_flag(context.api)
        );
        return Err(refused(format!("pipeline {name} is partly deleted"), remedy));
    }
    Ok(pipeline.clone())
}

/// Reports a running recovery. With `retry`, a failed step is retried at once instead of reported.
async fn progress(
    context: Context<'_>,
    name: &str,
    stored: &Recovery,
    retry: bool,
) -> Result<PipelinePlan> {
    let recovery = Recovery { failure: None, ..stored.clone() };
    match &stored.failure {
        Some(_) if retry => store(context, name, Some(stored), Some(&recovery)).await?,
        Some(Failure { code, what, remedy }) => {
            return Err(CommandError::new(Exit::Failed, code, what)
                .remedy(format!("{remedy}. The server retries this step of the recovery")));
        }
        None => {}
    }
    let mut plan = planned(name, vec![step(Effect::Change, name, vec![], recovery.sentence())]);
    plan.state = PlanState::Applied;
    Ok(plan)
}

/// Replaces the recovery in a pipeline's record, unless it differs from `expected` by now.
async fn store(
    context: Context<'_>,
    name: &str,
    expected: Option<&Recovery>,
    recovery: Option<&Recovery>,
) -> Result<()> {
    let _reservation = reserve(name)?;
    drop(BACKGROUND_UPDATE.lock().await);
    let mut record = context.platform.records().get(name).map(Record::read).unwrap_or_default();
    record.require_known(name)?;
    if record.recovery.as_ref() != expected {
        let what = format!("another recovery of pipeline {name} has begun or ended");
        return Err(refused(what, highwater_pipeline_traits::remedy::RETRY));
    }
    if expected.is_none() && recovery.is_some_and(|it| it.is_automatic) {
        policy::count(&mut record.recovered_at, policy::now());
    } else if context.platform.connectors().iter().all(|it| it.name != name) {
        record.recovered_at.clear();
    }
    record.recovery = recovery.cloned();
    // A pipeline of commands has no record, which would outlive its connectors.
    context.platform.store(name, (record != Record::default()).then(|| json!(record))).await
}
