//! The coordinator of groups, running.

use std::sync::Arc;

use highwater_log::Log;

use super::loading::Loaded;
use super::registry::GroupRegistry;
use super::settings::GroupSettings;
use crate::clock::Clock;
use crate::tasks::Tasks;

/// The coordinator of a log's groups. Clones share it; it ends with the last one, or when it is told to.
/// A log has one, which all brokers in front of it share.
#[derive(Clone, Debug)]
pub struct GroupCoordinator {
    groups: Arc<GroupRegistry>,
    tasks: Arc<Tasks>,
}

impl GroupCoordinator {
    /// Begins to read back what stands in the log, and coordinates from then on. Needs a runtime.
    pub fn start(log: Log, settings: GroupSettings) -> Self {
        let (groups, writer) = GroupRegistry::new(log, settings, Clock::start());
        let is_new = groups.topic.existing().is_none();
        if is_new {
            // There is nothing to wait for.
            groups.install(Loaded::default());
        }
        let loading = Arc::clone(&groups);
        let writing = async move {
            if !is_new {
                loading.load().await;
            }
            drop(loading);
            writer.run().await;
        };
        let tasks = Tasks::new();
        let spawner = tasks.spawner();
        spawner.spawn(writing);
        spawner.spawn(Arc::clone(&groups).keep_time());
        spawner.spawn(Arc::clone(&groups).keep_expiring());
        Self { groups, tasks }
    }

    /// The groups.
    pub fn groups(&self) -> &Arc<GroupRegistry> {
        &self.groups
    }

    /// Ends. Whoever waits for an answer gets none; what was answered is safe.
    pub async fn shutdown(&self) {
        self.tasks.shutdown().await;
    }
}
