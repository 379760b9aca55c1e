//! Plans a pipeline file, and applies it.
//!
//! Nothing changes before every check has passed. The record is stored before the first change, and
//! names the work that the connectors' configurations do not show, so a repeated request continues.

use std::collections::BTreeSet;

use highwater_api::lifecycle::{Effect, FileRequest, Phase, PipelinePlan, PlanState, PlanStep};
use highwater_connector::advice;
use highwater_pipeline_traits::ConnectorState;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::url_flag;
use highwater_pipeline_traits::text::shell_word;
use serde_json::json;

use super::acknowledge::{after_applying, plan_changes};
use crate::execute::executor::{RecordedChange, StepExecutor};
use crate::execute::removal::require_unmanaged;
use crate::file::PipelineSpec;
use crate::model::intent::PipelineIntent;
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline};
use crate::model::record::{Record, SCHEMA_MEMBER, digest_of};
use crate::model::{Context, listed, refused};
use crate::observe::checks::{CheckResults, Checks};
use crate::observe::removal::{advise_of_renamed_copy, describe_losses};
use crate::plan::changes::{Change, Changes};
use crate::plan::effects::{COLLECTION, Effects, planned, step};
use crate::plan::moved_source::BOOKKEEPING_TABLES;
use crate::plan::steps::plan_steps;
use crate::plan::url_references::record_urls;
use crate::plan::wanted::{Wanted, WantedPart};
use crate::plan::{export, fixed_settings, intent};
use crate::recovery;
use crate::source::replica_identity::{after_setting, may_lack_identity};

type Result<T> = std::result::Result<T, CommandError>;

pub(crate) async fn plan_spec(
    context: Context<'_>,
    spec: &PipelineSpec,
    observed: &ObservedPipelines,
) -> Result<PipelinePlan> {
    let pipeline = changeable_pipeline(context, observed, spec.name())?;
    let wanted = Wanted::of(context, spec, pipeline.source.is_some())?;

    Ok(FileChange::check(context, observed, &pipeline, &wanted).await?.plan())
}

/// Does what [`plan_spec`] does, and adds a few rows as each destination would get them.
pub(super) async fn preview_spec(
    context: Context<'_>,
    spec: &PipelineSpec,
    observed: &ObservedPipelines,
) -> Result<PipelinePlan> {
    let pipeline = changeable_pipeline(context, observed, spec.name())?;
    let wanted = Wanted::of(context, spec, pipeline.source.is_some())?;
    let change = FileChange::check(context, observed, &pipeline, &wanted).await?;

    let checks = Checks { context, wanted: &wanted, pipeline: &pipeline };
    let mut plan = change.plan();
    plan.previews = Box::pin(checks.preview(&change.changes)).await?;
    Ok(plan)
}

pub(crate) async fn apply_spec(
    context: Context<'_>,
    request: &FileRequest,
    spec: &PipelineSpec,
    observed: &ObservedPipelines,
) -> Result<PipelinePlan> {
    let pipeline = changeable_pipeline(context, observed, spec.name())?;
    let wanted = Wanted::of(context, spec, pipeline.source.is_some())?;

    let check = || Box::pin(FileChange::check(context, observed, &pipeline, &wanted));
    // If replica identities are set, the file is checked a second time.
    let mut checked = check().await;
    if request.set_replica_identity && checked.as_ref().err().is_none_or(may_lack_identity) {
        let changes = Changes::between(context, &wanted, &pipeline, observed)?;
        let checks = Checks { context, wanted: &wanted, pipeline: &pipeline };
        if Box::pin(checks.set_identities(&changes, checked.as_ref().err())).await? {
            checked = check().await.map_err(after_setting);
        }
    }

    let change = checked?;
    let plan = change.plan();
    if change.has_consent(request, &plan) {
        return Box::pin(change.execute(&request.path, plan)).await.map_err(CommandError::for_file);
    }

    if request.unattended {
        let mut record = pipeline.record.clone();
        record.held = steps_needing_consent(&plan);
        store_if_changed(context, &pipeline, &record).await?;
    }
    Ok(plan)
}

/// Returns the stored pipeline or an empty one, unless its state allows no change.
fn changeable_pipeline(
    context: Context<'_>,
    observed: &ObservedPipelines,
    name: &str,
) -> Result<Pipeline> {
    let Some(pipeline) = observed.pipelines.get(name) else {
        return Ok(Pipeline { name: name.to_owned(), ..Pipeline::default() });
    };

    pipeline.record.require_known(name)?;
    pipeline.require_features(context.kinds)?;
    pipeline.record.require_settled_source(name)?;
    if pipeline.record.phase == Phase::Deleting {
        let remedy = advice!(
            "<command>highwater pipeline delete {}{}</command>",
            shell_word(name),
            url_flag(context.api)
        );
        return Err(refused(format!("the deletion of pipeline {name} has not finished"), remedy));
    }
    Ok(pipeline.clone())
}

/// Identifies a file. It covers what a URL's reference resolves to, but no comments or layout.
fn file_digest(Wanted { spec, source, destinations, .. }: &Wanted<'_>) -> String {
    let urls: Vec<_> = destinations.iter().map(|it| json!([it.url, it.part.keys])).collect();
    digest_of(&json!([spec.to_yaml(), source.keys, urls]))
}

/// Returns true if this is the file that was last applied to its pipeline. It contacts no database.
pub fn is_last_applied(context: Context<'_>, spec: &PipelineSpec) -> Result<bool> {
    let record = context.platform.records().get(spec.name()).map(Record::read);
    let is_same =
        |wanted: Wanted<'_>| record.as_ref().is_some_and(|it| it.digest == file_digest(&wanted));

    let wanted = Wanted::of(context, spec, true).map_err(|mut error| {
        error.what = context.platform.redact(&error.what);
        error.remedy = error.remedy.map(|text| context.platform.redact(text));
        error
    })?;

    // The file has either changed the pipeline or created it.
    Ok(is_same(wanted) || Wanted::of(context, spec, false).is_ok_and(is_same))
}

/// A file that has passed its checks.
struct FileChange<'a> {
    context: Context<'a>,
    pipeline: &'a Pipeline,
    wanted: &'a Wanted<'a>,
    changes: Changes<'a>,
    checked: CheckResults,
    intent: PipelineIntent,
}

impl<'a> FileChange<'a> {
    async fn check(
        context: Context<'a>,
        observed: &ObservedPipelines,
        pipeline: &'a Pipeline,
        wanted: &'a Wanted<'a>,
    ) -> Result<Self> {
        let name = &pipeline.name;
        let checks = Checks { context, wanted, pipeline };
        let mut changes = match Changes::between(context, wanted, pipeline, observed) {
            Ok(changes) => changes,
            Err(refusal) => return Err(Box::pin(checks.review_move(refusal)).await),
        };
        require_running(context, pipeline, &changes)?;
        // A creation that has failed may need other values.
        if pipeline.record.starting.is_empty() {
            fixed_settings::check(context.api.operator(), wanted, &changes)?;
        }
        let is_new = |change: &Change| change.before.is_none();
        if context.platform.is_on_kafka()
            && changes.trail.is_some()
            && (is_new(&changes.source) || changes.destinations.iter().any(|it| is_new(&it.change)))
        {
            context.api.operator().note(&fixed_settings::kafka_retention(&changes.source.after));
        }
        recovery::begin_before_gaps(&mut changes);
        let checked = Box::pin(checks.run(&mut changes)).await;
        let mut checked =
            checked.map_err(|error| advise_of_renamed_copy(context, &changes, error))?;

        // Only the check of a copy reads its record, so a recovery is checked again with the recorded names.
        let reviews = recovery::RecordedReviews::find(context, name, &changes, &checked);
        if !reviews.is_empty() {
            changes = Changes::between(context, wanted, pipeline, observed)?;
            recovery::begin_before_gaps(&mut changes);
            reviews.restore(&mut changes);
            checked = Box::pin(checks.run(&mut changes)).await?;
            reviews.excuse_waiting(&changes, &mut checked);
        }

        let mut effects = Effects::of(name, &changes, checked.catalog.as_ref())?;
        Box::pin(describe_losses(context, &changes, &mut effects.steps)).await;
        effects.steps.extend(recovery::steps_for_earlier_rules(context, name, &changes, &checked));
        let mut intent = intent::of_file(pipeline, &changes, effects);
        intent.policy.tests_webhooks = wanted.spec.tests_webhooks;
        intent.publication.clone_from(&checked.publication);
        add_findings_of_targets(&mut intent, &changes, &checked);
        for webhook in intent.destinations.iter_mut().filter(|it| it.kind == Kind::Webhook) {
            webhook
                .rebuilds
                .extend(checked.reshaped.get(&webhook.part.name).cloned().unwrap_or_default());
        }

        note_kept_settings(context, wanted, pipeline, &changes);
        warn_of_interrupted_removals(context, &pipeline.record, &intent);
        Box::pin(recovery::warn_of_unrecorded(context, pipeline, &changes)).await;
        Ok(Self { context, pipeline, wanted, changes, checked, intent })
    }

    fn plan(&self) -> PipelinePlan {
        let mut steps = plan_steps(&self.intent).consequences();
        steps.extend(plan_changes(self.wanted.spec, &self.pipeline.record.acknowledged));
        let mut plan = planned(&self.pipeline.name, steps);
        if plan.steps.is_empty() {
            plan.state = PlanState::Unchanged;
        }
        plan
    }

    fn has_consent(&self, request: &FileRequest, plan: &PipelinePlan) -> bool {
        if request.yes || !plan.needs_consent || request.approve.as_ref() == Some(&plan.hash) {
            return true;
        }

        // An interrupted change keeps its consent.
        let record = &self.pipeline.record;
        let is_approved = |step: &PlanStep| record.approved.iter().any(|it| covers(it, step));
        record.digest == file_digest(self.wanted)
            && steps_needing_consent(plan).iter().all(is_approved)
    }

    /// Returns the record with which the change begins.
    fn approved_record(&self, path: &str, plan: &PipelinePlan) -> Record {
        let mut record = self.pipeline.record.clone();
        record.approved = steps_needing_consent(plan);
        record.trail.clone_from(&self.changes.trail);
        record_urls(self.wanted.spec, &mut record.urls);

        // An edit repeats every stored setting, so a later file must not take them for its own.
        if !self.wanted.spec.is_edit {
            record.digest = file_digest(self.wanted);
            record.file = Some(path.to_owned()).filter(|it| !it.is_empty());
            record.destination_keys = self.wanted.spec.destination_keys();
            record.held.clear();
            record.unapplied = None;
            // A later file can then remove a setting, even if this change does not finish.
            for (part, _) in parts(self.wanted, &self.changes) {
                record.keys.entry(part.name.clone()).or_default().extend(part.keys.keys().cloned());
            }
        }
        record
    }

    async fn execute(self, path: &str, mut plan: PipelinePlan) -> Result<PipelinePlan> {
        let mut record = self.approved_record(path, &plan);
        let Self { context, pipeline, wanted, changes, mut checked, intent } = self;

        let changed = intent.connectors().filter(|it| it.is_changed()).map(|it| &it.name);
        let removed = changes.removed.iter().filter(|it| it.kind != Kind::Stream);
        require_unmanaged(context, changed.chain(removed.map(|it| &it.stored.name))).await?;

        let change =
            RecordedChange { context, spec: wanted.spec, changes: &changes, record: &mut record };
        let mut executor = StepExecutor::for_file(change, &mut checked.copies);
        if let Err(error) = executor.run(&plan_steps(&intent)).await {
            return Err(if executor.has_begun { interrupted(error) } else { error });
        }

        complete(&mut record, wanted, &changes);
        if plan.state == PlanState::Unchanged {
            store_if_changed(context, pipeline, &record).await.map_err(interrupted)?;
        } else {
            // The change has stored its own phase, even if the record is now as it was before.
            record.store(context.platform, &pipeline.name).await.map_err(interrupted)?;
            plan.state = PlanState::Applied;
        }
        Ok(plan)
    }
}

/// Adds the tables that each examined copy must rebuild, and those that its earlier rows lack.
fn add_findings_of_targets(
    intent: &mut PipelineIntent,
    changes: &Changes<'_>,
    checked: &CheckResults,
) {
    let destinations = intent.destinations.iter_mut().zip(&changes.destinations);
    for (copy, change) in destinations.filter(|(it, _)| it.kind == Kind::Copy) {
        let sink = &change.wanted.part.name;
        let Some(entry) = checked.copies.iter().find(|it| it.draft.sink == *sink) else { continue };
        let draft = &entry.draft;

        // The file has withdrawn an interrupted change, whose rebuild the server would now refuse.
        if entry.keeps_rows() {
            copy.rebuilds.clear();
        }

        copy.is_examined = true;
        copy.rebuilds.extend(draft.tables_to_rebuild.iter().cloned());

        let missing = &draft.missing_from_copy;
        if !missing.is_empty() {
            let key = &change.wanted.spec.key;
            let sentence =
                format!("Send {} to {key}, whose existing copy lacks that.", listed(missing));
            copy.part.consequences.push(step(Effect::Reveal, sink, missing.clone(), sentence));
        }
    }
}

fn warn_of_interrupted_removals(context: Context<'_>, record: &Record, intent: &PipelineIntent) {
    for sink in intent.connectors().filter(|it| it.is_unfinished) {
        let mut own_steps = record.approved.iter().filter(|it| it.part == sink.name);
        if own_steps.any(|it| it.effect == Effect::Delete && it.names != [COLLECTION]) {
            context.api.operator().warn(&format!(
                "the removal of {} was interrupted. If its position is already deleted, it begins \
                 like a new destination, so a webhook can miss or repeat changes",
                sink.name
            ));
        }
    }
}

fn steps_needing_consent(plan: &PipelinePlan) -> Vec<PlanStep> {
    plan.steps.iter().filter(|step| step.effect.needs_consent()).cloned().collect()
}

/// Returns true if consent to the `earlier` step extends to what remains of it.
fn covers(earlier: &PlanStep, step: &PlanStep) -> bool {
    (&earlier.effect, &earlier.part) == (&step.effect, &step.part)
        && step.names.iter().all(|name| earlier.names.contains(name))
}

async fn store_if_changed(
    context: Context<'_>,
    pipeline: &Pipeline,
    record: &Record,
) -> Result<()> {
    if *record == pipeline.record {
        Ok(())
    } else {
        record.store(context.platform, &pipeline.name).await
    }
}

fn interrupted(error: CommandError) -> CommandError {
    error.kept("the steps before this one; applying the file again continues with the rest")
}

/// Rejects a new destination while an operator has paused the source, which would have to run.
fn require_running(context: Context<'_>, pipeline: &Pipeline, changes: &Changes<'_>) -> Result<()> {
    let Some(source) = &pipeline.source else { return Ok(()) };
    let has_new_destination = changes.destinations.iter().any(|it| it.change.before.is_none());
    if !has_new_destination || pipeline.record.starting.contains(&source.name) {
        return Ok(());
    }

    let noun = match ConnectorState::from(source.state.as_str()) {
        ConnectorState::Paused => "pipeline",
        ConnectorState::Stopped => "connector",
        _ => return Ok(()),
    };
    let name = shell_word(&pipeline.name);
    let url_option = url_flag(context.api);
    Err(refused(
        format!(
            "the source of pipeline {name} is paused or stopped, so a new destination would get no rows"
        ),
        format!("highwater {noun} resume {name}{url_option}; then {RETRY}"),
    ))
}

/// Returns each connector's settings from the file, with its change.
fn parts<'a>(
    wanted: &'a Wanted<'_>,
    changes: &'a Changes<'_>,
) -> impl Iterator<Item = (&'a WantedPart, &'a Change)> {
    let sinks = changes.destinations.iter().filter(|it| it.wanted.kind != Kind::Stream);
    [(&wanted.source, &changes.source)]
        .into_iter()
        .chain(sinks.map(|it| (&it.wanted.part, &it.change)))
}

/// Mentions the settings that stay although the file lacks them, once.
fn note_kept_settings(
    context: Context<'_>,
    wanted: &Wanted<'_>,
    pipeline: &Pipeline,
    changes: &Changes<'_>,
) {
    let Some(source) = &pipeline.source else { return };
    let stored = export::spec(context, pipeline, source);
    let exported = |name: &str| match stored
        .destinations
        .iter()
        .find(|it| stored.part_name(it) == name && it.stream.is_none())
    {
        Some(destination) => Some(&destination.part.settings),
        None => (name == pipeline.name).then_some(&stored.source.settings),
    };

    let has_moved = pipeline.record.source_moves().next().is_some();
    for (part, change) in parts(wanted, changes) {
        let known_keys = pipeline.record.known_keys.get(&part.name);
        // A setting that stays, that the file lacks, and that no earlier change has recorded. A cut-over
        // sets `BOOKKEEPING_TABLES` itself.
        let is_kept = |key: &&String| {
            change.after.contains_key(*key)
                && !part.keys.contains_key(*key)
                && known_keys.is_none_or(|it| !it.contains(*key))
                && (!has_moved || key.as_str() != BOOKKEEPING_TABLES)
        };
        let kept: Vec<_> =
            exported(&part.name).into_iter().flat_map(|it| it.keys()).filter(is_kept).collect();
        if !kept.is_empty() && !pipeline.record.starting.contains(&part.name) {
            let name = shell_word(&part.name);
            context.api.operator().note(&format!(
                "{name} keeps {}, which the file does not mention. To remove one, add it to the file, apply that, and remove it again.",
                listed(&kept)
            ));
        }
    }
}

/// Records that the file is applied.
pub(super) fn complete(record: &mut Record, wanted: &Wanted<'_>, changes: &Changes<'_>) {
    let keys = |of: fn(&WantedPart, &Change) -> BTreeSet<String>| {
        parts(wanted, changes).map(|(part, change)| (part.name.clone(), of(part, change))).collect()
    };
    if !wanted.spec.is_edit {
        record.keys = keys(|part, _| part.keys.keys().cloned().collect());
        for copy in wanted.destinations.iter().filter(|it| it.spec.schema.is_some()) {
            record.keys.entry(copy.part.name.clone()).or_default().insert(SCHEMA_MEMBER.to_owned());
        }
        record.known_keys =
            keys(|_, change| change.after.keys().cloned().chain(["begin".to_owned()]).collect());
        let streams = wanted.destinations.iter().filter(|it| it.kind == Kind::Stream);
        record.streams = streams.map(|it| it.part.name.clone()).collect();
    }

    // A destination that an edit has removed is not missing.
    let is_wanted = |name: &String| wanted.destinations.iter().any(|it| it.part.name == *name);
    record.keys.retain(|name, _| *name == wanted.source.name || is_wanted(name));
    record.streams.retain(is_wanted);
    record.acknowledged = after_applying(wanted.spec, &record.acknowledged);

    record.phase = Phase::Applied;
    record.starting.clear();
    record.is_source_changed = false;
    record.reads.clear();
    record.rebuilds.clear();
    record.finishing.retain(|sink| wanted.destinations.iter().any(|it| it.part.name == *sink));
    record.schemas.retain(|sink, _| wanted.destinations.iter().any(|it| it.part.name == *sink));
    record.approved.clear();
}
