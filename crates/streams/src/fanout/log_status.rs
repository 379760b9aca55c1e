//! What heartbeats say of the trail and of what writes it, asked once for many connections.

use std::time::Duration;

use highwater_kafka::{OffsetSpec, Watermarks};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::config::WriterOf;
use crate::pipeline::bounds;
use crate::pipeline::stream_context::StreamContext;
use crate::source::log::Log;
use crate::time;

/// How long the log may take to tell, and how long what it told is repeated.
const FRESH: Duration = Duration::from_secs(1);

/// Members of a heartbeat; each is null where there is none, or it is not known.
#[derive(Clone)]
pub(crate) struct LogStatus {
    pub(crate) oldest: Value,
    pub(crate) capture: Value,
    pub(crate) held_by: Value,
    log_start: Option<i64>,
    made: Instant,
}

/// The latest status.
#[derive(Default)]
pub(crate) struct LogStatusCache(Mutex<Option<LogStatus>>);

impl LogStatusCache {
    pub(crate) async fn get(
        &self,
        log: &dyn Log,
        writer_of: &WriterOf,
        context: &StreamContext,
        edges: Watermarks,
    ) -> LogStatus {
        let mut newest = self.0.lock().await;
        match newest.as_ref().filter(|status| status.made.elapsed() < FRESH) {
            Some(status) => status.clone(),
            // Boxed: each connection would else have room for all these requests, for ever.
            None => {
                let status = Box::pin(make(log, writer_of, context, edges, newest.as_ref())).await;
                newest.insert(status).clone()
            }
        }
    }
}

async fn make(
    log: &dyn Log,
    writer_of: &WriterOf,
    context: &StreamContext,
    edges: Watermarks,
    before: Option<&LogStatus>,
) -> LogStatus {
    let (oldest, held_by) = tokio::join!(
        timeout(FRESH, oldest(log, context, before)),
        timeout(FRESH, held_by(log, context, edges))
    );
    let (log_start, oldest) = oldest.ok().flatten().unzip();
    let writer = writer_of(&context.source.topic);
    let capture = json!(writer.map(|(name, state)| json!({"connector": name, "state": state})));
    LogStatus {
        oldest: json!(oldest),
        log_start,
        capture,
        held_by: json!(held_by.ok()),
        made: Instant::now(),
    }
}

/// The log start, and the record there, which is read once: it may be large.
async fn oldest(
    log: &dyn Log,
    context: &StreamContext,
    before: Option<&LogStatus>,
) -> Option<(i64, Value)> {
    let start = log.list_offset(&context.source, OffsetSpec::Earliest).await.ok()??.offset;
    let oldest = match before.filter(|before| before.log_start == Some(start)) {
        Some(before) => before.oldest.clone(),
        None => json!(bounds::oldest(log, context, start).await.ok()??),
    };
    Some((start, oldest))
}

/// Rule L8.
async fn held_by(log: &dyn Log, context: &StreamContext, edges: Watermarks) -> Option<Value> {
    if edges.last_stable >= edges.high_watermark {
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
