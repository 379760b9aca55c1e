//! The state that the herder's operations share: configurations, plans, statuses and runners.
//!
//! A configuration record flows from `config_log` into `registry`. `supervisor` then derives the
//! connector's desired state for `runners`, and `group_work` the work that the leader assigns.
//! `status_log` feeds `peers` and the stored statuses, which `statuses` combines with the runners' own.

mod config_log;
mod connector_runner;
mod group_work;
mod listener;
mod peers;
mod registry;
mod runners;
mod status_log;
mod statuses;
mod supervisor;

pub(crate) use config_log::{ConfigLog, apply_queued_effects, repair_on_assignment};
pub(crate) use group_work::{GroupWork, Round};
pub(crate) use listener::follow_topic;
pub(crate) use peers::Peers;
pub(crate) use registry::{ConnectorRegistry, unplannable, wanted_tasks};
pub(crate) use runners::Runners;
pub(crate) use status_log::StatusLog;
pub(crate) use statuses::StatusView;
pub(crate) use supervisor::Supervisor;
pub use supervisor::TaskHolds;

use std::sync::Arc;

use crate::task::Shared;

/// The state of a worker, as restored from the log. Each operation keeps only the parts that it uses.
pub(crate) struct WorkerState {
    pub(crate) cluster_id: String,
    pub(crate) shared: Arc<Shared>,
    pub(crate) registry: Arc<ConnectorRegistry>,
    pub(crate) runners: Arc<Runners>,
    pub(crate) work: Arc<GroupWork>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) supervisor: Arc<Supervisor>,
    pub(crate) config_log: Arc<ConfigLog>,
    pub(crate) status_log: Arc<StatusLog>,
    pub(crate) statuses: Arc<StatusView>,
}
