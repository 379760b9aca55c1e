//! Records the moves of a connector's offsets, and lists them.
//!
//! A *move* is a change of offsets by an operator or a recovery, not by a task's own progress.

use std::sync::Arc;

use highwater_api::moves::{MoveHistory, RecordedMove};
use highwater_kafka_client::OutgoingRecord;

use super::description::Describer;
use crate::herder::state::{ConnectorRegistry, WorkerState};
use crate::herder::{OffsetChangeOptions, Refusal};
use crate::storage::{Move, PartitionMove};
use crate::task::Shared;

/// Maximum length of the reason that an operator gives for an offset move, in characters. Kafka
/// Connect's offset endpoints accept a longer reason, which the history truncates.
pub(super) const MAX_REASON: usize = 1000;

/// Maximum number of partitions whose offsets the history stores for one move. A larger move is
/// recorded without offsets, so that it fits into one record.
const MAX_PARTITIONS: usize = 1000;

/// The history of each connector's offset moves, in the offsets topic.
pub(crate) struct MoveLog {
    shared: Arc<Shared>,
    registry: Arc<ConnectorRegistry>,
}

impl MoveLog {
    pub(crate) fn new(state: &WorkerState) -> Self {
        Self { shared: Arc::clone(&state.shared), registry: Arc::clone(&state.registry) }
    }

    /// Returns the history of a connector's offset moves, newest first.
    ///
    /// # Errors
    /// The connector does not exist, or the log cannot be read.
    pub(crate) async fn history(&self, name: &str) -> Result<MoveHistory, Refusal> {
        self.registry.properties(name)?;
        let moves = self.shared.offsets.moves(name).await.map_err(Refusal::Unread)?;
        let describer = Describer::of(self.registry.plan(name).ok().as_deref());
        let moves: Vec<_> = moves.iter().map(|it| recorded_move(&describer, it)).collect();
        Ok(MoveHistory { moves })
    }

    /// Returns the record that adds an offset move to the connector's history, or no record if
    /// `changes` is empty. The caller writes the record. It must hold the lock that serializes
    /// changes until then, so that two moves cannot get the same sequence number.
    pub(crate) async fn history_record(
        &self,
        name: &str,
        changes: Vec<PartitionMove>,
        options: &OffsetChangeOptions,
    ) -> Result<Vec<OutgoingRecord>, Refusal> {
        if changes.is_empty() {
            return Ok(Vec::new());
        }

        let moves = self.shared.offsets.moves(name).await.map_err(Refusal::Unread)?;
        let describer = Describer::of(self.registry.plan(name).ok().as_deref());
        let summary = match &options.summary {
            Some(summary) => summary.clone(),
            None => describer.headline(&changes, describer.direction(&changes)) + ".",
        };
        let moved = Move {
            sequence: moves.first().map_or(0, |newest| newest.sequence.saturating_add(1)),
            at_ms: jiff::Timestamp::now().as_millisecond(),
            who: options.who.clone(),
            reason: options.reason.chars().take(MAX_REASON).collect(),
            summary,
            changes: if changes.len() > MAX_PARTITIONS { Vec::new() } else { changes },
            is_automatic: options.is_automatic,
        };
        Ok(vec![self.shared.offsets.move_record(name, &moved)])
    }
}

fn recorded_move(describer: &Describer, moved: &Move) -> RecordedMove {
    RecordedMove {
        at: jiff::Timestamp::from_millisecond(moved.at_ms).unwrap_or_default().to_string(),
        who: moved.who.clone(),
        reason: moved.reason.clone(),
        before: describer.side(&moved.changes, |it| it.before.as_ref()),
        after: describer.side(&moved.changes, |it| it.after.as_ref()),
        summary: moved.summary.clone(),
    }
}
