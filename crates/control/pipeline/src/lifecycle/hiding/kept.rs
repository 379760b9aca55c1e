//! Keeps the stored exclusion of a dropped column or table in force after a file has removed it.
//!
//! Older values can be read again, and only the excluded name hides them. The exclusion is added to the parsed
//! file, so the plan needs no consent to reveal them.
//!
//! A description is one version of a table's columns, as the source has recorded it. A barrier waits until the
//! source has read everything that was committed before it, so the descriptions then show every drop.

use highwater_pipeline_traits::selection::versions;
use tokio::time::timeout;

use super::captured_columns;
use super::dropped::{CATCH_UP_TIMEOUT, has_new_login};
use crate::file::PipelineSpec;
use crate::model::Context;
use crate::model::pipeline::ObservedPipelines;
use crate::plan::changes::Changes;
use crate::plan::exclusions::kept::RemovedExclusion;
use crate::plan::wanted::Wanted;
use crate::waiting::catch_up::barrier;

/// Only a pipeline with a stored source has exclusions to keep.
const SOURCE_EXISTS: bool = true;

/// Adds the exclusions to `spec`. A removal whose drop is not proved is left to the plan, which asks for consent.
pub(crate) async fn keep_dropped_exclusions(
    context: Context<'_>,
    spec: &mut PipelineSpec,
    observed: &ObservedPipelines,
) {
    let Some(dropped) = Box::pin(find_dropped(context, spec, observed)).await else { return };
    // The spelling turns stored patterns back into a file's entries. It needs the source's URL.
    let Some(spelling) = Wanted::of(context, spec, SOURCE_EXISTS).ok().and_then(|it| it.spelling)
    else {
        return;
    };

    let mut kept = spec.clone();
    for exclusion in dropped {
        exclusion.restore(&spelling, &mut kept);
    }
    // A file that writes the list under `settings` becomes invalid with added entries, and stays as it is.
    if Wanted::of(context, &kept, SOURCE_EXISTS).is_ok() {
        *spec = kept;
    }
}

/// Returns the removed exclusions that hide only dropped names, or `None` if there is no proof of any.
/// Failures are ignored here, because the plan reports them.
async fn find_dropped(
    context: Context<'_>,
    spec: &PipelineSpec,
    observed: &ObservedPipelines,
) -> Option<Vec<RemovedExclusion>> {
    let name = spec.name();
    let pipeline = observed.pipelines.get(name).filter(|it| it.source.is_some())?;
    let wanted = Wanted::of(context, spec, SOURCE_EXISTS).ok()?;
    let changes = Changes::between(context, &wanted, pipeline, observed).ok()?;
    let mut removed = RemovedExclusion::all(wanted.spelling.as_ref()?, &changes);
    if removed.is_empty() {
        return None;
    }

    // The stored login may be outdated, and a failed one can lock the account (rule R8).
    // The descriptions alone are enough then, because a kept exclusion reveals nothing.
    if !has_new_login(&changes)
        && let Some(existing) = Box::pin(captured_columns(context, spec, pipeline)).await
    {
        removed.retain(|it| !it.matches_any(&existing));
    }
    if removed.is_empty() {
        return None;
    }

    // A file whose drops are already described does not wait for the source.
    let mut described = versions(context.api, name).await.ok()?;
    if !removed.iter().all(|it| it.has_ended(&described)) {
        drop(timeout(CATCH_UP_TIMEOUT, Box::pin(barrier(context.api, name))).await);
        described = versions(context.api, name).await.ok()?;
    }
    removed.retain(|it| it.has_ended(&described));
    (!removed.is_empty()).then_some(removed)
}
