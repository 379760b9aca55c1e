//! How long a trail keeps its records, by its settings and by what is written; and how much of that lag has used up.

use std::collections::HashSet;
use std::sync::Weak;
use std::time::Duration;

use highwater_kafka::{KafkaError, OffsetSpec};
use jiff::Timestamp;
use metrics::gauge;
use serde::{Deserialize, Serialize};

use crate::registry::Stream;
use crate::service::Service;
use crate::source::log::{Log, TopicPartition, first_record};

const MEASURE_EVERY: Duration = Duration::from_secs(15);

/// The recent rate is that of the last so many seconds.
const RECENT: i64 = 3_600;

/// What `GET /highwater/v1/streams/NAME/retention` answers.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct Retention {
    /// What the stream reads.
    pub topic: String,
    /// Whether only the newest record of each key is sure to stay.
    pub compacted: bool,
    /// `retention.ms` in seconds; `None` where age removes nothing.
    pub limit_seconds: Option<f64>,
    /// `retention.bytes`; `None` where size removes nothing.
    pub limit_bytes: Option<f64>,
    /// The age of the oldest record: rates were measured over so long.
    pub measured_seconds: f64,
    /// Offsets a second: of all that is kept, or of the last hour where that is more.
    pub records_per_second: f64,
    /// What that makes on disk.
    pub bytes_per_second: f64,
    /// Offsets a second at which the slowest connection to this server has caught up, where one had to.
    pub drain_per_second: Option<f64>,
}

impl Retention {
    /// Seconds for which a record is kept at this rate; `None` for ever.
    pub fn kept_seconds(&self) -> Option<f64> {
        let by_size = self.limit_bytes.map(|bytes| bytes / self.bytes_per_second);
        by_size
            .filter(|seconds| seconds.is_finite())
            .into_iter()
            .chain(self.limit_seconds)
            .reduce(f64::min)
    }
}

pub(crate) async fn measure(log: &dyn Log, stream: &Stream) -> Result<Retention, KafkaError> {
    let source = stream.resource.source();
    let offset =
        async |spec| Ok::<_, KafkaError>(log.list_offset(&source, spec).await?.map(|it| it.offset));
    let start = offset(OffsetSpec::Earliest).await?.unwrap_or(0);
    let end = offset(OffsetSpec::Latest).await?.unwrap_or(start);
    let recent =
        offset(OffsetSpec::Timestamp((Timestamp::now().as_second() - RECENT) * 1_000)).await?;
    let (records, measured_seconds) = ((end - start) as f64, age(log, &source, start).await?);
    let recent_rate = (end - recent.unwrap_or(end)) as f64 / RECENT as f64;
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

/// Seconds since the record at or behind an offset was appended; 0 where there is none.
async fn age(log: &dyn Log, source: &TopicPartition, offset: i64) -> Result<f64, KafkaError> {
    let (record, now) =
        (first_record(log, source, offset).await?, Timestamp::now().as_millisecond());
    Ok(record.map_or(0, |record| now.saturating_sub(record.timestamp).max(0)) as f64 / 1_000.0)
}

/// Of the connection that is furthest behind: its lag in seconds, and as a share of retention.
pub(crate) async fn lag(log: &dyn Log, stream: &Stream) -> Result<[f64; 2], KafkaError> {
    let (sessions, source) = (stream.sessions(), stream.resource.source());
    let behind = sessions.iter().filter(|session| session.lag() > Some(0));
    let Some(next) = behind.map(|session| session.progress.lock().next).min() else {
        return Ok([0.0; 2]);
    };
    let start = log.start_offset(&source).await?;
    let end = log.end_offset(&source).await?;
    let (seconds, limits) =
        (age(log, &source, next.max(start)).await?, limits(log, &source.topic).await?);
    let by_age = limits.limit_seconds.map_or(0.0, |limit| seconds / limit);
    let by_size = match limits.limit_bytes {
        Some(limit) => {
            log.size(&source).await? as f64 * (end - next) as f64
                / (end - start).max(1) as f64
                / limit
        }
        None => 0.0,
    };
    Ok([seconds, by_age.max(by_size).max(f64::from(next < start))])
}

/// Keeps the gauges of lag up to date while the service is there. What cannot be measured is no number.
pub(crate) async fn watch(service: Weak<Service>) {
    let mut told = HashSet::new();
    while let Some(service) = service.upgrade() {
        let mut deleted = std::mem::take(&mut told);
        for stream in service.registry.all() {
            tell(&stream.name, lag(service.log.as_ref(), &stream).await.unwrap_or([f64::NAN; 2]));
            // There also where nobody has ever connected, which is when it matters.
            stream.gauge().increment(0.0);
            deleted.remove(&stream.name);
            told.insert(stream.name.clone());
        }
        deleted.iter().for_each(|name| tell(name, [0.0; 2]));
        drop(service);
        tokio::time::sleep(MEASURE_EVERY).await;
    }
}

fn tell(stream: &str, [seconds, share]: [f64; 2]) {
    gauge!("highwater_stream_lag_seconds", "stream" => stream.to_owned()).set(seconds);
    gauge!("highwater_stream_retention_used_ratio", "stream" => stream.to_owned()).set(share);
}
