//! Starts and stops the group coordinator's background tasks.

use std::sync::Arc;

use highwater_storage::Log;

use super::loading::LoadedGroups;
use super::registry::GroupRegistry;
use super::settings::GroupSettings;
use crate::clock::Clock;
use crate::tasks::Tasks;

/// A log's group coordinator, shared by all its brokers. It stops on shutdown or when the last
/// clone is dropped.
#[derive(Clone, Debug)]
pub struct GroupCoordinator {
    groups: Arc<GroupRegistry>,
    tasks: Arc<Tasks>,
}

impl GroupCoordinator {
    /// Starts the coordinator, which first loads its state from the log. Must be called within a
    /// Tokio runtime.
    pub fn start(log: Log, settings: GroupSettings) -> Self {
        let (groups, writer) = GroupRegistry::new(log, settings, Clock::start());
        let is_new = groups.topic.existing().is_none();
        if is_new {
            // Without a topic there is nothing to load.
            groups.install(LoadedGroups::default());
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
        spawner.spawn(Arc::clone(&groups).run_timers());
        spawner.spawn(Arc::clone(&groups).run_expiry());
        Self { groups, tasks }
    }

    /// Returns the registry of groups.
    pub fn groups(&self) -> &Arc<GroupRegistry> {
        &self.groups
    }

    /// Stops the group coordinator's background tasks. Requests that are still waiting get no
    /// response. No acknowledged change is lost, because changes are acknowledged only once
    /// durable.
    pub async fn shutdown(&self) {
        self.tasks.shutdown().await;
    }
}
