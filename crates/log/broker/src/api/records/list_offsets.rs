//! ListOffsets: looks up offsets by timestamp or by a special value such as earliest and latest
//! (KIP-79, KIP-734).

use std::collections::HashMap;
use std::sync::Arc;

use highwater_coordinator::blocking;
use highwater_protocol::{
    ErrorCode, ListOffsetsPartition, ListOffsetsPartitionResponse, ListOffsetsRequest,
    ListOffsetsResponse, ListOffsetsTopic, ListOffsetsTopicResponse,
};
use highwater_storage::{FoundOffset, Isolation, LogError, OffsetSpec};

use crate::api_error::ApiError;
use crate::node::Node;

/// The first ListOffsets version whose clients understand the error `OFFSET_NOT_AVAILABLE`.
const NOT_AVAILABLE_SINCE: i16 = 5;

/// The sender of a ListOffsets request: a client or a follower replica. The sender determines the
/// highest offset that can be returned.
#[derive(Clone, Copy)]
enum Requester {
    Client(Isolation),
    /// A follower replica, which sees up to the log end offset.
    Follower,
}

/// State shared by all partitions of a ListOffsets request.
struct OffsetQuery<'a> {
    node: &'a Node,
    version: i16,
    requester: Requester,
    /// The number of times that the request lists each topic partition, used to detect duplicates.
    /// A partition is removed from the map once it is answered.
    mention_counts: HashMap<(&'a str, i32), usize>,
}

pub(crate) async fn answer(
    node: &Arc<Node>,
    version: i16,
    request: ListOffsetsRequest,
) -> ListOffsetsResponse {
    let node = Arc::clone(node);
    let topics = blocking(move || {
        let mut query = OffsetQuery::new(&node, version, &request);
        request.topics.iter().map(|topic| query.answer_topic(topic)).collect()
    });
    ListOffsetsResponse { topics: topics.await, ..Default::default() }
}

impl<'a> OffsetQuery<'a> {
    fn new(node: &'a Node, version: i16, request: &'a ListOffsetsRequest) -> Self {
        let mut mention_counts = HashMap::new();
        for topic in &request.topics {
            for partition in &topic.partitions {
                *mention_counts
                    .entry((topic.name.as_str(), partition.partition_index))
                    .or_insert(0) += 1;
            }
        }
        Self { node, version, requester: Requester::of(request), mention_counts }
    }

    /// Builds the ListOffsets response for one topic. A partition that the request lists more than
    /// once gets a single `INVALID_REQUEST` entry, as in Kafka.
    fn answer_topic(&mut self, asked: &'a ListOffsetsTopic) -> ListOffsetsTopicResponse {
        let partitions = asked.partitions.iter().filter_map(|one| {
            let count = self.mention_counts.remove(&(asked.name.as_str(), one.partition_index))?;
            let found = if count > 1 {
                Err(ErrorCode::INVALID_REQUEST)
            } else {
                self.find_offset(&asked.name, one)
            };
            Some(response(one.partition_index, found))
        });
        let partitions: Vec<_> = partitions.collect();
        ListOffsetsTopicResponse { name: asked.name.clone(), partitions }
    }

    /// Looks up the offset in one partition. The checks run in the same order as in Kafka.
    fn find_offset(
        &self,
        topic: &str,
        asked: &ListOffsetsPartition,
    ) -> Result<Option<FoundOffset>, ErrorCode> {
        let index = asked.partition_index;
        let spec = spec(asked.timestamp, self.version).ok_or(ErrorCode::UNSUPPORTED_VERSION)?;
        let partition = self.node.partition(topic, index).map_err(|error| error.code)?;
        let found =
            partition.check_leader_epoch(asked.current_leader_epoch).and_then(|()| {
                match (self.requester, spec) {
                    (Requester::Follower, OffsetSpec::Latest) => Ok(Some(log_end(&partition))),
                    (Requester::Follower, spec) => {
                        partition.list_offset(spec, Isolation::ReadUncommitted)
                    }
                    (Requester::Client(isolation), spec) => partition.list_offset(spec, isolation),
                }
            });
        found.map_err(|error| to_error_code(error, self.version))
    }
}

impl Requester {
    fn of(request: &ListOffsetsRequest) -> Self {
        // A follower sends its broker id, and a consumer sends -1. Isolation level 1 is `read_committed`.
        match (request.replica_id, request.isolation_level) {
            (0.., _) => Self::Follower,
            (-1, 1) => Self::Client(Isolation::ReadCommitted),
            _ => Self::Client(Isolation::ReadUncommitted),
        }
    }
}

fn log_end(partition: &highwater_storage::Partition) -> FoundOffset {
    let watermarks = partition.watermarks_now();
    FoundOffset { offset: watermarks.log_end, timestamp: -1, leader_epoch: watermarks.leader_epoch }
}

/// Parses the timestamp field of a ListOffsets request, in which negative values have special
/// meanings such as -1 for latest. Returns `None` if `version` does not define the value.
fn spec(timestamp: i64, version: i16) -> Option<OffsetSpec> {
    OffsetSpec::from_wire(timestamp).filter(|spec| version >= spec.since_version())
}

/// Maps a log error to a ListOffsets error code.
///
/// A partition that has had an I/O error (`LogError::Poisoned`) reopens automatically. It therefore
/// gets a retriable code: `OFFSET_NOT_AVAILABLE`, or `LEADER_NOT_AVAILABLE` before version 5.
fn to_error_code(error: LogError, version: i16) -> ErrorCode {
    match error {
        LogError::Poisoned { .. } if version < NOT_AVAILABLE_SINCE => {
            ErrorCode::LEADER_NOT_AVAILABLE
        }
        LogError::Poisoned { .. } => ErrorCode::OFFSET_NOT_AVAILABLE,
        error => ApiError::from(error).code,
    }
}

fn response(
    partition_index: i32,
    found: Result<Option<FoundOffset>, ErrorCode>,
) -> ListOffsetsPartitionResponse {
    let nothing = ListOffsetsPartitionResponse { partition_index, ..Default::default() };
    match found {
        Ok(Some(FoundOffset { offset, timestamp, leader_epoch })) => {
            ListOffsetsPartitionResponse { offset, timestamp, leader_epoch, ..nothing }
        }
        Ok(None) => nothing,
        Err(error_code) => ListOffsetsPartitionResponse { error_code, ..nothing },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn special_timestamps_require_a_minimum_version() {
        for (timestamp, since) in [(-1, 1), (-2, 1), (-3, 7), (-4, 8), (-5, 9), (-6, 11), (0, 1)] {
            assert!(spec(timestamp, since).is_some(), "{timestamp} at {since}");
            assert_eq!(spec(timestamp, since - 1), None, "{timestamp} at {}", since - 1);
        }
        assert_eq!(spec(-7, 11), None);
        assert_eq!(spec(i64::MIN, 11), None);
    }

    #[test]
    fn poisoned_partition_is_leader_not_available_before_version_5() {
        let poisoned =
            || LogError::Poisoned { partition: "t-0".to_owned(), reason: "EIO".to_owned() };
        assert_eq!(to_error_code(poisoned(), 4), ErrorCode::LEADER_NOT_AVAILABLE);
        assert_eq!(to_error_code(poisoned(), 5), ErrorCode::OFFSET_NOT_AVAILABLE);
    }
}
