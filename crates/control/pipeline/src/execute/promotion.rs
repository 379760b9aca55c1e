//! The server's side of a promotion, which hands a copy over to applications.
//!
//! `highwater pipeline promote` reports the promotion first as begun and then as complete, and may
//! repeat either report. The pipeline's record stores each. A complete one deletes the copy's sink.

use highwater_api::cutover::Promotion;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::text::{safe, shell_word};

use super::cutover_state::QUEUE_TIMEOUT;
use super::removal::{remove_member, require_unmanaged};
use super::reservation::reserve_within;
use crate::model::pipeline::{Kind, ObservedPipelines};
use crate::model::{Context, refused};

/// Stores the progress that a command reports, and returns it with the name of the sink.
pub async fn store_promotion(
    context: Context<'_>,
    name: &str,
    mut promotion: Promotion,
) -> Result<Promotion, CommandError> {
    let _reservation = reserve_within(name, QUEUE_TIMEOUT).await?;
    let observed = ObservedPipelines::read(context).await?;
    let pipeline = observed.named(name)?;
    let mut record = pipeline.record.clone();
    record.require_known(name)?;
    record.require_settled_source(name)?;

    let mut copies = pipeline.members.iter().filter(|it| it.kind == Kind::Copy);
    let Some(copy) = copies.find(|it| it.key == promotion.destination) else {
        // The sink is already deleted if this request repeats one whose answer was lost.
        let mut earlier = record.promotions.into_iter();
        return earlier
            .find(|it| it.is_complete && it.destination == promotion.destination)
            .ok_or_else(|| {
                let what = format!("pipeline {name} has no copy named {}", promotion.destination);
                refused(safe(what), format!("highwater pipeline show {}", shell_word(name)))
            });
    };

    let sink = &copy.stored.name;
    // A connector file that declares the sink would create it again.
    require_unmanaged(context, std::iter::once(sink)).await?;
    promotion.sink.clone_from(sink);
    record.promotions.retain(|it| it.sink != *sink);
    record.promotions.push(promotion.clone());

    // Store the record before deleting the sink, or a pipeline file could create the sink again.
    if promotion.is_complete {
        record.forget_sink(sink);
    }
    record.store(context.platform, name).await?;

    if promotion.is_complete {
        Box::pin(remove_member(context, copy)).await?;
    }
    Ok(promotion)
}
