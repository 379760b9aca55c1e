//! Fetches and commits a group's offsets through its coordinator.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_protocol::{
    ErrorCode, OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
    OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopic, OffsetFetchResponse,
    OffsetFetchResponseTopic, TopicPartition,
};

use super::membership::{Identity, Next};
use crate::KafkaError;
use crate::network::cluster::{Failure, refused};
use crate::network::coordinator::Coordinator;

/// The next offset to read, by partition.
pub type GroupOffsets = BTreeMap<TopicPartition, i64>;

/// The outcome of an offset commit.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Commit {
    /// All offsets were stored.
    Stored,
    /// No offsets were stored, because the member no longer owns the partitions.
    Lost,
}

/// Fetches the committed offsets of `partitions`, or of all partitions if `None`. Partitions
/// without an offset are omitted.
pub(crate) async fn fetch(
    coordinator: &Coordinator,
    group: &str,
    partitions: Option<&BTreeSet<TopicPartition>>,
) -> Result<GroupOffsets, KafkaError> {
    coordinator.persist(|| fetch_once(coordinator, group, partitions)).await
}

async fn fetch_once(
    coordinator: &Coordinator,
    group: &str,
    partitions: Option<&BTreeSet<TopicPartition>>,
) -> Result<GroupOffsets, Failure> {
    let what = || format!("read the offsets of group {group}");
    let answer = coordinator.ask(&fetch_request(group, partitions)).await?;
    let (code, topics) = split_fetch_response(answer);
    coordinator.check(code, what).await?;
    let mut offsets = GroupOffsets::new();
    for OffsetFetchResponseTopic { name, partitions } in topics {
        let topic: Arc<str> = name.into();
        for result in partitions {
            // Includes `UNSTABLE_OFFSET_COMMIT`: a pending transaction is about to change the
            // offset.
            coordinator.check(result.error_code, what).await?;
            if result.committed_offset >= 0 {
                let partition = result.partition_index;
                let partition = TopicPartition { topic: Arc::clone(&topic), partition };
                offsets.insert(partition, result.committed_offset);
            }
        }
    }
    Ok(offsets)
}

fn fetch_request(group: &str, partitions: Option<&BTreeSet<TopicPartition>>) -> OffsetFetchRequest {
    let topics = partitions.map(|partitions| {
        by_topic(partitions.iter().map(|asked| (asked, asked.partition)))
            .into_iter()
            .map(|(name, partition_indexes)| OffsetFetchRequestTopic { name, partition_indexes })
            .collect::<Vec<_>>()
    });
    OffsetFetchRequest {
        group_id: group.to_owned(),
        topics: topics.clone(),
        groups: vec![OffsetFetchRequestGroup {
            group_id: group.to_owned(),
            topics,
            ..Default::default()
        }],
        require_stable: true,
    }
}

/// Extracts the error code and topics from an OffsetFetch response. From version 8, they are nested
/// in a list of groups.
fn split_fetch_response(answer: OffsetFetchResponse) -> (ErrorCode, Vec<OffsetFetchResponseTopic>) {
    match answer.groups.into_iter().next() {
        Some(group) => (group.error_code, group.topics),
        None => (answer.error_code, answer.topics),
    }
}

/// Commits a group's offsets. `identity` identifies the committing member, and is empty for a
/// client that is not in the group.
pub(crate) async fn commit(
    coordinator: &Coordinator,
    group: &str,
    identity: &Identity,
    offsets: &GroupOffsets,
) -> Result<Commit, KafkaError> {
    coordinator.persist(|| commit_once(coordinator, group, identity, offsets)).await
}

async fn commit_once(
    coordinator: &Coordinator,
    group: &str,
    identity: &Identity,
    offsets: &GroupOffsets,
) -> Result<Commit, Failure> {
    let answer = coordinator.ask(&commit_request(group, identity, offsets)).await?;
    for (topic, partition, code) in commit_results(answer) {
        let what = || format!("commit the offset of group {group} for {topic}-{partition}");
        match identity.clone().held(code) {
            Next::Go => {}
            Next::Lost | Next::Rejoin => return Ok(Commit::Lost),
            // Another process has taken over the static member's id and partitions.
            Next::Stop if code == ErrorCode::FENCED_INSTANCE_ID => return Ok(Commit::Lost),
            Next::Stop => return Err(Failure::Final(refused(what(), code, None))),
            Next::Again => coordinator.check(code, what).await?,
        }
    }
    Ok(Commit::Stored)
}

/// Returns the error code for each partition of a commit response.
fn commit_results(answer: OffsetCommitResponse) -> Vec<(Arc<str>, i32, ErrorCode)> {
    let of_topic = |result: OffsetCommitResponseTopic| {
        let topic: Arc<str> = result.name.into();
        let partition = move |result: OffsetCommitResponsePartition| {
            (Arc::clone(&topic), result.partition_index, result.error_code)
        };
        result.partitions.into_iter().map(partition)
    };
    answer.topics.into_iter().flat_map(of_topic).collect()
}

fn commit_request(group: &str, identity: &Identity, offsets: &GroupOffsets) -> OffsetCommitRequest {
    let partition = |(partition, offset): (&TopicPartition, &i64)| OffsetCommitRequestPartition {
        partition_index: partition.partition,
        committed_offset: *offset,
        committed_metadata: Some(String::new()),
        ..Default::default()
    };
    let topics = by_topic(offsets.iter().map(|entry| (entry.0, partition(entry))));
    OffsetCommitRequest {
        group_id: group.to_owned(),
        generation_id_or_member_epoch: identity.generation,
        member_id: identity.member_id.clone(),
        group_instance_id: identity.instance_id.clone(),
        topics: topics
            .into_iter()
            .map(|(name, partitions)| OffsetCommitRequestTopic { name, partitions })
            .collect(),
        ..Default::default()
    }
}

/// Groups values by topic, because a request lists each topic once.
pub(crate) fn by_topic<'a, T>(
    partitions: impl Iterator<Item = (&'a TopicPartition, T)>,
) -> BTreeMap<String, Vec<T>> {
    let mut topics = BTreeMap::<String, Vec<T>>::new();
    for (partition, value) in partitions {
        topics.entry(partition.topic.to_string()).or_default().push(value);
    }
    topics
}
