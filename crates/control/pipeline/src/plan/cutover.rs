//! Decides the remaining steps of a cut-over from the marker in its target. No I/O.

use highwater_pipeline_traits::kind::{Marker, Phase};

/// One action of a cut-over. Each can be repeated after a crash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum SwitchStep {
    /// Waits for the target, and prepares and compares it while the sink runs.
    Verify,
    /// Stops a sink that was resumed after a cut-over, and applies late changes on request.
    Recheck,
    /// Checks the way back and the other destinations, while a refusal still leaves the sink running.
    PlanSequel,
    /// Stops the sink for good, unless the source has changed.
    StopSink,
    RequireUnchangedSource,
    /// Creates the definitions that would have acted on the sink's writes.
    CompleteTarget,
    /// Records that the target is the live database.
    Release,
}

/// One action that replaces the pipeline of a complete target.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum HandoverStep {
    /// Removes the pipeline, or points its source at the new database.
    LeaveSource,
    StartWayBack,
    /// Compares the databases, because applications may have written before the way back began.
    VerifyWayBack,
    RecordResult,
}

/// One action of a return to the old database without the new one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum FallbackStep {
    StopSource,
    ApplyTrail,
    Fence,
    SkipSequences,
    RestoreSuspended,
    ReturnDestinations,
    Release,
}

impl FallbackStep {
    /// Returns the step's line in the plan to which the operator consents.
    pub(crate) const fn sentence(self) -> &'static str {
        match self {
            Self::StopSource => "Stop reading the lost database. Its later changes are given up.",
            Self::ApplyTrail => "Apply the complete transactions that the trail holds.",
            Self::Fence => "Stop the sink for good, even if the lost server returns.",
            Self::SkipSequences => "Advance the sequences, with a gap for values that were lost.",
            Self::RestoreSuspended => "Restore the triggers that the move has dropped.",
            Self::ReturnDestinations => {
                "Point any destinations that moved along at the old database."
            }
            Self::Release => "Make the old database the live one.",
        }
    }
}

/// The reason why a cut-over has no steps.
#[derive(Debug)]
pub(crate) enum SwitchRefusal {
    /// Only `--finish` may continue.
    RemovalBegun,
    /// There is no cut-over after which changes could be applied.
    NotCutOver,
}

/// Returns the steps that make the target the live database, after the progress in `marker`.
pub(crate) fn plan_switch(
    marker: Option<&Marker>,
    is_sink_stopped: bool,
    applies_changes: bool,
) -> Result<Vec<SwitchStep>, SwitchRefusal> {
    use SwitchStep as Step;

    let live = marker.filter(|marker| marker.is_final());
    let mut steps = match marker.map(|marker| marker.phase) {
        Some(Phase::Removing) if is_sink_stopped => return Err(SwitchRefusal::RemovalBegun),
        _ if live.is_some() => vec![Step::Recheck, Step::PlanSequel, Step::RequireUnchangedSource],
        _ if applies_changes => return Err(SwitchRefusal::NotCutOver),
        // A sink that still runs may have written since the verification.
        Some(Phase::Verified) if is_sink_stopped => vec![Step::PlanSequel, Step::StopSink],
        _ => vec![Step::Verify, Step::PlanSequel, Step::StopSink],
    };

    // The source's definitions could replace those that applications have changed.
    if live.is_none_or(|marker| !marker.was_done) {
        steps.push(Step::CompleteTarget);
    }
    steps.push(Step::Release);
    Ok(steps)
}

/// Returns the steps that replace the pipeline. `is_unused` is true if this run has verified the target,
/// so that nobody was told to use it yet.
pub(crate) fn plan_handover(marker: &Marker, is_unused: bool) -> Vec<HandoverStep> {
    let mut steps = vec![HandoverStep::LeaveSource];
    if let Some(way_back) = &marker.reversal {
        if !way_back.is_established {
            steps.push(HandoverStep::StartWayBack);
        }
        if !is_unused {
            steps.push(HandoverStep::VerifyWayBack);
        }
    }
    steps.push(HandoverStep::RecordResult);
    steps
}

pub(crate) fn plan_fallback(marker: &Marker) -> Vec<FallbackStep> {
    let mut steps = vec![FallbackStep::StopSource];
    if !marker.is_final() {
        steps.push(FallbackStep::ApplyTrail);
    }
    steps.push(FallbackStep::Fence);

    // Applications may be using the sequences, and may have dropped a trigger.
    if !marker.was_done {
        steps.extend([
            FallbackStep::SkipSequences,
            FallbackStep::RestoreSuspended,
            FallbackStep::ReturnDestinations,
        ]);
    }
    steps.push(FallbackStep::Release);
    steps
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Reads a marker as a target stores it, and checks that no member is lost.
    fn opened(stored: &Value) -> Marker {
        let marker: Marker = serde_json::from_value(stored.clone()).unwrap();
        assert_eq!(json!(marker), *stored);
        marker
    }

    #[test]
    fn a_stored_move_continues_with_its_destinations() {
        let mut stored = json!({
            "phase": "removing", "sink": "shop-moved", "connector": "shop", "database": "shop",
            "trail": "shop", "offset": 9, "large_objects": null, "was_done": true, "until": 0,
            "relocation": { "sources": ["shop"] },
        });
        assert!(opened(&stored).relocation.unwrap().moves("shop"));

        stored["relocation"] = json!({
            "sources": ["shop"],
            "password_reference": "${env:SHOP_PASSWORD}",
            "staying": { "shop": [{ "name": "shop-reports", "cause": "C", "lacking": { "s.t": [] } }] },
        });
        let steps = plan_handover(&opened(&stored), false);
        assert_eq!(steps, [HandoverStep::LeaveSource, HandoverStep::RecordResult]);
    }

    #[test]
    fn a_stored_return_applies_the_trail_no_more() {
        let marker = opened(&json!({
            "phase": "stopped", "sink": "shop-back-sink", "connector": "shop-back", "database": "shop",
            "trail": "shop-back", "offset": 9, "large_objects": null, "was_done": false, "until": 0,
            "lost_source": { "last_commit_us": 1_500_000 },
        }));

        let steps = plan_fallback(&marker);
        assert!(!steps.contains(&FallbackStep::ApplyTrail));
        assert!(steps.contains(&FallbackStep::ReturnDestinations));
        assert_eq!(marker.lost_source.unwrap().last_commit().unwrap(), "1970-01-01T00:00:01.5Z");
    }
}
