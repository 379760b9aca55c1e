//! The command's side of a recovery: it shows the plan, asks, and waits for the copies.

use std::time::Duration;

use highwater_api::lifecycle::{
    Effect, PipelinePlan, PipelineStatus, PlanState, PlanStep, RecoverRequest,
};
use highwater_connector::advice;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::REJECTED;
use highwater_pipeline_traits::server::status::telling;
use highwater_pipeline_traits::server::watch::Watch;
use highwater_pipeline_traits::server::{Server, fetch, post};
use highwater_pipeline_traits::text::safe;
use highwater_pipeline_traits::{Client, ConnectorState};

use super::steps::source_reached;
use super::{AUTOMATIC, Result};
use crate::model::task_report::TaskReport;
use crate::model::{UNCONFIRMED, route};
use crate::verify::pipeline::verify_as_is;
use crate::waiting::catch_up::{UNSUPPORTED, confirmed, through_outage};
use crate::waiting::halted;

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The most plans that one command runs. The source's error can hide that of a sink.
const MAX_PLANS: usize = 4;

/// A pipeline whose copies have caught up.
pub struct Recovered {
    /// The pipeline's name.
    pub name: String,
    /// The plans that have run.
    pub plans: Vec<PipelinePlan>,
    /// Whether it has a copy of tables, which can be verified.
    pub has_copies: bool,
}

/// Recovers the pipeline that has the connector `name`, or follows a recovery that has begun.
///
/// `show` receives each plan, with the differences of the copies in its notes. Without `yes`, the
/// operator is then asked.
pub async fn recover_and_wait(
    api: &dyn Server,
    name: &str,
    yes: bool,
    show: &dyn Fn(&PipelinePlan) -> Result<()>,
) -> Result<Recovered> {
    let path = route(name, "recover");
    let mut request = RecoverRequest { retry: true, ..Default::default() };
    let mut plans = Vec::new();
    // The error that ended the last wait. It is returned unless the server has a recovery for it.
    let mut wait_error = None;
    loop {
        let sent = std::mem::take(&mut request);
        let mut plan: PipelinePlan = through_outage(async || post(api, &path, &sent).await).await?;
        match plan.state {
            PlanState::Planned if plans.len() == MAX_PLANS => {
                let what = format!("pipeline {} keeps losing its position", safe(&plan.name));
                return Err(CommandError::new(Exit::Failed, "CONNECTOR_NOT_RUNNING", what)
                    .remedy(advice!("find the cause with <command>highwater doctor</command>")));
            }
            PlanState::Planned => {
                plan.notes.extend(differences(api, &plan).await);
                show(&plan)?;
                require_consent(api, yes)?;
                (request.approve, wait_error) = (Some(plan.hash.clone()), None);
                plans.push(plan);
            }
            PlanState::Applied => {
                let mut progress = api.operator().progress();
                plan.steps.iter().take(1).for_each(|step| progress.say(&step.sentence));
                wait_error = None;
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            // The server has no recovery for the error that ended the wait.
            _ => match wait_error.take() {
                Some(error) => return Err(error),
                None => match Box::pin(caught_up(api, &plan.name)).await {
                    Ok(has_copies) => return Ok(Recovered { name: plan.name, plans, has_copies }),
                    Err(error) => wait_error = Some(error),
                },
            },
        }
    }
}

/// Waits while the server recovers the pipeline of the connector `name`, or is about to. Returns false
/// if the pipeline needs no recovery or needs a person, or if no recovery can end the `error`.
pub async fn wait_for_automatic(api: &dyn Server, name: &str, error: &CommandError) -> bool {
    if error.exit == Exit::Usage || [REJECTED, UNCONFIRMED].contains(&&*error.code) {
        return false;
    }

    let path = route(name, "recover");
    let mut has_waited = false;
    // Whether the previous poll needed no recovery. Two such polls in a row end the wait.
    let mut is_healthy = false;
    // A recovery restarts the source before it is stored, and the source has no error meanwhile.
    let watch = Watch::new(api, name);
    while let Ok(status) = watch.status().await {
        let state = TaskReport::of(telling(&status)).state;
        if state != Some(ConnectorState::Restarting) && watch.settled().await.is_err() {
            break;
        }

        let request = RecoverRequest::default();
        let Ok(plan) = post::<PipelinePlan>(api, &path, &request).await else { return false };
        let is_automatic =
            |step: &PlanStep| step.effect == Effect::Change && step.names == [AUTOMATIC];
        match plan.state {
            PlanState::Unchanged if is_healthy => return has_waited,
            PlanState::Unchanged => is_healthy = true,
            PlanState::Planned if !plan.steps.iter().any(is_automatic) => return false,
            _ => {
                if !has_waited {
                    let steps = plan
                        .steps
                        .iter()
                        .take(1)
                        .chain(plan.steps.iter().find(|it| is_automatic(it)));
                    let sentences: Vec<_> = steps.map(|step| step.sentence.as_str()).collect();
                    let name = safe(&plan.name);
                    api.operator()
                        .warn(&format!("waiting for pipeline {name}. {}", sentences.join(" ")));
                }
                (has_waited, is_healthy) = (true, false);
                tokio::time::sleep(POLL_INTERVAL).await;
            }
        }
    }
    false
}

/// Has the server update the record of a pipeline's rules now, which it otherwise does within seconds.
pub async fn record_rules(api: &dyn Server, name: &str) {
    // A failure only delays the update.
    drop(Client::new(api).refresh_rules(name).await);
}

pub(super) fn require_consent(api: &dyn Server, yes: bool) -> Result<()> {
    if yes || api.operator().confirm("Recover the pipeline?")? == Some(true) {
        return Ok(());
    }
    Err(CommandError::unchanged(Exit::Refused, UNCONFIRMED, "the recovery needs consent")
        .remedy("save what only the destinations have, and run this command again with --yes"))
}

/// Compares the copies that may lose rows, as they are now.
async fn differences(api: &dyn Server, plan: &PipelinePlan) -> Option<String> {
    let at_risk = plan.steps.iter().filter(|step| step.effect == Effect::Delete);
    let sinks: Vec<_> = at_risk.map(|step| step.part.as_str()).collect();
    if sinks.is_empty() {
        return None;
    }
    Some(match verify_as_is(api, &plan.name, &sinks).await {
        Ok(compared) => format!(
            "\nThe copies as they are now. Extra rows are removed, and different ones overwritten.\n{}\n",
            compared.text()
        ),
        Err(error) => format!("The copies could not be compared: {}", safe(error.what)),
    })
}

/// Waits until every copy has what the source has committed. Returns false if there is no copy.
async fn caught_up(api: &dyn Server, name: &str) -> Result<bool> {
    let mut progress = api.operator().progress();
    progress.say(&format!("waiting for {}", safe(name)));
    let reached = match source_reached(api, name).await {
        Err(error) if error.code == UNSUPPORTED => None,
        reached => Some(reached?).filter(|reached| reached.trail.is_some()),
    };
    let Some(reached) = reached else { return Ok(false) };
    let status: PipelineStatus = fetch(api, &route(name, "status")).await?;
    let copies: Vec<_> = status.destinations.iter().filter(|it| it.kind == "copy").collect();
    for copy in &copies {
        progress.say(&format!("waiting for {}", safe(&copy.part)));
        // A sink that is ahead of a restored log would pass the comparison of offsets.
        tokio::select! {
            biased;
            error = halted(api, &copy.part) => return Err(error),
            done = async {
                tokio::time::sleep(POLL_INTERVAL).await;
                confirmed(api, &copy.part, reached.offset).await.map(drop)
            } => done?,
        }
    }
    Ok(!copies.is_empty())
}
