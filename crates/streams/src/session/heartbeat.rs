//! Optional status records: `CAUGHT_UP` once, and periodic heartbeats with the current position.
//! That position advances past records that the rules exclude, so retention does not overtake a
//! client that receives nothing for a long time.

use std::time::Duration;

use highwater_kafka::Watermarks;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::fanout::chunk::ReadState;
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

    /// Returns the watermarks to report, raised to at least the end offset seen at connect. The
    /// watermarks from the log watcher may lag, and a client that writes and then connects must
    /// receive that write before `CAUGHT_UP`.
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

    /// Returns the `op_type` of the status record that is due, if any.
    pub(crate) fn take(&mut self, is_drained: bool) -> Option<&'static str> {
        let arrives = is_drained && self.to_reach.take().is_some();
        if !arrives && Instant::now() < self.due {
            return None;
        }
        self.due = Instant::now() + self.interval;
        Some(if arrives { "CAUGHT_UP" } else { "HEARTBEAT" })
    }
}

/// Builds the status record for a connection that has sent everything before `reading`.
pub(crate) fn record(
    op_type: &str,
    reading: &ReadState,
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
