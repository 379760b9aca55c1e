//! Stores and withdraws the acknowledgements of a pipeline's warnings, for a request or a file.
//!
//! An acknowledgement covers one code and one subject of a part, which is a connector or a stream. A subject
//! `NAME@OCCURRENCE` names a single incident. The pipeline's record stores all acknowledgements.
//!
//! A warning with an acceptable code may be intended, and stays visible once it is acknowledged. A
//! repairable code reports wrong rows in a destination. Its warning ends when a request states that
//! they are `repaired`. No other warning can be acknowledged.

use std::time::Duration;

use highwater_api::lifecycle::{Effect, PlanStep};
use highwater_api::overview::ConnectorOverview;
use highwater_api::streams::StreamStatus;
use highwater_api::warnings::{
    AcknowledgeRequest, Acknowledgement, AcknowledgementList, WarningDetails, has_occurrences,
    is_acceptable, is_repairable,
};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::{fetch, url_flag};
use highwater_pipeline_traits::text::{segment, shell_word};

use crate::execute::reservation::reserve_within;
use crate::file::PipelineSpec;
use crate::file::acknowledge::advice_for_code;
use crate::model::pipeline::{Kind, ObservedPipelines, Pipeline};
use crate::model::record::Record;
use crate::model::{Context, refused};
use crate::plan::effects::step;

type Result<T> = std::result::Result<T, CommandError>;

/// The time that a request waits for another change of the pipeline.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);

/// Acknowledges subjects of a current warning, or withdraws their acknowledgements.
pub async fn acknowledge(
    context: Context<'_>,
    name: &str,
    request: &AcknowledgeRequest,
) -> Result<AcknowledgementList> {
    if request.subjects.is_empty() {
        return Err(refused("the request has no subject".to_owned(), show_advice(context, name)));
    }

    let _reservation = reserve_within(name, QUEUE_TIMEOUT).await?;
    let observed = ObservedPipelines::read(context).await?;
    let pipeline = observed.named(name)?;
    pipeline.record.require_known(name)?;
    let part = connector_of(context, pipeline, request.destination.as_deref())?;

    let mut record = pipeline.record.clone();
    if request.withdraw {
        withdraw(context, name, part, request, &mut record)?;
    } else {
        let current = require_current(context, pipeline, part, request).await?;
        // A repaired occurrence is missing from `current` only because of its entry, which must stay.
        if has_occurrences(&request.code) && !request.repaired {
            record.acknowledged.retain(|it| !is_past_occurrence(it, part, &request.code, &current));
        }
        add(part, request, &mut record.acknowledged);
    }

    // An empty record would outlive the connectors of a pipeline that has no file.
    if record == Record::default() {
        context.platform.store(name, None).await?;
    } else if record != pipeline.record {
        record.store(context.platform, name).await?;
    }
    Ok(AcknowledgementList { acknowledged: record.acknowledged })
}

/// Returns true if a request has acknowledged an occurrence of `code` that is not among the `current`
/// subjects. Such an occurrence never returns, so its entry can be deleted.
fn is_past_occurrence(entry: &Acknowledgement, part: &str, code: &str, current: &[String]) -> bool {
    !entry.in_file
        && entry.part == part
        && entry.code == code
        && entry.subject.contains('@')
        && !current.contains(&entry.subject)
}

fn show_advice(context: Context<'_>, name: &str) -> String {
    let command = format!("highwater pipeline show {}{}", shell_word(name), url_flag(context.api));
    format!("to see the warnings and what is acknowledged, run {command}")
}

/// Returns the name of a destination's sink or stream, or else of the source.
fn connector_of<'a>(
    context: Context<'_>,
    pipeline: &'a Pipeline,
    destination: Option<&str>,
) -> Result<&'a str> {
    let Some(wanted) = destination else { return Ok(&pipeline.name) };

    // The status prints the connector's name, so that wins over another destination's key.
    let by_name = pipeline.members.iter().find(|it| it.stored.name == wanted);
    let found = by_name.or_else(|| pipeline.members.iter().find(|it| it.key == wanted));
    found.map(|it| it.stored.name.as_str()).ok_or_else(|| {
        let what = format!("pipeline {} has no destination {wanted}", pipeline.name);
        refused(what, show_advice(context, &pipeline.name))
    })
}

/// Fails unless the code fits the request, and the part has a warning with it for each subject.
/// Returns all subjects of those warnings.
async fn require_current(
    context: Context<'_>,
    pipeline: &Pipeline,
    part: &str,
    request: &AcknowledgeRequest,
) -> Result<Vec<String>> {
    let name = pipeline.name.as_str();
    let AcknowledgeRequest { code, subjects, .. } = request;
    if is_repairable(code) && !request.repaired {
        let what = format!("a warning with the code {code} cannot be acknowledged");
        return Err(refused(
            what,
            "repair the destination, then repeat the command with --repaired",
        ));
    }
    if !is_repairable(code) && request.repaired {
        let what = format!("--repaired does not end a warning with the code {code}");
        return Err(refused(what, show_advice(context, name)));
    }
    if !is_acceptable(code) && !is_repairable(code) {
        let what = format!("a warning with the code {code} cannot be acknowledged");
        return Err(refused(what, advice_for_code(code)));
    }

    let all = warnings_of(context, pipeline, part).await?;
    let warnings = all.iter().filter(|it| it.code.as_ref() == Some(code));
    let current: Vec<_> = warnings.flat_map(|it| it.subjects.clone()).collect();

    match subjects.iter().find(|subject| !current.contains(subject)) {
        Some(subject) => Err(refused(
            format!("{part} has no warning {code} about {subject}"),
            show_advice(context, name),
        )),
        None => Ok(current),
    }
}

/// Returns the current warnings of one of the pipeline's connectors or streams.
async fn warnings_of(
    context: Context<'_>,
    pipeline: &Pipeline,
    part: &str,
) -> Result<Vec<WarningDetails>> {
    if pipeline.members.iter().any(|it| it.kind == Kind::Stream && it.stored.name == part) {
        let path = format!("/highwater/v1/streams/{}", segment(part));
        let status: StreamStatus = fetch(context.api, &path).await?;
        return Ok(status.warning_details);
    }

    let path = format!("/highwater/v1/connectors/{}/overview", segment(part));
    let entry: ConnectorOverview = fetch(context.api, &path).await?;
    Ok(entry.warning_details)
}

fn add(part: &str, request: &AcknowledgeRequest, all: &mut Vec<Acknowledgement>) {
    for subject in &request.subjects {
        if !all.iter().any(|it| it.is_about(part, &request.code, subject)) {
            all.push(Acknowledgement {
                part: part.to_owned(),
                code: request.code.clone(),
                subject: subject.clone(),
                ..Default::default()
            });
        }
    }
}

fn withdraw(
    context: Context<'_>,
    name: &str,
    part: &str,
    request: &AcknowledgeRequest,
    record: &mut Record,
) -> Result<()> {
    let AcknowledgeRequest { code, subjects, .. } = request;
    let watched_file = record.file.as_ref().filter(|file| context.platform.follows(file));

    for subject in subjects {
        let stored = record.acknowledged.iter().find(|it| it.is_about(part, code, subject));
        let Some(stored) = stored else {
            let what = format!("{code} about {subject} is not acknowledged for {part}");
            return Err(refused(what, show_advice(context, name)));
        };
        if stored.in_file
            && let Some(file) = watched_file
        {
            let what = format!("the file {file} acknowledges {code} about {subject}");
            return Err(refused(
                what,
                "remove the entry from that file; the server applies it within seconds",
            ));
        }
    }

    record
        .acknowledged
        .retain(|it| !subjects.iter().any(|subject| it.is_about(part, code, subject)));
    Ok(())
}

fn includes(all: &[Acknowledgement], one: &Acknowledgement) -> bool {
    all.iter().any(|it| it.is_about(&one.part, &one.code, &one.subject))
}

/// Returns the acknowledgements after a file or an edit is applied. A file withdraws only those that
/// came from a file. A removed destination loses all.
pub(super) fn after_applying(
    spec: &PipelineSpec,
    stored: &[Acknowledgement],
) -> Vec<Acknowledgement> {
    let mut all = stored.to_vec();
    if !spec.is_edit {
        all.retain(|it| !it.in_file && !includes(&spec.acknowledged, it));
        all.extend_from_slice(&spec.acknowledged);
    }

    all.retain(|it| has_part(spec, &it.part));
    all
}

fn has_part(spec: &PipelineSpec, part: &str) -> bool {
    part == spec.name() || spec.destinations.iter().any(|it| spec.part_name(it) == part)
}

/// Returns a step for each acknowledgement that a file adds or withdraws.
pub(super) fn plan_changes(spec: &PipelineSpec, stored: &[Acknowledgement]) -> Vec<PlanStep> {
    let wanted = after_applying(spec, stored);
    let added = wanted.iter().filter(|it| !includes(stored, it));
    let withdrawn = stored.iter().filter(|it| !includes(&wanted, it));

    let added = added.map(|it| plan_step("Acknowledge", it));
    added.chain(withdrawn.map(|it| plan_step("Stop acknowledging", it))).collect()
}

fn plan_step(verb: &str, acknowledgement: &Acknowledgement) -> PlanStep {
    let Acknowledgement { part, code, subject, .. } = acknowledgement;
    let sentence = format!("{verb} the warning {code} about {subject} for {part}.");
    step(Effect::Change, part, vec![subject.clone()], sentence)
}
