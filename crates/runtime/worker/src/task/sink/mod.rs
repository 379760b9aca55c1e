//! Runs a sink task.
//!
//! `poll_loop` consumes records, and `delivery` passes them to the sink. `offset_tracker` decides
//! which offsets can be committed. `progress` measures the lag. `starts` and `start_search` let a
//! new sink start from snapshots, and hide baselines from the others. `shortfall` remembers the
//! changes that were not delivered. `backlog` hides what the source has begun to hide.
//!
//! Dependency rule: this module must not import `source` or `runner`.

mod backlog;
mod batch;
mod begin_now;
mod context;
mod delivery;
pub(crate) mod group_expiry;
pub(crate) mod lag_probe;
mod offset_tracker;
mod partial_rows;
mod poll_loop;
mod progress;
mod reporter;
mod shortfall;
mod source_moves;
mod start_search;
mod starts;
pub(crate) mod startup;
mod unconfirmed;

pub(crate) use delivery::{log_record, sink_record};
pub(crate) use source_moves::has_handed_over;
