//! Optional status records: periodic heartbeats, and one `CAUGHT_UP` record when the client has
//! read the backlog.
//!
//! Heartbeats carry a resume token that advances past records that the filter rules exclude.
//! Without it, a client that receives no records for a long time would keep an old token, and
//! retention would delete that token's position.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_cdc::rules::Aliases;
use highwater_kafka_client::Watermarks;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::Session;
use crate::fanout::chunk::ReadState;
use crate::fanout::log_status::LogStatus;
use crate::pipeline::stream_context::StreamContext;
use crate::resource::metafields::Meta;
use crate::source::stale_tables::StaleTables;
use crate::time;

/// The heartbeats of one connection.
#[derive(Debug)]
pub(crate) struct Heartbeats {
    interval: Duration,
    due: Instant,
    /// The topic's end offset when the connection was opened. Set to `None` once the connection has
    /// reached that offset.
    to_reach: Option<i64>,
}

impl Heartbeats {
    pub(crate) fn new(interval: Duration, end: i64) -> Self {
        Self { interval, due: Instant::now() + interval, to_reach: Some(end) }
    }

    /// Returns the partition's watermarks, with the end offset raised to at least its value when
    /// the client connected.
    ///
    /// The cached watermarks in `watched` may be stale. A client that writes a row and then
    /// connects must receive that row before the `CAUGHT_UP` record.
    pub(crate) fn watermarks(&self, watched: Watermarks) -> Watermarks {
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

    /// Returns `CAUGHT_UP` the first time that the client has read all records (`is_drained`).
    /// Otherwise returns `HEARTBEAT` if the heartbeat interval has elapsed, or `None`.
    pub(crate) fn take(&mut self, is_drained: bool) -> Option<&'static str> {
        let has_caught_up = is_drained && self.to_reach.take().is_some();
        if !has_caught_up && Instant::now() < self.due {
            return None;
        }
        self.due = Instant::now() + self.interval;
        Some(if has_caught_up { "CAUGHT_UP" } else { "HEARTBEAT" })
    }
}

/// Builds a `HEARTBEAT` or `CAUGHT_UP` record. All records before the read position in `reading`
/// must already have been sent.
pub(crate) fn record(
    op_type: &str,
    reading: &ReadState,
    watermarks: Watermarks,
    status: &LogStatus,
) -> Value {
    let name = |meta| reading.processor.encoding().meta_fields.name_or_default(meta);
    let mut record = json!({
        name(Meta::OpType): op_type,
        "time": time::now(),
        "lag": (watermarks.last_stable - reading.cursor.next()).max(0).to_string(),
        "held_back": (watermarks.high_watermark - watermarks.last_stable).max(0).to_string(),
        "held_by": status.held_by,
        "oldest": status.oldest,
        "capture": status.capture,
    });
    let context = reading.processor.context();
    let next = reading.cursor.next();
    if let Some(pos) = reading.pos.as_ref().and_then(|pos| context.pos_up_to(pos, next)) {
        record[name(Meta::Pos)] = json!(pos);
    }
    record
}

/// Lists under a heartbeat's `capture` the tables of which the client's copy may be stale. These are
/// the stale tables that the rules select, the tables that the rules selected only under a former
/// name, and the tables in which a column that the rules test appeared later.
pub(super) async fn add_stale_tables(record: &mut Value, session: &Session, tables: &StaleTables) {
    let StreamContext { rules, redaction, .. } = &*session.context;
    let stream = &session.admission.stream;
    let mut late = tables.late_columns.suspects(rules, stream.creation.late_columns.as_ref());
    late.retain(|column| column.affects_all_readers() && stream.resource.reads_trail());
    let trail = if late.is_empty() {
        None
    } else {
        stream.checker.row_versions(&stream.resource, &session.service.config).await
    };

    let received =
        tables.stale.iter().filter(|(table, it)| rules.selects_table(table, it.as_ref()));
    let deselected = tables.unfollowed.iter().filter(|(table, aliases)| {
        let parents = aliases.former_tables.iter().cloned().collect();
        !rules.selects_table(table, Some(aliases))
            && rules.selects_table(table, Some(&Aliases { parents, ..Aliases::default() }))
    });

    let mut names: BTreeSet<_> = received.map(|it| it.0).chain(deselected.map(|it| it.0)).collect();
    names.extend(late.iter().filter_map(|column| column.stale_table(trail.as_deref())));
    // Do not reveal the name of a table that the client may not read.
    names.retain(|table| redaction.sight.as_ref().is_none_or(|sight| sight.has_some_of(table)));
    if !names.is_empty() {
        record["capture"]["stale"] = json!(names);
    }
}
