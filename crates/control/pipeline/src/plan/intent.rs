//! Translates a file's checked changes into the planner's input. No I/O.

use highwater_api::lifecycle::{Phase, PlanStep};
use highwater_pipeline_traits::kind::Settings;
use serde_json::{Value, json};

use super::changes::{Change, Changes};
use super::effects::Effects;
use crate::model::intent::{DestinationIntent, PartDifference, PartIntent, PipelineIntent};
use crate::model::pipeline::{Kind, Pipeline, definition};
use crate::model::policy::EntryPolicy;
use crate::model::selection::{Lists, missing_from};

/// Returns the intent of a file. It includes the remaining work of an interrupted change.
pub(crate) fn of_file(
    pipeline: &Pipeline,
    changes: &Changes<'_>,
    effects: Effects,
) -> PipelineIntent {
    let record = &pipeline.record;
    let Effects { steps: mut lines, mut reads, hidden, .. } = effects;
    reads.extend(record.reads.iter().cloned());

    let mut part = |name: &str, change: &Change, kind: Option<Kind>| {
        let value = |settings: &Settings| -> Value {
            if kind == Some(Kind::Stream) { definition(settings) } else { json!(settings) }
        };
        let mut part =
            PartIntent::new(name, change.before.as_ref().map(value), value(&change.after));
        part.is_unfinished = record.starting.contains(name);
        // A stream can have the name of a connector, so an unchanged part leaves the lines to it.
        if part.difference != PartDifference::Same {
            part.consequences = take_lines(&mut lines, name);
        }
        part
    };

    let mut source = part(&pipeline.name, &changes.source, None);
    let mut destinations = Vec::new();
    for destination in &changes.destinations {
        let kind = destination.wanted.kind;
        let name = &destination.wanted.part.name;
        let mut intent = DestinationIntent::new(kind, part(name, &destination.change, Some(kind)));
        if kind == Kind::Copy {
            intent.has_new_schema = destination.members.contains(&"schema");
            intent.hidden_columns = hidden_columns(&destination.change, &hidden);
        }
        if kind != Kind::Stream {
            intent.rebuilds = record.rebuilds.get(name).cloned().unwrap_or_default();
        }
        destinations.push(intent);
    }

    let removed = changes.removed.iter();
    let removed =
        removed.map(|it| ((*it).clone(), take_lines(&mut lines, &it.stored.name))).collect();

    // The check of an unchanged copy can find consequences too.
    for copy in destinations.iter_mut().filter(|it| it.kind == Kind::Copy) {
        copy.part.consequences.extend(take_lines(&mut lines, &copy.part.name));
    }
    // A change of the source can reveal more to a stream or webhook that stays as it is.
    if source.difference != PartDifference::Same {
        source.consequences.append(&mut lines);
    }
    debug_assert!(lines.is_empty(), "no step causes {lines:?}");

    let is_unfinished = matches!(record.phase, Phase::Creating | Phase::Changing);
    PipelineIntent {
        policy: EntryPolicy::FILE,
        source,
        publication: None,
        destinations,
        removed,
        reads,
        is_interrupted: is_unfinished && pipeline.source.is_some(),
    }
}

fn take_lines(lines: &mut Vec<PlanStep>, part: &str) -> Vec<PlanStep> {
    lines.extract_if(.., |line| line.part == part).collect()
}

/// Returns the patterns of the columns that an existing copy no longer gets.
fn hidden_columns(copy: &Change, hidden_by_source: &[String]) -> Vec<String> {
    let Some(before) = &copy.before else { return Vec::new() };
    let hidden_by_copy =
        missing_from(&Lists::of(before, None).columns, &Lists::of(&copy.after, None).columns);
    [hidden_by_source, &hidden_by_copy].concat()
}
