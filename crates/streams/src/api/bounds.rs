//! The oldest and the newest record that a trail still holds, for an answer that refuses a
//! position.

use highwater_cdc::decode::DedupState;
use highwater_kafka::{KafkaError, ReadRecord, Watermarks};
use serde::Serialize;

use crate::format::time;
use crate::pipeline::stream_context::View;
use crate::pipeline::transaction::Transactions;
use crate::source::log::{Log, Scan, decode, first_record};

/// What is retained, with the values that `begin` can take.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Bounds {
    /// Generation of the newest record.
    generation: Option<String>,
    oldest: Option<Edge>,
    newest: Option<Edge>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub(crate) struct Edge {
    offset: String,
    /// Commit time.
    time: Option<String>,
    /// The position of this record: begins with the record behind it.
    pos: String,
    /// What begins with this record (oldest) or behind it (newest).
    begin: &'static str,
}

/// Reads both ends of a trail.
pub(crate) async fn read(
    log: &dyn Log,
    view: &View,
    edges: Watermarks,
    look_back: u64,
) -> Result<Bounds, KafkaError> {
    let oldest = oldest(log, view, edges.log_start).await?;
    let (marks, _, last) = scan(log, view, edges, look_back).await?;
    Ok(Bounds {
        generation: marks.generation.map(|generation| generation.to_string()),
        oldest,
        newest: last.and_then(|record| edge(view, &record, &marks, "now")),
    })
}

/// The first record of a trail that starts there.
pub(crate) async fn oldest(
    log: &dyn Log,
    view: &View,
    log_start: i64,
) -> Result<Option<Edge>, KafkaError> {
    Ok(first_record(log, &view.source, log_start).await?.and_then(|record| {
        let mut marks = DedupState::default();
        view.advance(&mut marks, &decode(&record).ok()?);
        edge(view, &record, &marks, "earliest")
    }))
}

fn edge(view: &View, record: &ReadRecord, marks: &DedupState, begin: &'static str) -> Option<Edge> {
    let change = decode(record).ok()?;
    Some(Edge {
        offset: record.offset.to_string(),
        time: change.commit_time_us().and_then(time::iso),
        pos: view.pos(record, &change, marks),
        begin,
    })
}

/// Reads the last `look_back` offsets of a trail: the marks and the transactions at its end, and its last
/// record.
pub(crate) async fn scan(
    log: &dyn Log,
    view: &View,
    edges: Watermarks,
    look_back: u64,
) -> Result<(DedupState, Transactions, Option<ReadRecord>), KafkaError> {
    let reach = i64::try_from(look_back).unwrap_or(i64::MAX);
    let from = edges.log_start.max(edges.last_stable.saturating_sub(reach));
    let (mut marks, mut transactions, mut last) =
        (DedupState::default(), Transactions::default(), None);
    let mut scan = Scan::new(log, &view.source, from..edges.last_stable);
    while let Some(record) = scan.next().await? {
        // What cannot be decoded stops a session that comes to it; a look back passes it.
        if let Ok(change) = decode(&record) {
            if !marks.is_duplicate(&change.hw) {
                transactions.enter(&change.hw, &marks);
            }
            view.advance(&mut marks, &change);
        }
        last = Some(record);
    }
    Ok((marks, transactions, last))
}
