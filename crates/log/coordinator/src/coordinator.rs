//! The group and transaction coordinators of a log, created once and shared by all its brokers.

use std::sync::Arc;

use highwater_storage::Log;

use crate::group::coordinator::GroupCoordinator;
use crate::group::registry::GroupRegistry;
use crate::group::settings::GroupSettings;
use crate::transaction::coordinator::{TransactionCoordinator, TransactionsConfig};

/// Registers the descriptions of the group and transaction metrics with the `metrics` recorder.
pub fn describe_metrics() {
    crate::transaction::counters::describe();
    crate::group::counters::describe();
}

/// The settings of the group coordinator and the transaction coordinator.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CoordinatorConfig {
    /// Settings of the group coordinator.
    pub groups: GroupSettings,
    /// Settings of the transaction coordinator.
    pub transactions: TransactionsConfig,
}

/// A handle to the group and transaction coordinators of one log. Clones share the coordinators,
/// whose background tasks stop when the last clone is dropped.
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

    /// Stops the coordinators' background tasks. Requests that arrive later receive a retriable
    /// error. Unfinished work is resumed at the next start.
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
