//! Queries the topic and connector status that heartbeats report. The result is cached, so that
//! many connections share one query.

use std::time::Duration;

use highwater_kafka_client::{OffsetSpec, Watermarks};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::config::WriterOf;
use crate::pipeline::bounds;
use crate::pipeline::stream_context::StreamContext;
use crate::source::log::Log;
use crate::time;

/// The time for which the status reported in heartbeats is cached. It is also the timeout for
/// querying that status.
const CACHE_TIME: Duration = Duration::from_secs(1);

/// Status fields of a heartbeat. Each is null if it does not apply or is unknown.
#[derive(Clone)]
pub(crate) struct LogStatus {
    pub(crate) oldest: Value,
    pub(crate) capture: Value,
    pub(crate) held_by: Value,
    log_start: Option<i64>,
    queried_at: Instant,
}

/// A cache of the latest `LogStatus`.
#[derive(Default)]
pub(crate) struct LogStatusCache(Mutex<Option<LogStatus>>);

impl LogStatusCache {
    pub(crate) async fn get(
        &self,
        log: &dyn Log,
        writer_of: &WriterOf,
        context: &StreamContext,
        watermarks: Watermarks,
    ) -> LogStatus {
        let mut newest = self.0.lock().await;
        match newest.as_ref().filter(|status| status.queried_at.elapsed() < CACHE_TIME) {
            Some(status) => status.clone(),
            // Boxed, or every connection would permanently reserve memory for this future.
            None => {
                let status =
                    Box::pin(query_status(log, writer_of, context, watermarks, newest.as_ref()))
                        .await;
                newest.insert(status).clone()
            }
        }
    }
}

async fn query_status(
    log: &dyn Log,
    writer_of: &WriterOf,
    context: &StreamContext,
    watermarks: Watermarks,
    previous: Option<&LogStatus>,
) -> LogStatus {
    let (oldest, held_by) = tokio::join!(
        timeout(CACHE_TIME, oldest(log, context, previous)),
        timeout(CACHE_TIME, held_by(log, context, watermarks))
    );
    let (log_start, oldest) = oldest.ok().flatten().unzip();
    let writer = writer_of(&context.source.topic);
    let capture = json!(writer.map(|(name, state)| json!({"connector": name, "state": state})));
    LogStatus {
        oldest: json!(oldest),
        log_start,
        capture,
        held_by: json!(held_by.ok()),
        queried_at: Instant::now(),
    }
}

/// Returns the log start offset and a description of the record there. The record may be large, so
/// it is read again only when the log start changes.
async fn oldest(
    log: &dyn Log,
    context: &StreamContext,
    previous: Option<&LogStatus>,
) -> Option<(i64, Value)> {
    let start = log.list_offset(&context.source, OffsetSpec::Earliest).await.ok()??.offset;
    let oldest = match previous.filter(|previous| previous.log_start == Some(start)) {
        Some(previous) => previous.oldest.clone(),
        None => json!(bounds::oldest(log, context, start).await.ok()??),
    };
    Some((start, oldest))
}

/// Describes the oldest open Kafka transaction if it is delaying delivery.
///
/// Readers cannot see newer records until that transaction ends (rule L8 in
/// `internals/invariants.md`).
async fn held_by(log: &dyn Log, context: &StreamContext, watermarks: Watermarks) -> Option<Value> {
    if watermarks.last_stable >= watermarks.high_watermark {
        return None;
    }
    let open = log.oldest_open_transaction(&context.source).await.ok()??;
    Some(json!({
        "transactional_id": open.transactional_id,
        "producer_id": open.producer_id.to_string(),
        "since": time::iso(open.since_ms.saturating_mul(1_000)),
        "seconds": Timestamp::now().as_second().saturating_sub(open.since_ms / 1_000).max(0),
    }))
}
