//! Limits a file's `overwrite: true` to the first copy of each table (rule R15).
//!
//! A server applies a pipeline file again at each start, so a line that stays in the file could overwrite a
//! target a second time. The target therefore stores that the consent is used, which outlasts a lost data
//! folder. The pipeline's [`Record`] has two sets of connector names that matter here:
//!
//! - `starting`: those that the present change, or an interrupted one, has yet to start.
//! - `overwrites`: the sinks whose targets have stored the use. It saves a connection at each later apply.

use highwater_pipeline_traits::error::CommandError;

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
    // An edit or `--recover` is one act of a person, which no restart repeats.
    if !is_from_file(spec, changes) {
        return Ok(());
    }

    for destination in changes.destinations.iter().filter(|it| it.wanted.spec.overwrite) {
        let sink = &destination.wanted.part.name;
        let is_starting = record.starting.contains(sink);
        // An entry outlasts its sink. A starting sink may reuse the name with another target, so the entry
        // proves nothing for it.
        if !is_starting && record.overwrites.contains(sink) {
            continue;
        }

        match remember_in_target(context, destination).await {
            Ok(()) => drop(record.overwrites.insert(sink.clone())),
            // No sink may begin to overwrite before its target has stored the use.
            Err(error) if is_starting => return Err(error),
            // This sink was started without an entry, as by a release that kept none. Its pipeline must
            // run even while the target is unreachable, and the next apply tries again.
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
