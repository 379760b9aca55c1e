//! Keeps the record of each pipeline's [`Rules`] current in its copies, where it outlives the data
//! folder.
//!
//! Only pipelines with a `recovery.policy` have a record, because an adopted one gets no automatic
//! action.

use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use std::time::Duration;

use highwater_api::lifecycle::Phase;
use highwater_connector::RECOVERY_POLICY;
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_pipeline_traits::kind::setting;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::selection::versions_of_existing;
use highwater_pipeline_traits::{Client, ConnectorState};
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Result;
use super::rules::Rules;
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline, StoredDestination, form_of};
use crate::model::record::digest_of;
use crate::model::task_report::TaskDetails;
use crate::model::{Context, StoredConnector, refused};
use crate::plan::changes::Changes;

const TICK: Duration = Duration::from_secs(2);

/// The time between two reads of the tables' descriptions, and before a failed write is retried.
const INTERVAL: Duration = Duration::from_secs(30);

/// The average time after which a copy's record is read again, because its target may have been
/// restored.
const REREAD_INTERVAL: Duration = Duration::from_mins(10);

/// The time after which a silent target no longer delays the others.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The time for which a record may be outdated without a warning, as while its sink starts.
const GRACE: Duration = Duration::from_secs(30);

/// The rules that a copy is not known to have yet.
struct PendingRules {
    since: Instant,
    has_warned: bool,
}

impl PendingRules {
    /// Returns true once, when the rules have waited for too long at the time `now`.
    fn take_warning(&mut self, now: Instant) -> bool {
        let is_due = !self.has_warned && now.duration_since(self.since) >= GRACE;
        self.has_warned |= is_due;
        is_due
    }
}

/// The work on one copy's record.
#[derive(Default)]
struct RecordProgress {
    /// A digest of the pipeline's rules and of the sink's settings at the last attempt.
    inputs: String,
    /// The pipeline's rules when they were last read.
    rules: Option<Rules>,
    pending: Option<PendingRules>,
    attempted_at: Option<Instant>,
    /// The record that this server last stored or found in the copy, with the time.
    stored: Option<(String, Instant)>,
    /// The start of the sink's task, when it was last seen running.
    running_since: Option<Value>,
    /// Whether the login was rejected. It is repeated only after the sink has logged in again
    /// (rule R8).
    is_rejected: bool,
}

/// Updates the records until the future is dropped, while `is_leader` returns true.
pub(super) async fn run(context: Context<'_>, is_leader: impl Fn() -> bool) -> ! {
    let mut attempts = BTreeMap::<String, RecordProgress>::new();
    loop {
        tokio::time::sleep(TICK).await;
        if !is_leader() {
            attempts.clear();
            continue;
        }
        if attempts.is_empty() && !context.platform.connectors().iter().any(has_policy) {
            continue;
        }

        let Ok(observed) = ObservedPipelines::read(context).await else { continue };
        attempts.retain(|sink, _| observed.connectors.iter().any(|it| it.name == *sink));
        for pipeline in observed.pipelines.values() {
            for StoredDestination { stored: sink, .. } in copies(pipeline) {
                if attempts.contains_key(&sink.name) || pipeline.source.iter().any(has_policy) {
                    let progress = attempts.entry(sink.name.clone()).or_default();
                    Box::pin(update_if_due(context, pipeline, sink, progress)).await;
                }
            }
        }
    }
}

/// Updates one pipeline's records now, for a command whose own server is about to end.
pub(crate) async fn update(context: Context<'_>, pipeline: &Pipeline) {
    for StoredDestination { stored: sink, .. } in copies(pipeline) {
        let mut progress = RecordProgress::default();
        if pipeline.source.iter().any(has_policy) {
            // The command has already seen the sink run. `may_log_in` needs to see it twice, so this call
            // is the first sighting.
            progress.may_log_in(context, sink).await;
            Box::pin(update_if_due(context, pipeline, sink, &mut progress)).await;
        }
    }
}

/// Warns if `changes` add a rule that a copy cannot record now, because its sink is failing.
pub(crate) async fn warn_of_unrecorded(
    context: Context<'_>,
    pipeline: &Pipeline,
    changes: &Changes<'_>,
) {
    let Some(source) = pipeline.source.as_ref().filter(|it| has_policy(it)) else { return };
    let members = pipeline.members.iter().map(|it| (it.stored.name.as_str(), &it.stored.config));
    let before = Rules::new(&pipeline.name, (&source.config, changes.form), members);
    let parts = changes.destinations.iter().map(|it| (&*it.wanted.part.name, &it.change.after));
    let after = Rules::new(&pipeline.name, (&changes.source.after, changes.form), parts);
    let added = before.compare(&[json!(after).to_string()]);
    if added.rules.is_empty() && added.unused.is_empty() {
        return;
    }
    for StoredDestination { stored: sink, .. } in copies(pipeline) {
        let status = Client::new(context.api).status(&sink.name).await.unwrap_or_default();
        if status.has_failing_task() {
            warn_of_outdated(context, &sink.name);
        }
    }
}

fn warn_of_outdated(context: Context<'_>, sink: &str) {
    context.api.operator().warn(&format!(
        "destination {sink} cannot record its pipeline's current exclusions, masks and \
         filters until it runs and reaches its target. If the data folder is lost before then, \
         --recover does not notice that a newer rule is missing"
    ));
}

/// Spreads [`REREAD_INTERVAL`], so that the copies do not all log in at once.
fn reread_interval(sink: &str) -> Duration {
    let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(sink);
    REREAD_INTERVAL / 2 + Duration::from_secs(hash % REREAD_INTERVAL.as_secs())
}

fn has_policy(source: &StoredConnector) -> bool {
    source.config.contains_key(RECOVERY_POLICY)
}

fn copies(pipeline: &Pipeline) -> impl Iterator<Item = &StoredDestination> {
    pipeline.members.iter().filter(|member| member.kind == Kind::Copy)
}

/// Updates one copy's record if that is due.
async fn update_if_due(
    context: Context<'_>,
    pipeline: &Pipeline,
    sink: &StoredConnector,
    progress: &mut RecordProgress,
) {
    let Some(source) = pipeline.source.as_ref().filter(|_| pipeline.record.removal.is_none())
    else {
        return;
    };

    let members = pipeline.members.iter().map(|it| (it.stored.name.as_str(), &it.stored.config));
    let form = form_of(context.kinds, &source.config);
    let rules =
        has_policy(source).then(|| Rules::new(&pipeline.name, (&source.config, form), members));
    let inputs = digest_of(&json!([rules, sink.config]));
    if progress.rules != rules {
        progress.rules.clone_from(&rules);
        progress.pending = Some(PendingRules { since: Instant::now(), has_warned: false });
    }
    if let Some(pending) = &mut progress.pending {
        if matches!(pipeline.record.phase, Phase::Creating | Phase::Changing) {
            // A change starts its sinks last, so the grace period begins when the change ends.
            pending.since = Instant::now();
        } else if pending.take_warning(Instant::now()) {
            warn_of_outdated(context, &sink.name);
        }
    }

    let is_changed = progress.inputs != inputs;
    let is_due = is_changed || progress.attempted_at.is_none_or(|at| at.elapsed() >= INTERVAL);
    if !is_due || !progress.may_log_in(context, sink).await {
        return;
    }

    // The settings may name another target.
    let known = progress
        .stored
        .as_ref()
        .filter(|(_, at)| !is_changed && at.elapsed() < reread_interval(&sink.name));
    let storing = store(context, &pipeline.name, sink, rules, known.map(|it| it.0.clone()));
    let silent = || refused("the target does not answer".to_owned(), RETRY);
    let stored = tokio::time::timeout(TIMEOUT, storing).await.unwrap_or_else(|_| Err(silent()));
    (progress.inputs, progress.attempted_at) = (inputs, Some(Instant::now()));
    match stored {
        Ok(StoreOutcome::Record(record)) => {
            progress.stored = Some((record, Instant::now()));
            progress.pending = None;
        }
        Ok(StoreOutcome::Known) => progress.pending = None,
        Ok(StoreOutcome::Unprepared) => progress.inputs.clear(),
        Err(error) => {
            // The copy's record is now unknown. The entry stays, so that a paused sink may still log in.
            progress.stored.iter_mut().for_each(|(record, _)| "unknown".clone_into(record));
            progress.is_rejected = error.exit == Exit::Denied;
            context.api.operator().warn(&format!(
                "the target of destination {} has no current record of its pipeline's exclusions and \
                 masks ({})",
                sink.name, error.code
            ));
        }
    }
}

impl RecordProgress {
    /// Returns true if a sink has shown that its login works, and that it owns its target.
    async fn may_log_in(&mut self, context: Context<'_>, sink: &StoredConnector) -> bool {
        let status = Client::new(context.api).status(&sink.name).await.unwrap_or_default();
        let Some(task) = status.worst_task() else { return false };
        match task.state {
            // The sink of a replaced server runs until it has read its checkpoint.
            ConnectorState::Running => {
                let since = TaskDetails::of(&task.highwater).since;
                let is_same = self.running_since.replace(since.clone()) == Some(since);
                self.is_rejected &= is_same;
                is_same && !self.is_rejected
            }
            ConnectorState::Paused | ConnectorState::Stopped => {
                self.stored.is_some() && !self.is_rejected
            }
            _ => false,
        }
    }
}

enum StoreOutcome {
    Record(String),
    /// The record is as before, so the target was not contacted.
    Known,
    /// The sink has not created its bookkeeping yet, or the checkpoint is another server's.
    Unprepared,
}

/// Stores the record unless it equals the `known` one. Without `rules` it is empty,
/// so that an outdated record does not remain.
async fn store(
    context: Context<'_>,
    name: &str,
    sink: &StoredConnector,
    mut rules: Option<Rules>,
    known: Option<String>,
) -> Result<StoreOutcome> {
    if let Some(rules) = &mut rules
        && rules.depends_on_descriptions()
    {
        rules.follow(&versions_of_existing(context.api, name).await?);
    }

    let record = rules.map(|rules| json!(rules).to_string()).unwrap_or_default();
    let kind = context.kinds.target_of_class(&sink.class);
    let Some(kind) = kind.filter(|_| known.as_ref() != Some(&record)) else {
        return Ok(StoreOutcome::Known);
    };

    let resolved = context.platform.resolve(&sink.config);
    let resolved =
        resolved.map_err(|all| CommandError::new(Exit::Failed, "CONFIG_INVALID", listed(&all)))?;
    let trail_id = match setting(&sink.config, "topics") {
        trail if trail.is_empty() || trail.contains(',') => None,
        trail => context.platform.topic_id(trail).await?,
    };
    let is_stored = kind.store_rules(&sink.name, &resolved, trail_id.as_deref(), &record).await?;
    Ok(if is_stored { StoreOutcome::Record(record) } else { StoreOutcome::Unprepared })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_that_stay_unrecorded_cause_one_warning() {
        let since = Instant::now();
        let mut pending = PendingRules { since, has_warned: false };
        let warnings =
            [TICK, GRACE, REREAD_INTERVAL].map(|later| pending.take_warning(since + later));
        assert_eq!(warnings, [false, true, false]);
    }
}
