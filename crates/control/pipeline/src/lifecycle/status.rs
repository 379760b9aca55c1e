//! Lists, describes, exports, pauses and resumes pipelines.

use highwater_api::lifecycle::{
    PartStatus, PauseRequest, PipelineFile, PipelineList, PipelineStatus, Steered,
};
use highwater_api::overview::{Condition, ServerOverview, StepKind};
use highwater_connector::advice;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{DOCUMENTS, DocumentOutline, OutlineMember, origin, setting};
use highwater_pipeline_traits::server::{fetch, stream_path, url_flag};
use highwater_pipeline_traits::text::shell_word;
use highwater_pipeline_traits::{Client, ConnectorState};

use crate::file::PipelineSpec;
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline, StoredDestination, form_of};
use crate::model::selection::{Lists, names_of};
use crate::model::{Context, StoredConnector, refused};
use crate::plan::defaults::has_kafka_events;
use crate::plan::document_webhook::{DOCUMENT_WEBHOOK, is_store_url};
use crate::plan::export::{source_url, spec};
use crate::plan::shape::effects::shape_sentences;
use crate::plan::wanted::WEBHOOK_URL;
use crate::recovery;

type Result<T> = std::result::Result<T, CommandError>;

const OVERVIEW: &str = "/highwater/v1/overview/granted";

/// Lists the pipelines, including those that commands or connector files have created.
pub async fn list(context: Context<'_>) -> Result<PipelineList> {
    let observed = ObservedPipelines::read(context).await?;
    let overview = fetch(context.api, OVERVIEW).await?;
    let pipelines = observed.pipelines.values().map(|it| status(context, it, &overview)).collect();
    Ok(PipelineList { pipelines })
}

/// Describes one pipeline.
pub async fn show(context: Context<'_>, name: &str) -> Result<PipelineStatus> {
    let observed = ObservedPipelines::read(context).await?;
    let overview = fetch(context.api, OVERVIEW).await?;
    let pipeline = observed.named(name)?;
    let connectors: Vec<_> = pipeline.connectors().map(|it| it.name.as_str()).collect();

    let mut status = status(context, pipeline, &overview);
    status.events = context.platform.events(&connectors);
    Ok(status)
}

/// Returns a pipeline as a file.
pub async fn export(context: Context<'_>, name: &str) -> Result<PipelineFile> {
    let observed = ObservedPipelines::read(context).await?;
    Ok(PipelineFile { text: exported_spec(context, observed.named(name)?)?.to_yaml() })
}

/// Returns [`stored_spec`] with the acknowledgements, which an edit leaves alone.
pub(super) fn exported_spec(context: Context<'_>, pipeline: &Pipeline) -> Result<PipelineSpec> {
    let acknowledged = pipeline.record.acknowledged.clone();
    Ok(PipelineSpec { acknowledged, ..stored_spec(context, pipeline)? })
}

/// Describes a pipeline as a file would. Fails if its source connector does not exist.
pub(super) fn stored_spec(context: Context<'_>, pipeline: &Pipeline) -> Result<PipelineSpec> {
    pipeline.require_features(context.kinds)?;

    let name = &pipeline.name;
    let source = pipeline.source.as_ref().ok_or_else(|| {
        let remedy = advice!(
            "<command>highwater pipeline delete {}{}</command>",
            shell_word(name),
            url_flag(context.api)
        );
        refused(format!("the source of pipeline {name} was deleted"), remedy)
    })?;
    Ok(spec(context, pipeline, source))
}

/// Pauses the sinks. The source keeps writing to the log, so that its database retains nothing, unless the request
/// pauses it too.
pub async fn pause(context: Context<'_>, name: &str, request: &PauseRequest) -> Result<Steered> {
    let observed = ObservedPipelines::read(context).await?;
    let pipeline = observed.named(name)?;
    let recovering = recovery::interrupt(context, pipeline).await?;

    // A recovery would start the sinks again, and only a paused source holds it.
    let pauses_source =
        request.source || pipeline.record.recovery.is_some() || !recovering.is_empty();
    let connectors = pipeline.connectors().filter(|it| pauses_source || it.name != pipeline.name);
    steer(context, connectors.collect(), Client::pause, &recovering).await
}

/// Resumes the source and the sinks.
pub async fn resume(context: Context<'_>, name: &str) -> Result<Steered> {
    let observed = ObservedPipelines::read(context).await?;
    steer(context, observed.named(name)?.connectors().collect(), Client::resume, &[]).await
}

/// Applies `action` to each connector that an operator has not stopped. `recovering` are the
/// connectors that a recovery may have stopped instead.
async fn steer<'a>(
    context: Context<'a>,
    connectors: Vec<&StoredConnector>,
    action: impl AsyncFn(Client<'a>, &str) -> Result<()>,
    recovering: &[String],
) -> Result<Steered> {
    let mut steered = Steered::default();
    for connector in connectors {
        let is_stopped = ConnectorState::from(connector.state.as_str()) == ConnectorState::Stopped;
        // Pausing a stopped connector would let the next resume start it.
        if is_stopped && !recovering.contains(&connector.name) {
            steered.stopped.push(connector.name.clone());
        } else {
            action(Client::new(context.api), &connector.name).await?;
            steered.connectors.push(connector.name.clone());
        }
    }
    Ok(steered)
}

fn status(context: Context<'_>, pipeline: &Pipeline, overview: &ServerOverview) -> PipelineStatus {
    let Pipeline { name, record, .. } = pipeline;
    let overview_entry = overview.pipelines.iter().find(|it| {
        it.name.as_ref() == Some(name) || it.sources.iter().any(|step| step.name == *name)
    });
    let state = |kind: StepKind, part: &str| {
        let mut steps =
            overview.pipelines.iter().flat_map(|it| it.sources.iter().chain(&it.readers));
        steps
            .find(|it| it.kind == kind && it.name == part)
            .map_or("unknown", |it| &it.state)
            .to_owned()
    };
    let source = pipeline.source.as_ref().map(|source| {
        let form = form_of(context.kinds, &source.shown);
        let mut part = status_with_lists(source, &Lists::of(&source.shown, form));
        (part.name, part.kind) = (name.clone(), "source".to_owned());
        part.place = form.and_then(|form| source_url(context, form, source));
        part.state = state(StepKind::Source, name);
        part
    });
    let destinations = pipeline.members.iter().map(|member| {
        let mut part = status_with_lists(&member.stored, &Lists::of(&member.stored.shown, None));
        (part.name, part.kind) = (member.key.clone(), kind_name(context, member).to_owned());
        part.place = place(context, member);
        part.shape = shape_sentences(&member.stored.shown, &member.key);
        part.shape.extend(document_sentences(&member.stored));
        part.state = state(
            if member.kind == Kind::Stream { StepKind::Stream } else { StepKind::Sink },
            &part.part,
        );
        if member.kind == Kind::Copy {
            let entry = overview.connectors.iter().find(|it| it.name == part.part);
            part.audit = entry.and_then(|it| it.audit.clone());
        }
        part
    });

    PipelineStatus {
        name: name.clone(),
        phase: record.phase.clone(),
        condition: overview_entry.map_or(Condition::Unknown, |it| it.condition.clone()),
        sentence: overview_entry.and_then(|it| it.sentence.clone()),
        needs_attention: overview_entry.and_then(|it| it.needs_attention),
        concerns: overview_entry.map(|it| it.concerns.clone()).unwrap_or_default(),
        file: record.file.clone(),
        cutover: record.cutover.clone(),
        promoted: promoted_copies(pipeline),
        held: record.held.clone(),
        acknowledged: record.acknowledged.clone(),
        source,
        destinations: destinations.collect(),
        ..Default::default()
    }
}

/// Names the kind of a destination. Topics of events and a cache's invalidation are managed like a copy,
/// but keep no rows.
fn kind_name(context: Context<'_>, member: &StoredDestination) -> &'static str {
    let stored = &member.stored;
    let target = context.kinds.target_of_class(&stored.class);
    if has_kafka_events(&stored.shown) {
        "events"
    } else if target.as_ref().is_some_and(|kind| kind.name() == DOCUMENT_WEBHOOK) {
        Kind::Webhook.name()
    } else if target.is_some_and(|kind| kind.comparison_obstacle(&stored.shown).is_some()) {
        "invalidation"
    } else {
        member.kind.name()
    }
}

fn promoted_copies(pipeline: &Pipeline) -> Vec<String> {
    let complete = pipeline.record.promotions.iter().filter(|it| it.is_complete);
    let keys = complete.map(|it| it.destination.clone());
    keys.filter(|key| pipeline.members.iter().all(|member| member.key != *key)).collect()
}

/// Describes each nested field of a destination's documents.
fn document_sentences(stored: &StoredConnector) -> Vec<String> {
    let documents = DocumentOutline::parse(setting(&stored.shown, DOCUMENTS)).unwrap_or_default();
    documents.roots.iter().flat_map(|(table, members)| member_sentences(table, members)).collect()
}

fn member_sentences(outer: &str, members: &[OutlineMember]) -> Vec<String> {
    let mut sentences = Vec::new();
    for OutlineMember { name, is_many, table, by, members, .. } in members {
        let path = format!("{outer}.{name}");
        let rows = if *is_many { "the rows" } else { "the row" };
        sentences.push(format!("{path} has {rows} of {table}, joined by {}.", by.join(", ")));
        sentences.extend(member_sentences(&path, members));
    }
    sentences
}

fn status_with_lists(stored: &StoredConnector, lists: &Lists) -> PartStatus {
    PartStatus {
        part: stored.name.clone(),
        tables: names_of(&lists.tables),
        exclude_tables: names_of(&lists.exclude_tables),
        exclude_columns: names_of(&lists.columns),
        ..Default::default()
    }
}

fn place(
    context: Context<'_>,
    StoredDestination { kind, stored, .. }: &StoredDestination,
) -> Option<String> {
    match kind {
        Kind::Copy => {
            let url = context.kinds.target_of_class(&stored.class)?.url_of(&stored.shown)?.url;
            // A webhook's path is often its only secret.
            if is_store_url(&url) { origin(url.split_once(':')?.1) } else { Some(url) }
        }
        Kind::Webhook => origin(setting(&stored.shown, WEBHOOK_URL)),
        Kind::Stream => {
            Some(context.api.url().replacen("http", "ws", 1) + &stream_path(&stored.name))
        }
        Kind::Sink => None,
    }
}
