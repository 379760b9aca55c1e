//! Plans or applies a request's file. An unattended file hides its columns first, and leaves the
//! reason why it was not applied in its pipeline's record, where every server finds it.

use std::time::Duration;

use highwater_api::lifecycle::{FileRequest, PipelinePlan, PlanState};
use highwater_connector::advice;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{Server, url_flag};
use highwater_pipeline_traits::text::shell_word;

use super::apply::{plan_spec, preview_spec};
use super::hiding::dropped_masks::keep_dropped_masks;
use super::hiding::kept::keep_dropped_exclusions;
use super::hiding::{confirm, hide_first, store_lists};
use super::in_place;
use crate::execute::reservation::{reserve, reserve_within};
use crate::file::PipelineSpec;
use crate::model::pipeline::ObservedPipelines;
use crate::model::record::{Record, UnappliedFile, pipelines_of_file};
use crate::model::{Context, UNCONFIRMED};
use crate::plan::exclusions::dropped::DroppedNames;
use crate::plan::identity::FileIdentity;
use crate::plan::moved_source::after_cutover;

type Result<T> = std::result::Result<T, CommandError>;

/// The time that an operator's request waits for another one, such as the folder's check of the file.
const QUEUE_TIMEOUT: Duration = Duration::from_secs(15);

/// Checks a file, and returns its plan. Changes nothing.
pub async fn plan(context: Context<'_>, request: &FileRequest) -> Result<PipelinePlan> {
    let spec = spec_of(request)?;
    let mut observed = observe_for(context, request, &spec).await?;
    let mut spec = after_cutover(context, &spec, &observed);
    Box::pin(keep_dropped_masks(context, &mut spec, &observed)).await;
    Box::pin(keep_dropped_exclusions(context, &mut spec, &observed)).await;

    Box::pin(confirm(context, &spec, &mut observed)).await?;
    let dropped = Box::pin(DroppedNames::take(context, &spec, &mut observed)).await;
    let plan = if request.preview {
        Box::pin(preview_spec(context, &spec, &observed)).await
    } else {
        Box::pin(plan_spec(context, &spec, &observed)).await
    };
    let plan = plan.map_err(|error| in_place::with_file_remedy(context, request, error))?;
    Ok(dropped.add_to(plan, PlanState::Planned))
}

/// Checks a file, and runs its plan if that needs no consent or has it.
pub async fn apply(context: Context<'_>, request: &FileRequest) -> Result<PipelinePlan> {
    let spec = match spec_of(request) {
        Err(error) if request.unattended => {
            report_file(context, &request.path, Some(&error)).await?;
            return Err(error);
        }
        read => read?,
    };

    // The whole change can succeed where the exclusions alone fail, as with a corrected password.
    if request.unattended
        && let Err(error) = Box::pin(hide_first(context, &spec)).await
    {
        context.api.operator().warn(&error.what);
    }

    // An unattended request does not queue, because a newer version could overtake it.
    let timeout = if request.unattended { Duration::ZERO } else { QUEUE_TIMEOUT };
    let reservation = reserve_within(spec.name(), timeout).await?;
    let api = reservation.interruptible(context.api);
    let context = Context { api: &api, ..context };
    let result = Box::pin(in_place::apply(context, request, &spec)).await;

    let reported = match &result {
        Ok(plan) if plan.state != PlanState::Planned => {
            drop(reservation);
            report_file(context, &request.path, None).await
        }
        _ if !request.unattended => Ok(()),
        Ok(plan) => report_spec(context, &spec, &held(context.api, &request.path, plan)).await,
        Err(error) => report_spec(context, &spec, error).await,
    };
    if let Err(error) = reported {
        context.api.operator().warn(&error.what);
    }

    let record = context.platform.records().get(spec.name()).map(Record::read);
    let has_hidden = request.unattended && record.is_some_and(|it| !it.unconfirmed.is_empty());
    match result {
        Err(error) if has_hidden && error.details.is_unchanged => Err(error
            .kept("the stored pipeline, apart from the new exclusions, which apply as written")),
        result => result,
    }
}

fn spec_of(request: &FileRequest) -> Result<PipelineSpec> {
    let spec = PipelineSpec::read(&request.text, &request.path)?;
    Ok(PipelineSpec { is_unattended: request.unattended, ..spec })
}

pub(super) async fn apply_reserved(
    context: Context<'_>,
    request: &FileRequest,
    spec: &PipelineSpec,
) -> Result<PipelinePlan> {
    let mut observed = observe_for(context, request, spec).await?;
    let mut spec = after_cutover(context, spec, &observed);
    Box::pin(keep_dropped_masks(context, &mut spec, &observed)).await;
    Box::pin(keep_dropped_exclusions(context, &mut spec, &observed)).await;
    let spec = &spec;

    if let Some(patches) = Box::pin(confirm(context, spec, &mut observed)).await? {
        store_lists(context, &patches).await?;
        observed.named(spec.name())?.record.store(context.platform, spec.name()).await?;
    }
    let dropped = Box::pin(DroppedNames::take(context, spec, &mut observed)).await;
    Box::pin(dropped.apply(context, request, spec, &observed)).await
}

/// Reads the stored pipelines, and fails if the file renames one.
async fn observe_for(
    context: Context<'_>,
    request: &FileRequest,
    spec: &PipelineSpec,
) -> Result<ObservedPipelines> {
    let observed = ObservedPipelines::read(context).await?;
    for warning in FileIdentity::of(context, spec, &observed, request.unattended).refuse_rename()? {
        context.api.operator().warn(&warning);
    }
    Ok(observed)
}

/// Describes a plan that waits for consent.
pub fn held(api: &dyn Server, path: &str, plan: &PipelinePlan) -> CommandError {
    let steps = plan.steps.iter().filter(|step| step.effect.needs_consent());
    let steps: Vec<_> = steps.map(|step| step.sentence.as_str()).collect();
    let what = format!("the change is held, because it needs consent: {}", steps.join(" "));

    CommandError::unchanged(Exit::Refused, UNCONFIRMED, what).remedy(advice!(
        "to consent: <command>highwater pipeline apply {} --yes</command>{}",
        shell_word(path),
        url_flag(api)
    ))
}

/// Stores why a parsed file was not applied. The caller has reserved the name in it.
async fn report_spec(
    context: Context<'_>,
    spec: &PipelineSpec,
    reason: &CommandError,
) -> Result<()> {
    let observed = ObservedPipelines::read(context).await?;
    let Some(pipeline) = FileIdentity::of(context, spec, &observed, true).governed() else {
        return report_file(context, &spec.path, Some(reason)).await;
    };

    let name = &pipeline.name;
    let _reservation = (name != spec.name()).then(|| reserve(name)).transpose()?;
    store_reason(context, name, &spec.path, Some(reason)).await
}

/// Stores why a file was not applied, for the pipelines that came from it. `None` clears that.
pub async fn report_file(
    context: Context<'_>,
    path: &str,
    reason: Option<&CommandError>,
) -> Result<()> {
    for name in pipelines_of_file(&context.platform.records(), path) {
        // A running change would overwrite the record. Its end causes another attempt.
        if let Ok(_reservation) = reserve(&name) {
            store_reason(context, &name, path, reason).await?;
        }
    }
    Ok(())
}

async fn store_reason(
    context: Context<'_>,
    name: &str,
    path: &str,
    reason: Option<&CommandError>,
) -> Result<()> {
    let stored = context.platform.records().get(name).map(Record::read).unwrap_or_default();
    let mut record = stored.clone();

    record.unapplied = reason.map(|error| {
        let remedy = error.remedy.map(|text| context.platform.redact(text));
        UnappliedFile {
            file: path.to_owned(),
            code: error.code.clone(),
            what: context.platform.redact(&error.what),
            remedy: remedy.to_string(),
            advised: remedy.advised(),
        }
    });
    if reason.is_none_or(|error| error.code != UNCONFIRMED) {
        record.held.clear();
    }

    if record == stored { Ok(()) } else { record.store(context.platform, name).await }
}
