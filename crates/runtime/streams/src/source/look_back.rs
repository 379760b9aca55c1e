//! Rebuilds the duplicate-suppression state at an offset, once for all consumers that start there.

use highwater_cdc::decode::{DedupState, hw_header};
use highwater_kafka_client::{KafkaError, OffsetSpec};
use tokio::sync::Mutex;
use uuid::Uuid;

use super::log::{Log, Scan, TopicPartition};

/// An offset in one history of a topic.
#[derive(PartialEq, Eq)]
struct HistoryOffset {
    topic_id: Uuid,
    leader_epoch: Option<i32>,
    offset: i64,
}

/// The result of a stream's latest scan.
#[derive(Default)]
pub(crate) struct LookBackCache(Mutex<Option<(HistoryOffset, DedupState)>>);

impl LookBackCache {
    /// Returns the state after the `length` offsets before `offset`.
    pub(crate) async fn state_at(
        &self,
        log: &dyn Log,
        source: &TopicPartition,
        topic_id: Uuid,
        offset: i64,
        length: u64,
    ) -> Result<DedupState, KafkaError> {
        let end = log.list_offset(source, OffsetSpec::Latest).await?;
        let point =
            HistoryOffset { topic_id, leader_epoch: end.and_then(|end| end.leader_epoch), offset };
        let mut latest = self.0.lock().await;
        if let Some((_, state)) = latest.as_ref().filter(|(scanned, _)| *scanned == point) {
            return Ok(state.clone());
        }

        let mut scan =
            Scan::retained(log, source, offset.saturating_sub_unsigned(length).max(0)..offset);
        let mut state = DedupState::default();
        while let Some(record) = scan.next().await? {
            if let Some(hw) = hw_header(&record.headers) {
                state.advance(&hw);
            }
        }
        *latest = Some((point, state.clone()));
        Ok(state)
    }
}
