//! Reads documents and lists their ids. An answer that lacks a shard is an error.
//!
//! An *unconfirmed set* has the ids that a running snapshot has not delivered yet. Each is a document
//! `{"set": NAME, "id": ID}` in the index that also has the sink's state.

use std::collections::BTreeMap;

use highwater_keyed_sink::keyed::IdPage;
use highwater_keyed_sink::search::{
    Api, Body, Cause, ERRORS, Method, Reply, UnconfirmedSet, path_segment,
};
use serde::Deserialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use crate::Result;
use crate::claim::superseded;
use crate::definition::Index;

const PAGE_IDS: usize = 2_000;
const DOCUMENTS_PER_REQUEST: usize = 500;

/// The time for which the server keeps a list between two pages.
const SCROLL_TIMEOUT: &str = "10m";

/// The index to read.
#[derive(Clone, Copy)]
pub(crate) enum Target<'a> {
    /// A write alias. If it is missing, the task must start again.
    Opened(&'a str),
    /// An index or alias. If it is missing, it has no documents.
    MayBeMissing(&'a str),
}

impl Target<'_> {
    fn path(self, operation: &str) -> String {
        let (Self::Opened(name) | Self::MayBeMissing(name)) = self;
        format!("/{}/{operation}", path_segment(name))
    }

    /// Fails unless this index may be missing.
    fn check_may_be_missing(self) -> Result<()> {
        match self {
            Self::Opened(_) => Err(superseded()),
            Self::MayBeMissing(_) => Ok(()),
        }
    }
}

#[derive(Deserialize)]
struct Shards {
    total: u32,
    successful: u32,
    failed: u32,
}

#[derive(Deserialize)]
struct ShardReport {
    #[serde(rename = "_shards")]
    shards: Shards,
    #[serde(default)]
    count: u64,
}

#[derive(Deserialize)]
struct Documents<'a> {
    #[serde(borrow)]
    docs: Vec<Document<'a>>,
}

#[derive(Deserialize)]
struct Document<'a> {
    #[serde(rename = "_source", borrow)]
    source: Option<&'a RawValue>,
    error: Option<Value>,
}

#[derive(Deserialize)]
struct ScrollPage {
    #[serde(rename = "_scroll_id")]
    cursor: Option<String>,
    #[serde(rename = "_shards")]
    shards: Shards,
    timed_out: bool,
    hits: Hits,
}

#[derive(Deserialize)]
struct Hits {
    hits: Vec<Hit>,
}

#[derive(Deserialize)]
struct Hit {
    #[serde(rename = "_id")]
    id: String,
    /// Requested only from an unconfirmed set.
    #[serde(rename = "_source")]
    entry: Option<UnconfirmedEntry>,
}

#[derive(Deserialize)]
struct UnconfirmedEntry {
    id: String,
}

/// Runs `_refresh` or `_flush`.
pub(crate) async fn on_all_shards(api: &Api, index: &str, operation: &str) -> Result<()> {
    broadcast(api, Target::Opened(index), operation).await.map(drop)
}

/// Returns the number of documents, including the latest writes.
pub(crate) async fn count(api: &Api, index: &str) -> Result<u64> {
    on_all_shards(api, index, "_refresh").await?;
    let report: ShardReport = api.get(&Target::Opened(index).path("_count")).await?.parse()?;
    check_complete(report.shards.successful == report.shards.total)?;
    Ok(report.count)
}

/// Returns the settings and mappings that an index has now. A missing one has none.
pub(crate) async fn definition(api: &Api, target: Target<'_>) -> Result<Index> {
    let (Target::Opened(name) | Target::MayBeMissing(name)) = target;
    let reply = api.get(&format!("/{}?flat_settings=true", path_segment(name))).await?;
    let found: BTreeMap<String, Index> = reply.parse_if_found()?.unwrap_or_default();
    match found.into_values().next() {
        Some(index) => Ok(index),
        None => target.check_may_be_missing().map(|()| Index::default()),
    }
}

/// Returns the text of each document, including the latest writes.
pub(crate) async fn documents(
    api: &Api,
    target: Target<'_>,
    ids: &[String],
) -> Result<Vec<Option<String>>> {
    // A filter brings hidden vectors back. It also rounds long numbers, so no other index gets one.
    let has_hidden_vectors = !definition(api, target).await?.hidden_vectors().is_empty();
    let path = target.path(if has_hidden_vectors { "_mget?_source_includes=*" } else { "_mget" });
    let mut found = Vec::with_capacity(ids.len());
    let mut step = DOCUMENTS_PER_REQUEST;
    while found.len() < ids.len() {
        let part = &ids[found.len()..ids.len().min(found.len() + step)];
        let reply = api.send(Method::POST, &path, json!({ "ids": part }).into()).await?;
        if reply.is_too_large() && step > 1 {
            step /= 2;
            continue;
        }

        let Documents { docs } = reply.parse()?;
        check_complete(docs.len() == part.len())?;
        for Document { source, error } in docs {
            match error.as_ref().map(Cause::of) {
                None => {}
                Some(cause) if cause.code == "index_not_found_exception" => {
                    target.check_may_be_missing()?
                }
                Some(cause) => {
                    let what = format!("a document cannot be read: {}", cause.summary());
                    return Err(ERRORS.interrupted(what));
                }
            }
            found.push(source.map(|it| it.get().to_owned()));
        }
    }
    Ok(found)
}

/// Begins to list the ids that an index, or a set in it, has at this moment.
///
/// The two servers have different APIs for a point in time, but the same one for a scroll.
pub(crate) async fn first_ids(
    api: &Api,
    target: Target<'_>,
    set: Option<&UnconfirmedSet>,
) -> Result<IdPage> {
    if broadcast(api, target, "_refresh").await?.is_none() {
        return Ok(IdPage::new(Vec::new(), None));
    }

    let query = match set {
        Some(set) => json!({ "term": { "set": set.name } }),
        None => json!({ "match_all": {} }),
    };
    let search =
        json!({ "query": query, "_source": set.is_some(), "sort": ["_doc"], "size": PAGE_IDS });
    let path = target.path(&format!("_search?scroll={SCROLL_TIMEOUT}"));
    page(api, api.send(Method::POST, &path, search.into()).await?).await
}

pub(crate) async fn next_ids(api: &Api, cursor: &str) -> Result<IdPage> {
    let body = json!({ "scroll": SCROLL_TIMEOUT, "scroll_id": cursor }).into();
    page(api, api.send(Method::POST, "/_search/scroll", body).await?).await
}

async fn page(api: &Api, reply: Reply) -> Result<IdPage> {
    let ScrollPage { mut cursor, shards, timed_out, hits } = reply.parse()?;
    check_complete(!timed_out && shards.successful == shards.total)?;

    // A short page is the last one, so its cursor is freed instead of returned.
    if hits.hits.len() < PAGE_IDS
        && let Some(finished) = cursor.take()
    {
        // The reply is ignored, because a scroll also expires.
        api.send(Method::DELETE, "/_search/scroll", json!({ "scroll_id": finished }).into())
            .await?;
    }
    let ids = hits.hits.into_iter().map(|hit| hit.entry.map_or(hit.id, |entry| entry.id));
    Ok(IdPage::new(ids.collect(), cursor))
}

/// Runs an operation on each shard. Returns `None` for a missing [`Target::MayBeMissing`].
async fn broadcast(api: &Api, target: Target<'_>, operation: &str) -> Result<Option<ShardReport>> {
    let reply = api.send(Method::POST, &target.path(operation), Body::Empty).await?;
    let report: Option<ShardReport> = reply.parse_if_found()?;
    match &report {
        // Here `total` includes the replicas that have no node, so it cannot be compared with `successful`.
        Some(report) => check_complete(report.shards.failed == 0)?,
        None => target.check_may_be_missing()?,
    }
    Ok(report)
}

fn check_complete(is_complete: bool) -> Result<()> {
    if is_complete {
        Ok(())
    } else {
        Err(ERRORS.interrupted("some shards of an index have not answered"))
    }
}
