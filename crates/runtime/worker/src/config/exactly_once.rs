//! The settings for a source connector's exactly-once delivery, and the check that the worker
//! supports them. The settings follow Kafka Connect (KIP-618).

use std::time::Duration;

use highwater_connector::{Config, ExactlyOnce, Problem, SourceConnector};
use highwater_kafka_client::TransactionSettings;

use super::keys;
use super::worker_config::ExactlyOnceSupport;

/// The point at which an exactly-once source task commits its Kafka transaction
/// (`transaction.boundary`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Boundary {
    /// Commit after each poll.
    Poll,
    /// Commit after the first poll that ends at least this long after the transaction began.
    Interval(Duration),
    /// Commit only after each record that ends a source transaction.
    Connector,
}

/// The delivery guarantee with which a task writes its records and offsets.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Delivery {
    /// Records are written first, and their source offset afterwards. After a crash, the records
    /// after the last stored offset are delivered again.
    AtLeastOnce,
    /// Records and offsets are written in one transaction.
    ExactlyOnce(Transactions),
}

/// The transaction settings of an exactly-once task.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Transactions {
    pub(crate) boundary: Boundary,
    /// Maximum time that a transaction may stay open.
    pub(crate) timeout: Duration,
}

impl Transactions {
    /// Returns the transaction settings for a task's writer. The transactional ID is the one that
    /// Kafka Connect uses.
    pub(crate) fn of_task(&self, group: &str, connector: &str, task: u32) -> TransactionSettings {
        TransactionSettings { id: transactional_id(group, connector, task), timeout: self.timeout }
    }
}

/// Returns the transactional ID that identifies and fences a task's producer.
pub(crate) fn transactional_id(group: &str, connector: &str, task: u32) -> String {
    format!("{group}-{connector}-{task}")
}

/// A connector's value of Kafka Connect's `exactly.once.support`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum ExactlyOnceRequirement {
    /// Use exactly-once delivery if the worker has enabled it.
    Requested,
    /// Reject the connector unless it can run with exactly-once delivery.
    Required,
}

/// Returns the exactly-once requirements that this worker or this connector cannot meet.
pub(crate) fn problems(
    support: ExactlyOnceSupport,
    requirement: ExactlyOnceRequirement,
    delivery: &Delivery,
    connector: &dyn SourceConnector,
    config: &Config,
) -> Vec<Problem> {
    let is_required =
        requirement == ExactlyOnceRequirement::Required || support == ExactlyOnceSupport::Required;
    let mut problems = Vec::new();
    if is_required && !support.is_enabled() {
        problems.push(Problem {
            key: keys::EXACTLY_ONCE.to_owned(),
            message: format!(
                "is required, but the server's worker.exactly_once_source_support is {}: set that to enabled, \
                 or set exactly.once.support=requested",
                support.name()
            ),
        });
    }

    if is_required && connector.exactly_once(config) == ExactlyOnce::Unsupported {
        let required_by =
            if requirement == ExactlyOnceRequirement::Required { "" } else { " by this worker" };
        problems.push(Problem {
            key: keys::EXACTLY_ONCE.to_owned(),
            message: format!(
                "is required{required_by}, but a connector of class {} with this configuration cannot resume \
                 exactly where it stopped",
                connector.classes().first().unwrap_or(&"(none)")
            ),
        });
    }

    let by_connector = matches!(
        delivery,
        Delivery::ExactlyOnce(Transactions { boundary: Boundary::Connector, .. })
    );
    if by_connector && !connector.can_define_boundaries(config) {
        problems.push(Problem {
            key: keys::TRANSACTION_BOUNDARY.to_owned(),
            message: "is connector, but this connector does not define transaction boundaries: use poll or \
                 interval"
                .to_owned(),
        });
    }
    problems
}
