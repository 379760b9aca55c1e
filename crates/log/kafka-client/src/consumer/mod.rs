//! A consumer that joins a group and reads its assigned partitions.
//!
//! Dependency rule: this module may import the modules `group`, `reader` and `network`.

mod assignor;
mod fetch_positions;
pub(crate) mod settings;
pub(crate) mod subscription;

use std::sync::Arc;
use std::time::Duration;

use highwater_protocol::{ErrorCode, TopicPartition};
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::group::member::{Assigned, GroupEvent, Member};
use crate::group::membership::Identity;
use crate::group::offsets::{self, Commit, GroupOffsets};
use crate::network::cluster::refused;
use crate::network::coordinator::{Coordinator, KeyType};
use crate::{
    ConsumerSettings, KafkaError, OffsetReset, OffsetSpec, ReadRecord, Reader, Watermarks,
};
use fetch_positions::FetchPositions;
use subscription::{Awaited, ConsumerGroupProtocol, partitions};

/// The result of [`Consumer::poll`].
#[derive(Debug)]
pub enum Polled {
    /// Records, in order within each partition. Empty if the poll timed out.
    Records(Vec<(TopicPartition, ReadRecord)>),
    /// The consumer was assigned new partitions. The map gives the offset at which reading starts
    /// in each one.
    Assigned(GroupOffsets),
    /// The group is rebalancing and will revoke these partitions at the next poll. Until then, the
    /// consumer can still commit their offsets.
    ///
    /// The group waits up to `max_poll_interval` for that poll.
    Revoking(Vec<TopicPartition>),
    /// These partitions were lost for the given reason and may already have another owner. Their
    /// offsets cannot be committed.
    Lost(Vec<TopicPartition>, String),
    /// A partition's read position was out of range and has been reset according to
    /// `auto.offset.reset`. No records between `from` and `to` are returned.
    Moved {
        /// The partition that was reset.
        partition: TopicPartition,
        /// The out-of-range offset.
        from: i64,
        /// The offset at which reading continues.
        to: i64,
    },
}

/// A member of a consumer group that reads at isolation level `read_committed`. Offsets are
/// committed only by [`Self::commit`], never automatically.
///
/// Call [`Self::leave`] to leave the group cleanly. If the consumer is dropped instead, the group
/// treats it as crashed.
#[derive(Debug)]
pub struct Consumer {
    reader: Reader,
    settings: ConsumerSettings,
    coordinator: Arc<Coordinator>,
    member: Member,
    phase: Phase,
    positions: FetchPositions,
    paused: bool,
    awaited: Option<Awaited>,
}

/// The state of a consumer in its group.
#[derive(Debug)]
enum Phase {
    /// Waiting for an assignment.
    Joining,
    /// The consumer has received an assignment, but has not yet looked up the partitions' start
    /// offsets.
    Assigned(Assigned),
    /// Reading the assigned partitions.
    Holding(Identity),
    /// A rebalance has begun. One poll returns `Polled::Revoking`, and the following poll releases
    /// the partitions.
    LettingGo(Identity),
    /// The consumer has lost its partitions, and has no loss left to report to the caller. The next
    /// poll rejoins the group.
    Lost,
    /// The consumer has lost its partitions for this reason. The next poll reports the loss.
    Losing(String),
    /// The consumer has left the group permanently because of this error.
    Failed(KafkaError),
}

impl Consumer {
    /// Joins a group on the cluster of `reader`. Spawns a task, so it must be called within a Tokio
    /// runtime.
    pub fn start(reader: &Reader, settings: ConsumerSettings) -> Self {
        let cluster = reader.shared_cluster();
        let coordinator = Coordinator::new(Arc::clone(cluster), KeyType::Group, &settings.group);
        let coordinator = Arc::new(coordinator);
        let protocol =
            ConsumerGroupProtocol::new(Arc::clone(cluster), settings.subscription.clone());
        let member = Member::start(Arc::clone(&coordinator), settings.member(), protocol);
        Self {
            reader: reader.clone(),
            settings,
            coordinator,
            member,
            phase: Phase::Joining,
            positions: FetchPositions::default(),
            paused: false,
            awaited: None,
        }
    }

    /// Returns the next records or group event, waiting up to about the timeout `max_wait`.
    ///
    /// The method is cancel-safe: if its future is dropped, the next call returns what the dropped
    /// call would have returned.
    ///
    /// # Errors
    /// Fails if the consumer is permanently out of its group or a partition cannot be read.
    pub async fn poll(&mut self, max_wait: Duration) -> Result<Polled, KafkaError> {
        let deadline = Instant::now() + max_wait;
        self.member.hear();
        if matches!(self.phase, Phase::LettingGo(_) | Phase::Lost) {
            self.positions.clear();
            self.member.join().await;
            self.phase = Phase::Joining;
        }

        loop {
            if let Some(event) = self.member.try_event() {
                self.apply_event(event);
            }
            if let Some(polled) = self.pending_group_event()? {
                return Ok(polled);
            }

            let due = match &self.phase {
                Phase::Assigned(assigned) => {
                    let assigned = assigned.clone();
                    return self.assign(assigned).await.map(Polled::Assigned);
                }
                Phase::Holding(_) if !self.paused => self.read().await?,
                _ => None,
            };
            if let Some(polled) = due {
                return Ok(polled);
            }
            // A revocation may have interrupted the read, and the next poll would release the partitions.
            if let Some(polled) = self.pending_group_event()? {
                return Ok(polled);
            }
            if Instant::now() >= deadline {
                // Yield, so that repeated polls with a zero timeout do not starve other tasks.
                tokio::task::yield_now().await;
                return Ok(Polled::Records(Vec::new()));
            }
            self.wait(deadline).await;
        }
    }

    /// Returns a pending group event: partitions being revoked, partitions lost or a permanent
    /// failure. A poll reports these before any records.
    fn pending_group_event(&mut self) -> Result<Option<Polled>, KafkaError> {
        match &self.phase {
            Phase::LettingGo(_) => Ok(Some(Polled::Revoking(self.assigned_partitions()))),
            Phase::Losing(reason) => {
                let lost = Polled::Lost(self.assigned_partitions(), reason.clone());
                self.positions.clear();
                self.phase = Phase::Lost;
                Ok(Some(lost))
            }
            Phase::Failed(error) => Err(error.clone()),
            _ => Ok(None),
        }
    }

    fn apply_event(&mut self, event: GroupEvent) {
        let phase = std::mem::replace(&mut self.phase, Phase::Joining);
        self.phase = match (event, phase) {
            (GroupEvent::Assigned(assigned), _) => Phase::Assigned(assigned),
            // The event predates the rejoin.
            (GroupEvent::Revoking | GroupEvent::Lost(_), Phase::Joining) => Phase::Joining,
            (GroupEvent::Revoking | GroupEvent::Lost(_), losing @ Phase::Losing(_)) => losing,
            (GroupEvent::Revoking, Phase::Holding(identity)) => Phase::LettingGo(identity),
            // The caller never saw the assignment, so there is nothing to flush.
            (GroupEvent::Revoking, _) => Phase::Lost,
            (GroupEvent::Lost(reason), Phase::Holding(_) | Phase::LettingGo(_)) => {
                Phase::Losing(reason)
            }
            (GroupEvent::Lost(_), _) => Phase::Lost,
            (GroupEvent::Failed(error), _) => Phase::Failed(error),
        };
    }

    /// Looks up the start offset of each partition in a new assignment.
    async fn assign(&mut self, assigned: Assigned) -> Result<GroupOffsets, KafkaError> {
        let wanted = partitions(assigned.assignment)?;
        let group = &self.settings.group;
        let committed = offsets::fetch(&self.coordinator, group, Some(&wanted)).await?;
        let awaited = self.settings.subscription.awaited(self.reader.shared_cluster(), &wanted);
        // Informational only: the group leader checks for missing topics.
        self.awaited = awaited.await.unwrap_or(None);
        let mut positions = FetchPositions::default();
        let mut start_offsets = GroupOffsets::new();
        for partition in wanted {
            match self.start_partition(&partition, committed.get(&partition).copied()).await {
                Ok((offset, watermarks)) => {
                    positions.insert(partition.clone(), offset, watermarks);
                    start_offsets.insert(partition, offset);
                }
                Err(KafkaError::UnknownPartition { .. }) => {
                    tracing::warn!(%partition, "an assigned partition does not exist");
                }
                Err(error) => return Err(error),
            }
        }
        (self.positions, self.phase) = (positions, Phase::Holding(assigned.identity));
        Ok(start_offsets)
    }

    /// Returns a partition's start offset and a watch on its watermarks.
    async fn start_partition(
        &self,
        partition: &TopicPartition,
        committed: Option<i64>,
    ) -> Result<(i64, watch::Receiver<Watermarks>), KafkaError> {
        let offset = match committed {
            Some(offset) => offset,
            None => {
                self.reset_offset(partition, || {
                    let what = format!("read {partition} for group {}", self.settings.group);
                    refused(what, ErrorCode::OFFSET_OUT_OF_RANGE, Some("no offset is committed"))
                })
                .await?
            }
        };
        let watermarks = self.reader.watch(&partition.topic, partition.partition).await?;
        Ok((offset, watermarks))
    }

    /// Returns the offset that `auto.offset.reset` selects for a partition whose committed offset
    /// is missing or out of range. Fails with the error from `otherwise` if the policy is `none`.
    async fn reset_offset(
        &self,
        partition: &TopicPartition,
        otherwise: impl FnOnce() -> KafkaError,
    ) -> Result<i64, KafkaError> {
        let spec = match self.settings.reset {
            OffsetReset::Earliest => OffsetSpec::Earliest,
            OffsetReset::Latest => OffsetSpec::Latest,
            OffsetReset::None => return Err(otherwise()),
        };
        let topic = &partition.topic;
        let index = partition.partition;
        let found = self.reader.list_offset(topic, index, spec).await?;
        found.map(|found| found.offset).ok_or_else(otherwise)
    }

    /// Fetches records of the assigned partitions into the consumer's buffer, and returns those for
    /// one poll. Returns `None` if there are no records, or if a group event interrupted the fetch.
    async fn read(&mut self) -> Result<Option<Polled>, KafkaError> {
        let ConsumerSettings { max_poll_records, max_poll_bytes, max_fetch_bytes, .. } =
            self.settings;
        while let Some((partition, offset)) =
            self.positions.to_fetch(max_poll_records, max_poll_bytes)
        {
            let topic = &partition.topic;
            let index = partition.partition;
            let fetched = tokio::select! {
                event = self.member.event() => {
                    self.apply_event(event);
                    return Ok(None);
                }
                fetched = self.reader.fetch(topic, index, offset, max_fetch_bytes) => fetched,
            };
            match fetched {
                Ok(fetched) => self.positions.fetched(&partition, fetched),
                Err(error) if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) => {
                    return self.reset_out_of_range(partition, offset, error).await.map(Some);
                }
                // The partition's watch ends, and the group leader starts a rebalance.
                Err(KafkaError::UnknownPartition { .. }) => self.positions.mark_deleted(&partition),
                Err(error) => return Err(error),
            }
        }
        let records = self.positions.take_records(max_poll_records, max_poll_bytes);
        Ok((!records.is_empty()).then_some(Polled::Records(records)))
    }

    /// Resets an out-of-range partition according to `auto.offset.reset`.
    async fn reset_out_of_range(
        &mut self,
        partition: TopicPartition,
        from: i64,
        error: KafkaError,
    ) -> Result<Polled, KafkaError> {
        let to = self.reset_offset(&partition, || error).await?;
        self.positions.seek(&partition, to);
        Ok(Polled::Moved { partition, from, to })
    }

    /// Waits until a group event arrives, an assigned partition's end offset changes, or the
    /// deadline passes.
    async fn wait(&mut self, deadline: Instant) {
        let is_reading = matches!(self.phase, Phase::Holding(_)) && !self.paused;
        tokio::select! {
            event = self.member.event() => self.apply_event(event),
            () = self.positions.changed(), if is_reading => {}
            () = sleep_until(deadline) => {}
        }
    }

    fn assigned_partitions(&self) -> Vec<TopicPartition> {
        self.positions.partitions().cloned().collect()
    }

    /// Returns the next offset that a poll would return for a partition, or `None` if it is not
    /// assigned.
    pub fn position(&self, partition: &TopicPartition) -> Option<i64> {
        self.positions.position(partition)
    }

    /// Returns the total lag of the assigned partitions, based on their last known end offsets.
    /// Returns `None` while there is no assignment.
    pub fn lag(&self) -> Option<i64> {
        self.is_assigned().then(|| self.positions.lag())
    }

    /// Moves a partition's position to `offset`. Returns false if the partition is not assigned.
    pub fn seek(&mut self, partition: &TopicPartition, offset: i64) -> bool {
        self.positions.seek(partition, offset)
    }

    /// Stops returning records until [`Self::resume`]. The consumer stays in its group and must
    /// still be polled.
    pub const fn pause(&mut self) {
        self.paused = true;
    }

    /// Resumes returning records after a pause.
    pub const fn resume(&mut self) {
        self.paused = false;
    }

    /// Returns the subscribed topics that did not exist when the consumer received its last
    /// assignment. The group rebalances once they are created.
    pub const fn awaited(&self) -> Option<&Awaited> {
        self.awaited.as_ref()
    }

    /// Returns true if the consumer currently has an assignment.
    pub const fn is_assigned(&self) -> bool {
        matches!(self.phase, Phase::Holding(_) | Phase::LettingGo(_))
    }

    /// Commits offsets for the assigned partitions. If the consumer has lost its assignment, stores
    /// nothing and returns `Commit::Lost`.
    ///
    /// # Errors
    /// Fails if the cluster rejects the commit or does not respond. The offsets may still have been
    /// stored.
    pub async fn commit(&mut self, offsets: &GroupOffsets) -> Result<Commit, KafkaError> {
        self.member.hear();
        let (Phase::Holding(identity) | Phase::LettingGo(identity)) = &self.phase else {
            return Ok(Commit::Lost);
        };
        if offsets.is_empty() {
            return Ok(Commit::Stored);
        }
        let group = &self.settings.group;
        let committed = offsets::commit(&self.coordinator, group, identity, offsets).await?;
        if committed == Commit::Lost {
            self.phase = Phase::Losing("the group rejected the offset commit".to_owned());
        }
        Ok(committed)
    }

    /// Leaves the group, which triggers a rebalance. The partitions' new owners resume from the
    /// committed offsets, so they read any later records again.
    pub async fn leave(self) {
        self.member.leave().await;
    }
}
