//! Limits a file's `overwrite: true` to the first copy of each table (rule R15).

use highwater_control::error::CommandError;

use crate::file::PipelineSpec;
use crate::model::Context;
use crate::model::record::Record;
use crate::plan::changes::{Changes, DestinationChange};
use crate::plan::copies::overwrite::is_from_file;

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
