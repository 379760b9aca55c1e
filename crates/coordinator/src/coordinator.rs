//! The group and transaction coordinators of a log, created once and shared by all its brokers.

use std::sync::Arc;

use highwater_log::Log;

use crate::group::coordinator::GroupCoordinator;
use crate::group::registry::GroupRegistry;
use crate::group::settings::GroupSettings;
use crate::transaction::coordinator::{TransactionCoordinator, TransactionsConfig};

/// Describes the metrics of both coordinators to the recorder.
pub fn describe_metrics() {
    crate::transaction::counters::describe();
    crate::group::counters::describe();
}

/// Limits of both coordinators.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CoordinatorConfig {
    /// Settings of the group coordinator.
    pub groups: GroupSettings,
    /// Settings of the transaction coordinator.
    pub transactions: TransactionsConfig,
}

/// The coordinators of one log. Clones share them. Their background tasks stop when the last clone
/// is dropped.
#[derive(Clone, Debug)]
pub struct Coordinator {
    groups: GroupCoordinator,
    transactions: TransactionCoordinator,
}

impl Coordinator {
    /// Starts a log's coordinators. Must be called within a Tokio runtime. They load their state in
    /// the background and return retriable errors until then.
    pub fn start(log: &Log, config: CoordinatorConfig) -> Self {
        describe_metrics();
        let groups = GroupCoordinator::start(log.clone(), config.groups);
        let offsets = Arc::clone(groups.groups());
        let transactions = TransactionCoordinator::start(log.clone(), offsets, config.transactions);
        Self { groups, transactions }
    }

    /// Stops the background tasks. The next start resumes unfinished work. Later requests receive a
    /// retriable error.
    pub async fn shutdown(&self) {
        self.transactions.tasks.shutdown().await;
        self.groups.shutdown().await;
    }

    /// Returns the group coordinator's registry.
    pub fn groups(&self) -> &Arc<GroupRegistry> {
        self.groups.groups()
    }

    /// Returns the transaction coordinator.
    pub fn transactions(&self) -> &TransactionCoordinator {
        &self.transactions
    }
}
