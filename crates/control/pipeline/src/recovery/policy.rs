//! Decides whether a recovery may begin without a person (rule R13).

use std::time::{Duration, UNIX_EPOCH};

use highwater_connector::{LostPosition, RECOVERY_POLICY};
use highwater_pipeline_traits::kind::{Settings, setting};
use serde_json::json;

use super::incident::{Incident, LostSource};
use crate::model::pipeline::Pipeline;
use crate::source::plan::writes_trail;

/// The time within which automatic recoveries count towards the limit.
const WINDOW: Duration = Duration::from_hours(24);

/// The pauses before the second and the third recovery. There is no fourth, because a cause that
/// returns so often would keep the source busy with snapshots (rule R8).
const MIN_GAPS: [Duration; 2] = [Duration::from_mins(5), Duration::from_hours(1)];

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Policy {
    Manual,
    /// Only the copies that retention has overtaken. The source of a trail has it unless it sets a policy.
    OvertakenCopies,
    /// Only if no copy can have a row that the source has lost.
    Safe,
    Always,
}

impl Policy {
    pub(super) fn of(source: &Settings) -> Self {
        match setting(source, RECOVERY_POLICY).trim().to_ascii_lowercase().as_str() {
            "safe" => Self::Safe,
            "always" => Self::Always,
            "" if json!(source).as_object().is_some_and(writes_trail) => Self::OvertakenCopies,
            _ => Self::Manual,
        }
    }

    /// Returns true if the source itself may recover. It then proves its history, and reports its gaps.
    pub(super) const fn covers_source(self) -> bool {
        matches!(self, Self::Safe | Self::Always)
    }

    pub(super) fn permits(self, incident: &Incident) -> bool {
        let source = match &incident.source {
            Some(source) => self.permits_source(source),
            None => !incident.is_source_failing,
        };
        let sinks = match self {
            Self::Manual => false,
            Self::OvertakenCopies | Self::Safe => {
                !incident.has_doubts && incident.sinks.iter().all(|sink| sink.is_expired)
            }
            Self::Always => true,
        };
        source && sinks
    }

    fn permits_source(self, source: &LostSource) -> bool {
        // A mistyped address also leads to another server.
        self.covers_source()
            && !source.is_retried
            && source.cause != LostPosition::OtherServer
            && (self == Self::Always || source.is_history_intact)
    }
}

pub(super) fn policy_of(pipeline: &Pipeline) -> Policy {
    pipeline.source.as_ref().map_or(Policy::Manual, |source| Policy::of(&source.config))
}

/// Returns the seconds since the Unix epoch.
pub(super) fn now() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_secs()
}

fn age(at: u64, now: u64) -> Duration {
    Duration::from_secs(now.saturating_sub(at))
}

/// Adds an automatic recovery to the `earlier` ones, and forgets those that no longer count.
pub(super) fn count(earlier: &mut Vec<u64>, now: u64) {
    earlier.retain(|at| age(*at, now) < WINDOW);
    earlier.push(now);
}

/// Returns true unless the `earlier` automatic recoveries have reached the limit of a day.
pub(super) fn is_within_limit(earlier: &[u64], now: u64) -> bool {
    earlier.iter().filter(|at| age(**at, now) < WINDOW).count() <= MIN_GAPS.len()
}

/// Returns true if a pipeline may recover again after its `earlier` automatic recoveries.
pub(super) fn is_due(earlier: &[u64], now: u64) -> bool {
    let recent = earlier.iter().map(|at| age(*at, now)).filter(|age| *age < WINDOW);
    match recent.clone().min() {
        Some(newest) => MIN_GAPS.get(recent.count() - 1).is_some_and(|pause| newest >= *pause),
        None => true,
    }
}
