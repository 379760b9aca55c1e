//! Waits for a pipeline to catch up. The source connector must first write all changes committed so
//! far, and the sink must then apply them. Also used by `highwater verify`.

use std::ops::ControlFlow;
use std::time::Duration;

use highwater_api::moves::{Certainty, MovePlan, MovePosition, MoveRequest};
use highwater_api::overview::ConnectorOverview;
use highwater_api::snapshots::{Barrier, BarrierRequest, BarrierState, StaleTable};
use highwater_connector::remedy::{Advice, STEPS_FACT};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::kind::incomplete;
use highwater_pipeline_traits::server::{Server, fetch, own_path, post};
use highwater_pipeline_traits::text::safe;
use highwater_pipeline_traits::{Client, ConnectorState};
use serde_json::Value;
use tokio::time::Instant;

use crate::lenient::number;

/// The time between two requests for a status.
pub const POLL_INTERVAL: Duration = Duration::from_millis(300);
/// The interval for a wait that is about to end.
pub(crate) const SHORT_POLL_INTERVAL: Duration = Duration::from_millis(75);
/// The lag, in records, that a sink can apply between two polls.
const SHORT_LAG: u64 = 100_000;

/// The pause after the first request of a wait.
const FIRST_POLL_INTERVAL: Duration = Duration::from_millis(10);

/// Maximum time for which the server may be unreachable, such as during a restart.
const OUTAGE_TIMEOUT: Duration = Duration::from_mins(1);

/// Error codes that are retried, because the server is starting or its worker group is rebalancing.
const TRANSIENT_CODES: [&str; 3] = ["SERVER_STARTING", "WORKERS_REBALANCING", "REQUEST_NOT_DONE"];

pub(crate) const UNSUPPORTED: &str = "BARRIER_UNSUPPORTED";

/// Pauses a wait for a tenth of its time so far, and at most for `limit`. Most waits are short, and
/// a fixed interval would be most of their time.
pub(crate) async fn pause_since(began: Instant, limit: Duration) {
    tokio::time::sleep((began.elapsed() / 10).max(FIRST_POLL_INTERVAL).min(limit)).await;
}

/// Retries an idempotent operation while the server is unavailable, for at most [`OUTAGE_TIMEOUT`].
pub(crate) async fn through_outage<T>(
    mut request: impl AsyncFnMut() -> Result<T, CommandError>,
) -> Result<T, CommandError> {
    let mut outage_start = None;
    loop {
        match request().await {
            Err(error)
                if (error.exit == Exit::Unreachable || TRANSIENT_CODES.contains(&&*error.code))
                    && outage_start.get_or_insert_with(Instant::now).elapsed() < OUTAGE_TIMEOUT =>
            {
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            result => return result,
        }
    }
}

/// The response to a barrier request. A source connector answers that request once it has written
/// all changes that were committed before the request.
pub(crate) struct Reached {
    /// The name of the source connector's trail topic, or `None` if the connector writes one topic
    /// per table.
    pub(crate) trail: Option<String>,
    /// The trail's end offset.
    pub(crate) offset: u64,
    /// The tables that the source connector reports as stale.
    pub(crate) stale_tables: Vec<StaleTable>,
}

/// Waits until a source connector has written all changes that were committed before this call.
///
/// # Errors
/// Fails with [`UNSUPPORTED`] if the connector does not support barrier requests.
pub(crate) async fn barrier(api: &dyn Server, source: &str) -> Result<Reached, CommandError> {
    let path = own_path(source, "/barrier");
    let mut body = BarrierRequest::default();
    loop {
        let answer: Barrier = through_outage(async || post(api, &path, &body).await).await?;
        if answer.state == BarrierState::Reached {
            return decode_reached(answer);
        }
        // The next request continues to wait for the same barrier.
        body.barrier = answer.barrier.flatten();
    }
}

/// Decodes a barrier that was reached. Rejects an incomplete answer, because offset 0 or an empty list would mean
/// "caught up".
fn decode_reached(
    Barrier { trail, offset, stale_tables, .. }: Barrier,
) -> Result<Reached, CommandError> {
    let offset = if trail.is_some() { offset.and_then(|text| text.parse().ok()) } else { Some(0) };
    let (offset, stale_tables) = offset.zip(stale_tables).ok_or_else(|| {
        let what = "the server's barrier lacks its offset or its stale tables";
        CommandError::unchanged(Exit::Failed, "MALFORMED", what)
    })?;
    Ok(Reached { trail, offset, stale_tables })
}

/// Waits until the sink's target has confirmed all records before offset `end` of the trail topic, and
/// returns the sink's offset that ended the wait. Fails if a table needs an operator.
pub(crate) async fn confirmed(api: &dyn Server, sink: &str, end: u64) -> Result<u64, CommandError> {
    let offset = passed(api, sink, end).await?;
    no_table_behind(api, sink).await.map(|()| offset)
}

/// Waits for the tables whose records the sink's checkpoint has passed. Fails if one needs an operator.
async fn no_table_behind(api: &dyn Server, sink: &str) -> Result<(), CommandError> {
    let began = Instant::now();
    loop {
        through_outage(async || require_no_stopped_table(api, sink).await).await?;
        if !through_outage(async || has_fact(api, sink, &["tables_behind"]).await).await? {
            return Ok(());
        }
        pause_since(began, POLL_INTERVAL).await;
    }
}

/// Waits like [`confirmed`], but not for stopped tables, whose records the sink's offset passes.
pub(super) async fn passed(api: &dyn Server, sink: &str, end: u64) -> Result<u64, CommandError> {
    let began = Instant::now();
    let offset = loop {
        let limit = match through_outage(async || next_poll(api, sink, end).await).await? {
            ControlFlow::Continue(limit) => limit,
            ControlFlow::Break(offset) => break offset,
        };
        pause_since(began, limit).await;
    };
    // The offset of a sink that still requests snapshots does not show what it lacks.
    let filling = ["filling", "tables_rebuilding"];
    while through_outage(async || has_fact(api, sink, &filling).await).await? {
        through_outage(async || require_no_stopped_table(api, sink).await).await?;
        pause_since(began, POLL_INTERVAL).await;
    }
    Ok(offset)
}

/// Fails if a table needs an operator. The sink runs on for its other tables.
pub(crate) async fn require_no_stopped_table(
    api: &dyn Server,
    sink: &str,
) -> Result<(), CommandError> {
    let status = Client::new(api).status(sink).await?;
    let Some(task) = status.tasks.first() else { return Ok(()) };
    match task.fact("table_failure").zip(task.fact("table_remedy")) {
        Some((what, remedy)) if task.state == ConnectorState::Running => {
            let remedy = Advice::in_facts(remedy, task.fact(STEPS_FACT));
            Err(incomplete(what, remedy.map(|text| safe(text))))
        }
        _ => Ok(()),
    }
}

async fn has_fact(api: &dyn Server, sink: &str, names: &[&str]) -> Result<bool, CommandError> {
    let status = Client::new(api).status(sink).await?;
    Ok(status.tasks.iter().any(|task| names.iter().any(|name| task.fact(name).is_some())))
}

/// Returns the longest pause before the next request, or the sink's offset if the records are confirmed.
async fn next_poll(
    api: &dyn Server,
    sink: &str,
    end: u64,
) -> Result<ControlFlow<u64, Duration>, CommandError> {
    let offset = sink_offset(api, sink).await?.unwrap_or(0);
    if offset >= end {
        return Ok(ControlFlow::Break(offset));
    }

    let overview: ConnectorOverview = fetch(api, &own_path(sink, "/overview")).await?;
    let lag = overview.lag_records.and_then(|records| records.parse().ok());
    // The trail may end with a transaction marker, which the sink's offset does not pass. Counting
    // the remaining records is slow, so it is not done during a known backlog.
    match lag {
        Some(1..SHORT_LAG) => return Ok(ControlFlow::Continue(SHORT_POLL_INTERVAL)),
        Some(SHORT_LAG..) => return Ok(ControlFlow::Continue(POLL_INTERVAL)),
        Some(0) | None => {}
    }

    let trail = trail_end(api, sink).await?;
    if !trail.is_drained || trail.offset < end {
        return Ok(ControlFlow::Continue(POLL_INTERVAL));
    }
    Ok(ControlFlow::Break(trail.sink_offset))
}

/// The end offset of the trail topic that a sink reads, and whether the sink has reached it.
pub(crate) struct TrailEnd {
    pub(crate) offset: u64,
    /// Whether the sink has committed all records up to the end of the trail topic.
    is_drained: bool,
    /// The offset from which `is_drained` was determined.
    sink_offset: u64,
}

/// Reads the end of a sink's trail, from the plan for a move of the sink to the far future.
pub(crate) async fn trail_end(api: &dyn Server, sink: &str) -> Result<TrailEnd, CommandError> {
    // Planning a move changes nothing, and no record is later than this time.
    let target = MoveRequest { to: "9000-01-01T00:00:00Z".to_owned(), ..Default::default() };
    let MovePlan { from, to, skipped, .. } =
        post(api, &own_path(sink, "/offsets/plan"), &target).await?;
    let offset_of = |position: MovePosition| number(position.offset?.get("kafka_offset")?);
    Ok(TrailEnd {
        offset: offset_of(to).unwrap_or(0),
        sink_offset: offset_of(from).unwrap_or(0),
        is_drained: skipped.records.as_deref() == Some("0")
            && skipped.certainty == Certainty::Exact,
    })
}

/// Returns a connector's first stored offset, or null if it has none.
pub(crate) async fn stored_offset(
    api: &dyn Server,
    connector: &str,
) -> Result<Value, CommandError> {
    let first = Client::new(api).offsets(connector).await?.into_iter().next();
    Ok(first.map(|stored| stored.offset).into())
}

pub(crate) async fn sink_offset(api: &dyn Server, sink: &str) -> Result<Option<u64>, CommandError> {
    Ok(number(&stored_offset(api, sink).await?["kafka_offset"]))
}
