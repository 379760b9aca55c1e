//! Previews and applies an operator's change of a connector's offsets (a move), and records the
//! move in a history.
//!
//! The modules `source` and `sink` determine which records a move repeats or skips, and `log_scan`
//! counts those records. The modules `proposal` and `description` format the result for the
//! operator.

mod description;
mod history;
mod log_scan;
mod proposal;
mod sink;
mod source;
mod target;

pub(crate) use history::MoveLog;
pub(crate) use target::MoveRequest;

use std::sync::Arc;

use highwater_api::moves::{MovePlan, MoveResult};
use highwater_connector::{MoveTarget, SourcePartition};
use serde_json::json;

use self::description::{Describer, Direction, label};
use self::history::MAX_REASON;
use self::proposal::{Proposal, digest};
use self::target::Target;
use super::changes::Lifecycle;
use super::offsets::{OffsetEditor, OffsetReader, SinkOffsetEditor};
use super::state::{ConfigLog, ConnectorRegistry, StatusView, WorkerState};
use super::{OffsetChangeOptions, Refusal, WantedOffset};
use crate::storage::TargetState;
use crate::task::Shared;

const UNCHANGED: &str = "the stored offset; nothing was changed";

/// The operator's approval of a planned offset move.
#[derive(Clone, Debug)]
pub(crate) struct Approval {
    /// The hash from the preview of the offset move. It identifies the preview that the operator
    /// approved.
    pub(crate) hash: String,
    /// The text with which the operator confirms that the offset move may skip records.
    pub(crate) allow_skip: Option<String>,
    /// Whether the connector is resumed after its offsets are moved.
    pub(crate) resume: bool,
    pub(crate) options: OffsetChangeOptions,
}

/// Previews and applies moves.
pub(crate) struct Mover {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
    config_log: Arc<ConfigLog>,
    statuses: Arc<StatusView>,
    offsets: Arc<OffsetReader>,
    lifecycle: Arc<Lifecycle>,
    sink_offsets: Arc<SinkOffsetEditor>,
    offset_editor: Arc<OffsetEditor>,
    /// Held while a move is applied, which stops and resumes the connector in several steps.
    applying: tokio::sync::Mutex<()>,
}

impl Mover {
    pub(crate) fn new(
        state: &WorkerState,
        offsets: &Arc<OffsetReader>,
        lifecycle: &Arc<Lifecycle>,
        sink_offsets: &Arc<SinkOffsetEditor>,
        offset_editor: &Arc<OffsetEditor>,
    ) -> Self {
        Self {
            shared: Arc::clone(&state.shared),
            registry: Arc::clone(&state.registry),
            config_log: Arc::clone(&state.config_log),
            statuses: Arc::clone(&state.statuses),
            offsets: Arc::clone(offsets),
            lifecycle: Arc::clone(lifecycle),
            sink_offsets: Arc::clone(sink_offsets),
            offset_editor: Arc::clone(offset_editor),
            applying: Default::default(),
        }
    }

    /// Describes the consequences of an offset move without applying it.
    ///
    /// # Errors
    /// The connector does not exist, the target is invalid, or the source or the log cannot be
    /// queried.
    pub(crate) async fn plan_move(
        &self,
        name: &str,
        request: &MoveRequest,
    ) -> Result<MovePlan, Refusal> {
        Ok(self.propose(name, request).await?.plan(name))
    }

    /// Applies an offset move that the operator has approved.
    ///
    /// The move is checked before the connector is stopped, so that a rejection rarely interrupts
    /// the connector. The move is checked again with the offset at which the connector stopped.
    ///
    /// # Errors
    /// Returns the errors of [`Self::plan_move`]. Also fails if the plan is rejected or outdated,
    /// or skips records without the operator's confirmation.
    pub(crate) async fn apply_move(
        &self,
        name: &str,
        request: &MoveRequest,
        approval: &Approval,
    ) -> Result<MoveResult, Refusal> {
        let reason = &approval.options.reason;
        if reason.trim().is_empty() || reason.chars().count() > MAX_REASON {
            let text = format!("A move requires a reason of 1 to {MAX_REASON} characters");
            return Err(Refusal::BadRequest(text));
        }

        let _move_guard = self.applying.lock().await;
        check_approval(name, &self.propose(name, request).await?, approval)?;
        let previous_target = self.registry.configs().target(name);
        self.lifecycle.set_target(name, TargetState::Stopped).await?;
        let written = self.write_move(name, request, approval).await;
        // After a failed write the offset is unknown, so the connector stays stopped.
        if written.as_ref().is_err_and(|it| !matches!(it, Refusal::Log(_))) {
            self.lifecycle.set_target(name, previous_target).await?;
        }

        let proposal = written?;
        let mut changes = proposal.consequences.changes.clone();
        // The move is done, so a failure to read it back must not be reported as a failure of the move.
        if let Ok(stored) = self.offsets.all(name).await {
            for change in &mut changes {
                let own = stored.iter().find(|it| it.partition == change.partition);
                change.after = own.and_then(|it| it.offset.clone());
            }
        }

        if approval.resume {
            let resumed = self.lifecycle.set_target(name, TargetState::Started).await;
            resumed.map_err(|cause| not_resumed(name, &cause))?;
        }

        Ok(MoveResult {
            before: proposal.describer.side(&changes, |it| it.before.as_ref()),
            after: proposal.describer.side(&changes, |it| it.after.as_ref()),
            summary: proposal.summary(),
            resumed: approval.resume,
        })
    }

    async fn propose(&self, name: &str, request: &MoveRequest) -> Result<Proposal, Refusal> {
        let properties = self.registry.properties(name)?;
        let target = Target::parse(&request.to)?;
        let plan = self.registry.plan(name).map_err(Refusal::Invalid)?;
        let history = self.shared.offsets.moves(name).await.map_err(Refusal::Unread)?;
        let mut consequences = match plan.sink() {
            Some(pipeline) => self.plan_sink_move(pipeline, (request, &target), &history).await?,
            None => self.plan_source_move(&plan, (request, &target), &history).await?,
        };
        if consequences.changes.is_empty() {
            let what = format!("connector {name} has no recorded move that can be undone");
            consequences.refused = Some(MoveTarget::refused(what, "specify a position or a time"));
        }

        let describer = Describer::of(Some(&plan));
        let direction = match (&consequences.refused, &target) {
            (Some(_), _) => Direction::Unknown,
            (None, Target::Other(MoveTarget::Snapshot)) => Direction::Reset,
            (None, _) => describer.direction(&consequences.changes),
        };
        if target == Target::Previous && direction == Direction::Forward {
            consequences.effects.push(RETURN_NOTICE.to_owned());
        }

        let is_running = self.registry.configs().target(name) == TargetState::Started;
        if consequences.refused.is_some() {
            consequences.effects.clear();
        } else if is_running && direction != Direction::Reset {
            consequences.effects.push(STILL_RUNNING_NOTICE.to_owned());
        }

        // A digest of secret values could be used to test guesses of them.
        let mut settings = properties;
        settings.retain(|key, _| !crate::is_suspect(key));
        let basis = digest((name, settings, history.first().map(|it| (it.sequence, it.at_ms))));
        Ok(Proposal { describer, consequences, direction, basis, is_running })
    }

    async fn write_move(
        &self,
        name: &str,
        request: &MoveRequest,
        approval: &Approval,
    ) -> Result<Proposal, Refusal> {
        let _change_lock = self.config_log.lock_changes().await?;
        let plan = self.statuses.stopped_plan(name)?;
        if plan.sink().is_none() {
            self.offset_editor.fence(&plan).await?;
        }

        let proposal = self.propose(name, request).await?;
        check_approval(name, &proposal, approval)?;
        let options =
            OffsetChangeOptions { summary: Some(proposal.summary()), ..approval.options.clone() };
        let changes = proposal.consequences.changes.clone();
        if let Some(pipeline) = plan.sink() {
            let wanted = changes
                .into_iter()
                .map(|it| WantedOffset { partition: it.partition, offset: it.after });
            self.sink_offsets.alter(pipeline, wanted.collect(), &options).await?;
        } else {
            self.offset_editor.write_offsets(&plan, changes, &options).await?;
        }
        Ok(proposal)
    }
}

/// Returns the error for a connector that did not resume after its move. The cause alone would invite a
/// retry, and a second move to `previous` undoes the first.
fn not_resumed(name: &str, cause: &Refusal) -> Refusal {
    let reason = match cause {
        Refusal::Log(error) => error.to_string(),
        other => other.message(),
    };
    Refusal::Broken(format!(
        "The offsets of connector {name} were moved, but it may still be stopped. Resume it, and do not \
         repeat the move: {reason}"
    ))
}

const RETURN_NOTICE: &str = "The connector was at this position before the last move, so the skipped records \
    had been delivered or skipped by then.";

const STILL_RUNNING_NOTICE: &str = "The move stops the connector. If it delivers records before then, the \
    counts change and the plan becomes stale, so stop a busy connector before planning.";

/// Checks that the approval is for this proposal, and confirms any skip.
fn check_approval(name: &str, proposal: &Proposal, approval: &Approval) -> Result<(), Refusal> {
    if proposal.has_other_basis(&approval.hash) {
        return Err(stale_plan(
            name,
            "its offset was moved or its configuration was changed since",
        ));
    }
    if let Some(error) = &proposal.consequences.refused {
        return Err(Refusal::Connector(error.clone()));
    }

    if proposal.hash().as_ref() != Some(&approval.hash) {
        return Err(stale_plan(
            name,
            &format!("the hash does not match the current plan. {}", proposal.summary()),
        ));
    }

    match proposal.confirmation() {
        Some(needed) if approval.allow_skip.as_ref() != Some(&needed) => {
            Err(Refusal::Connector(MoveTarget::refused(
                format!("the skip is not confirmed. {}", proposal.summary().trim_end_matches('.')),
                format!("to accept the loss, add --allow-skip '{needed}' (REST: allow_skip)"),
            )))
        }
        _ => Ok(()),
    }
}

fn stale_plan(name: &str, why: &str) -> Refusal {
    Refusal::StalePlan(format!("The plan for connector {name} is stale: {why}"))
}

/// Checks the number of partitions that an offset move selects. At least one is required. Exactly
/// one is required if the target is a specific position or a set of offset fields.
fn check_selection(
    name: &str,
    partitions: &[SourcePartition],
    request: &MoveRequest,
    target: &Target,
) -> Result<(), Refusal> {
    let selected = partitions.iter().filter(|it| request.selects(it)).count();
    if selected == 1 || selected > 1 && !target.needs_one_partition() {
        return Ok(());
    }
    let example = partitions.first().map(|it| format!(", such as {} ({})", label(it), json!(it)));
    Err(Refusal::BadRequest(format!(
        "The request matches {selected} partitions of connector {name}; select one by its fields with \
         --partition (REST: partition){}",
        example.unwrap_or_default()
    )))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::herder::test_support::{SINK, herder_with_sink};

    #[tokio::test]
    async fn a_move_to_a_later_offset_is_previewed_without_being_applied() {
        let (log, herder) = herder_with_sink(TargetState::Stopped).await;
        log.write(0, &["a", "b"]).await;

        let request = MoveRequest { to: "2".to_owned(), partition: BTreeMap::new() };
        let plan = Box::pin(herder.mover.plan_move(SINK, &request)).await.unwrap();
        assert!(plan.needs.allow_skip.is_some());
        assert_eq!(log.committed(0).await, None);
    }

    #[test]
    fn a_failure_to_resume_says_that_the_offsets_were_moved() {
        let message = not_resumed(SINK, &Refusal::rebalancing()).message();
        assert!(message.starts_with("The offsets of connector shelf were moved"), "{message}");
    }
}
