//! Measures a sink's lag from its committed offsets when the sink's poll loop cannot measure it.
//!
//! This is the case while the task is starting, is waiting for a retry, has failed, or hangs in a
//! call.

use std::time::Duration;

use highwater_connector::TopicPartition;
use highwater_kafka_client::{KafkaError, OffsetReset, OffsetSpec};
use jiff::Timestamp;

use super::progress::waiting_since;
use crate::plan::SinkPipeline;
use crate::storage::Cluster;
use crate::task::Shared;
use crate::telemetry::TaskMetrics;

/// Minimum time between two measurements of a sink's lag by the probe. The probe measures only if
/// the poll loop has not updated the lag for this long.
pub(crate) const INTERVAL: Duration = Duration::from_secs(2);

/// Bytes to request in a lag probe's fetch. A fetch returns at least one batch, which is all that a
/// probe needs.
const FETCH_BYTES: u32 = 16 << 10;

/// A summary of the records that follow a consumer group's committed offsets.
#[derive(Default)]
struct Backlog {
    records: i64,
    /// The timestamp of the oldest record in the backlog.
    oldest: Option<i64>,
    /// The sum of the committed offsets.
    committed: i64,
}

/// Measures one sink task's lag from the group's committed offsets while the task's poll loop does
/// not measure it.
#[derive(Default)]
pub(crate) struct LagProbe {
    /// The sum of the group's committed offsets at the previous probe. `None` if the poll loop has
    /// measured the lag since then.
    committed: Option<i64>,
}

impl LagProbe {
    /// Updates the task's lag metrics, unless its poll loop is measuring the lag.
    pub(crate) async fn update(
        &mut self,
        pipeline: &SinkPipeline,
        shared: &Shared,
        meter: &TaskMetrics,
    ) {
        let earlier = self.committed.take();
        if is_measuring(meter) {
            return;
        }

        // The backlog is the whole connector's, so only one task reports it.
        let mut tasks = (0..).map_while(|task| shared.meters.of(&pipeline.name, task));
        let backlog = match pipeline.task == 0 && !tasks.any(|it| is_measuring(&it)) {
            true => backlog(pipeline, &shared.cluster).await.ok(),
            false => None,
        };
        if is_measuring(meter) {
            return;
        }

        let now = Timestamp::now().as_millisecond();
        meter.lag_records.set(backlog.as_ref().map(|it| it.records));
        let age = |it: &Backlog| it.oldest.map_or(0, |oldest| now - waiting_since(oldest, now));
        meter.lag.set(backlog.as_ref().map(age));
        let Some(Backlog { records, committed, .. }) = backlog else { return };
        self.committed = Some(committed);
        if records == 0 || earlier.is_some_and(|earlier| earlier != committed) {
            meter.target_wait.end();
        }
        if records > 0 {
            meter.target_wait.begin(now);
        }
    }
}

fn is_measuring(meter: &TaskMetrics) -> bool {
    let age = |at: i64| (Timestamp::now().as_millisecond() - at).unsigned_abs();
    meter.measured.get().is_some_and(|at| Duration::from_millis(age(at)) < INTERVAL)
}

async fn backlog(pipeline: &SinkPipeline, cluster: &Cluster) -> Result<Backlog, KafkaError> {
    let consumer = &pipeline.sink.consumer;
    let reader = &cluster.reader;
    let committed = cluster.admin.group_offsets(&consumer.group).await?;
    let mut backlog = Backlog { committed: committed.values().sum(), ..Backlog::default() };
    for at in pipeline.partitions(&cluster.admin).await? {
        let TopicPartition { topic, partition } = &at;
        let start = reader.list_offset(topic, *partition, OffsetSpec::Earliest).await?;
        let end = reader.list_offset(topic, *partition, OffsetSpec::Latest).await?;
        let Some((start, end)) = start.zip(end) else { continue };
        let mut next = match committed.get(&at) {
            Some(offset) => start.offset.max(*offset),
            None if matches!(consumer.reset, OffsetReset::Latest) => end.offset,
            None => start.offset,
        };
        // Transaction markers and aborted records before the first record are not lag.
        while next < end.offset {
            let fetched = reader.fetch(topic, *partition, next, FETCH_BYTES).await?;
            if let Some(first) = fetched.records.first() {
                backlog.records += (end.offset - first.offset).max(1);
                backlog.oldest = backlog.oldest.into_iter().chain([first.timestamp]).min();
                break;
            }
            if fetched.next_offset <= next {
                break;
            }
            next = fetched.next_offset;
        }
    }
    Ok(backlog)
}
