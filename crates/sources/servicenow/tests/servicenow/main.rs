//! Tests of the source and the sink against a simulated ServiceNow instance. They use a paused
//! clock, so waits take no real time.

// suite: system

#![allow(clippy::unwrap_used, clippy::expect_used, clippy::panic, reason = "tests")]

mod access;
mod class_changes;
mod deletes;
mod migration;
mod offsets;
mod omissions;
mod polling;
mod records;
mod refusals;
mod sink_cases;
mod sink_invariants;
mod sink_mapping;
mod sink_responses;
mod sink_rig;
mod snapshots;
mod source_invariants;
mod source_rig;
mod source_schedule;
mod world;
