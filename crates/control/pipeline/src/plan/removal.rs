//! Plans the removal of a pipeline or of one of its destinations. No I/O.

use highwater_api::lifecycle::{Effect, PlanStep};
use highwater_pipeline_traits::TopicVerdicts;
use highwater_pipeline_traits::text::safe;
use highwater_pipeline_traits::units::grouped;

use super::effects::step;
use crate::model::listed;
use crate::model::pipeline::{Kind, StoredDestination};
use crate::model::removal::{
    RemovalPlan, RemovalStep, SourceRelease, Undelivered, UndeliveredBySink,
};

/// Orders the removal of a whole pipeline. The readers go before their source, and the topics after
/// their writer. The record goes last, because a repeated attempt needs it.
pub(crate) fn plan_removal<'a>(
    name: &'a str,
    members: &'a [StoredDestination],
    source: &'a SourceRelease<'a>,
    topics: &TopicVerdicts,
) -> RemovalPlan<'a> {
    let mut steps: Vec<_> = members.iter().map(RemovalStep::RemovePart).collect();
    steps.push(RemovalStep::ReleaseSource(source));
    if !topics.deletable.is_empty() {
        steps.push(RemovalStep::DeleteTopics(topics.deletable.keys().cloned().collect()));
    }
    steps.push(RemovalStep::DeleteRecord);
    RemovalPlan { name, steps }
}

/// Returns the lines of the printed plan.
pub(crate) fn describe_removal(
    plan: &RemovalPlan<'_>,
    counts: &UndeliveredBySink,
) -> Vec<PlanStep> {
    let name = plan.name;
    let line = |names, sentence| step(Effect::Delete, name, names, sentence);

    let mut lines = Vec::new();
    for step in &plan.steps {
        match step {
            RemovalStep::RemovePart(member) => {
                lines.push(removal_with_losses(member, counts, None))
            }
            RemovalStep::ReleaseSource(source) => {
                let sentence = format!(
                    "Delete the source {name} and its position. \
                     Changes that it has not read reach no destination."
                );
                lines.push(line(Vec::new(), sentence));

                for object in source.objects().iter().filter(|object| !object.is_adopted) {
                    let label = &object.label;
                    let proof = if object.is_position { "" } else { ", if Highwater created it" };
                    lines.push(line(
                        vec![label.clone()],
                        format!("Drop {label} in the source{proof}."),
                    ));
                }
            }
            RemovalStep::DeleteTopics(topics) => {
                let sentence = format!("Delete the records of {} from the log.", listed(topics));
                lines.push(line(topics.clone(), sentence));
            }
            RemovalStep::DeleteRecord if lines.is_empty() => {
                lines.push(line(Vec::new(), format!("Delete the record of pipeline {name}.")));
            }
            RemovalStep::DeleteRecord => {}
        }
    }
    lines
}

/// Returns the line that removes a destination.
pub(crate) fn removal(StoredDestination { key, kind, stored }: &StoredDestination) -> PlanStep {
    let rest = match kind {
        Kind::Stream => "Its clients are disconnected",
        Kind::Webhook => "Its receiver gets nothing more",
        Kind::Copy | Kind::Sink => "Its data stays, and is no longer updated",
    };
    let sentence = format!("Remove destination {key}, named {}. {rest}.", stored.name);
    step(Effect::Delete, &stored.name, Vec::new(), sentence)
}

/// Returns that line with what the removal discards. `successor` is the key of a new destination in
/// the same place. Only the sentence differs, so consent holds while the count changes.
pub(crate) fn removal_with_losses(
    member: &StoredDestination,
    counts: &UndeliveredBySink,
    successor: Option<&str>,
) -> PlanStep {
    let mut line = removal(member);
    let mut sentences = vec![line.sentence];

    // A stream can have the name of a sink.
    if member.kind != Kind::Stream {
        sentences.extend(counts.get(&member.stored.name).and_then(|count| discarded(*count)));
    }
    sentences.extend(successor.map(|key| rename_advice(member, key)));

    line.sentence = sentences.join(" ");
    line
}

fn discarded(count: Undelivered) -> Option<String> {
    let (amount, records) = match count {
        Undelivered::Exactly(0) => return None,
        Undelivered::Exactly(records) => (grouped(&records.to_string()), records),
        Undelivered::AtLeast(records) => {
            (format!("at least {}", grouped(&records.to_string())), records)
        }
        Undelivered::Unknown => ("an unknown number of".to_owned(), 0),
    };
    let noun = if records == 1 { "record" } else { "records" };
    Some(format!("This discards {amount} {noun} that it has not confirmed."))
}

/// Explains what the destination `successor` repeats or misses, and how to rename `member` instead.
pub(crate) fn rename_advice(member: &StoredDestination, successor: &str) -> String {
    let difference = match member.kind {
        Kind::Stream => "is a new stream, on which the clients cannot resume",
        Kind::Webhook => {
            "has the same receiver but a new position, so it can repeat or miss changes"
        }
        Kind::Sink => "has the same settings but a new position, so it can repeat or miss changes",
        Kind::Copy => "has the same target, but is a new copy that reads every table again",
    };
    let kept = match member.kind {
        Kind::Stream => "the stream and its clients' positions",
        _ => "its position",
    };
    safe(format!(
        "Destination {successor} {difference}. To rename {} and keep {kept}, add \"name: {}\" to {successor}.",
        member.key, member.stored.name
    ))
}
