//! The worker's evidence on whether a sink may remove rows of a copy (rule R13).

use async_trait::async_trait;

use super::rebuild_store::RebuildStore;
use crate::ConnectorError;

/// The last move of a connector's offsets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct LastMove {
    /// The time in milliseconds since the Unix epoch.
    pub at_ms: i64,
    /// Whether a recovery made the move without a person's consent.
    pub is_automatic: bool,
    /// Whether the move deleted the offsets.
    pub is_reset: bool,
}

/// The ways in which a sink, and the source of its trail, have started over.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RestartHistory {
    /// The name of the source connector, which is also that of the pipeline.
    pub source: Option<String>,
    /// The last move of the source's offsets.
    pub source_move: Option<LastMove>,
    /// The last move of the sink's offsets.
    pub sink_move: Option<LastMove>,
    /// Whether the source's snapshot mode lets it start over by itself.
    pub starts_over_by_itself: bool,
    /// Whether the source's `recovery.policy` is `always`.
    pub always_recovers: bool,
}

/// The worker's answers to a sink that is about to remove rows which no source change deleted.
#[async_trait]
pub trait RemovalEvidence: Send + Sync {
    /// Returns the history of this sink and of the source that writes `trail`.
    ///
    /// # Errors
    /// If the log is unreachable.
    async fn restart_history(&self, trail: &str) -> Result<RestartHistory, ConnectorError>;

    /// Returns true if a comparison has found rows in the copy of `table` that the source lacks.
    ///
    /// # Errors
    /// If the log is unreachable.
    async fn has_extra_rows(&self, trail: &str, table: &str) -> Result<bool, ConnectorError>;

    /// Forgets that finding, because an operator has agreed to the removal of the rows.
    ///
    /// # Errors
    /// If the log is unreachable.
    async fn forget_extra_rows(&self, table: &str) -> Result<(), ConnectorError>;

    /// Returns true if the worker's cluster has a connector of this name.
    async fn has_connector(&self, name: &str) -> bool;

    /// Returns the operators' requests to rebuild tables, if this sink follows them or
    /// [keeps its own state](super::SinkTask::keeps_ledger) in their ledger.
    fn rebuild_store(&self) -> Option<&dyn RebuildStore> {
        None
    }
}
