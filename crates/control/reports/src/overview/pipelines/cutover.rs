//! The concerns of a pipeline that is being cut over, or has been. No I/O.

use highwater_api::cutover::{CutoverStage, CutoverState, Promotion, StayingDestination};
use highwater_api::overview::{
    Concern, ConcernKind, Condition, ConnectorHealth, PipelineOverview, Step, StepKind,
};
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice};
use highwater_pipeline_traits::text::shell_word;

use super::concerns::concern;
use crate::file_terms::Wording;

/// Returns the cut-over's concerns. Removes from `step_concerns` the advice to resume what it has stopped.
pub(super) fn cutover_concerns(
    name: &str,
    state: &CutoverState,
    wiring: &PipelineOverview,
    step_concerns: &mut Vec<Concern>,
) -> Vec<Concern> {
    if state.stage == CutoverStage::Replicating {
        return Vec::new();
    }

    remove_resume_advice(step_concerns, &state.sink);
    if state.source_lost {
        remove_resume_advice(step_concerns, name);
    }

    let destination = &state.destination;
    let name = shell_word(name);
    let command = format!("highwater pipeline cutover {name} --to {}", shell_word(destination));
    if state.stage != CutoverStage::Complete {
        let flag = match state.way_back {
            _ if state.source_lost => " --source-lost",
            Some(_) => " --reverse",
            None => "",
        };
        let sentence = format!("Its cut-over to {destination} has not finished");
        let remedy = format!("unless the command is running, repeat it: {command}{flag}");
        return vec![change_concern(Condition::Degraded, sentence, remedy)];
    }
    if state.moves_source && !state.returned {
        return Vec::new();
    }

    let is_cutover_sink = |step: &&Step| step.kind == StepKind::Sink && step.name == state.sink;
    let (cutover_sinks, others): (Vec<_>, Vec<_>) =
        wiring.readers.iter().partition(is_cutover_sink);
    let mut concerns: Vec<_> =
        others.into_iter().map(|it| left_behind_concern(it, state)).collect();
    if !cutover_sinks.is_empty() {
        let removal = if state.source_lost {
            format!("highwater pipeline delete {name} --force")
        } else {
            command + " --finish"
        };
        let sentence = format!("It has been cut over to {destination}");
        concerns.push(change_concern(
            Condition::Paused,
            sentence,
            format!("to remove it: {removal}"),
        ));
    }
    concerns
}

/// Returns the concern of a promotion that has stopped its sink, but has not removed it.
pub(super) fn promotion_concern(
    name: &str,
    Promotion { destination, sink, .. }: &Promotion,
    wiring: &PipelineOverview,
    step_concerns: &mut Vec<Concern>,
) -> Option<Concern> {
    let step = wiring.readers.iter().find(|it| it.kind == StepKind::Sink && it.name == *sink)?;
    let health = ConnectorHealth::from(step.state.as_str());
    if !matches!(health, ConnectorHealth::Stopped | ConnectorHealth::Failed) {
        return None;
    }

    remove_resume_advice(step_concerns, sink);
    let sentence = format!("The promotion of {destination} has not finished");
    let remedy = format!(
        "unless the command is running, repeat it: highwater pipeline promote {} --destination {}",
        shell_word(name),
        shell_word(destination)
    );
    Some(change_concern(Condition::Degraded, sentence, remedy))
}

/// Returns a concern for each sink that a cut-over has stopped when the other destinations moved.
pub(super) fn staying_concerns(
    state: &CutoverState,
    wiring: &PipelineOverview,
    step_concerns: &mut Vec<Concern>,
) -> Vec<Concern> {
    let mut concerns = Vec::new();
    for staying in &state.staying {
        let is_staying_sink =
            |step: &&Step| step.kind == StepKind::Sink && step.name == staying.name;
        if let Some(sink) = wiring.readers.iter().find(is_staying_sink) {
            remove_resume_advice(step_concerns, &sink.name);
            concerns.push(staying_sink_concern(sink, staying));
        }
    }
    concerns
}

/// Lowers the condition of each destination that stays with the old database to that of its concern. Its own state
/// does not show the problem, because it can be idle and without lag.
pub(super) fn degrade_staying_steps(pipeline: &mut PipelineOverview) {
    for concern in pipeline.concerns.iter().filter(|it| it.kind == ConcernKind::Change) {
        for reader in &mut pipeline.readers {
            if concern.part.as_ref() == Some(&reader.name) && concern.condition < reader.condition {
                reader.condition = concern.condition.clone();
            }
        }
    }
}

fn remove_resume_advice(step_concerns: &mut Vec<Concern>, part: &str) {
    step_concerns
        .retain(|it| it.condition != Condition::Paused || it.part.as_deref() != Some(part));
}

/// Returns the concern of a sink that did not move to the new database with the other destinations.
fn staying_sink_concern(sink: &Step, staying: &StayingDestination) -> Concern {
    let StayingDestination { name, cause, lacking, .. } = staying;
    let is_stopped = ConnectorHealth::from(sink.state.as_str()) == ConnectorHealth::Stopped;
    let sentence = if is_stopped {
        format!(
            "Destination {name} stays with the old database, and lacks the writes since the cut-over"
        )
    } else {
        format!("Destination {name} selects data that has stayed with the old database")
    };

    let mut remedy = advice!("remove it, and add it again");
    if !lacking.is_empty() {
        remedy += "; or let it select only what the new database has";
        if is_stopped {
            remedy += advice!(", and then run {}", Action::Resume.of(name));
        }
    }

    let mut found = change_concern(Condition::Degraded, sentence, remedy);
    found.part = Some(name.clone());
    found.what = Some(cause.clone());
    found
}

fn change_concern(condition: Condition, sentence: String, remedy: impl Into<Advice>) -> Concern {
    let mut found = concern(ConcernKind::Change, condition, sentence);
    Wording::Commands.advise(&mut found, &remedy.into());
    found
}

/// Returns the concern of a reader that still follows the database that the applications have left.
fn left_behind_concern(reader: &Step, state: &CutoverState) -> Concern {
    let database = if state.returned { "abandoned" } else { "old" };
    let sentence = format!(
        "Destination {} stays with the {database} database, and lacks the writes since the cut-over",
        reader.name
    );
    let remedy = "remove it here, and add it to a pipeline from the live database".to_owned();

    let mut found = change_concern(Condition::Degraded, sentence, remedy);
    found.part = Some(reader.name.clone());
    found
}
