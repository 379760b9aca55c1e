//! Reads documents and lists their ids.
//!
//! The server pages only by offset. A list therefore runs from the last document to the first, so that
//! the deletion of a page does not move the following ones. Other writes can still move them. Each
//! page includes the first id of the previous one, which shows whether that has happened.

use std::collections::{HashMap, HashSet};

use futures_util::future::try_join_all;
use highwater_keyed_sink::keyed::{BATCH_RECORDS, IdPage};
use highwater_keyed_sink::search::{Api, Method, Reply, STATE_INDEX, UnconfirmedSet};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::Result;
use crate::document::{self, PRIMARY_KEY};

const PAGE_IDS: usize = 2_000;

/// The distance by which ids can move between two pages without being missed: one batch of the sink.
const LONGEST_SHIFT: usize = BATCH_RECORDS;

const DOCUMENTS_PER_REQUEST: usize = 500;
const CONCURRENT_REQUESTS: usize = 8;

type Members = Map<String, Value>;

/// The ids to list.
pub(crate) enum Listing<'a> {
    Index(&'a str),
    /// The ids that a running snapshot has not delivered yet. They are documents of the state index.
    Set(UnconfirmedSet),
}

/// A page of ids, with its place in the list.
#[derive(Clone, Default)]
pub(crate) struct ListedPage {
    offset: usize,
    ids: Vec<String>,
}

impl ListedPage {
    /// Returns the offsets of those ids that the page has, in ascending order.
    fn offsets_of(&self, ids: &[String]) -> Vec<usize> {
        let wanted: HashSet<_> = ids.iter().collect();
        let listed = self.ids.iter().zip(self.offset..);
        listed.filter(|(id, _)| wanted.contains(id)).map(|(_, offset)| offset).collect()
    }

    /// Returns the page with the cursor `OFFSET:FIRST_ID`, from which [`ids`] reads the page before it.
    /// The page at offset 0 ends the list.
    pub(crate) fn to_id_page(&self) -> IdPage {
        let first = self.ids.first().map_or("", String::as_str);
        let next = (self.offset > 0).then(|| format!("{}:{first}", self.offset));
        IdPage::new(self.ids.clone(), next)
    }
}

#[derive(Default, Deserialize)]
struct Fetched {
    results: Vec<Members>,
    total: usize,
}

struct FetchedIds {
    ids: Vec<String>,
    /// The length of the whole list.
    total: usize,
}

pub(crate) async fn count(api: &Api, listing: &Listing<'_>) -> Result<usize> {
    Ok(fetch_ids(api, listing, 0, 0).await?.total)
}

/// Returns the page that ends at a cursor of [`ListedPage::to_id_page`], or else the last page.
pub(crate) async fn ids(
    api: &Api,
    listing: &Listing<'_>,
    cursor: Option<&str>,
) -> Result<ListedPage> {
    let previous = cursor.and_then(|cursor| cursor.split_once(':'));
    let end = match previous {
        Some((offset, _)) => offset.parse().unwrap_or(0),
        None => count(api, listing).await?,
    };
    let offset = end.saturating_sub(PAGE_IDS);
    let length = end - offset;

    // The anchor is the first id of the previous page. If it is still in its place, nothing has moved.
    if let Some((_, anchor)) = previous {
        let mut ids = fetch_ids(api, listing, offset, length + 1).await?.ids;
        if ids.get(length).is_some_and(|id| id == anchor) {
            ids.truncate(length);
            return Ok(ListedPage { offset, ids });
        }
    }

    // Unlisted ids may have moved beyond the page's end. Reading further only repeats some ids.
    let ids = fetch_ids(api, listing, offset, length + LONGEST_SHIFT).await?.ids;
    Ok(ListedPage { offset, ids })
}

/// Returns each document. The server has no request for a list of ids, so the ids in `last_page`,
/// which was listed last, are first looked for at their offsets. The others cost one request each.
pub(crate) async fn documents(
    api: &Api,
    index: &str,
    ids: &[String],
    last_page: &ListedPage,
) -> Result<Vec<Option<String>>> {
    let mut found = HashMap::new();
    for offsets in last_page.offsets_of(ids).chunks(DOCUMENTS_PER_REQUEST) {
        // One request for a range is worthwhile if about half of its documents are wanted.
        if let [first, .., last] = offsets
            && last - first < 2 * offsets.len()
        {
            found.extend(documents_at(api, index, *first, last - first + 1).await?);
        }
    }

    let missing: Vec<_> = ids.iter().filter(|id| !found.contains_key(*id)).collect();
    for group in missing.chunks(CONCURRENT_REQUESTS) {
        let mut requests = Vec::new();
        for id in group {
            requests.push(document(api, index, id));
        }
        found.extend(try_join_all(requests).await?.into_iter().flatten());
    }
    Ok(ids.iter().map(|id| found.get(id).cloned()).collect())
}

async fn document(api: &Api, index: &str, id: &str) -> Result<Option<(String, String)>> {
    let reply = api.get(&format!("/indexes/{index}/documents/{id}")).await?;
    Ok(reply.parse_if_found()?.map(|members| (id.to_owned(), document::decode(members))))
}

/// Returns consecutive documents by id, or none if they are too large for one response.
async fn documents_at(
    api: &Api,
    index: &str,
    offset: usize,
    limit: usize,
) -> Result<HashMap<String, String>> {
    let reply = fetch(api, index, json!({ "offset": offset, "limit": limit })).await?;
    if reply.is_too_large() {
        return Ok(HashMap::new());
    }
    let Fetched { results, .. } = reply.parse_if_found()?.unwrap_or_default();
    Ok(results.into_iter().map(|it| (id_in(&it, PRIMARY_KEY), document::decode(it))).collect())
}

/// Returns a range of a list. A missing index counts as empty.
async fn fetch_ids(
    api: &Api,
    listing: &Listing<'_>,
    offset: usize,
    limit: usize,
) -> Result<FetchedIds> {
    let (index, member, filter) = match listing {
        Listing::Index(index) => (*index, PRIMARY_KEY, None),
        Listing::Set(set) => (STATE_INDEX, "id", Some(format!("set = '{}'", set.name))),
    };
    let query = json!({ "offset": offset, "limit": limit, "fields": [member], "filter": filter });
    let reply = fetch(api, index, query).await?;
    let Fetched { results, total } = reply.parse_if_found()?.unwrap_or_default();
    let ids = results.iter().map(|members| id_in(members, member)).collect();
    Ok(FetchedIds { ids, total })
}

async fn fetch(api: &Api, index: &str, query: Value) -> Result<Reply> {
    api.send(Method::POST, &format!("/indexes/{index}/documents/fetch"), query.into()).await
}

/// Returns an id, which another writer can have given as a number.
fn id_in(members: &Members, member: &str) -> String {
    match members.get(member) {
        Some(Value::String(id)) => id.clone(),
        Some(number) => number.to_string(),
        None => String::new(),
    }
}
