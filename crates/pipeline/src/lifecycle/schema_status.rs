//! Describes the unfinished schemas of a pipeline's copies. No I/O.

use highwater_api::overview::Condition;
use highwater_control::text::{safe, shell_word};

use crate::model::pipeline::Pipeline;

/// Replaces a pipeline's condition and sentence, unless they report something more urgent.
pub(super) fn combine(
    pipeline: &Pipeline,
    condition: Condition,
    sentence: Option<String>,
) -> (Condition, Option<String>) {
    match worst_state(pipeline) {
        Some((own, text)) if condition == Condition::Running => (own, Some(text)),
        _ => (condition, sentence),
    }
}

/// Returns the worst state of the copies' schemas, or `None` if all are complete.
///
/// A rejected object does not degrade the pipeline, because it can follow from the operator's own
/// choice, as does a view of a table that is not selected.
fn worst_state(pipeline: &Pipeline) -> Option<(Condition, String)> {
    let record = &pipeline.record;
    let state = |sink: &String| {
        let progress = record.schemas.get(sink).cloned().unwrap_or_default();
        let name = shell_word(sink);

        if progress.failure.is_some() {
            Some((Condition::Degraded, safe(progress.sentence(&name)?)))
        } else if record.finishing.contains(sink) {
            let sentence =
                format!("The schema of {name} will be finished when its target has caught up");
            Some((Condition::Running, sentence))
        } else {
            Some((Condition::Running, safe(progress.sentence(&name)?)))
        }
    };
    pipeline.connectors().filter_map(|connector| state(&connector.name)).min()
}
