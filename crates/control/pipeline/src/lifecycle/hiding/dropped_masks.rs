//! Keeps the stored mask of a dropped column in force after a file has removed it.
//!
//! Older records still have the column. The mask is added to the parsed file, so those records stay masked, and
//! the plan needs no consent to reveal them.
//!
//! A description is one version of a table's columns, as the source has recorded it. A barrier waits until the
//! source has read everything that was committed before it, so the descriptions then show every drop.

use std::time::Duration;

use highwater_cdc::rules::shape::MaskSpec;
use highwater_pipeline_traits::selection::versions;
use tokio::time::timeout;

use crate::file::PipelineSpec;
use crate::model::Context;
use crate::model::pipeline::{Kind, ObservedPipelines};
use crate::plan::shape::dropped_masks::{is_dropped, removed_masks};
use crate::plan::shape::settings::stored_shape;
use crate::waiting::catch_up::barrier;

/// The longest wait for the source to describe a recent drop.
const DROP_TIMEOUT: Duration = Duration::from_secs(15);

/// A stored mask that the file no longer has.
struct RemovedMask {
    /// The position of its destination in the file.
    destination: usize,
    table: String,
    column: String,
    mask: MaskSpec,
}

/// Adds the masks to `spec`. A removal whose drop is not proved is left to the plan, which asks for consent.
pub(crate) async fn keep_dropped_masks(
    context: Context<'_>,
    spec: &mut PipelineSpec,
    observed: &ObservedPipelines,
) {
    let name = spec.name().to_owned();
    let Some(pipeline) = observed.pipelines.get(&name) else { return };

    let mut removed: Vec<RemovedMask> = Vec::new();
    for (at, destination) in spec.destinations.iter().enumerate() {
        let member = pipeline.member(&spec.part_name(destination), destination.stream.is_some());
        // Skip a new destination, and a sink that is neither a copy nor a webhook.
        let Some(member) = member.filter(|it| it.kind != Kind::Sink) else { continue };

        let stored = stored_shape(&member.stored.config);
        let part = &destination.part;
        for (table, column) in removed_masks(&stored, &part.shape.spec, part.mask_key.is_some()) {
            let mask = stored.0.get(table).and_then(|rules| rules.mask.get(column));
            removed.extend(mask.map(|mask| RemovedMask {
                destination: at,
                table: table.clone(),
                column: column.clone(),
                mask: mask.clone(),
            }));
        }
    }
    if removed.is_empty() {
        return;
    }

    // A file whose drops are already described does not wait for the source.
    let mut described = versions(context.api, &name).await.unwrap_or_default();
    if !removed.iter().all(|it| is_dropped(&described, &it.table, &it.column)) {
        drop(timeout(DROP_TIMEOUT, Box::pin(barrier(context.api, &name))).await);
        described = versions(context.api, &name).await.unwrap_or_default();
    }

    for RemovedMask { destination, table, column, mask } in removed {
        if is_dropped(&described, &table, &column) {
            let part = &mut spec.destinations[destination].part;
            part.shape.keep_mask(table, column, mask, part.line);
        }
    }
}
