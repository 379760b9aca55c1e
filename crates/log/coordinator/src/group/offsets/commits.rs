//! Commits and fetches offsets, including transactional commits.

use std::sync::Arc;

use highwater_protocol::{
    ErrorCode, OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
    OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchResponseGroup,
    OffsetFetchResponsePartition, OffsetFetchResponseTopic,
};
use highwater_storage::{EndMarker, MarkerKind};

use super::CommittedOffset;
use crate::group::counters;
use crate::group::record;
use crate::group::registry::{GroupRegistry, Slot, State};
use crate::pending::Pending;
use crate::state_topic::writer::{NotWritten, Write};
use crate::state_topic::{StateRecord, Transaction};
use crate::{CoordinatorError, Now};

/// First OffsetCommit version that returns `GROUP_ID_NOT_FOUND`.
const GROUP_NOT_FOUND_SINCE: i16 = 9;

/// A callback that checks that a producer's transaction is still open. It runs when an offset
/// commit arrives, and again just before the offsets are appended to the log.
pub type StillOpen = Box<dyn Fn() -> Result<(), ErrorCode> + Send>;

/// Offsets that a producer commits as part of its transaction.
#[derive(Clone, Debug)]
pub struct TransactionalCommit {
    /// Id of the group that owns the offsets.
    pub group_id: String,
    /// The member's generation; -1 for a client outside the group.
    pub generation: i32,
    /// The member id; empty for a client outside the group.
    pub member_id: String,
    /// `group.instance.id` of a static member.
    pub group_instance_id: Option<String>,
    /// The producer whose transaction contains the commit.
    pub transaction: Transaction,
    /// The offsets to commit, by topic.
    pub topics: Vec<OffsetCommitRequestTopic>,
}

/// Validated offsets to write, and the response to send if the write succeeds.
struct ValidatedCommit {
    offsets: Vec<(String, i32, CommittedOffset)>,
    answers: Vec<OffsetCommitResponseTopic>,
}

impl GroupRegistry {
    /// Commits offsets. Responds once they are durable.
    pub fn commit(
        self: &Arc<Self>,
        version: i16,
        request: OffsetCommitRequest,
    ) -> Pending<OffsetCommitResponse> {
        if !self.has_existing_partition(&request.topics) {
            // No partition exists, so each gets `UNKNOWN_TOPIC_OR_PARTITION`.
            return Pending::ready(response(self.error_entries(request.topics, ErrorCode::NONE)));
        }

        let mut state = self.state.lock();
        let topics = request.topics.clone();
        let checked = self.check_commit(&mut state, version, &request);
        let commit = checked.map(|()| {
            let now = self.clock.now();
            let retention = request.retention_time_ms;
            // A negative retention time means the broker's default.
            let expire_ms = (retention >= 0).then(|| now.wall_ms.saturating_add(retention));
            self.prepare(&state, &request.group_id, request.topics, expire_ms, now)
        });
        let commit = match commit {
            Ok(commit) => commit,
            Err(error) => return Pending::ready(response(self.error_entries(topics, error))),
        };
        let (sender, waiting) = Pending::channel();
        let answer = move |topics| drop(sender.send(response(topics)));
        self.submit(request.group_id, commit, None, answer);
        waiting
    }

    fn check_commit(
        &self,
        state: &mut State,
        version: i16,
        request: &OffsetCommitRequest,
    ) -> Result<(), ErrorCode> {
        state.check_ready()?;
        let generation = request.generation_id_or_member_epoch;
        match state.slots.get_mut(&request.group_id) {
            Some(slot) => {
                let instance_id = request.group_instance_id.as_deref();
                slot.group.check_commit(generation, &request.member_id, instance_id, false)?;
                slot.group.renew(&request.member_id, self.clock.now());
            }
            // A commit from outside any generation creates a group without members.
            None if generation < 0 => self.check_new_group(state, &request.group_id)?,
            None if version >= GROUP_NOT_FOUND_SINCE => return Err(ErrorCode::GROUP_ID_NOT_FOUND),
            None => return Err(ErrorCode::ILLEGAL_GENERATION),
        }
        self.check_space(state)
    }

    fn check_space(&self, state: &State) -> Result<(), ErrorCode> {
        if state.total.bytes > self.settings.max_total_bytes {
            return Err(ErrorCode::POLICY_VIOLATION);
        }
        if self.write_queue.is_full() {
            return Err(ErrorCode::COORDINATOR_NOT_AVAILABLE);
        }
        Ok(())
    }

    /// Commits offsets as part of a producer's transaction. The offsets take effect when the
    /// transaction commits.
    ///
    /// The task that writes `__consumer_offsets` calls `still_open` just before it appends the
    /// offsets. The transaction's end marker therefore cannot be written between that check and the
    /// append.
    pub fn commit_in_transaction(
        self: &Arc<Self>,
        commit: TransactionalCommit,
        still_open: StillOpen,
    ) -> Pending<Vec<OffsetCommitResponseTopic>> {
        if !self.has_existing_partition(&commit.topics) {
            return Pending::ready(self.error_entries(commit.topics, ErrorCode::NONE));
        }

        // Apache Kafka checks the producer before the group.
        let open = if commit.group_id.is_empty() { Ok(()) } else { still_open() };
        let state = self.state.lock();
        let checked = state.check_ready().and(open);
        if let Err(error) = checked.and_then(|()| self.check_transactional(&state, &commit)) {
            return Pending::ready(self.error_entries(commit.topics, error));
        }

        let TransactionalCommit { group_id, transaction, topics, .. } = commit;
        let commit = self.prepare(&state, &group_id, topics, None, self.clock.now());
        let (sender, waiting) = Pending::channel();
        let answer = move |topics| drop(sender.send(topics));
        self.submit(group_id, commit, Some((transaction, still_open)), answer);
        waiting
    }

    fn check_transactional(
        &self,
        state: &State,
        commit: &TransactionalCommit,
    ) -> Result<(), ErrorCode> {
        if commit.group_id.is_empty() {
            return Err(ErrorCode::INVALID_GROUP_ID);
        }
        match state.slots.get(&commit.group_id) {
            Some(slot) => {
                let instance_id = commit.group_instance_id.as_deref();
                let member_id = &commit.member_id;
                slot.group.check_commit(commit.generation, member_id, instance_id, true)?;
            }
            None if commit.generation < 0 => self.check_new_group(state, &commit.group_id)?,
            None => return Err(ErrorCode::ILLEGAL_GENERATION),
        }
        self.check_space(state)
    }

    /// Returns true if at least one partition in an offset commit request exists.
    fn has_existing_partition(&self, topics: &[OffsetCommitRequestTopic]) -> bool {
        let exists = |topic: &OffsetCommitRequestTopic,
                      partition: &OffsetCommitRequestPartition| {
            self.log.partition(&topic.name, partition.partition_index).is_some()
        };
        topics.iter().any(|topic| topic.partitions.iter().any(|partition| exists(topic, partition)))
    }

    /// Builds a response with `error` for every existing partition, and
    /// `UNKNOWN_TOPIC_OR_PARTITION` for the others.
    fn error_entries(
        &self,
        topics: Vec<OffsetCommitRequestTopic>,
        error: ErrorCode,
    ) -> Vec<OffsetCommitResponseTopic> {
        let answer = |topic: &str, partition: OffsetCommitRequestPartition| {
            let partition_index = partition.partition_index;
            let exists = self.log.partition(topic, partition_index).is_some();
            let error_code = if exists { error } else { ErrorCode::UNKNOWN_TOPIC_OR_PARTITION };
            OffsetCommitResponsePartition { partition_index, error_code }
        };
        let topic = |OffsetCommitRequestTopic { name, partitions }: OffsetCommitRequestTopic| {
            let partitions = partitions.into_iter().map(|partition| answer(&name, partition));
            OffsetCommitResponseTopic { partitions: partitions.collect(), name }
        };
        topics.into_iter().map(topic).collect()
    }

    /// Validates each offset of a commit request. Returns the valid offsets, and the per-partition
    /// response to send once they are written.
    fn prepare(
        &self,
        state: &State,
        group_id: &str,
        topics: Vec<OffsetCommitRequestTopic>,
        expire_ms: Option<i64>,
        now: Now,
    ) -> ValidatedCommit {
        let slot = state.slots.get(group_id);
        let mut room =
            self.settings.max_offsets.saturating_sub(slot.map_or(0, |slot| slot.offsets.len()));
        let mut commit =
            ValidatedCommit { offsets: Vec::new(), answers: Vec::with_capacity(topics.len()) };
        for OffsetCommitRequestTopic { name, partitions } in topics {
            let mut answers = Vec::with_capacity(partitions.len());
            for partition in partitions {
                let partition_index = partition.partition_index;
                let has_offset =
                    slot.is_some_and(|slot| slot.offsets.get(&name, partition_index).is_some());
                let exists = self.log.partition(&name, partition_index).is_some();
                let error_code = self.check_offset(&partition, exists, has_offset || room > 0);
                answers.push(OffsetCommitResponsePartition { partition_index, error_code });
                if error_code.is_ok() {
                    // Only a partition's first offset counts toward `max_offsets`.
                    room -= usize::from(!has_offset);
                    let offset = committed(partition, expire_ms, now);
                    commit.offsets.push((name.clone(), partition_index, offset));
                }
            }
            commit.answers.push(OffsetCommitResponseTopic { name, partitions: answers });
        }
        commit
    }

    fn check_offset(
        &self,
        offset: &OffsetCommitRequestPartition,
        exists: bool,
        has_room: bool,
    ) -> ErrorCode {
        let metadata = offset.committed_metadata.as_ref().map_or(0, String::len);
        if !exists {
            ErrorCode::UNKNOWN_TOPIC_OR_PARTITION
        } else if metadata > self.settings.offset_metadata_max_bytes {
            ErrorCode::OFFSET_METADATA_TOO_LARGE
        } else if !has_room {
            ErrorCode::INVALID_COMMIT_OFFSET_SIZE
        } else {
            ErrorCode::NONE
        }
    }

    fn submit(
        self: &Arc<Self>,
        group_id: String,
        commit: ValidatedCommit,
        transaction: Option<(Transaction, StillOpen)>,
        answer: impl FnOnce(Vec<OffsetCommitResponseTopic>) + Send + 'static,
    ) {
        let ValidatedCommit { offsets, mut answers } = commit;
        if offsets.is_empty() {
            return answer(answers);
        }

        let record = |(topic, partition, offset): &(String, i32, CommittedOffset)| {
            record::offset_record(&group_id, topic, *partition, Some(offset))
        };
        let records: Vec<StateRecord> = offsets.iter().map(record).collect();
        let producer_id = transaction.as_ref().map(|(transaction, _)| transaction.producer_id);
        let write = match transaction {
            None => Write::Records(records),
            Some((transaction, still_open)) => {
                Write::InTransaction { transaction, records, still_open }
            }
        };
        let groups = Arc::clone(self);
        let done = move |written: Result<i64, NotWritten>| {
            match written {
                Ok(first) => groups.committed(&group_id, offsets, producer_id, first),
                Err(error) => fail(&mut answers, error.kafka_code()),
            }
            answer(answers);
        };
        self.write_queue.submit(write, Box::new(done));
    }

    /// Updates a group's in-memory offsets after a commit has become durable. `first` is the log
    /// offset of the commit's first record in `__consumer_offsets`.
    fn committed(
        &self,
        group_id: &str,
        offsets: Vec<(String, i32, CommittedOffset)>,
        producer_id: Option<i64>,
        first: i64,
    ) {
        counters::commits(offsets.len());
        let mut state = self.state.lock();
        let slot = state.slot(group_id, self.clock.now());
        slot.is_stored = true;
        for (record_offset, (topic, partition, mut offset)) in (first..).zip(offsets) {
            offset.record_offset = record_offset;
            match producer_id {
                None => slot.offsets.put(&topic, partition, offset),
                Some(producer_id) => {
                    slot.offsets.put_pending(producer_id, &topic, partition, offset)
                }
            }
        }

        if let Some(producer_id) = producer_id {
            state.open.entry(producer_id).or_default().insert(group_id.to_owned());
        }
        self.refresh_group(&mut state, group_id);
    }

    /// Writes a transaction's commit or abort marker to `__consumer_offsets`. Once the marker is
    /// durable, the transaction's offsets are applied or discarded.
    ///
    /// The call can safely be repeated, whether it failed or succeeded.
    ///
    /// # Errors
    /// Fails if the write fails or the state is not loaded yet.
    pub async fn end_transaction(
        self: &Arc<Self>,
        marker: EndMarker,
    ) -> Result<(), CoordinatorError> {
        if self.state.lock().check_ready().is_err() {
            return Err(CoordinatorError::Loading { topic: self.topic.name() });
        }

        let (sender, waiting) = Pending::channel();
        let groups = Arc::clone(self);
        let done = move |written: Result<i64, NotWritten>| {
            let ended = match written {
                Ok(_) => {
                    let committed = marker.kind == MarkerKind::Commit;
                    groups.transaction_ended(marker.producer_id, committed);
                    Ok(())
                }
                Err(NotWritten::Failed(error)) => Err(error),
                Err(NotWritten::Refused(_)) => Err(highwater_storage::LogError::Closed.into()),
            };
            let _ = sender.send(ended);
        };
        self.write_queue.submit(Write::Marker(marker), Box::new(done));
        waiting.answer().await.unwrap_or(Err(highwater_storage::LogError::Closed.into()))
    }

    fn transaction_ended(&self, producer_id: i64, committed: bool) {
        let mut state = self.state.lock();
        for group_id in state.open.remove(&producer_id).unwrap_or_default() {
            if let Some(slot) = state.slots.get_mut(&group_id) {
                slot.offsets.end_transaction(producer_id, committed);
            }
            self.refresh_group(&mut state, &group_id);
        }
    }

    /// Returns a group's committed offsets. With `require_stable`, a partition whose offset an open
    /// transaction may still change gets the error `UNSTABLE_OFFSET_COMMIT` instead (KIP-447).
    pub fn fetch(
        &self,
        asked: OffsetFetchRequestGroup,
        require_stable: bool,
    ) -> OffsetFetchResponseGroup {
        let state = self.state.lock();
        let group_id = asked.group_id;
        if let Err(error_code) = state.check_ready() {
            return OffsetFetchResponseGroup { group_id, error_code, ..Default::default() };
        }
        let slot = state.slots.get(&group_id);
        let asked = asked.topics.unwrap_or_else(|| slot.map_or_else(Vec::new, all_partitions));
        let topics = asked
            .into_iter()
            .map(|topic| fetch_topic_offsets(slot, topic, require_stable))
            .collect();
        OffsetFetchResponseGroup { group_id, topics, ..Default::default() }
    }
}

/// Lists every partition that has a committed offset.
fn all_partitions(slot: &Slot) -> Vec<OffsetFetchRequestTopic> {
    let topics = slot.offsets.topics();
    let topics = topics.map(|(topic, partitions)| OffsetFetchRequestTopic {
        name: topic.clone(),
        partition_indexes: partitions.keys().copied().collect(),
    });
    topics.collect()
}

fn fetch_topic_offsets(
    slot: Option<&Slot>,
    asked: OffsetFetchRequestTopic,
    require_stable: bool,
) -> OffsetFetchResponseTopic {
    let partition = |partition_index: &i32| {
        let nothing = OffsetFetchResponsePartition {
            partition_index: *partition_index,
            committed_offset: -1,
            metadata: Some(String::new()),
            ..Default::default()
        };
        let Some(slot) = slot else { return nothing };
        if require_stable && slot.offsets.has_pending(&asked.name, *partition_index) {
            let error_code = ErrorCode::UNSTABLE_OFFSET_COMMIT;
            return OffsetFetchResponsePartition { error_code, ..nothing };
        }

        match slot.offsets.get(&asked.name, *partition_index) {
            None => nothing,
            Some(committed) => OffsetFetchResponsePartition {
                committed_offset: committed.offset,
                committed_leader_epoch: committed.leader_epoch,
                metadata: Some(committed.metadata.clone()),
                ..nothing
            },
        }
    };
    let partitions = asked.partition_indexes.iter().map(partition).collect();
    OffsetFetchResponseTopic { name: asked.name, partitions }
}

fn committed(
    partition: OffsetCommitRequestPartition,
    expire_ms: Option<i64>,
    now: Now,
) -> CommittedOffset {
    CommittedOffset {
        offset: partition.committed_offset,
        leader_epoch: partition.committed_leader_epoch,
        metadata: partition.committed_metadata.unwrap_or_default(),
        commit_ms: now.wall_ms,
        expire_ms,
        // Set once the record is written.
        record_offset: -1,
    }
}

fn response(topics: Vec<OffsetCommitResponseTopic>) -> OffsetCommitResponse {
    OffsetCommitResponse { topics, ..Default::default() }
}

/// Sets `error` on every partition that would have succeeded.
fn fail(answers: &mut [OffsetCommitResponseTopic], error: ErrorCode) {
    for partition in answers.iter_mut().flat_map(|topic| &mut topic.partitions) {
        if partition.error_code.is_ok() {
            partition.error_code = error;
        }
    }
}
