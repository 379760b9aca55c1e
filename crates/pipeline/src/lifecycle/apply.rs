//! Plans a pipeline file, and applies it.
//!
//! Nothing changes before every check has passed. The record is stored before the first change, and
//! names the work that the connectors' configurations do not show, so a repeated request continues.

use std::collections::BTreeSet;

use highwater_api::lifecycle::{Effect, FileRequest, Phase, PipelinePlan, PlanState, PlanStep};
use highwater_cdc::filter::NameFilter;
use highwater_control::error::CommandError;
use highwater_control::internal::{SnapshotCause, request_automatic_snapshots};
use highwater_control::remedy::RETRY;
use highwater_control::server::status::failure;
use highwater_control::server::tables::described_tables;
use highwater_control::server::watch::{Watch, resume};
use highwater_control::server::{configs, stream_path, url_flag};
use highwater_control::text::{items, plain, shell_word};
use http::Method;
use serde_json::{Value, json};

use crate::execute::overwrite;
use crate::execute::removal::{remove_member, require_unmanaged};
use crate::execute::reservation::reserve;
use crate::file::PipelineSpec;
use crate::model::pipeline::{Kind, Observed, Pipeline, definition};
use crate::model::record::{Record, digest_of};
use crate::model::selection::{Lists, missing_from};
use crate::model::{Context, listed, refused};
use crate::observe::checks::{Checked, Checks};
use crate::plan::changes::{Change, Changes, DestinationChange};
use crate::plan::effects::{Effects, planned, step};
use crate::plan::export;
use crate::plan::wanted::{Wanted, WantedPart};
use crate::recovery;
use crate::source::consequences::offer_clearing;
use crate::source::plan::note_retention;
use crate::source::sharing::selects;

type Result<T> = std::result::Result<T, CommandError>;

/// Checks a file, and returns its plan. Changes nothing.
pub async fn plan(context: Context<'_>, request: &FileRequest) -> Result<PipelinePlan> {
    let spec = PipelineSpec::read(&request.text, &request.path)?;
    Box::pin(run(context, request, &spec, false)).await
}

/// Checks a file, and runs its plan if that needs no consent or has it.
pub async fn apply(context: Context<'_>, request: &FileRequest) -> Result<PipelinePlan> {
    let spec = PipelineSpec::read(&request.text, &request.path)?;
    let _reservation = reserve(spec.name())?;
    Box::pin(run(context, request, &spec, true)).await
}

pub(super) async fn run(
    context: Context<'_>,
    request: &FileRequest,
    spec: &PipelineSpec,
    applies: bool,
) -> Result<PipelinePlan> {
    let name = spec.name();
    let observed = Observed::read(context).await?;
    let absent = Pipeline { name: name.to_owned(), ..Pipeline::default() };
    let pipeline = observed.pipelines.get(name).unwrap_or(&absent);
    let mut record = pipeline.record.clone();
    record.require_known(name)?;
    if record.phase == Phase::Deleting {
        let remedy =
            format!("highwater pipeline delete {}{}", shell_word(name), url_flag(context.api));
        return Err(refused(format!("the deletion of pipeline {name} has not finished"), remedy));
    }

    let wanted = Wanted::of(context, spec, pipeline.source.is_some())?;
    // The values cover what a URL's reference resolves to, and ignore comments and layout.
    let urls: Vec<_> = wanted.destinations.iter().map(|it| json!([it.url, it.part.keys])).collect();
    let digest = digest_of(&json!([spec.to_yaml(), wanted.source.keys, urls]));
    let is_known_file = record.digest == digest;
    let mut changes = Changes::between(context, &wanted, pipeline, &observed)?;
    require_running(context, pipeline, &changes)?;
    recovery::begin_before_gaps(&mut changes);
    let mut checked =
        Box::pin(Checks { context, wanted: &wanted, pipeline }.run(&mut changes)).await?;
    let mut effects = Effects::of(name, &changes, checked.catalog.as_ref())?;
    effects.steps.extend(additions_to_copies(&changes, &checked));
    effects.steps.extend(recovery::forgotten_steps(context, name, &changes, &checked));
    if matches!(record.phase, Phase::Creating | Phase::Changing) && pipeline.source.is_some() {
        let sentence = "Finish the change that was interrupted.".to_owned();
        effects.steps.push(step(Effect::Change, name, Vec::new(), sentence));
    }

    note_kept_settings(context, &wanted, pipeline, &changes);
    Box::pin(recovery::warn_of_unrecorded(context, pipeline, &changes)).await;
    let mut plan = planned(name, effects.steps.clone());
    if plan.steps.is_empty() {
        plan.state = PlanState::Unchanged;
    }
    if !applies {
        return Ok(plan);
    }

    let risky = || plan.steps.iter().filter(|step| step.effect.needs_consent());
    let has_consent = request.yes
        || request.approve.as_ref() == Some(&plan.hash)
        || risky().all(|step| {
            is_known_file && record.approved.iter().any(|earlier| covers(earlier, step))
        });
    if !has_consent {
        if request.unattended {
            record.held = risky().cloned().collect();
            store_changed(context, pipeline, &record).await?;
        }
        return Ok(plan);
    }

    record.approved = risky().cloned().collect();
    record.trail.clone_from(&changes.trail);
    // An edit repeats every stored setting, so a later file must not take them for its own.
    if !spec.is_edit {
        record.digest = digest;
        record.file = Some(request.path.clone()).filter(|it| !it.is_empty());
        record.held.clear();
        // A later file can then remove a setting, even if this change does not finish.
        for (part, _) in parts(&wanted, &changes) {
            record.keys.entry(part.name.clone()).or_default().extend(part.keys.keys().cloned());
        }
    }

    if plan.state == PlanState::Unchanged {
        overwrite::remember(context, spec, &changes, &mut record).await?;
    } else {
        let mut run = Run { context, spec, pipeline, changes: &changes, record: &mut record };
        Box::pin(run.perform(&mut checked, effects)).await?;
        plan.state = PlanState::Applied;
    }

    complete(&mut record, &wanted, &changes);
    // A change has stored its own phase, even if the record is now as it was before.
    let stored = match plan.state {
        PlanState::Applied => record.store(context.platform, name).await,
        _ => store_changed(context, pipeline, &record).await,
    };
    stored.map_err(interrupted)?;
    Ok(plan)
}

/// Returns a step for each overwritten copy that gets tables or columns which it lacks.
fn additions_to_copies(changes: &Changes<'_>, checked: &Checked) -> Vec<PlanStep> {
    let mut steps = Vec::new();
    for (index, copy) in &checked.copies {
        let wanted = &changes.destinations[*index].wanted;
        let names = copy.missing_from_copy();
        if !names.is_empty() {
            let key = &wanted.spec.key;
            let list = listed(names);
            let sentence = format!("Send {list} to {key}, whose existing copy lacks that.");
            steps.push(step(Effect::Reveal, &wanted.part.name, names.to_vec(), sentence));
        }
    }
    steps
}

/// Returns true if consent to the `earlier` step extends to what remains of it.
fn covers(earlier: &PlanStep, step: &PlanStep) -> bool {
    (&earlier.effect, &earlier.part) == (&step.effect, &step.part)
        && step.names.iter().all(|name| earlier.names.contains(name))
}

async fn store_changed(context: Context<'_>, pipeline: &Pipeline, record: &Record) -> Result<()> {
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
    let is_at_rest = pipeline.source.as_ref().is_some_and(|source| {
        matches!(source.state.as_str(), "PAUSED" | "STOPPED")
            && !pipeline.record.starting.contains(&source.name)
    });
    if !is_at_rest || changes.destinations.iter().all(|it| it.change.before.is_some()) {
        return Ok(());
    }

    let name = shell_word(&pipeline.name);
    let at = url_flag(context.api);
    let is_paused = pipeline.source.as_ref().is_some_and(|source| source.state == "PAUSED");
    let noun = if is_paused { "pipeline" } else { "connector" };
    Err(refused(
        format!(
            "the source of pipeline {name} is paused or stopped, so a new destination would get no rows"
        ),
        format!("highwater {noun} resume {name}{at}; then {RETRY}"),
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
    for (part, change) in parts(wanted, changes) {
        let known = pipeline.record.known_keys.get(&part.name);
        let is_kept = |key: &&String| {
            change.after.contains_key(*key)
                && !part.keys.contains_key(*key)
                && known.is_none_or(|it| !it.contains(*key))
        };
        let kept: Vec<_> =
            exported(&part.name).into_iter().flat_map(|it| it.keys()).filter(is_kept).collect();
        if !kept.is_empty() && !pipeline.record.starting.contains(&part.name) {
            let name = shell_word(&part.name);
            context.api.operator().note(&format!(
                "Connector {name} keeps {}, which the file does not mention. To remove one: highwater connector patch {name} --unset KEY",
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
        record.known_keys =
            keys(|_, change| change.after.keys().cloned().chain(["begin".to_owned()]).collect());
    }
    record.phase = Phase::Applied;
    record.starting.clear();
    record.is_source_changed = false;
    record.reads.clear();
    record.approved.clear();
}

/// The steps of one change.
struct Run<'a> {
    context: Context<'a>,
    spec: &'a PipelineSpec,
    pipeline: &'a Pipeline,
    changes: &'a Changes<'a>,
    record: &'a mut Record,
}

impl Run<'_> {
    async fn perform(&mut self, checked: &mut Checked, effects: Effects) -> Result<()> {
        let Self { context, pipeline, changes, .. } = *self;
        let is_changed = |it: &&DestinationChange<'_>| it.change.before.is_some() && !it.is_empty();
        let changed = changes
            .destinations
            .iter()
            .filter(is_changed)
            .filter(|it| it.wanted.kind != Kind::Stream);
        let removed =
            changes.removed.iter().filter(|it| it.kind != Kind::Stream).map(|it| &it.stored.name);
        let source =
            pipeline.source.iter().filter(|_| !changes.source.is_empty()).map(|it| &it.name);
        require_unmanaged(
            context,
            changed.map(|it| &it.wanted.part.name).chain(removed).chain(source),
        )
        .await?;
        let new = changes
            .destinations
            .iter()
            .filter(|it| it.change.before.is_none() && it.wanted.kind != Kind::Stream);
        self.record.starting.extend(new.map(|it| it.wanted.part.name.clone()));
        self.record.starting.extend(pipeline.source.is_none().then(|| pipeline.name.clone()));
        let is_starting =
            |index: usize| self.is_starting(&changes.destinations[index].wanted.part.name);
        for (_, mut existing) in checked.copies.extract_if(.., |(index, _)| !is_starting(*index)) {
            existing.use_consent().await?;
        }

        for (_, copy) in &mut checked.copies {
            copy.before_creation(context.api).await?;
        }

        self.record.phase =
            if self.is_starting(&pipeline.name) { Phase::Creating } else { Phase::Changing };
        self.record.is_source_changed |= pipeline.source.is_some() && !changes.source.is_empty();
        self.record.reads.extend(effects.reads);
        self.record.store(context.platform, &pipeline.name).await?;
        Box::pin(self.change(checked, &effects.hidden)).await.map_err(interrupted)
    }

    fn is_starting(&self, name: &str) -> bool {
        self.record.starting.contains(name)
    }

    async fn change(&mut self, checked: &mut Checked, hidden: &[String]) -> Result<()> {
        let Self { context, pipeline, changes, .. } = *self;
        let api = context.api;
        let name = pipeline.name.as_str();
        // Afterwards, the source no longer describes these columns.
        self.offer_clearing(hidden).await;
        for member in &changes.removed {
            remove_member(context, member).await?;
        }

        // A destination must hide a column before the source stops hiding it.
        for destination in changes.destinations.iter().filter(|it| it.change.before.is_some()) {
            self.update(destination).await?;
        }

        let source = json!(changes.source.after);
        if changes.source.before.is_none() {
            let request = json!({ "name": name, "config": source, "initial_state": "STOPPED" });
            api.call(Method::POST, "/connectors", Some(&request)).await?;
            note_retention(api.operator(), &source);
        } else if !changes.source.is_empty() {
            self.reconfigure(name, &source).await?;
        }

        // The sinks of a new source exist before its snapshot, so that they all share it.
        for (_, copy) in &mut checked.copies {
            copy.create(api, &source).await?;
        }

        overwrite::remember(context, self.spec, changes, self.record).await?;
        if self.is_starting(name) {
            self.start(name).await?;
        }

        for (_, copy) in &checked.copies {
            copy.start(api).await?;
        }

        for destination in changes.destinations.iter().filter(|it| it.wanted.kind != Kind::Copy) {
            self.create(destination).await?;
        }

        if pipeline.record.phase == Phase::Changing {
            // The interrupted change may have stored a configuration with which its connector failed.
            let is_kept =
                |name: &&String| changes.removed.iter().all(|it| &it.stored.name != *name);
            for name in pipeline.connectors().map(|it| &it.name).filter(is_kept) {
                self.restart_failed(name).await?;
            }
        }
        self.read_again().await
    }

    /// Prints the SQL that clears the columns which each existing copy no longer gets.
    async fn offer_clearing(&self, hidden_by_source: &[String]) {
        let copies = self.changes.destinations.iter().filter(|it| it.wanted.kind == Kind::Copy);
        for DestinationChange { wanted, change, .. } in copies {
            let Some(before) = &change.before else { continue };
            let [before, after] = [before, &change.after].map(|it| Lists::of(it, None).columns);
            let hidden = [hidden_by_source, &missing_from(&before, &after)].concat();
            if !hidden.is_empty() {
                let api = self.context.api;
                let sink = wanted.part.name.as_str();
                offer_clearing(api, &self.pipeline.name, &[sink], &hidden).await;
            }
        }
    }

    async fn update(&self, destination: &DestinationChange<'_>) -> Result<()> {
        let DestinationChange { wanted, change, .. } = destination;
        match &change.before {
            _ if change.is_empty() => Ok(()),
            Some(before) if wanted.kind == Kind::Stream => {
                let patch = merge_patch(&definition(before), &definition(&change.after));
                self.send_stream(Method::PATCH, &wanted.part.name, &patch).await
            }
            _ => self.reconfigure(&wanted.part.name, &json!(change.after)).await,
        }
    }

    /// Replaces a configuration, and waits until no task runs with the old one. A paused or stopped
    /// connector stays so.
    async fn reconfigure(&self, name: &str, config: &Value) -> Result<()> {
        let (_, watch) =
            configs::reconfigure(self.context.api, Method::PUT, name, config, true).await?;
        settled(&watch).await
    }

    /// Starts a connector that this change has created, also if its first start has failed.
    async fn start(&self, name: &str) -> Result<()> {
        if self.restart_failed(name).await? {
            return Ok(());
        }
        settled(&resume(self.context.api, name, true).await?).await
    }

    /// Restarts a connector if it has failed. Returns true if it had.
    async fn restart_failed(&self, name: &str) -> Result<bool> {
        let api = self.context.api;
        if failure(name, &Watch::new(api, name).status().await?, RETRY).is_none() {
            return Ok(false);
        }
        let config = api.get(&highwater_control::server::path(name, "/config")).await?;
        self.reconfigure(name, &config).await.map(|()| true)
    }

    async fn create(&self, destination: &DestinationChange<'_>) -> Result<()> {
        let DestinationChange { wanted, change, .. } = destination;
        let api = self.context.api;
        let name = &wanted.part.name;
        match (&change.before, wanted.kind) {
            (None, Kind::Stream) => {
                self.send_stream(Method::POST, name, &definition(&change.after)).await
            }
            (None, _) => {
                let request = json!({ "name": name, "config": change.after });
                api.call(Method::POST, "/connectors", Some(&request)).await?;
                settled(&Watch::new(api, name)).await
            }
            (Some(_), kind) if kind != Kind::Stream && self.is_starting(name) => {
                self.start(name).await
            }
            (Some(_), _) => Ok(()),
        }
    }

    async fn send_stream(&self, method: Method, name: &str, body: &Value) -> Result<()> {
        let api = self.context.api;
        api.call(method, &stream_path(name), Some(body)).await.map(|answer| {
            let warnings =
                items(&answer["messages"]).iter().filter(|_| self.changes.source.is_empty());
            warnings.for_each(|warning| {
                api.operator().warn(&format!("stream {name}: {}", plain(&warning["title"])))
            });
        })
    }

    /// Requests the snapshots that give existing destinations the rows and columns they have gained.
    async fn read_again(&self) -> Result<()> {
        if self.record.reads.is_empty() {
            return Ok(());
        }
        let api = self.context.api;
        let name = &self.pipeline.name;
        let patterns = Vec::from_iter(self.record.reads.iter().cloned());
        let filter = NameFilter::new(&patterns, &[], false).unwrap_or_default();
        let mut tables = described_tables(api, name).await?;
        tables.retain(|table| selects(&filter, table));
        if tables.is_empty() {
            return Ok(());
        }
        request_automatic_snapshots(api, name, &tables, SnapshotCause::Change).await
    }
}

/// Waits until a connector runs, is at rest or has failed.
async fn settled(watch: &Watch<'_>) -> Result<()> {
    // A new slot waits for open transactions, so only the request's own limit ends the wait.
    loop {
        if let Some(status) = watch.settled().await? {
            return failure(watch.name, &status, RETRY).map_or(Ok(()), Err);
        }
    }
}

/// Returns the JSON merge patch that turns `before` into `after` (RFC 7396).
fn merge_patch(before: &Value, after: &Value) -> Value {
    let (Value::Object(old), Value::Object(new)) = (before, after) else { return after.clone() };
    let removed =
        old.keys().filter(|key| !new.contains_key(*key)).map(|key| (key.clone(), Value::Null));
    let changed = new.iter().filter(|(key, value)| before[key] != **value);
    removed
        .chain(changed.map(|(key, value)| (key.clone(), merge_patch(&before[key], value))))
        .collect()
}
