//! Detects topics that were deleted or replaced.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use highwater_sink_task::copy::{CopyEvent, Defect};
use tokio::time::Instant;

use super::publisher::Publisher;
use crate::error::{CODES, Result, cluster_error};
use crate::settings::route::target_of;
use crate::state::TopicState;

const INTERVAL: Duration = Duration::from_secs(10);

pub(super) struct TopicUpkeep {
    due: Instant,
}

impl Default for TopicUpkeep {
    fn default() -> Self {
        Self { due: Instant::now() + INTERVAL / 2 }
    }
}

impl TopicUpkeep {
    /// Returns true once in each interval.
    pub(super) fn is_due(&mut self) -> bool {
        let is_due = Instant::now() >= self.due;
        if is_due {
            self.due = Instant::now() + INTERVAL;
        }
        is_due
    }
}

impl Publisher {
    pub(super) async fn find_replaced_topics(&mut self) -> Result<()> {
        let state_topic = &self.transaction.state_topic;
        let names = self.topics.states().keys().chain(self.outbox.topics.keys());
        let names = names.chain([&state_topic.name]).map(String::as_str).map(target_of);
        let names = Vec::from_iter(names.collect::<BTreeSet<_>>());
        let listed =
            self.topics.cluster.admin.describe_topics(&names).await.map_err(cluster_error)?;
        let present: HashMap<_, _> = listed.into_iter().map(|it| (it.name.clone(), it)).collect();
        let exists =
            |name: &str, id: &str| present.get(name).is_some_and(|it| it.id.to_string() == id);

        // The producer's sequence numbers are invalid in a recreated topic, so the task must restart.
        let written = self.topics.open.values().map(|open| &open.remote).chain([state_topic]);
        let of_outbox = self.outbox.topics.values().map(|remote| &**remote);
        if let Some(lost) = written.chain(of_outbox).find(|it| !exists(&it.name, &it.id)) {
            return Err(CODES
                .interrupted(format!("topic {} was deleted, or is no longer visible", lost.name)));
        }
        self.topics.open.retain(|name, open| {
            present.get(target_of(name)).is_some_and(|it| it.partitions == open.remote.partitions)
        });

        self.outbox.topics.retain(|name, remote| {
            present.get(name).is_some_and(|it| it.partitions == remote.partitions)
        });

        let settings = Arc::clone(&self.topics.settings);
        let needs_read = |name: &str, state: &TopicState| match state.copy.lasting_defect() {
            Some(Defect::Replaced) => false,
            Some(Defect::NotAdopted) if settings.is_adopted(name) && !state.has_stale_adoption => {
                true
            }
            _ => !exists(target_of(name), &state.topic_id),
        };
        self.topics
            .edit_where(needs_read, |state| state.apply(CopyEvent::Damaged(Defect::Replaced)));
        Ok(())
    }

    /// Lets `kafka.adopted.topics` cover a recreated topic again, once its old entry is gone.
    pub(super) fn forget_stale_adoptions(&mut self) {
        let settings = Arc::clone(&self.topics.settings);
        self.topics.edit_where(
            |name, state| state.has_stale_adoption && !settings.is_adopted(name),
            |state| state.has_stale_adoption = false,
        );
    }
}
