//! Computes a pipeline's one condition from its declared and its observed state (rule U12).
//! Every view shows the result of [`judge`], and none has a judgement of its own. No I/O.

use std::collections::BTreeSet;

use highwater_api::cutover::CutoverStage;
use highwater_api::lifecycle::Phase;
use highwater_api::overview::{
    Concern, ConcernKind, Condition, ConnectorHealth, Origin, PipelineOverview, Step, StepKind,
};
use highwater_connector::advice;
use highwater_connector::remedy::{Action, Advice};
use highwater_pipeline_traits::text::shell_word;

use super::concerns::{concern, worst};
use super::cutover::{cutover_concerns, promotion_concern, staying_concerns};
use super::declared::{DeclaredPipeline, RunningRecovery};
use crate::file_terms::Wording;

/// The number of rejected objects that a concern names.
const NAMED_OBJECTS: usize = 20;

/// The advice for a concern that has none of its own.
const GENERAL_REMEDY: &str =
    "look for the cause in the server's log; to check every part, run highwater doctor";

/// The observations from which a pipeline's condition is derived.
pub(super) struct PipelineEvidence<'a> {
    /// Its origin and its steps, which are its sources and its readers.
    pub(super) wiring: &'a PipelineOverview,
    /// The concerns of the sources, and then those of the readers.
    pub(super) step_concerns: Vec<Concern>,
    /// Whether Apache Kafka does not answer, so that the steps' reports may be old.
    pub(super) is_log_silent: bool,
}

/// A pipeline's condition, with its reasons.
pub(super) struct PipelineAssessment {
    pub(super) condition: Condition,
    pub(super) sentence: Option<String>,
    pub(super) needs_attention: bool,
    pub(super) concerns: Vec<Concern>,
}

/// Determines a pipeline's condition. `records` has the stored record of each of its sources, by name.
pub(super) fn judge(
    records: &[(&str, &DeclaredPipeline)],
    observed: PipelineEvidence<'_>,
) -> PipelineAssessment {
    let PipelineEvidence { wiring, mut step_concerns, is_log_silent } = observed;

    // A recovery stops and starts the connectors itself.
    if records.iter().all(|(_, declared)| declared.recovery.is_none()) {
        flag_partial_pause(wiring, &mut step_concerns);
    }

    let mut concerns = Vec::new();
    for (name, declared) in records {
        for state in declared.earlier_moves.iter().chain(&declared.cutover) {
            concerns.extend(staying_concerns(state, wiring, &mut step_concerns));
        }
        if let Some(state) = &declared.cutover {
            concerns.extend(cutover_concerns(name, state, wiring, &mut step_concerns));
        }
        for promotion in &declared.promotions {
            concerns.extend(promotion_concern(name, promotion, wiring, &mut step_concerns));
        }
        concerns.extend(file_concern(declared));
        concerns.extend(change_concern(name, declared, wiring, &step_concerns));
        if let Some(recovery) = &declared.recovery {
            let file = declared.terms(name);
            concerns.push(recovery_concern(recovery, Wording::of(file.as_slice(), name)));
        }
    }
    if records.is_empty() {
        concerns.extend(origin_concern(&wiring.origin));
    }
    if is_log_silent {
        let sentence = "The log does not answer".to_owned();
        concerns.push(concern(ConcernKind::State, Condition::Unknown, sentence));
    }
    concerns.extend(step_concerns);
    for (name, declared) in records {
        let file = declared.terms(name);
        let sinks = wiring.readers.iter().filter(|step| step.kind == StepKind::Sink);
        concerns.extend(sinks.filter_map(|sink| {
            schema_concern(declared, &sink.name, Wording::of(file.as_slice(), &sink.name))
        }));
    }

    // Warnings contain their own remedies, also for stale and incomplete tables.
    for found in concerns.iter_mut().filter(|it| it.needs_attention) {
        if !matches!(found.kind, ConcernKind::Warning | ConcernKind::Data) {
            found.remedy.get_or_insert_with(|| GENERAL_REMEDY.to_owned());
        }
    }

    // The earlier concern wins a tie, because it may be the cause of the later one.
    concerns.sort_by(|a, b| a.condition.cmp(&b.condition));
    PipelineAssessment {
        condition: worst(&concerns),
        sentence: summary(wiring, &concerns),
        needs_attention: concerns.iter().any(|it| it.needs_attention),
        concerns,
    }
}

/// Marks the paused or stopped connectors as needing attention if another connector runs, because they fall behind
/// until somebody resumes them. A pipeline needs none if all its sinks are paused, as `pipeline pause` leaves them.
fn flag_partial_pause(wiring: &PipelineOverview, step_concerns: &mut [Concern]) {
    let state = |step: &Step| ConnectorHealth::from(step.state.as_str());
    let is_running =
        |step: &Step| !matches!(state(step), ConnectorHealth::Paused | ConnectorHealth::Stopped);
    let sinks = || wiring.readers.iter().filter(|step| step.kind == StepKind::Sink);

    let is_source_running =
        wiring.sources.iter().any(|step| step.kind == StepKind::Source && is_running(step));
    let are_sinks_paused =
        sinks().next().is_some() && sinks().all(|step| state(step) == ConnectorHealth::Paused);
    if sinks().any(is_running) || is_source_running && !are_sinks_paused {
        for paused in step_concerns.iter_mut().filter(|it| it.condition == Condition::Paused) {
            paused.needs_attention = true;
            if let (Some(part), None) = (&paused.part, &paused.remedy) {
                // Only a command on one connector causes this state, so a file's user gets one too.
                let advice = Action::Resume.of(part);
                Wording::Commands.advise(paused, &advice);
            }
        }
    }
}

fn apply_command(declared: &DeclaredPipeline) -> Advice {
    advice!(
        "<command>highwater pipeline apply {}</command>",
        shell_word(declared.file.as_deref().unwrap_or("FILE"))
    )
}

/// Returns a concern if the pipeline's file is not applied, or a change of it waits for consent.
fn file_concern(declared: &DeclaredPipeline) -> Option<Concern> {
    let problem = declared.unapplied.as_ref();
    let degraded = |sentence| concern(ConcernKind::File, Condition::Degraded, sentence);

    let mut found = if declared.held.is_empty() {
        degraded(format!("Its file is not applied: {}", problem?.what))
    } else {
        let mut held = degraded("A change of its file waits for consent".to_owned());
        let steps: Vec<_> = declared.held.iter().map(|step| step.sentence.as_str()).collect();
        held.what = Some(steps.join("\n  "));
        held
    };
    found.code = problem.map(|it| it.code.clone());
    let remedy = problem.map_or_else(|| apply_command(declared), |it| it.advice());
    Wording::Commands.advise(&mut found, &remedy);
    Some(found)
}

/// Compares the last change with the parts that exist.
fn change_concern(
    name: &str,
    declared: &DeclaredPipeline,
    wiring: &PipelineOverview,
    step_concerns: &[Concern],
) -> Option<Concern> {
    let apply = apply_command(declared);
    let delete = advice!("<command>highwater pipeline delete {}</command>", shell_word(name));
    let advise = |kind, condition, sentence: &str, remedy: Advice| {
        let mut found = concern(kind, condition, sentence.to_owned());
        Wording::Commands.advise(&mut found, &remedy);
        Some(found)
    };

    match declared.phase {
        Phase::Deleting => {
            advise(ConcernKind::Change, Condition::Broken, "Its deletion has not finished", delete)
        }
        Phase::Creating | Phase::Changing => {
            let remedy = advice!("if no change is running, apply the file again: {apply}");
            advise(
                ConcernKind::Change,
                Condition::Degraded,
                &unfinished_change_sentence(step_concerns),
                remedy,
            )
        }
        // The cut-over removes parts itself.
        _ if declared.cutover.as_ref().is_some_and(|it| it.stage == CutoverStage::Moving) => None,
        // A file that was never applied has no part yet.
        Phase::Adopted if wiring.name.is_none() => None,
        _ if wiring.sources.is_empty() => {
            let sentence = "Its source does not exist";
            let remedy = advice!("to remove the rest of the pipeline: {delete}");
            advise(ConcernKind::Missing, Condition::Broken, sentence, remedy)
        }
        Phase::Adopted | Phase::Applied if declared.missing.is_empty() => None,
        Phase::Adopted | Phase::Applied => {
            let names = declared.missing.join(", ");
            let sentence = format!("A destination of its file does not exist: {names}");
            let remedy = advice!("remove it from the file unless it is needed, then run {apply}");
            advise(ConcernKind::Missing, Condition::Degraded, &sentence, remedy)
        }
        _ => {
            let remedy = "upgrade this server".into();
            advise(
                ConcernKind::Change,
                Condition::Unknown,
                "A later release has changed it",
                remedy,
            )
        }
    }
}

/// Describes a change that has not finished, and names the step that it waits for.
fn unfinished_change_sentence(step_concerns: &[Concern]) -> String {
    let is_waiting =
        |it: &&Concern| it.kind == ConcernKind::State && it.condition == Condition::Degraded;

    match step_concerns.iter().find(is_waiting) {
        Some(Concern { part: Some(part), what: Some(what), .. }) => {
            format!("A change has not finished, and waits for {part}: {what}")
        }
        _ => "A change has not finished".to_owned(),
    }
}

fn recovery_concern(
    RunningRecovery { code, failure }: &RunningRecovery,
    wording: Wording<'_>,
) -> Concern {
    let sentence = format!("It is recovering from {code}");
    let mut found = concern(ConcernKind::Recovery, Condition::Degraded, sentence);
    found.needs_attention = failure.is_some();

    if let Some(failure) = failure {
        found.sentence += &format!(": a step is retried, because {}", failure.what);
        if !failure.remedy.is_empty() {
            wording.advise(&mut found, &failure.remedy);
        }
    }
    found
}

/// Returns a concern for a pipeline that has no source connector.
fn origin_concern(origin: &Origin) -> Option<Concern> {
    let (condition, sentence) = match origin {
        Origin::Source => return None,
        Origin::Gone => (Condition::Broken, "The source is gone, so nothing new arrives"),
        Origin::Missing => (Condition::Degraded, "There is no topic to read yet"),
        Origin::External => (Condition::Unknown, "No source connector writes these records"),
        _ => (Condition::Unknown, "The state of the source is not known"),
    };

    let mut found = concern(ConcernKind::Missing, condition, sentence.to_owned());
    // Another Kafka client may write the topics, and nobody can make its state known.
    found.needs_attention = *origin != Origin::External;
    Some(found)
}

/// Returns a concern about the schema of a sink's target. A rejected object does not degrade the pipeline, because it
/// can follow from the operator's own choice, as does a view of a table that is not selected.
fn schema_concern(
    declared: &DeclaredPipeline,
    sink: &str,
    wording: Wording<'_>,
) -> Option<Concern> {
    let outcome = declared.schemas.get(sink);

    let (condition, sentence, before_restart) =
        if let Some(why) = outcome.and_then(|it| it.failure.as_ref()) {
            let sentence = format!("The schema of {sink} is not finished: {why}");
            (Condition::Degraded, sentence, Some("fix the cause, then "))
        } else if declared.finishing.contains(sink) {
            let sentence =
                format!("The schema of {sink} will be finished when its target has caught up");
            (Condition::Running, sentence, None)
        } else {
            let rejected = &outcome?.rejected;
            let named = rejected.chunks(NAMED_OBJECTS).next()?;
            let mut sentence = format!("The target of {sink} rejected {}", named.join(", "));
            if rejected.len() > named.len() {
                sentence += &format!(" and {} more", rejected.len() - named.len());
            }
            (Condition::Running, sentence, Some("the server's log has the causes; to try again, "))
        };

    let mut found = concern(ConcernKind::Schema, condition, sentence);
    found.part = Some(sink.to_owned());
    if let Some(text) = before_restart {
        wording.advise(&mut found, &advice!("{text}run {}", Action::Restart.of(sink)));
    }
    Some(found)
}

/// Returns the first concern's sentence, with its effect and the number of other troubled steps.
fn summary(wiring: &PipelineOverview, concerns: &[Concern]) -> Option<String> {
    let first = concerns.first()?;
    let mut sentence = first.sentence.clone();
    let Some(part) = &first.part else { return Some(sentence) };

    let is_cause = first.kind == ConcernKind::State
        && wiring.sources.iter().any(|source| source.name == *part);
    if is_cause && wiring.interrupted && !wiring.readers.is_empty() {
        sentence += ", so nothing new arrives";
    }

    let troubled = concerns.iter().filter(|it| it.condition < Condition::Running);
    let others: BTreeSet<_> = troubled.flat_map(|it| &it.part).filter(|it| *it != part).collect();
    match others.len() {
        0 => {}
        1 => sentence += "; 1 more step is not running well",
        more => sentence += &format!("; {more} more steps are not running well"),
    }
    Some(sentence)
}
