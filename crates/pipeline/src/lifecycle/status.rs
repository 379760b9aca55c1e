//! Lists, describes, exports, pauses and resumes pipelines.

use highwater_api::build;
use highwater_api::lifecycle::{
    PartStatus, Phase, PipelineFile, PipelineList, PipelineStatus, Steered,
};
use highwater_api::overview::{Condition, ConnectorHealth, ServerOverview, StepKind};
use highwater_control::error::CommandError;
use highwater_control::internal::{Client, ConnectorState};
use highwater_control::kind::{origin, setting};
use highwater_control::server::{fetch, stream_path, url_flag};
use highwater_control::text::shell_word;

use super::schema_status;
use crate::file::PipelineSpec;
use crate::model::pipeline::{Kind, Member, Observed, Pipeline, form_of};
use crate::model::selection::{Lists, names_of};
use crate::model::{Context, StoredConnector, refused};
use crate::plan::export::{source_url, spec};
use crate::plan::wanted::WEBHOOK_URL;
use crate::recovery;

type Result<T> = std::result::Result<T, CommandError>;

const OVERVIEW: &str = "/highwater/v1/overview/granted";

/// Lists the pipelines, including those that commands or connector files have created.
pub async fn list(context: Context<'_>) -> Result<PipelineList> {
    let observed = Observed::read(context).await?;
    let overview = fetch(context.api, OVERVIEW).await?;
    let pipelines = observed.pipelines.values().map(|it| status(context, it, &overview)).collect();
    Ok(build!(PipelineList { pipelines }))
}

/// Describes one pipeline.
pub async fn show(context: Context<'_>, name: &str) -> Result<PipelineStatus> {
    let observed = Observed::read(context).await?;
    let overview = fetch(context.api, OVERVIEW).await?;
    Ok(status(context, observed.named(name)?, &overview))
}

/// Returns a pipeline as a file.
pub async fn export(context: Context<'_>, name: &str) -> Result<PipelineFile> {
    let observed = Observed::read(context).await?;
    Ok(build!(PipelineFile { text: stored_spec(context, observed.named(name)?)?.to_yaml() }))
}

/// Describes a pipeline as a file would. Fails if its source connector does not exist.
pub(super) fn stored_spec(context: Context<'_>, pipeline: &Pipeline) -> Result<PipelineSpec> {
    let name = &pipeline.name;
    let source = pipeline.source.as_ref().ok_or_else(|| {
        let remedy =
            format!("highwater pipeline delete {}{}", shell_word(name), url_flag(context.api));
        refused(format!("the source connector of pipeline {name} was deleted"), remedy)
    })?;
    Ok(spec(context, pipeline, source))
}

/// Pauses the source and the sinks, and cancels or holds a recovery.
pub async fn pause(context: Context<'_>, name: &str) -> Result<Steered> {
    let observed = Observed::read(context).await?;
    let pipeline = observed.named(name)?;
    steer(context, pipeline, Client::pause, &recovery::interrupt(context, pipeline).await?).await
}

/// Resumes the source and the sinks.
pub async fn resume(context: Context<'_>, name: &str) -> Result<Steered> {
    steer(context, Observed::read(context).await?.named(name)?, Client::resume, &[]).await
}

/// `recovering` are the connectors that a recovery, and not an operator, may have stopped.
async fn steer<'a>(
    context: Context<'a>,
    pipeline: &Pipeline,
    action: impl AsyncFn(Client<'a>, &str) -> Result<()>,
    recovering: &[String],
) -> Result<Steered> {
    let mut steered = Steered::default();
    for connector in pipeline.connectors() {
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
    let wired =
        overview.pipelines.iter().find(|it| it.sources.iter().any(|step| step.name == *name));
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
        let mut part = described(source, &Lists::of(&source.shown, form));
        (part.name, part.kind) = (name.clone(), "source".to_owned());
        part.place = form.and_then(|form| source_url(context, form, source));
        part.state = state(StepKind::Source, name);
        part
    });
    let destinations = pipeline.members.iter().map(|member| {
        let mut part = described(&member.stored, &Lists::of(&member.stored.shown, None));
        (part.name, part.kind) = (member.key.clone(), member.kind.name().to_owned());
        part.place = place(context, member);
        part.state = state(
            if member.kind == Kind::Stream { StepKind::Stream } else { StepKind::Sink },
            &part.part,
        );
        part
    });
    let own = own_condition(pipeline, overview);
    let recovering = record.recovery.as_ref().map(|it| (Condition::Degraded, Some(it.sentence())));
    let own = own.or(recovering);
    let of_parts =
        wired.map_or((Condition::Unknown, None), |it| (it.condition.clone(), it.sentence.clone()));
    let (condition, sentence) = own.filter(|own| own.0 <= of_parts.0).unwrap_or(of_parts);
    let (condition, sentence) = schema_status::combine(pipeline, condition, sentence);

    build!(PipelineStatus {
        name: name.clone(),
        phase: record.phase.clone(),
        condition,
        sentence,
        file: record.file.clone(),
        held: record.held.clone(),
        source,
        destinations: destinations.collect(),
    })
}

/// Returns the condition that a pipeline has because of its record.
fn own_condition(
    pipeline: &Pipeline,
    overview: &ServerOverview,
) -> Option<(Condition, Option<String>)> {
    let record = &pipeline.record;
    let broken = |sentence: &str| Some((Condition::Broken, Some(sentence.to_owned())));
    let is_unfinished = matches!(record.phase, Phase::Creating | Phase::Changing);
    let waiting = pipeline.connectors().find_map(|own| {
        let mut all = overview.connectors.iter();
        all.find(|it| it.name == own.name && it.state == ConnectorHealth::Waiting)
    });

    let sentence = match (&record.unapplied, waiting) {
        _ if record.phase == Phase::Deleting => return broken("Its deletion has not finished"),
        _ if pipeline.source.is_none() => return broken("Its source connector does not exist"),
        _ if !record.held.is_empty() => "A change of its file waits for consent".to_owned(),
        (Some(why), _) => format!("Its file is not applied: {}; {}", why.what, why.remedy),
        _ if !is_unfinished => return None,
        (None, Some(part)) => {
            format!("A change has not finished, and waits for {}: {}", part.name, part.sentence)
        }
        (None, None) => {
            "A change has not finished; if none is running, apply the file again".to_owned()
        }
    };
    Some((Condition::Degraded, Some(sentence)))
}

fn described(stored: &StoredConnector, lists: &Lists) -> PartStatus {
    build!(PartStatus {
        part: stored.name.clone(),
        tables: names_of(&lists.tables),
        exclude_tables: names_of(&lists.exclude_tables),
        exclude_columns: names_of(&lists.columns),
    })
}

fn place(context: Context<'_>, Member { kind, stored, .. }: &Member) -> Option<String> {
    match kind {
        Kind::Copy => {
            Some(context.kinds.target_of_class(&stored.class)?.url_of(&stored.shown)?.url)
        }
        Kind::Webhook => origin(setting(&stored.shown, WEBHOOK_URL)),
        Kind::Stream => {
            Some(context.api.url().replacen("http", "ws", 1) + &stream_path(&stored.name))
        }
        Kind::Sink => None,
    }
}
