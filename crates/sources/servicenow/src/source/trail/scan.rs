//! Reads the rows of a table in the order of their IDs, whatever their timestamps are.

use highwater_connector::text::row_data;

use super::fields::ID;
use crate::answer::Fault;
use crate::client::Client;
use crate::clock::Second;
use crate::error::Error;
use crate::keys::MAX_RESPONSE_BYTES;
use crate::query::{escaped, is_literal};
use crate::row::Row;
use crate::source::page;
use crate::source::sweep::{Evidence, PageOutcome, Sweep};
use crate::source::table::Table;
use crate::source::window::{Cursor, RowBoundary, Window};

/// The timestamp that all rows are given, so that a [`Sweep`] orders and splits by the ID alone.
const ANY_TIME: Second = Second(0);

/// Maximum length of a request's path and query. The instance rejects a URL of about 8,192 bytes.
const MAX_TARGET_BYTES: usize = 7_800;

pub(super) struct Scan {
    pub(super) table: Table,
    sweep: Sweep,
    outcome: PageOutcome,
    limit: usize,
    /// Whether the next request asks for a count, which a long page does not need.
    counts: bool,
    pub(super) hidden_rows: usize,
    /// Whether the instance has counted rows that it did not return, or failed to explain them.
    pub(super) may_lack_rows: bool,
    /// Whether the caller writes a gap for `skipped`.
    has_gaps: bool,
    /// The ID and timestamp of the row that the last page skipped because of its size.
    pub(super) skipped: Option<Row>,
}

fn cursor(id: &str) -> Cursor {
    Cursor { second: ANY_TIME, id: id.to_owned() }
}

/// Returns the query terms that select the IDs in a window.
fn terms(Window { from, to }: &Window) -> String {
    let term = |boundary: &RowBoundary, test| match boundary {
        RowBoundary::After(at) => Some(format!("{ID}{test}{}", escaped(&at.id))),
        _ => None,
    };
    let from = term(from, ">").unwrap_or_else(|| format!("{ID}ISNOTEMPTY"));
    term(to, "<=").map_or(from.clone(), |to| format!("{from}^{to}"))
}

impl Scan {
    /// Begins to read the rows that match the table's query and sort after the ID `after`.
    pub(super) fn new(table: Table, after: Option<&str>) -> Self {
        let start = RowBoundary::End(ANY_TIME.minus(1));
        let from = after.map_or(start, |id| RowBoundary::After(cursor(id)));
        Self {
            sweep: Sweep::new(from, ANY_TIME),
            outcome: PageOutcome::Advanced,
            limit: table.batch_size,
            counts: true,
            hidden_rows: 0,
            may_lack_rows: false,
            has_gaps: false,
            skipped: None,
            table,
        }
    }

    /// Lets the scan skip an oversized row if the table's settings allow that.
    pub(super) fn with_gaps(self) -> Self {
        Self { has_gaps: true, ..self }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.sweep.window().is_none()
    }

    /// Returns the ID up to which the rows are read.
    pub(super) fn last_id(&self) -> Option<String> {
        match &self.sweep.from {
            RowBoundary::After(at) => Some(at.id.clone()),
            _ => None,
        }
    }

    /// Returns the next page. It can be empty although rows follow.
    pub(super) async fn next_page(&mut self, client: &Client) -> Result<Vec<Row>, Error> {
        let Some(window) = self.sweep.window() else { return Ok(Vec::new()) };
        self.skipped = None;
        let (rows, mut evidence) = self.fetch(client, &window).await?;
        for row in rows.iter().chain(&self.skipped) {
            let id = row.text(ID).ok_or_else(|| Error::ColumnHidden(ID.to_owned()))?;
            let at = cursor(id);
            let from = evidence.reach.as_ref().unwrap_or(&window.from);
            // A row that is out of order or outside the window shows that the query was ignored.
            if from.precedes(&at) == Some(false) || window.to.precedes(&at) == Some(true) {
                return Err(Error::QueryIgnored(format!("conditions on {ID} are ignored")));
            }
            if is_literal(id) {
                evidence.reach = Some(RowBoundary::After(at));
            }
        }

        let Evidence { limit, count, rows: returned, .. } = evidence;
        self.outcome = self.sweep.record_page(window.clone(), evidence)?;
        self.counts = returned < limit || self.outcome != PageOutcome::Advanced;
        let passed = Window { to: self.sweep.from.clone(), ..window };
        if returned < count.map_or(limit, |it| it.min(limit)) && passed.from != passed.to {
            // A page is also short at the end of the table, and if the instance caps its size.
            let hidden = page::hidden_rows(client, &self.table, &terms(&passed), limit).await;
            self.may_lack_rows |= hidden.as_ref().map_or(count.is_some(), |rows| *rows > 0);
            self.hidden_rows += hidden.unwrap_or(0);
        }
        Ok(rows)
    }

    /// Requests the first page of `window`, and retries with a cheaper request if that fails.
    async fn fetch(
        &mut self,
        client: &Client,
        window: &Window,
    ) -> Result<(Vec<Row>, Evidence), Error> {
        let mut backoff = client.connection.retries.begin();
        let query = self.table.query.and(&terms(window));
        let min_limit = if let PageOutcome::NeedsLimit(limit) = self.outcome { limit } else { 1 };
        loop {
            let limit = self.limit.max(min_limit);
            let counts = self.counts;
            let call = self.table.list(&format!("{query}^ORDERBY{ID}"), limit);
            let call = call.with("sysparm_no_count", !counts);
            if call.target.len() > MAX_TARGET_BYTES && !self.table.columns.is_empty() {
                // The list of fields only spares the instance work.
                self.table.columns.clear();
                continue;
            }

            let answer = page::list(client, &self.table, &call, counts.then_some(&query)).await;
            match answer.and_then(|answer| answer.rows()) {
                Ok((rows, count)) => {
                    let count = count.filter(|_| counts);
                    let evidence = Evidence { limit, rows: rows.len(), count, reach: None };
                    return Ok((rows, evidence));
                }
                Err(Fault::Overlong(_) | Fault::Cancelled(_))
                    if counts && self.outcome == PageOutcome::Advanced =>
                {
                    // First give up the count, unless the sweep needs it to advance.
                    self.counts = false;
                }
                Err(Fault::Overlong(_) | Fault::Cancelled(_) | Fault::TooLarge)
                    if limit > min_limit =>
                {
                    self.limit = limit / 2;
                }
                Err(Fault::TooLarge) if self.has_gaps && limit == 1 => {
                    self.skipped = self.find_oversized_row(client, &query).await?;
                    if self.skipped.is_some() {
                        self.limit = self.table.batch_size;
                        return Ok((
                            Vec::new(),
                            Evidence { limit, rows: 1, count: None, reach: None },
                        ));
                    }
                    client.pause(&mut backoff, Fault::TooLarge).await?;
                }
                Err(Fault::TooLarge) => {
                    let why = "is less than the size of one row";
                    return Err(highwater_connector::Problem::new(MAX_RESPONSE_BYTES, why).into());
                }
                Err(fault) => client.pause(&mut backoff, fault).await?,
            }
        }
    }

    /// Returns the ID and timestamp of the first row of `query` if it is too large and may be
    /// skipped. Its size is checked again, because another row may have become the first.
    async fn find_oversized_row(&self, client: &Client, query: &str) -> Result<Option<Row>, Error> {
        let call = self.table.cursors_only().list(&format!("{query}^ORDERBY{ID}"), 1);
        let row = client.rows(&call.with("sysparm_no_count", true)).await?.0.pop();
        let Some(id) = row.as_ref().and_then(|row| row.text(ID)) else { return Ok(None) };
        let call = self.table.list(&format!("{ID}={}", escaped(id)), 1);
        if !matches!(client.ask(&call).await, Err(Fault::TooLarge)) {
            return Ok(None);
        }
        if !self.table.skips_bad_rows {
            return Err(Error::BadRow(format!(
                "row {} exceeds {MAX_RESPONSE_BYTES}",
                row_data(id)
            )));
        }
        Ok(row)
    }
}

/// Returns true if [`with_ids`] can select this ID, and a hundred such IDs fit into a URL.
pub(super) fn is_listable(id: &str) -> bool {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    is_literal(id) && id.len() <= 64 && id.bytes().all(is_plain)
}

/// Returns the query for the rows with these IDs.
pub(super) fn with_ids(ids: &[String]) -> String {
    format!("{ID}IN{}", escaped(&ids.join(",")))
}
