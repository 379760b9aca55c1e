//! Plans the removal of a pipeline or of one of its destinations. No I/O.

use highwater_api::lifecycle::{Effect, PlanStep};

use super::effects::step;
use crate::model::pipeline::{Kind, Member};

/// Returns the step that removes a destination.
pub(crate) fn removal(Member { key, kind, stored }: &Member) -> PlanStep {
    let rest = match kind {
        Kind::Stream => "Its clients are disconnected",
        Kind::Webhook => "Its receiver gets nothing more",
        Kind::Copy | Kind::Sink => "Its data stays, and is no longer updated",
    };
    let noun = if *kind == Kind::Stream { "stream" } else { "connector" };
    let sentence = format!("Remove destination {key}, the {noun} {}. {rest}.", stored.name);
    step(Effect::Delete, &stored.name, Vec::new(), sentence)
}
