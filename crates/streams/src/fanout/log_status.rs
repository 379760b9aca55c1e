//! What heartbeats say of the trail and of what writes it, asked once for many connections.

use std::time::Duration;

use highwater_kafka::{OffsetSpec, Watermarks};
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

use crate::api::bounds;
use crate::format::time;
use crate::pipeline::stream_context::View;
use crate::service::Service;

/// How long the log may take to tell, and how long what it told is repeated.
const FRESH: Duration = Duration::from_secs(1);

/// Members of a heartbeat; each is null where there is none, or it is not known.
#[derive(Clone)]
pub(crate) struct Survey {
    pub(crate) oldest: Value,
    pub(crate) capture: Value,
    pub(crate) held_by: Value,
    log_start: Option<i64>,
    made: Instant,
}

/// The newest survey.
#[derive(Default)]
pub(crate) struct Surveys(Mutex<Option<Survey>>);

impl Surveys {
    pub(crate) async fn get(&self, service: &Service, view: &View, edges: Watermarks) -> Survey {
        let mut newest = self.0.lock().await;
        match newest.as_ref().filter(|survey| survey.made.elapsed() < FRESH) {
            Some(survey) => survey.clone(),
            // Boxed: each connection would else have room for all these requests, for ever.
            None => {
                let survey = Box::pin(make(service, view, edges, newest.as_ref())).await;
                newest.insert(survey).clone()
            }
        }
    }
}

async fn make(
    service: &Service,
    view: &View,
    edges: Watermarks,
    before: Option<&Survey>,
) -> Survey {
    let (oldest, held_by) = tokio::join!(
        timeout(FRESH, oldest(service, view, before)),
        timeout(FRESH, held_by(service, view, edges))
    );
    let (log_start, oldest) = oldest.ok().flatten().unzip();
    let writer = (service.config.writer_of)(&view.source.topic);
    let capture = json!(writer.map(|(name, state)| json!({"connector": name, "state": state})));
    Survey {
        oldest: json!(oldest),
        log_start,
        capture,
        held_by: json!(held_by.ok()),
        made: Instant::now(),
    }
}

/// The log start, and the record there, which is read once: it may be large.
async fn oldest(service: &Service, view: &View, before: Option<&Survey>) -> Option<(i64, Value)> {
    let start = service.log.list_offset(&view.source, OffsetSpec::Earliest).await.ok()??.offset;
    let oldest = match before.filter(|before| before.log_start == Some(start)) {
        Some(before) => before.oldest.clone(),
        None => json!(bounds::oldest(service.log.as_ref(), view, start).await.ok()??),
    };
    Some((start, oldest))
}

/// Rule L8.
async fn held_by(service: &Service, view: &View, edges: Watermarks) -> Option<Value> {
    if edges.last_stable >= edges.high_watermark {
        return None;
    }
    let open = service.log.oldest_open_transaction(&view.source).await.ok()??;
    Some(json!({
        "transactional_id": open.transactional_id,
        "producer_id": open.producer_id.to_string(),
        "since": time::iso(open.since_ms.saturating_mul(1_000)),
        "seconds": Timestamp::now().as_second().saturating_sub(open.since_ms / 1_000).max(0),
    }))
}
