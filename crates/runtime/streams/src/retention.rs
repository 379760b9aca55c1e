//! Estimates how long a stream's topic retains records, from its settings and write rate. Also
//! measures how close the slowest client is to losing unread records.

use std::collections::HashSet;
use std::sync::Weak;
use std::time::Duration;

pub use highwater_api::streams::Retention;
use highwater_kafka_client::{KafkaError, OffsetSpec};
use jiff::Timestamp;
use metrics::gauge;

use crate::registry::Stream;
use crate::service::Service;
use crate::source::log::{Log, TopicPartition, first_record};

const MEASURE_EVERY: Duration = Duration::from_secs(15);

/// The length in seconds of the period over which a topic's recent write rate is measured.
const RECENT_SECONDS: i64 = 3_600;

pub(crate) async fn measure(log: &dyn Log, stream: &Stream) -> Result<Retention, KafkaError> {
    let source = stream.resource.source();
    let offset =
        async |spec| Ok::<_, KafkaError>(log.list_offset(&source, spec).await?.map(|it| it.offset));
    let start = offset(OffsetSpec::Earliest).await?.unwrap_or(0);
    let end = offset(OffsetSpec::Latest).await?.unwrap_or(start);
    let recent =
        offset(OffsetSpec::Timestamp((Timestamp::now().as_second() - RECENT_SECONDS) * 1_000))
            .await?;
    let records = (end - start) as f64;
    let measured_seconds = age(log, &source, start).await?;
    let recent_rate = (end - recent.unwrap_or(end)) as f64 / RECENT_SECONDS as f64;
    let records_per_second = recent_rate.max(records / measured_seconds.max(1.0));
    let sessions = stream.sessions();
    Ok(Retention {
        measured_seconds,
        records_per_second,
        bytes_per_second: records_per_second * log.size(&source).await? as f64 / records.max(1.0),
        drain_per_second: sessions
            .iter()
            .filter_map(|it| it.progress.lock().drain_rate)
            .reduce(f64::min),
        ..limits(log, &source.topic).await?
    })
}

async fn limits(log: &dyn Log, topic: &str) -> Result<Retention, KafkaError> {
    let settings = log.settings(topic).await?;
    let policy = settings.get("cleanup.policy").map_or("delete", String::as_str);
    let limit = |name| {
        settings.get(name)?.parse().ok().filter(|it| *it >= 0.0 && policy.contains("delete"))
    };
    Ok(Retention {
        topic: topic.to_owned(),
        compacted: policy.contains("compact"),
        limit_seconds: limit("retention.ms").map(|ms: f64| ms / 1_000.0),
        limit_bytes: limit("retention.bytes"),
        ..Retention::default()
    })
}

/// Returns the seconds since the first record at or after `offset` was appended, or 0 if there is
/// none.
async fn age(log: &dyn Log, source: &TopicPartition, offset: i64) -> Result<f64, KafkaError> {
    let record = first_record(log, source, offset).await?;
    let now = Timestamp::now().as_millisecond();
    Ok(record.map_or(0, |record| now.saturating_sub(record.timestamp).max(0)) as f64 / 1_000.0)
}

/// Returns the lag of the stream's slowest connection, both in seconds and as a fraction of the
/// topic's retention limit.
pub(crate) async fn lag(log: &dyn Log, stream: &Stream) -> Result<[f64; 2], KafkaError> {
    let sessions = stream.sessions();
    let source = stream.resource.source();
    let behind = sessions.iter().filter(|session| session.lag() > Some(0));
    let Some(next) = behind.map(|session| session.progress.lock().next).min() else {
        return Ok([0.0; 2]);
    };

    let start = log.start_offset(&source).await?;
    let end = log.end_offset(&source).await?;
    let seconds = age(log, &source, next.max(start)).await?;
    let limits = limits(log, &source.topic).await?;
    let by_age = limits.limit_seconds.map_or(0.0, |limit| seconds / limit);
    // Estimate the unread bytes from the share of the retained offsets that is unread.
    let by_size = match limits.limit_bytes {
        Some(limit) => {
            log.size(&source).await? as f64 * (end - next) as f64
                / (end - start).max(1) as f64
                / limit
        }
        None => 0.0,
    };
    // The fraction is at least 1 if unread records have already been deleted.
    Ok([seconds, by_age.max(by_size).max(f64::from(next < start))])
}

/// Updates the lag gauges periodically while the service exists. A failed measurement is reported
/// as NaN.
pub(crate) async fn watch(service: Weak<Service>) {
    let mut reported = HashSet::new();
    while let Some(service) = service.upgrade() {
        // A stream that was reported last time and no longer exists gets its gauges reset.
        let mut deleted = std::mem::take(&mut reported);
        for stream in service.registry.all() {
            set_lag_gauges(
                &stream.name,
                lag(service.log.as_ref(), &stream).await.unwrap_or([f64::NAN; 2]),
            );
            // Register the gauge even if no client has ever connected, which is the case that most
            // needs an alert.
            stream.gauge().increment(0.0);
            deleted.remove(&stream.name);
            reported.insert(stream.name.clone());
        }
        deleted.iter().for_each(|name| set_lag_gauges(name, [0.0; 2]));
        drop(service);
        tokio::time::sleep(MEASURE_EVERY).await;
    }
}

fn set_lag_gauges(stream: &str, [seconds, share]: [f64; 2]) {
    gauge!("highwater_stream_lag_seconds", "stream" => stream.to_owned()).set(seconds);
    gauge!("highwater_stream_retention_used_ratio", "stream" => stream.to_owned()).set(share);
}
