//! Finds the streams whose slowest client is behind. A stream knows its clients' lag only in
//! offsets, which says nothing without the topic's pace, so the log is asked for their age.

use std::time::Duration;

use futures_util::future::join_all;
use highwater_api::streams::StreamStatus;
use highwater_kafka_client::OffsetSpec;
use highwater_pipeline_traits::cluster::Cluster;
use jiff::Timestamp;
use tokio::time::timeout;

use super::assessment::BEHIND_SECONDS;

/// Time for all streams, which keeps an unreachable Kafka from delaying the overview.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Sets `behind` in each stream's entry. It is null if the log does not answer in time.
pub(super) async fn mark_behind(cluster: &Cluster, streams: &mut [StreamStatus]) {
    let requests = streams.iter().map(|stream| timeout(TIMEOUT, is_behind(cluster, stream)));
    let answers = join_all(requests).await;
    for (stream, answer) in streams.iter_mut().zip(answers) {
        stream.behind = Some(answer.ok().flatten());
    }
}

/// Returns true if the slowest client lacks more offsets than were written in the last [`BEHIND_SECONDS`].
async fn is_behind(Cluster { reader, .. }: &Cluster, stream: &StreamStatus) -> Option<bool> {
    let lag = stream.largest_lag().and_then(|lag| lag.parse::<i64>().ok());
    let Some(lag) = lag.filter(|lag| *lag > 0) else { return Some(false) };
    let topic = stream.topic.as_deref()?;
    let partition = stream.partition?;
    let since_ms = Timestamp::now().as_millisecond() - (BEHIND_SECONDS * 1e3) as i64;
    let recent =
        reader.list_offset(topic, partition, OffsetSpec::Timestamp(since_ms)).await.ok()?;
    // Without a recent record, every record that the client lacks is old.
    let Some(recent) = recent else { return Some(true) };
    let end = reader.list_offset(topic, partition, OffsetSpec::Latest).await.ok()??;
    Some(lag > end.offset - recent.offset)
}
