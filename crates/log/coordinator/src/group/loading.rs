//! Loads groups and offsets from `__consumer_offsets`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use highwater_protocol::stored::GroupMetadataValue;
use tokio::task::spawn_blocking;

use super::classic::Group;
use super::counters;
use super::offsets::Offsets;
use super::record::{self, GroupRecord};
use super::registry::{GroupRegistry, Phase, Slot};
use crate::CoordinatorError;
use crate::state_topic::{StateEntry, StateTopic};

/// The delay before groups are loaded again after a failed load. A retry can succeed, because the
/// `__consumer_offsets` partition may be only temporarily unavailable.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// The groups and committed offsets that were read from `__consumer_offsets`.
#[derive(Debug, Default)]
pub(crate) struct LoadedGroups {
    groups: BTreeMap<String, GroupMetadataValue>,
    offsets: BTreeMap<String, Offsets>,
    /// Maps a producer id to the groups for which its open transaction has committed offsets.
    open: HashMap<i64, BTreeSet<String>>,
}

impl LoadedGroups {
    /// Reads all groups and offsets from the state topic. Blocks on disk I/O.
    pub(crate) fn read(topic: &StateTopic) -> Result<Self, CoordinatorError> {
        let mut loaded = Self::default();
        topic.read_back(|entry| loaded.apply_entry(entry))?;
        Ok(loaded)
    }

    fn apply_entry(&mut self, entry: StateEntry) -> Result<(), String> {
        match entry {
            StateEntry::Record { offset, record, transaction } => {
                let record = record::read(record, offset).map_err(|error| error.to_string())?;
                self.apply_record(record, transaction);
            }
            StateEntry::Marker { producer_id, committed } => {
                for group_id in self.open.remove(&producer_id).unwrap_or_default() {
                    if let Some(offsets) = self.offsets.get_mut(&group_id) {
                        offsets.end_transaction(producer_id, committed);
                    }
                }
            }
        }
        Ok(())
    }

    fn apply_record(&mut self, record: GroupRecord, transaction: Option<i64>) {
        match record {
            GroupRecord::Group { group, value: Some(value) } => {
                self.groups.insert(group, value);
            }
            GroupRecord::Group { group, value: None } => {
                self.groups.remove(&group);
            }
            GroupRecord::Offset { group, topic, partition, committed: Some(committed) } => {
                let offsets = self.offsets.entry(group.clone()).or_default();
                match transaction {
                    None => offsets.put(&topic, partition, committed),
                    Some(producer_id) => {
                        offsets.put_pending(producer_id, &topic, partition, committed);
                        self.open.entry(producer_id).or_default().insert(group);
                    }
                }
            }
            GroupRecord::Offset { group, topic, partition, committed: None } => {
                if let Some(offsets) = self.offsets.get_mut(&group) {
                    offsets.remove(&topic, partition);
                }
            }
            GroupRecord::Foreign => {}
        }
    }
}

impl GroupRegistry {
    /// Loads the state, retrying until it succeeds.
    pub(crate) async fn load(self: &Arc<Self>) {
        loop {
            let topic = self.topic.clone();
            match spawn_blocking(move || LoadedGroups::read(&topic)).await {
                Ok(Ok(loaded)) => return self.install(loaded),
                Ok(Err(error)) => {
                    tracing::error!(code = error.code(), %error, "could not load consumer groups; retrying");
                    self.state.lock().phase = Phase::Unreadable;
                }
                Err(error) => tracing::error!(%error, "the task that loads consumer groups failed"),
            }
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }

    /// Installs the loaded state and starts serving requests. Each member starts with a full
    /// session timeout.
    pub(super) fn install(self: &Arc<Self>, loaded: LoadedGroups) {
        let now = self.clock.now();
        let mut state = self.state.lock();
        for (group_id, value) in loaded.groups {
            let mut slot = Slot::new(Group::restored(value, now));
            slot.is_stored = true;
            state.slots.insert(group_id, slot);
        }

        for (group_id, offsets) in loaded.offsets {
            if !offsets.is_empty() {
                let slot = state.slot(&group_id, now);
                (slot.offsets, slot.is_stored) = (offsets, true);
            }
        }

        state.open = loaded.open;
        let names: Vec<String> = state.slots.keys().cloned().collect();
        names.iter().for_each(|group_id| self.refresh_group(&mut state, group_id));
        state.phase = Phase::Ready;
        counters::groups(&state);
        drop(state);
        self.timer_wakeup.notify_one();
        if !names.is_empty() {
            tracing::info!(groups = names.len(), "loaded consumer groups");
        }
    }
}
