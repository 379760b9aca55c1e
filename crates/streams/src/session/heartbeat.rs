//! What a client that asks for it is told beside its records: that it has caught up, and now and then where it
//! stands. The position goes on over what rules leave out, so that retention does not pass a client to which nothing
//! is shown for long.

use std::time::Duration;

use highwater_kafka::Watermarks;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::fanout::chunk::Reading;
use crate::fanout::log_status::LogStatus;
use crate::resource::metafields::Meta;
use crate::time;

/// The heartbeats of one connection.
#[derive(Debug)]
pub(crate) struct Heartbeats {
    interval: Duration,
    due: Instant,
    /// The end of the trail when the connection was opened; `None` once it has caught up.
    to_reach: Option<i64>,
}

impl Heartbeats {
    pub(crate) fn new(interval: Duration, end: i64) -> Self {
        Self { interval, due: Instant::now() + interval, to_reach: Some(end) }
    }

    /// The edges to tell. Watched ones lag, and who has written and then connects must get that before `CAUGHT_UP`.
    pub(crate) fn edges(&self, watched: Watermarks) -> Watermarks {
        let last_stable = watched.last_stable.max(self.to_reach.unwrap_or(0));
        Watermarks {
            last_stable,
            high_watermark: watched.high_watermark.max(last_stable),
            ..watched
        }
    }

    pub(super) const fn due(&self) -> Instant {
        self.due
    }

    /// The `op_type` of the record that is due, if one is.
    pub(crate) fn take(&mut self, is_drained: bool) -> Option<&'static str> {
        let arrives = is_drained && self.to_reach.take().is_some();
        if !arrives && Instant::now() < self.due {
            return None;
        }
        self.due = Instant::now() + self.interval;
        Some(if arrives { "CAUGHT_UP" } else { "HEARTBEAT" })
    }
}

/// The record of a connection that has sent all before `reading`.
pub(crate) fn record(
    op_type: &str,
    reading: &Reading,
    edges: Watermarks,
    status: &LogStatus,
) -> Value {
    let name = |meta| reading.processor.encoding().meta_fields.name_or_default(meta);
    let mut record = json!({
        name(Meta::OpType): op_type,
        "time": time::now(),
        "lag": (edges.last_stable - reading.cursor.next()).max(0).to_string(),
        "held_back": (edges.high_watermark - edges.last_stable).max(0).to_string(),
        "held_by": status.held_by,
        "oldest": status.oldest,
        "capture": status.capture,
    });
    let (context, next) = (reading.processor.context(), reading.cursor.next());
    if let Some(pos) = reading.pos.as_ref().and_then(|pos| context.pos_up_to(pos, next)) {
        record[name(Meta::Pos)] = json!(pos);
    }
    record
}
