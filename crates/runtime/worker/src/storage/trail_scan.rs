//! Keeps the index of a trail's snapshots up to date. Each record is read once.

use std::time::Duration;

use highwater_cdc::baseline::SnapshotIndex;
use highwater_kafka_client::{ErrorCode, KafkaError, OffsetSpec, ReadRecord};
use tokio::time::Instant;

use super::Cluster;

const FETCH_BYTES: u32 = 1 << 20;

/// The time after which a scan returns, so that its caller can report progress.
const SLICE: Duration = Duration::from_millis(500);

/// The snapshots in the part of a trail that has been read.
#[derive(Default)]
pub(crate) struct TrailScan {
    pub(crate) index: SnapshotIndex,
    topic_id: Option<String>,
    log_start: i64,
}

impl TrailScan {
    /// Reads towards `goal` or the trail's end, and returns true if it got there. The call can be
    /// cancelled.
    pub(crate) async fn advance(
        &mut self,
        Cluster { reader, admin, .. }: &Cluster,
        topic: &str,
        goal: i64,
    ) -> Result<bool, KafkaError> {
        let topic_id = admin.describe_topic(topic).await?.map(|topic| topic.id.to_string());
        let start = reader.list_offset(topic, 0, OffsetSpec::Earliest).await?;
        let end = reader.list_offset(topic, 0, OffsetSpec::Latest).await?;
        let [start, end] = [start, end].map(|listed| listed.map_or(0, |listed| listed.offset));
        if topic_id != self.topic_id || end < self.index.next_offset() {
            *self = Self { topic_id, ..Self::default() };
        }

        self.log_start = start;
        self.index.forget_before(start);
        let deadline = Instant::now() + SLICE;
        while self.index.next_offset() < end.min(goal) {
            if Instant::now() >= deadline {
                return Ok(false);
            }
            let fetched = match reader.fetch(topic, 0, self.index.next_offset(), FETCH_BYTES).await
            {
                Err(error) if error.is(ErrorCode::OFFSET_OUT_OF_RANGE) => return Ok(false),
                fetched => fetched?,
            };
            for ReadRecord { offset, key, value, headers, .. } in &fetched.records {
                self.index.observe(*offset, key.as_deref(), value.as_deref(), headers);
            }
            self.index.advance(fetched.next_offset);
        }
        Ok(true)
    }

    /// Returns a text that changes whenever the trail gains or loses a snapshot mark.
    pub(crate) fn fingerprint(&self) -> String {
        let topic_id = self.topic_id.as_deref().unwrap_or_default();
        format!("{topic_id}/{}/{}", self.log_start, self.index.marks_end())
    }
}
