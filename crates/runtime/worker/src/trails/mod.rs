//! Follows each trail together with the sinks that read it.
//!
//! `retention` tells the embedded log what those sinks have confirmed. `freshness` measures how
//! current they are, also on per-table topics, which `feed` lists. `metrics` exports the result.

mod feed;
pub(crate) mod freshness;
pub(crate) mod metrics;
pub(crate) mod retention;

use highwater_connector::Routing;

use crate::plan::Plan;

fn trail_of(plan: &Plan) -> Option<&str> {
    match &plan.topics.as_ref()?.routing {
        Routing::Trail(trail) => Some(trail),
        _ => None,
    }
}
