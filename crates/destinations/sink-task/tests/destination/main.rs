//! Tests of the task, without servers and on a paused clock.

#![expect(clippy::unwrap_used, reason = "a test fails by panicking")]

mod histories;
mod memory;
mod model;
mod task;

use std::time::Duration;

use highwater_sink_conformance::{self as conformance, Scenario};
use highwater_sink_task::CommitPolicy;

use crate::memory::Memory;

async fn crash_in_every_scenario(policy: CommitPolicy) {
    for scenario in Scenario::ALL {
        conformance::crash_at_every_call(&mut Memory::new(policy), *scenario).await;
    }
}

#[tokio::test(start_paused = true)]
async fn commits_of_each_batch_survive_a_crash_at_every_call() {
    for records in [1, 1_000] {
        crash_in_every_scenario(CommitPolicy::EachBatch { records }).await;
    }
}

#[tokio::test(start_paused = true)]
async fn commits_at_intervals_survive_a_crash_at_every_call() {
    for seconds in [0, 1] {
        crash_in_every_scenario(CommitPolicy::Interval(Duration::from_secs(seconds))).await;
    }
}
