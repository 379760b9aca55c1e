//! The search for the changes of one row in a trail or a per-table topic.
//!
//! Each request reads a bounded piece of the topic and returns a continuation, so a client shows
//! progress between requests, and cancels by not sending the next one. Both routes are below
//! `/highwater/v1/topics/NAME`, and so need the permission to read that topic.

mod cursor;
mod entry;
mod key;
mod report;
mod scan;
mod source;
mod table;
mod timeline;

pub(super) use key::cell;
pub(super) use source::{descriptions, topic_of};

use std::sync::Arc;

use axum::extract::{Path, RawQuery, State};
use axum::response::Response;
use axum::routing::get;
use axum::{Extension, Json, Router};
use highwater_api::row_history::{RowHistory, SearchableTables};
use highwater_kafka_client::Bootstrap;
use highwater_pipeline_traits::cluster::Cluster;
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_worker::Worker;
use jiff::tz::Offset;
use tokio::sync::Semaphore;

use super::topics::failed;
use crate::response::Verbatim;
use cursor::Cursor;
use report::SearchReport;
use scan::{Scan, ScanLimits};
use source::ChangeTopic;
use timeline::Timeline;

const DEFAULT_ENTRIES: usize = 100;
const MAX_ENTRIES: usize = 500;

/// Maximum number of partitions. The continuation has a part for each, and must fit into a URL.
const MAX_PARTITIONS: i32 = 64;

/// Maximum number of pieces that are read at once, so that searches cannot occupy every core.
const PIECES_AT_ONCE: usize = 1;

struct Searches {
    cluster: Cluster,
    worker: Worker,
    /// Permits for reading a piece; see [`PIECES_AT_ONCE`].
    turns: Semaphore,
}

pub(super) fn router(bootstrap: &Bootstrap, worker: Worker) -> Router {
    let cluster = Cluster::new(bootstrap);
    let turns = Semaphore::new(PIECES_AT_ONCE);
    Router::new()
        .route("/highwater/v1/topics/{topic}/tables", get(tables))
        .route("/highwater/v1/topics/{topic}/row-history", get(history))
        .with_state(Arc::new(Searches { cluster, worker, turns }))
}

/// Returns the error for a topic or table whose rows cannot be searched by key.
fn unavailable(what: String) -> CommandError {
    CommandError::unchanged(Exit::Refused, "ROW_HISTORY_UNAVAILABLE", what)
}

fn invalid(what: impl Into<String>) -> CommandError {
    CommandError::unchanged(Exit::Refused, "REQUEST_INVALID", what).remedy(
        "send table, and key=COLUMN=VALUE for each key column; since, limit, scan and continue \
         are optional",
    )
}

/// The query of a request.
#[derive(Debug)]
struct HistoryQuery {
    table: String,
    key: Vec<String>,
    since_ms: Option<i64>,
    continuation: Option<String>,
    limits: ScanLimits,
}

impl HistoryQuery {
    fn parse(text: &str) -> Result<Self, CommandError> {
        let mut query = Self {
            table: String::new(),
            key: Vec::new(),
            since_ms: None,
            continuation: None,
            limits: ScanLimits { entries: DEFAULT_ENTRIES, records: u64::MAX },
        };
        for (name, value) in form_urlencoded::parse(text.as_bytes()) {
            match &*name {
                "table" => query.table = value.into(),
                "key" => query.key.push(value.into()),
                "continue" => query.continuation = Some(value.into()),
                "since" => query.since_ms = Some(since_ms(&value)?),
                "limit" => {
                    let limit = value.parse().ok().filter(|it| (1..=MAX_ENTRIES).contains(it));
                    query.limits.entries = limit
                        .ok_or_else(|| invalid(format!("limit must be 1 to {MAX_ENTRIES}")))?;
                }
                "scan" => {
                    let records = value.parse().ok().filter(|records| *records > 0);
                    query.limits.records =
                        records.ok_or_else(|| invalid("scan must be a positive number"))?;
                }
                _ => return Err(invalid(format!("the parameter {name:?} is unknown"))),
            }
        }
        if query.table.is_empty() { Err(invalid("no table is given")) } else { Ok(query) }
    }
}

fn since_ms(text: &str) -> Result<i64, CommandError> {
    let time = key::utc(text.trim(), true).and_then(|time| Offset::UTC.to_timestamp(time).ok());
    time.map(|time| time.as_millisecond().max(0)).ok_or_else(|| {
        invalid(format!("since is {text:?}, which is not a time"))
            .remedy("give a time such as 2026-03-01 or 2026-03-01T12:30:00+01; the default is UTC")
    })
}

/// Lists the tables whose rows can be searched in a topic, with their key columns.
async fn tables(
    State(searches): State<Arc<Searches>>,
    Path(topic): Path<String>,
) -> Result<Json<SearchableTables>, Response> {
    let Searches { cluster, worker, .. } = &*searches;
    let topic = ChangeTopic::open(cluster, worker, &topic).await.map_err(failed)?;
    let catalog = topic.catalog(cluster).await.map_err(failed)?;
    Ok(Json(SearchableTables { tables: catalog.searchable() }))
}

async fn history(
    State(searches): State<Arc<Searches>>,
    Path(topic): Path<String>,
    RawQuery(query): RawQuery,
) -> Result<(Extension<Verbatim>, Json<RowHistory>), Response> {
    let query = HistoryQuery::parse(&query.unwrap_or_default()).map_err(failed)?;
    let _turn = searches.turns.acquire().await;
    let piece = search(&searches, &topic, &query).await.map_err(failed)?;
    Ok((Extension(Verbatim), Json(piece)))
}

async fn search(
    searches: &Searches,
    name: &str,
    query: &HistoryQuery,
) -> Result<RowHistory, CommandError> {
    let Searches { cluster, worker, .. } = searches;
    let topic = ChangeTopic::open(cluster, worker, name).await?;
    let partitions = topic.description.partitions;
    if partitions > MAX_PARTITIONS {
        let what =
            format!("topic {name} has {partitions} partitions; the limit is {MAX_PARTITIONS}");
        return Err(unavailable(what).remedy("search one partition of the topic for a text"));
    }

    let scan = Scan { reader: &cluster.reader, topic: name };
    // A description is written before its rows. The descriptions are read after the partitions' end offsets, so they
    // cover every searched record.
    let retained = scan.retained(partitions).await?;
    let table = topic.catalog(cluster).await?.table(&query.table)?;
    let key = table.key.parse(&table.name, &query.key)?;
    let search_id = cursor::fingerprint(&format!("{:?}", topic.description.id), &table, &key);
    let mut cursor = match &query.continuation {
        Some(text) => Cursor::decode(text, &search_id, &retained)?,
        None => scan.begin(search_id, &retained, query.since_ms).await?,
    };
    let is_compacted = topic.table_prefix().is_some() && {
        let config = cluster.admin.topic_config(name).await?;
        config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
    };

    let mut timeline = Timeline::new(&table, &key, cursor.row.clone());
    scan.advance(&mut cursor, &mut timeline, &retained, query.limits).await?;
    let report =
        SearchReport { topic: &topic, is_compacted, table: &table, key: &key, cursor: &cursor };
    Ok(report.response(timeline.entries))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_query_keeps_every_key_and_rejects_what_it_does_not_know() {
        let query = HistoryQuery::parse("table=t&key=a%3D1&key=b%3D&since=1970-01-02").unwrap();
        assert_eq!(query.key, ["a=1", "b="]);
        assert_eq!(query.since_ms, Some(86_400_000));
        for wrong in
            ["key=1", "table=t&limit=0", "table=t&scan=-1", "table=t&since=x", "table=t&q="]
        {
            assert_eq!(HistoryQuery::parse(wrong).unwrap_err().code, "REQUEST_INVALID", "{wrong}");
        }
    }
}
