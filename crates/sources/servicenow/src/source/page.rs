//! Fetches the first page of a range of rows, and verifies that each row is within the range and in
//! order.

use std::collections::BTreeMap;

use highwater_connector::text::row_data;
use serde_json::value::RawValue;

use super::dedup;
use super::sweep::Evidence;
use super::table::Table;
use super::window::{Cursor, RowBoundary, Window};
use crate::answer::{Answer, Fault};
use crate::call::Call;
use crate::client::Client;
use crate::clock::Second;
use crate::error::Error;
use crate::query::{escaped, is_literal};
use crate::row::Row;

/// A row with its timestamp and ID, which give its position in the sort order. The row is kept as
/// JSON text, which needs far less memory than parsed cells.
#[derive(Debug)]
pub(crate) struct PositionedRow {
    pub(crate) cursor: Cursor,
    pub(super) version: u128,
    json: Box<RawValue>,
}

impl PositionedRow {
    pub(crate) fn row(&self) -> Row {
        Row::parse(self.json.get().as_bytes())
    }
}

pub(super) struct Page {
    /// The page's rows, except invalid rows that were skipped under `snow.source.bad.row.behavior`.
    pub(super) rows: Vec<PositionedRow>,
    pub(super) evidence: Evidence,
    /// The reason why the page's first skipped row was skipped.
    pub(super) skipped: Option<Error>,
    /// The versions of all skipped rows.
    pub(super) skipped_versions: Vec<u128>,
    /// The configured columns that some rows lack, each with the number of those rows.
    pub(super) missing: BTreeMap<String, usize>,
}

/// The options of a request for one page of rows: the page size, and whether to ask for the total
/// number of matching rows.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageRequest {
    pub(super) limit: usize,
    /// Whether to request the number of matching rows, which makes the instance scan the whole
    /// queried range.
    pub(super) counts: bool,
}

/// Makes one attempt to fetch the first page of a range of rows.
pub(super) async fn fetch(
    client: &Client,
    table: &Table,
    window: &Window,
    request: PageRequest,
) -> Result<Page, Fault> {
    let Table { time_column: time, id_column: id, .. } = table;
    let limit = request.limit;
    let query = table.query.and(&window.terms(time, id));
    let call = table.list(&format!("{query}^ORDERBY{time}^ORDERBY{id}"), limit);
    let call = call.with("sysparm_no_count", !request.counts);
    let answer = list(client, table, &call, request.counts.then_some(&query)).await?;
    let texts = answer.row_texts()?;
    let count = answer.count.filter(|_| request.counts);
    drop(answer);
    let evidence = Evidence { limit, rows: texts.len(), count, reach: None };
    build_page(texts, table, window, evidence).await.map_err(Fault::Fatal)
}

/// Sends a request that lists rows. `count_query` is the request's query if the caller also needs the
/// total number of matching rows.
///
/// That number normally comes from the `X-Total-Count` header, but a gateway may remove the header.
/// The rows are then counted with a separate request, and the list request is repeated.
pub(super) async fn list(
    client: &Client,
    table: &Table,
    call: &Call,
    count_query: Option<&String>,
) -> Result<Answer, Fault> {
    let answer = client.ask(call).await?;
    let Some(query) = count_query.filter(|_| answer.count.is_none()) else { return Ok(answer) };
    // Count first, then read. Rows that leave the window in between make the count too high, which
    // costs only a request. The opposite order could lose rows.
    let count =
        client.ask(&table.scoped(Call::count(&table.name, query))).await?.aggregate_count()?;
    Ok(Answer { count: Some(count), ..client.ask(call).await? })
}

/// Returns how many of the first `limit` rows that match `terms` are hidden by access rules.
pub(super) async fn hidden_rows(
    client: &Client,
    table: &Table,
    terms: &str,
    limit: usize,
) -> Result<usize, Fault> {
    let query = table.query.and(terms);
    let call = table.cursors_only().list(&query, limit);
    let answer = list(client, table, &call, Some(&query)).await?;
    Ok(answer.count.unwrap_or(0).min(limit).saturating_sub(answer.row_texts()?.len()))
}

/// Handles a response that exceeds the size limit although only one row was requested.
///
/// If the first row of `window` is itself too large and bad rows may be skipped, returns a page
/// that skips the row. Otherwise returns an error.
pub(super) async fn oversized(
    client: &Client,
    table: &Table,
    window: &Window,
) -> Result<Page, Fault> {
    let request = PageRequest { limit: 1, counts: false };
    let mut page = fetch(client, &table.cursors_only(), window, request).await?;
    let PositionedRow { cursor: Cursor { second, id }, version, .. } =
        page.rows.pop().ok_or(Fault::TooLarge)?;
    // The first row may have changed since the failed request, so confirm that this row is too large.
    let terms = format!("{}={}^{}={second}", table.id_column, escaped(&id), table.time_column);
    let is_culprit = matches!(client.ask(&table.list(&terms, 1)).await, Err(Fault::TooLarge));
    let error =
        Error::BadRow(format!("row {} exceeds snow.http.max.response.bytes", row_data(&id)));
    match (is_culprit, table.skips_bad_rows && table.has_unique_ids()) {
        (false, _) => Err(Fault::TooLarge),
        (true, false) => Err(Fault::Fatal(error)),
        (true, true) => Ok(Page { skipped: Some(error), skipped_versions: vec![version], ..page }),
    }
}

/// Parses the rows of a page, and checks that they are in order and inside `window`. Sets `evidence.reach`.
async fn build_page(
    texts: Vec<Box<RawValue>>,
    table: &Table,
    window: &Window,
    evidence: Evidence,
) -> Result<Page, Error> {
    let mut page = Page {
        rows: Vec::new(),
        evidence,
        skipped: None,
        skipped_versions: Vec::new(),
        missing: BTreeMap::new(),
    };
    let mut skipped = 0;
    for json in texts {
        // Yield to other tasks, because parsing a page takes too long to do at once.
        tokio::task::coop::consume_budget().await;
        let row = Row::parse(json.get().as_bytes());
        let cursor = match cursor(&row, table) {
            // A full page of only bad rows gives no position to continue from, so it fails unless its limit is 1.
            Err(error) if table.skips_bad_rows && skipped + 1 < page.evidence.limit.max(2) => {
                page.skipped.get_or_insert(error);
                page.skipped_versions.push(dedup::version(&row, table));
                skipped += 1;
                continue;
            }
            cursor => cursor?,
        };
        let from = page.evidence.reach.as_ref().unwrap_or(&window.from);
        if from.precedes(&cursor) == Some(false) || window.to.precedes(&cursor) == Some(true) {
            let Cursor { second, id } = cursor;
            return Err(Error::QueryIgnored(format!(
                "row {} is out of range or out of order",
                row_data(format_args!("{id} with timestamp {second}"))
            )));
        }

        for column in table.columns.iter().filter(|column| !row.0.contains_key(*column)) {
            *page.missing.entry(column.clone()).or_default() += 1;
        }

        // An ID that a query cannot express does not serve as a position, so its row is read again.
        if is_literal(&cursor.id) {
            page.evidence.reach = Some(RowBoundary::at(&cursor, table));
        }
        page.rows.push(PositionedRow { cursor, version: dedup::version(&row, table), json });
    }
    Ok(page)
}

pub(super) fn cursor(row: &Row, table: &Table) -> Result<Cursor, Error> {
    let text =
        |column: &String| row.text(column).ok_or_else(|| Error::ColumnHidden(column.clone()));
    let time = text(&table.time_column)?;
    let id = text(&table.id_column)?;
    let second = Second::parse(time).filter(|_| (1..=255).contains(&id.len()));
    let bad = || {
        let [id, time] = [id, time].map(|text| row_data(format_args!("\"{text:.40}\"")));
        Error::BadRow(format!("the ID is {id} and the timestamp is {time}"))
    };
    Ok(Cursor { second: second.ok_or_else(bad)?, id: id.to_owned() })
}
