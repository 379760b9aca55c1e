//! Limits a file's `overwrite: true` to the first copy of each table (rule R15).

use highwater_control::error::CommandError;
use highwater_control::kind::setting;

use crate::file::PipelineSpec;
use crate::model::Context;
use crate::model::pipeline::Pipeline;
use crate::model::record::Record;
use crate::plan::changes::{Changes, DestinationChange};

/// The source's setting while `--recover` sets a pipeline up again.
const RECOVERY_GAP: &str = "recovery.gap.enabled";

/// Returns true if a restart can repeat the request. An edit and a takeover come from a person.
pub(crate) fn is_from_file(spec: &PipelineSpec, changes: &Changes<'_>) -> bool {
    !spec.is_edit && !setting(&changes.source.after, RECOVERY_GAP).eq_ignore_ascii_case("true")
}

/// Returns true if a file has created this sink, and the pipeline's connectors were deleted since, as
/// `highwater cutover --finish` does. Release 0.4.0 leaves no other trace of that in the data folder.
pub(crate) fn was_applied(pipeline: &Pipeline, sink: &str) -> bool {
    pipeline.source.is_none() && pipeline.record.known_keys.contains_key(sink)
}

/// Makes each target remember that the file's `overwrite: true` is used. The sinks must exist.
pub(crate) async fn remember(
    context: Context<'_>,
    spec: &PipelineSpec,
    changes: &Changes<'_>,
    record: &mut Record,
) -> Result<(), CommandError> {
    if !is_from_file(spec, changes) {
        return Ok(());
    }

    for destination in changes.destinations.iter().filter(|it| it.wanted.spec.overwrite) {
        let sink = &destination.wanted.part.name;
        let is_starting = record.starting.contains(sink);
        if !is_starting && record.overwrites.contains(sink) {
            continue;
        }

        match remember_in_target(context, destination).await {
            Ok(()) => drop(record.overwrites.insert(sink.clone())),
            Err(error) if is_starting => return Err(error),
            // A pipeline of an earlier release must start while its target is unreachable.
            Err(error) => context.api.operator().warn(&format!(
                "the target of {sink} does not know yet that overwrite: true is used: {}",
                error.what
            )),
        }
    }
    Ok(())
}

async fn remember_in_target(
    context: Context<'_>,
    DestinationChange { wanted, change, .. }: &DestinationChange<'_>,
) -> Result<(), CommandError> {
    let resolved = crate::observe::checks::resolve(context, &change.after)?;
    context.kinds.target(&wanted.url)?.remember_overwrite(&wanted.part.name, &resolved).await
}
