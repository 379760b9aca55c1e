//! Group administration: lists, describes and deletes groups, and deletes and expires their
//! offsets.

use std::collections::HashSet;
use std::sync::Arc;

use highwater_protocol::{
    DescribedGroup, DescribedGroupMember, ErrorCode, ListGroupsRequest, ListedGroup,
    OffsetDeleteRequest, OffsetDeleteRequestTopic, OffsetDeleteResponse,
    OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};
use parking_lot::Mutex;

use super::classic::member::Member;
use super::classic::{Group, GroupState};
use super::offsets::expiry;
use super::record;
use super::registry::{GroupRegistry, Slot};
use crate::clock::Now;
use crate::pending::Pending;
use crate::state_topic::writer::{NotWritten, Write};

/// Kafka's name for the only supported group type.
const CLASSIC: &str = "classic";
/// The first DescribeGroups version that reports a missing group as `GROUP_ID_NOT_FOUND`
/// (KIP-1043).
const GROUP_NOT_FOUND_SINCE: i16 = 6;

/// A planned deletion of a group's committed offsets, and optionally of the group itself.
#[derive(Debug, Default)]
struct GroupDeletion {
    /// Whether to delete the group itself, which must have no members.
    group: bool,
    offsets: Vec<(String, i32)>,
}

/// A case-insensitive name filter. An empty filter matches every name.
struct NameFilter(HashSet<String>);

impl NameFilter {
    fn of(names: &[String]) -> Self {
        Self(names.iter().map(|name| name.to_ascii_lowercase()).collect())
    }

    fn matches_name(&self, name: &str) -> bool {
        self.0.is_empty() || self.0.contains(&name.to_ascii_lowercase())
    }
}

impl GroupRegistry {
    /// Describes a group for a DescribeGroups request of `version`.
    pub fn describe(&self, version: i16, group_id: String) -> DescribedGroup {
        let state = self.state.lock();
        if let Err(error_code) = state.check_ready() {
            return DescribedGroup { error_code, group_id, ..Default::default() };
        }
        match state.slots.get(&group_id) {
            Some(slot) => describe_group(group_id, &slot.group),
            None => describe_missing_group(version, group_id),
        }
    }

    /// Lists the groups that match the request's filters.
    ///
    /// # Errors
    /// Fails until the state is loaded.
    pub fn list(&self, request: &ListGroupsRequest) -> Result<Vec<ListedGroup>, ErrorCode> {
        let state = self.state.lock();
        state.check_ready()?;
        let types = NameFilter::of(&request.types_filter);
        let states = NameFilter::of(&request.states_filter);
        if !types.matches_name(CLASSIC) {
            return Ok(Vec::new());
        }
        let groups = state.slots.iter();
        let groups = groups.filter(|(_, slot)| states.matches_name(slot.group.state.name()));
        Ok(groups.map(|(group_id, slot)| listed(group_id, &slot.group)).collect())
    }

    /// Deletes a group and its offsets. Responds once the deletion is durable.
    pub fn delete(self: &Arc<Self>, group_id: String) -> Pending<ErrorCode> {
        let (sender, waiting) = Pending::channel();
        let choose_everything = |slot: &Slot| match slot.group.state {
            GroupState::Empty => {
                Ok((GroupDeletion { group: true, offsets: slot.offsets.keys() }, ErrorCode::NONE))
            }
            GroupState::Dead => Err(ErrorCode::GROUP_ID_NOT_FOUND),
            _ => Err(ErrorCode::NON_EMPTY_GROUP),
        };
        self.submit_deletion(group_id, choose_everything, |deleted| {
            let _ = sender.send(deleted.unwrap_or_else(|error| error));
        });
        waiting
    }

    /// Deletes the requested committed offsets of a group, except those of topics to which a member
    /// still subscribes. Responds once the deletion is durable.
    pub fn delete_offsets(
        self: &Arc<Self>,
        request: OffsetDeleteRequest,
    ) -> Pending<OffsetDeleteResponse> {
        let (sender, waiting) = Pending::channel();
        let OffsetDeleteRequest { group_id, topics } = request;
        if group_id.is_empty() {
            // The group with the empty id may have offsets, but Kafka does not delete them individually.
            let error_code = ErrorCode::INVALID_GROUP_ID;
            return Pending::ready(OffsetDeleteResponse { error_code, ..Default::default() });
        }

        let log = self.log.clone();
        let exists = move |topic: &str, partition| log.partition(topic, partition).is_some();
        let choose = move |slot: &Slot| choose_offsets(slot, topics, exists);
        self.submit_deletion(group_id, choose, |deleted| {
            let response = deleted.unwrap_or_else(|error_code| OffsetDeleteResponse {
                error_code,
                ..Default::default()
            });
            let _ = sender.send(response);
        });
        waiting
    }

    /// Deletes every group's committed offsets for a deleted topic, and waits until the tombstones
    /// are written.
    pub async fn topic_deleted(self: &Arc<Self>, topic: &str) {
        self.wait_for_earlier_writes().await;
        let mut deletions = Vec::new();
        for group_id in self.find_groups(|slot| slot.offsets.has_topic(topic)) {
            let (sender, waiting) = Pending::channel();
            let deleted = topic.to_owned();
            let choose = move |slot: &Slot| {
                let mut offsets = slot.offsets.keys();
                offsets.retain(|(topic, _)| *topic == deleted);
                Ok((GroupDeletion { group: false, offsets }, ()))
            };
            self.submit_deletion(group_id, choose, |gone| {
                let _ = sender.send(gone);
            });
            deletions.push(waiting);
        }

        for waiting in deletions {
            if let Some(Err(error)) = waiting.answer().await {
                tracing::warn!(topic, %error, "could not remove the committed offsets of a deleted topic; they remain until they expire");
            }
        }
    }

    /// Waits until all previously submitted writes have been applied.
    async fn wait_for_earlier_writes(&self) {
        let (sender, waiting) = Pending::channel();
        let done = Box::new(|_| {
            let _ = sender.send(());
        });
        // An empty `Late` write stores nothing, and completes only after all earlier writes.
        self.write_queue.submit(Write::Late(Box::new(Vec::new)), done);
        waiting.answer().await;
    }

    fn find_groups(&self, wanted: impl Fn(&Slot) -> bool) -> Vec<String> {
        let state = self.state.lock();
        let groups = state.slots.iter().filter(|(_, slot)| wanted(slot));
        groups.map(|(group_id, _)| group_id.clone()).collect()
    }

    /// Deletes the expired offsets and groups.
    pub(crate) fn expire(self: &Arc<Self>) {
        let retention_ms = self.settings.offsets_retention_ms;
        let clock = self.clock;
        for group_id in self.find_groups(|slot| slot.has_expired(retention_ms, clock.now())) {
            let choose = move |slot: &Slot| Ok((slot.expired(retention_ms, clock.now()), ()));
            // If the write fails, the next expiry check retries it.
            self.submit_deletion(group_id, choose, |_| {});
        }
    }

    /// Deletes expired offsets and groups every `retention_check_interval_ms`. Never returns.
    pub(super) async fn run_expiry(self: Arc<Self>) {
        let interval_ms =
            u64::try_from(self.settings.retention_check_interval_ms).unwrap_or(1).max(1);
        let mut rounds = tokio::time::interval(std::time::Duration::from_millis(interval_ms));
        rounds.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        // The first tick is immediate.
        rounds.tick().await;
        loop {
            rounds.tick().await;
            self.expire();
        }
    }

    /// Deletes the committed offsets, and possibly the group, that the closure `choose` selects.
    /// Passes the result to `done`.
    ///
    /// `choose` runs after all earlier writes are applied. The in-memory state is updated once the
    /// tombstones are durable. Until then, a group that is being deleted is in state `Dead`, so
    /// JoinGroup requests get a retriable error.
    fn submit_deletion<T: Send + 'static>(
        self: &Arc<Self>,
        group_id: String,
        choose: impl FnOnce(&Slot) -> Result<(GroupDeletion, T), ErrorCode> + Send + 'static,
        done: impl FnOnce(Result<T, ErrorCode>) + Send + 'static,
    ) {
        if let Err(error) = self.state.lock().check_ready() {
            return done(Err(error));
        }

        // The write queue calls two closures: the first builds the tombstones, and the second receives
        // the result of the write. `chosen` passes the selection from the first to the second.
        let chosen = Arc::new(Mutex::new(None));
        let choosing = {
            let groups = Arc::clone(self);
            let group_id = group_id.clone();
            let chosen = Arc::clone(&chosen);
            move || {
                let choice = groups.choose(&group_id, choose);
                let records = choice
                    .as_ref()
                    .map_or_else(|_| Vec::new(), |(deletion, _)| deletion.tombstones(&group_id));
                *chosen.lock() = Some(choice);
                records
            }
        };
        let groups = Arc::clone(self);
        let written = move |written: Result<i64, NotWritten>| {
            let choice = chosen.lock().take();
            let answer = match choice.unwrap_or(Err(ErrorCode::COORDINATOR_NOT_AVAILABLE)) {
                Err(error) => Err(error),
                Ok((deletion, answer)) => {
                    let written = written.map(|_| ()).map_err(|error| error.kafka_code());
                    groups.apply_deletion(&group_id, &deletion, written).map(|()| answer)
                }
            };
            done(answer);
        };
        self.write_queue.submit(Write::Late(Box::new(choosing)), Box::new(written));
    }

    /// Runs `choose` on a group, and marks the group as `Dead` if it is selected for deletion.
    fn choose<T>(
        &self,
        group_id: &str,
        choose: impl FnOnce(&Slot) -> Result<(GroupDeletion, T), ErrorCode>,
    ) -> Result<(GroupDeletion, T), ErrorCode> {
        let mut state = self.state.lock();
        let slot = state.slots.get_mut(group_id).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?;
        let (deletion, answer) = choose(slot)?;
        if deletion.group {
            slot.group.state = GroupState::Dead;
        }
        Ok((deletion, answer))
    }

    /// Applies a deletion in memory. If its write failed, reverts a `Dead` group to `Empty` instead.
    fn apply_deletion(
        self: &Arc<Self>,
        group_id: &str,
        deletion: &GroupDeletion,
        written: Result<(), ErrorCode>,
    ) -> Result<(), ErrorCode> {
        let mut state = self.state.lock();
        let slot = state.slots.get_mut(group_id).ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?;
        if let Err(error) = written {
            if deletion.group {
                slot.group.state = GroupState::Empty;
            }
            return Err(error);
        }

        for (topic, partition) in &deletion.offsets {
            slot.offsets.remove(topic, *partition);
        }

        if deletion.group {
            state.remove_group(group_id);
        } else {
            self.refresh_group(&mut state, group_id);
        }
        Ok(())
    }
}

impl Slot {
    fn has_expired(&self, retention_ms: i64, now: Now) -> bool {
        let expired = self.expired(retention_ms, now);
        expired.group || !expired.offsets.is_empty()
    }

    /// Selects the group's expired offsets for deletion. Also selects the group itself if it has no
    /// members and no offsets would remain.
    fn expired(&self, retention_ms: i64, now: Now) -> GroupDeletion {
        let offsets = expiry::expired(&self.group, &self.offsets, retention_ms, now);
        let group = self.group.is_unused()
            && offsets.len() == self.offsets.len()
            && !self.offsets.has_open_transactions();
        GroupDeletion { group, offsets }
    }
}

impl GroupDeletion {
    fn tombstones(&self, group_id: &str) -> Vec<crate::StateRecord> {
        let offsets = self.offsets.iter();
        let offsets = offsets
            .map(|(topic, partition)| record::offset_record(group_id, topic, *partition, None));
        let group = self.group.then(|| record::group_record(group_id, None));
        offsets.chain(group).collect()
    }
}

fn choose_offsets(
    slot: &Slot,
    topics: Vec<OffsetDeleteRequestTopic>,
    exists: impl Fn(&str, i32) -> bool,
) -> Result<(GroupDeletion, OffsetDeleteResponse), ErrorCode> {
    match slot.group.state {
        GroupState::Dead => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
        GroupState::Empty => {}
        // The subscriptions of non-consumer members are unknown.
        _ if !slot.group.uses_consumer_protocol() => return Err(ErrorCode::NON_EMPTY_GROUP),
        _ => {}
    }

    let mut deletion = GroupDeletion::default();
    let mut response = OffsetDeleteResponse::default();
    for OffsetDeleteRequestTopic { name, partitions } in topics {
        let is_subscribed = slot.group.is_subscribed(&name);
        let mut answers = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let partition_index = partition.partition_index;
            let error_code = if !exists(&name, partition_index) {
                ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
            } else if is_subscribed {
                ErrorCode::GROUP_SUBSCRIBED_TO_TOPIC
            } else {
                ErrorCode::NONE
            };
            let has_offset = slot.offsets.get(&name, partition_index).is_some()
                || slot.offsets.has_pending(&name, partition_index);
            if error_code.is_ok() && has_offset {
                deletion.offsets.push((name.clone(), partition_index));
            }
            answers.push(OffsetDeleteResponsePartition { partition_index, error_code });
        }
        response.topics.push(OffsetDeleteResponseTopic { name, partitions: answers });
    }
    Ok((deletion, response))
}

fn describe_group(group_id: String, group: &Group) -> DescribedGroup {
    // The protocol is certain only in a stable group.
    let protocol = group.protocol.as_deref().filter(|_| group.state == GroupState::Stable);
    DescribedGroup {
        group_id,
        group_state: group.state.name().to_owned(),
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        protocol_data: protocol.unwrap_or_default().to_owned(),
        members: group.members.values().map(|member| described_member(member, protocol)).collect(),
        ..Default::default()
    }
}

fn described_member(member: &Member, protocol: Option<&str>) -> DescribedGroupMember {
    DescribedGroupMember {
        member_id: member.id.clone(),
        group_instance_id: member.instance_id.clone(),
        client_id: member.caller.client_id.clone(),
        client_host: member.caller.client_host.clone(),
        member_metadata: protocol.map(|protocol| member.metadata(protocol)).unwrap_or_default(),
        member_assignment: member.assignment.clone(),
    }
}

/// Builds the DescribeGroups entry for a group that does not exist. Its state is `Dead`. From
/// version 6, the entry also has the error `GROUP_ID_NOT_FOUND`.
fn describe_missing_group(version: i16, group_id: String) -> DescribedGroup {
    let group_state = GroupState::Dead.name().to_owned();
    if version < GROUP_NOT_FOUND_SINCE {
        return DescribedGroup { group_id, group_state, ..Default::default() };
    }
    DescribedGroup {
        error_code: ErrorCode::GROUP_ID_NOT_FOUND,
        error_message: Some(format!("Group {group_id} not found.")),
        group_id,
        group_state,
        ..Default::default()
    }
}

fn listed(group_id: &str, group: &Group) -> ListedGroup {
    ListedGroup {
        group_id: group_id.to_owned(),
        protocol_type: group.protocol_type.clone().unwrap_or_default(),
        group_state: group.state.name().to_owned(),
        group_type: CLASSIC.to_owned(),
    }
}
