//! The barriers that sinks request from a source on another server, stored in the offsets topic.
//!
//! A sink waits for one barrier at a time, so it has one key for its request and one for the answer.

use highwater_connector::{SourceOffset, SourcePartition};
use highwater_kafka_client::{KafkaError, OutgoingRecord};

use super::health::owner;
use super::{OffsetTopics, StoredOffset};

const REQUEST: &str = "barrier_requested_by";
const ANSWER: &str = "barrier_answered_for";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct BarrierRequest {
    source: String,
    sink: String,
    /// A random value, so that the answer to an earlier request never matches.
    id: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct BarrierReply {
    /// The end offset of the source's trail at the barrier. `None` if the source has no barriers.
    pub(crate) trail_end: Option<i64>,
}

impl BarrierRequest {
    pub(crate) fn new(source: &str, sink: &str) -> Self {
        let id = format!("{:016x}", rand::random::<u64>());
        Self { source: source.to_owned(), sink: sink.to_owned(), id }
    }

    fn read(source: &str, stored: &StoredOffset) -> Option<Self> {
        Some(Self {
            source: source.to_owned(),
            sink: stored.partition.0.get(REQUEST)?.as_str()?.to_owned(),
            id: stored.offset.as_ref()?.text("id")?.to_owned(),
        })
    }

    fn reply_among(&self, stored: &[StoredOffset]) -> Option<BarrierReply> {
        let key = SourcePartition::of(ANSWER, &self.sink);
        let value = stored.iter().find(|it| it.partition == key)?.offset.as_ref()?;
        (value.text("id")? == self.id).then(|| BarrierReply { trail_end: value.number("end") })
    }

    fn value(&self) -> SourceOffset {
        let mut value = SourceOffset::default();
        value.set("id", self.id.as_str());
        value
    }
}

impl OffsetTopics {
    pub(crate) fn barrier_request_record(&self, request: &BarrierRequest) -> OutgoingRecord {
        let key = SourcePartition::of(REQUEST, &request.sink);
        self.health_record(&request.source, &key, Some(&request.value()))
    }

    pub(crate) fn barrier_reply_record(
        &self,
        request: &BarrierRequest,
        reply: BarrierReply,
    ) -> OutgoingRecord {
        let mut value = request.value();
        if let Some(end) = reply.trail_end {
            value.set("end", end);
        }
        let key = SourcePartition::of(ANSWER, &request.sink);
        self.health_record(&request.source, &key, Some(&value))
    }

    pub(crate) async fn barrier_reply(
        &self,
        request: &BarrierRequest,
    ) -> Result<Option<BarrierReply>, KafkaError> {
        Ok(request.reply_among(&self.stable.all_stable(&owner(&request.source)).await?))
    }

    pub(crate) async fn unanswered_barriers(
        &self,
        source: &str,
    ) -> Result<Vec<BarrierRequest>, KafkaError> {
        let stored = self.stable.all_stable(&owner(source)).await?;
        let requests = stored.iter().filter_map(|it| BarrierRequest::read(source, it));
        Ok(requests.filter(|request| request.reply_among(&stored).is_none()).collect())
    }
}
