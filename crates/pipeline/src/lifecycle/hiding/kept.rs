//! Gives a file its stored exclusions of dropped columns and tables back, where only the name keeps older values
//! hidden. The plan then has nothing to reveal.

use highwater_control::selection::internal::versions;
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

/// Adds the exclusions to `spec`. A removal whose drop is not proved is left to the plan, which asks for consent.
pub(crate) async fn keep_dropped_exclusions(
    context: Context<'_>,
    spec: &mut PipelineSpec,
    observed: &ObservedPipelines,
) {
    let Some(ended) = Box::pin(find_ended(context, spec, observed)).await else { return };
    let Some(spelling) = Wanted::of(context, spec, true).ok().and_then(|it| it.spelling) else {
        return;
    };

    let mut kept = spec.clone();
    for exclusion in ended {
        exclusion.restore(&spelling, &mut kept);
    }
    // A file that writes the list as a setting cannot have entries too.
    if Wanted::of(context, &kept, true).is_ok() {
        *spec = kept;
    }
}

/// Returns `None` if nothing can be proved. The plan reports any failure.
async fn find_ended(
    context: Context<'_>,
    spec: &PipelineSpec,
    observed: &ObservedPipelines,
) -> Option<Vec<RemovedExclusion>> {
    let name = spec.name();
    let pipeline = observed.pipelines.get(name).filter(|it| it.source.is_some())?;
    let wanted = Wanted::of(context, spec, true).ok()?;
    let changes = Changes::between(context, &wanted, pipeline, observed).ok()?;
    let mut removed = RemovedExclusion::all(wanted.spelling.as_ref()?, &changes);
    if removed.is_empty() {
        return None;
    }

    // The stored login may be outdated, and a failed one can lock the account (rule R8).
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
