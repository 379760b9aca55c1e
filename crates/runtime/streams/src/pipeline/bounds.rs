//! Finds the oldest and newest records of a stream's topic. When a client's resume position is
//! rejected, the error lists these records as possible starting points.

use highwater_cdc::decode::DedupState;
use highwater_kafka_client::{KafkaError, ReadRecord, Watermarks};
use serde::Serialize;

use crate::pipeline::stream_context::StreamContext;
use crate::pipeline::transaction::Transactions;
use crate::source::log::{Log, Scan, decode, first_record};
use crate::time;

/// The oldest and newest records that a topic retains, each with the `begin` query value that
/// starts a connection there.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Bounds {
    /// The ID of the source history (generation) that the topic's newest record belongs to.
    ///
    /// A source connector starts a new generation when it does not continue where it stopped, for
    /// example after an operator moves its offset.
    generation: Option<String>,
    oldest: Option<BoundaryRecord>,
    newest: Option<BoundaryRecord>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct BoundaryRecord {
    offset: String,
    /// The time at which the record's change was committed in the source database, in ISO 8601
    /// format.
    time: Option<String>,
    /// The record's resume token. A client that connects with this token starts at the next record.
    pos: String,
    /// The `begin` query value that starts a connection at this end of the topic: `earliest` for
    /// the oldest record, or `now` for the newest.
    begin: &'static str,
}

/// Reads and describes the oldest and newest records of a stream's topic partition.
pub(crate) async fn read(
    log: &dyn Log,
    context: &StreamContext,
    watermarks: Watermarks,
    look_back: u64,
) -> Result<Bounds, KafkaError> {
    let oldest = oldest(log, context, watermarks.log_start).await?;
    let (dedup, _, last) = scan(log, context, watermarks, look_back).await?;
    Ok(Bounds {
        generation: dedup.generation.map(|generation| generation.to_string()),
        oldest,
        newest: last.and_then(|record| describe_boundary(context, &record, &dedup, "now")),
    })
}

/// Returns the offset, commit time and resume token of the partition's oldest record, which is at
/// or after `log_start`.
pub(crate) async fn oldest(
    log: &dyn Log,
    context: &StreamContext,
    log_start: i64,
) -> Result<Option<BoundaryRecord>, KafkaError> {
    // Its `pos` would lead into the hidden history.
    if context.skips_hidden_history {
        return Ok(None);
    }
    let Some(record) = first_record(log, &context.source, log_start).await? else {
        return Ok(None);
    };
    let Ok(change) = decode(&record) else { return Ok(None) };
    let mut dedup = DedupState::default();
    context.load_and_advance(&mut dedup, &record, &change).await?;
    Ok(describe_boundary(context, &record, &dedup, "earliest"))
}

fn describe_boundary(
    context: &StreamContext,
    record: &ReadRecord,
    dedup: &DedupState,
    begin: &'static str,
) -> Option<BoundaryRecord> {
    let change = decode(record).ok()?;
    Some(BoundaryRecord {
        offset: record.offset.to_string(),
        time: change.commit_time_us().and_then(time::iso),
        pos: context.pos(record, &change, dedup, None),
        begin,
    })
}

/// Scans the last `look_back` offsets of a stream's topic partition. Returns the
/// duplicate-suppression state, the open transactions and the last record.
pub(crate) async fn scan(
    log: &dyn Log,
    context: &StreamContext,
    watermarks: Watermarks,
    look_back: u64,
) -> Result<(DedupState, Transactions, Option<ReadRecord>), KafkaError> {
    let look_back_offsets = i64::try_from(look_back).unwrap_or(i64::MAX);
    let from = watermarks.log_start.max(watermarks.last_stable.saturating_sub(look_back_offsets));
    let mut dedup = DedupState::default();
    let mut transactions = Transactions::default();
    let mut last = None;
    let mut scan = Scan::retained(log, &context.source, from..watermarks.last_stable);
    loop {
        let next = scan.next().await?;
        if scan.take_skipped() {
            // Retention has also deleted everything that was read so far.
            dedup = DedupState::default();
            transactions = Transactions::default();
            last = None;
        }
        let Some(record) = next else { break };
        // An undecodable record ends a session that reaches it, but this scan skips it.
        if let Ok(change) = decode(&record) {
            if !dedup.is_duplicate(&change.hw) {
                transactions.enter(&change.hw, &dedup);
            }
            context.load_and_advance(&mut dedup, &record, &change).await?;
        }
        last = Some(record);
    }
    Ok((dedup, transactions, last))
}
