//! Finishes the stored recoveries, and begins those that a pipeline's policy permits.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream::FuturesUnordered;
use highwater_api::lifecycle::Phase;
use highwater_pipeline_traits::{Client, if_found};
use serde_json::Value;
use tokio::time::{Instant, MissedTickBehavior};

use super::incident::{self, Incident};
use super::pause::{PauseGuard, is_paused};
use super::policy::{self, Policy, policy_of};
use super::{Failure, Recovery, Result, Stage, plan, recorder, steps, store};
use crate::execute::{cutover_state, schema_supervisor, standby};
use crate::model::Context;
use crate::model::pipeline::{ObservedPipelines, Pipeline};
use crate::model::record::Record;

const TICK: Duration = Duration::from_secs(1);

/// The time between two searches for incidents, and before the first one.
const SEARCH_PAUSE: Duration = Duration::from_secs(10);

/// The first and the longest pause before a step that has failed is retried.
const FIRST_RETRY_PAUSE: Duration = Duration::from_secs(30);
const MAX_RETRY_PAUSE: Duration = Duration::from_mins(30);

/// Returns true if a pipeline's record has an unfinished recovery, or counts the recoveries of a
/// source connector that no longer exists.
pub fn has_work(record: &Value, has_source: bool) -> bool {
    let record = Record::read(record);
    record.recovery.is_some() || !has_source && !record.recovered_at.is_empty()
}

/// The schedule of the attempts to recover one pipeline.
struct RecoverySchedule {
    is_running: bool,
    /// The time at which the pipeline was noticed, or at which the last attempt ended.
    since: Instant,
    /// The pause before a failed step is retried. It grows, so that no login locks an account.
    retry_pause: Duration,
}

/// Recovers pipelines, records their rules and finishes their schemas, until the future is dropped.
/// `is_needed` returns `None` unless this server is the leader, and otherwise whether a task
/// has failed or a record [`has_work`].
pub async fn supervise(context: Context<'_>, is_needed: impl Fn() -> Option<bool>) -> ! {
    tokio::select! {
        never = Box::pin(recover_all(context, &is_needed)) => never,
        never = Box::pin(recorder::run(context, || is_needed().is_some())) => never,
        never = Box::pin(standby::run(context, || is_needed().is_some())) => never,
        never = Box::pin(cutover_state::clear_abandoned(context, || is_needed().is_some())) => never,
        never = Box::pin(schema_supervisor::run(context, || is_needed().is_some())) => never,
    }
}

async fn recover_all(context: Context<'_>, is_needed: impl Fn() -> Option<bool>) -> ! {
    let mut running = FuturesUnordered::new();
    let mut attempts = BTreeMap::<String, RecoverySchedule>::new();
    let mut ticks = tokio::time::interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            Some((name, has_failed)) = running.next() => {
                attempts.entry(name).and_modify(|attempt| attempt.end(has_failed));
                continue;
            }
        }
        let has_work_as_leader = is_needed();
        // Only the leader recovers pipelines, so another server cancels its attempts.
        if has_work_as_leader.is_none() {
            running.clear();
            attempts.clear();
        }
        if has_work_as_leader != Some(true) {
            attempts.retain(|_, attempt| attempt.is_running);
            continue;
        }

        let Ok(observed) = ObservedPipelines::read(context).await else { continue };
        attempts.retain(|name, it| it.is_running || observed.pipelines.contains_key(name));
        for (name, pipeline) in observed.pipelines {
            // The failed connector reports the feature, and a build that has it recovers the pipeline.
            if pipeline.require_features(context.kinds).is_err() {
                continue;
            }

            let attempt = attempts.entry(name.clone()).or_insert_with(RecoverySchedule::new);
            if attempt.begin(&pipeline) {
                running.push(async move {
                    let error = Box::pin(recover_pipeline(context, &pipeline)).await.err();
                    if let Some(error) = &error {
                        let warning = format!("pipeline {name} has not recovered: {}", error.what);
                        context.api.operator().warn(&warning);
                    }
                    (name, error.is_some())
                });
            }
        }
    }
}

impl RecoverySchedule {
    fn new() -> Self {
        Self { is_running: false, since: Instant::now(), retry_pause: Duration::ZERO }
    }

    /// Returns true if an attempt begins now.
    fn begin(&mut self, pipeline: &Pipeline) -> bool {
        let earlier = &pipeline.record.recovered_at;
        let pause = match &pipeline.record.recovery {
            _ if pipeline.source.as_ref().is_some_and(is_paused) => return false,
            // A stored recovery continues at once, unless its last step has failed.
            Some(Recovery { failure: None, .. }) => Duration::ZERO,
            Some(_) => self.retry_pause,
            // The record still counts the recoveries of a deleted source.
            None if pipeline.source.is_none() && !earlier.is_empty() => Duration::ZERO,
            None if policy_of(pipeline) == Policy::Manual => return false,
            None if !policy::is_due(earlier, policy::now()) => return false,
            None => self.retry_pause.max(SEARCH_PAUSE),
        };
        let is_due = !self.is_running && self.since.elapsed() >= pause;
        self.is_running |= is_due;
        is_due
    }

    fn end(&mut self, has_failed: bool) {
        let longer = (self.retry_pause * 2).clamp(FIRST_RETRY_PAUSE, MAX_RETRY_PAUSE);
        *self =
            Self { retry_pause: if has_failed { longer } else { Duration::ZERO }, ..Self::new() };
    }
}

/// Continues the stored recovery, or begins one. Stores the error of a step that fails.
async fn recover_pipeline(context: Context<'_>, pipeline: &Pipeline) -> Result<()> {
    let name = &pipeline.name;
    let is_deleted = pipeline.source.is_none() || pipeline.record.phase == Phase::Deleting;
    let guard = PauseGuard { context, name };
    let guarded = Context { api: &guard, ..context };
    let mut recovery = match &pipeline.record.recovery {
        stored if is_deleted => return store(context, name, stored.as_ref(), None).await,
        Some(stored) if has_outdated_proof(stored) => return abandon(guarded, name, stored).await,
        Some(stored) => stored.clone(),
        None => match begin(context, pipeline).await? {
            Some(recovery) => recovery,
            None => return Ok(()),
        },
    };

    let Err(error) = steps::run(guarded, name, &mut recovery).await else { return Ok(()) };
    let code = error.code.clone();
    let what = error.what.clone();
    let remedy = error.remedy.clone();
    let failed = Recovery { failure: Some(Failure { code, what, remedy }), ..recovery.clone() };
    if has_outdated_proof(&recovery) {
        abandon(guarded, name, &recovery).await?;
    } else if failed != recovery && error.code != crate::model::REFUSED {
        // A refusal means that another request holds the record, so the next tick tries again.
        store(context, name, Some(&recovery), Some(&failed)).await?;
    }
    Err(error)
}

/// Returns true if a recovery must be decided again before its first stage. It relies on the source's history, and
/// the source may have been restored since the recovery was interrupted.
fn has_outdated_proof(recovery: &Recovery) -> bool {
    let has_expired = recovery.proof_expires_at.is_some_and(|at| at < policy::now());
    (recovery.is_automatic || has_expired) && recovery.stage == Stage::Reset
}

/// Lets the connectors report their errors again, so that a later search decides again.
async fn abandon(context: Context<'_>, name: &str, recovery: &Recovery) -> Result<()> {
    let sinks = recovery.sinks.iter().map(String::as_str);
    for connector in sinks.chain(recovery.restarts_source.then_some(name)) {
        if_found(Client::new(context.api).resume(connector).await)?;
    }
    store(context, name, Some(recovery), None).await
}

/// Stores an automatic recovery, if the pipeline needs one and may have it.
async fn begin(context: Context<'_>, pipeline: &Pipeline) -> Result<Option<Recovery>> {
    let name = &pipeline.name;
    let mut recovery = permitted_recovery(context, pipeline).await?;
    if recovery.as_ref().is_some_and(|it| it.restarts_source) {
        // Only a start checks the source's history, and the error may be old.
        incident::restart(context.api, name).await?;
        recovery = permitted_recovery(context, pipeline).await?;
    }
    if let Some(recovery) = &recovery {
        store(context, name, None, Some(recovery)).await?;
        let code = &recovery.code;
        context.api.operator().warn(&format!("pipeline {name} recovers from {code} by itself"));
        context.platform.note_recovery(name, &format!("began to recover from {code} by itself"));
    }
    Ok(recovery)
}

/// Plans the recovery from the pipeline's incident, if there is one and the policy permits it.
async fn permitted_recovery(context: Context<'_>, pipeline: &Pipeline) -> Result<Option<Recovery>> {
    let incident = Incident::read(context, pipeline).await?;
    let incident = incident.filter(|incident| policy_of(pipeline).permits(incident));
    let recovery = incident.and_then(|it| plan::recovery(context, pipeline, &it).ok());

    // A recovery would start its sinks although an operator has paused them.
    let paused = Vec::from_iter(pipeline.connectors().filter(|it| is_paused(it)));
    let recovery = recovery.filter(|it| !paused.iter().any(|sink| it.sinks.contains(&sink.name)));
    Ok(recovery.map(|recovery| Recovery { is_automatic: true, ..recovery }))
}
