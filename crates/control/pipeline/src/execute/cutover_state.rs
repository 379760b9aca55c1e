//! Keeps the progress of a cut-over in its pipeline's record.

use std::time::Duration;

use highwater_api::cutover::{CutoverStage, CutoverState, StayingDestination};
use highwater_connector::mask_url_passwords;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::selection::versions;
use highwater_pipeline_traits::{Client, ConnectorState};
use serde_json::{Value, json};

use super::reservation::{is_reserved, reserve_within};
use crate::model::Context;
use crate::model::pipeline::ObservedPipelines;
use crate::model::record::{BACKGROUND_UPDATE, Record};
use crate::model::staying::{can_continue, needs_of};
use crate::observe::checks::resolve;

const TICK: Duration = Duration::from_secs(1);

/// The wait for another change of the pipeline.
pub(super) const QUEUE_TIMEOUT: Duration = Duration::from_secs(20);

/// Stores the progress that a command reports, and returns it with what only the server knows.
pub async fn store_cutover_state(
    context: Context<'_>,
    name: &str,
    mut state: CutoverState,
) -> Result<CutoverState, CommandError> {
    if matches!(state.stage, CutoverStage::Other(_)) {
        return Err(CommandError::usage("the stage of the cut-over is missing or unknown")
            .remedy("send one of the stages that /openapi.json lists"));
    }

    let _reservation = reserve_within(name, QUEUE_TIMEOUT).await?;
    let observed = ObservedPipelines::read(context).await?;
    let pipeline = observed.named(name)?;
    let mut record = pipeline.record.clone();
    record.require_known(name)?;

    let earlier = record.cutover.take().unwrap_or_default();
    // A report for another sink begins a new cut-over. An earlier one that moved the source is kept.
    if earlier.sink == state.sink {
        merge_handover(&mut state, &earlier);
    } else if earlier.moves_source {
        record.earlier_moves.push(earlier.clone());
    }

    // The command does not repeat these fields in each report, and a deleted sink is no member any
    // more, so they fall back to the earlier state.
    let member = pipeline.member(&state.sink, false);
    state.destination = member.map_or(earlier.destination, |it| it.key.clone());
    state.way_back_of = state.way_back_of.or(earlier.way_back_of);
    state.returned |= earlier.returned && state.stage == CutoverStage::Complete;
    state.source = mask_url_passwords(&state.source);
    state.target = mask_url_passwords(&state.target);

    // The destination has become the source, and so is not missing.
    if state.moves_source && member.is_none() {
        record.forget_sink(&state.sink);
    }

    record.cutover = Some(state.clone());
    record.store(context.platform, name).await?;
    Ok(state)
}

/// Adds the staying sinks and ended generations of an `earlier` report of the same cut-over.
fn merge_handover(state: &mut CutoverState, earlier: &CutoverState) {
    for staying in &earlier.staying {
        if state.staying.iter().all(|it| it.name != staying.name) {
            state.staying.push(staying.clone());
        }
    }

    state.ended_generations.extend_from_slice(&earlier.ended_generations);
    state.ended_generations.sort();
    state.ended_generations.dedup();
}

/// Removes the states of cut-overs that an operator has abandoned, and the entries of sinks that no
/// longer stay behind, while `is_leader` returns true.
pub(crate) async fn clear_abandoned(context: Context<'_>, is_leader: impl Fn() -> bool) -> ! {
    loop {
        tokio::time::sleep(TICK).await;
        if !is_leader() {
            continue;
        }

        for (name, stored) in context.platform.records() {
            if let Some(record) = without_abandoned(context, &name, Record::read(&stored)).await {
                store_if_unchanged(context, &name, &stored, &record).await;
            } else if let Some(record) =
                without_resolved(context, &name, Record::read(&stored)).await
            {
                store_if_unchanged(context, &name, &stored, &record).await;
            }
        }
    }
}

/// Returns the corrected record if a sink that has stayed behind is deleted or narrowed.
async fn without_resolved(context: Context<'_>, name: &str, mut record: Record) -> Option<Record> {
    let mut has_changed = false;
    for state in record.earlier_moves.iter_mut().chain(&mut record.cutover) {
        for staying in std::mem::take(&mut state.staying) {
            if is_resolved(context, name, &staying).await {
                has_changed = true;
            } else {
                state.staying.push(staying);
            }
        }
    }
    has_changed.then_some(record)
}

async fn is_resolved(context: Context<'_>, source: &str, staying: &StayingDestination) -> bool {
    let connectors = context.platform.connectors();
    let Some(sink) = connectors.iter().find(|it| it.name == staying.name) else { return true };

    // Reading the descriptions is slow, and matters only if the sink selects by a former name.
    if !can_continue(staying, &needs_of(&sink.config, &[])) {
        return false;
    }
    let versions = versions(context.api, source).await;
    versions.is_ok_and(|versions| can_continue(staying, &needs_of(&sink.config, &versions)))
}

/// Returns the corrected record if its source is deleted, or if its sink replicates again.
async fn without_abandoned(context: Context<'_>, name: &str, mut record: Record) -> Option<Record> {
    // From here on, `record` is the corrected record, without the cut-over. A move in progress is
    // never abandoned.
    let state = record.cutover.take().filter(|it| it.stage != CutoverStage::Moving)?;
    let connectors = context.platform.connectors();
    if connectors.iter().all(|it| it.name != name) {
        record.earlier_moves.clear();
        // The source is deleted. The record is corrected, and thereby removed, only if it has nothing else.
        return (record == Record::default()).then_some(record);
    }
    if state.stage == CutoverStage::Replicating || state.moves_source {
        return None;
    }

    let sink = connectors.iter().find(|it| it.name == state.sink)?;
    let status = Client::new(context.api).status(&sink.name).await.ok()?;
    if status.task_state() != Some(ConnectorState::Running) {
        return None;
    }

    // The sink also runs under `--apply-changes`. A failed login is not repeated (rule R8), and
    // leaves the running sink as the only evidence.
    let kind = context.kinds.target_of_class(&sink.class)?;
    let settings = resolve(context, &sink.config).ok()?;
    if kind.is_cut_over(&sink.name, &settings).await.unwrap_or(false) {
        return None;
    }

    // A way back keeps its role, and returns to the first stage.
    if state.way_back_of.is_some() {
        let CutoverState { destination, sink, source, target, way_back_of, .. } = state;
        let stage = CutoverStage::Replicating;
        record.cutover = Some(CutoverState {
            stage,
            destination,
            sink,
            source,
            target,
            way_back_of,
            ..Default::default()
        });
    }
    Some(record)
}

/// Stores `record`, unless a request has changed the pipeline since it was `stored`.
async fn store_if_unchanged(context: Context<'_>, name: &str, stored: &Value, record: &Record) {
    let _guard = BACKGROUND_UPDATE.lock().await;
    if is_reserved(name) || context.platform.records().get(name) != Some(stored) {
        return;
    }

    let value = (*record != Record::default()).then(|| json!(record));
    if let Err(error) = context.platform.store(name, value).await {
        context.api.operator().warn(&error.what);
    }
}
