//! Detects three problems that ServiceNow does not report: query times read in another time zone,
//! ignored query terms, and hidden columns.
//!
//! Each test queries a row that is known to exist (the witness), so it needs only permission to
//! read the table.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::timeout;

use super::page;
use super::reader::SKEW;
use super::table::Table;
use super::window::Cursor;
use crate::answer::{Answer, Fault};
use crate::call::Call;
use crate::client::Client;
use crate::dictionary;
use crate::error::Error;
use crate::query::{Term, escaped, is_literal};
use crate::row::Row;

/// Number of rows that are sampled to find one known row for the validation queries.
const SAMPLE_ROWS: usize = 20;

/// Timeout for counting the rows that access rules hide. If a large table exceeds it, the count is
/// skipped so that the rest of the health check can finish.
const COUNT_TIMEOUT: Duration = Duration::from_secs(4);

/// Maximum offset of a time zone from UTC, in quarter hours.
const MAX_ZONE_QUARTERS: i32 = 60;

#[derive(Clone, Copy)]
pub(super) struct TableValidator<'a> {
    pub(super) client: &'a Client,
    pub(super) table: &'a Table,
}

impl TableValidator<'_> {
    /// Returns a sample of the table's rows, without applying the configured query. Retries with a
    /// single row if the response is too large or too slow.
    pub(super) async fn sample(self) -> Result<Vec<Row>, Error> {
        self.sample_of(SAMPLE_ROWS).await
    }

    pub(super) async fn sample_of(self, mut limit: usize) -> Result<Vec<Row>, Error> {
        let mut backoff = self.client.connection.retries.begin();
        loop {
            let call = self.table.list("", limit).with("sysparm_no_count", true);
            match self.client.ask(&call).await.and_then(Answer::rows) {
                Ok((rows, _)) => return Ok(rows),
                Err(Fault::Overlong(_) | Fault::Cancelled(_) | Fault::TooLarge) if limit > 1 => {
                    limit = 1
                }
                // Even one row is too large, but the estimate of the instance's clock needs a response.
                Err(Fault::TooLarge) => return self.cursors("", 1).await.map(|_| Vec::new()),
                Err(fault) => self.client.pause(&mut backoff, fault).await?,
            }
        }
    }

    /// Validates the time zone and the query against one row from `sample`. Returns false if there
    /// is no usable row or the test is inconclusive.
    ///
    /// If `sample` is empty, a much larger sample is fetched, because access rules may have hidden
    /// the first rows.
    pub(super) async fn probe(self, sample: &[Row]) -> Result<bool, Error> {
        let Table { time_column, id_column, .. } = self.table;
        let sample =
            if sample.is_empty() { &self.cursors("", 50 * SAMPLE_ROWS).await? } else { sample };
        if let Some(hidden) = [time_column, id_column].into_iter().find(|it| lacks(sample, it)) {
            return Err(Error::ColumnHidden(hidden.clone()));
        }
        let mut cursors = sample.iter().filter_map(|row| page::cursor(row, self.table).ok());
        match cursors.find(|cursor| is_literal(&cursor.id)) {
            Some(witness) => self.check_witness(&witness).await,
            None => Ok(false),
        }
    }

    /// Tests the time zone and the query terms against the known row `witness`. Returns false if
    /// that row changed meanwhile, which makes the test inconclusive.
    pub(super) async fn check_witness(self, witness: &Cursor) -> Result<bool, Error> {
        let problem = self.find_query_problem(witness).await?;
        let is_unchanged = self.finds_witness(witness, "").await?;
        problem.filter(|_| is_unchanged).map_or(Ok(is_unchanged), Err)
    }

    /// Returns the error for the first test that fails with `witness`, if any.
    async fn find_query_problem(self, witness: &Cursor) -> Result<Option<Error>, Error> {
        let Table { time_column, id_column, query, .. } = self.table;
        let range =
            |column: &String, value| Term { column: column.clone(), test: format!(">{value}") };
        // The reader adds range conditions on these two columns to every query.
        let range_terms = [
            range(time_column, witness.second.to_string()),
            range(id_column, escaped(&witness.id)),
        ];
        let mut tried = BTreeSet::new();
        // A term's contradiction matches no row. If the witness is found, the term was ignored.
        for term in range_terms.iter().chain(&query.terms) {
            if tried.insert(term.contradiction())
                && self.finds_witness(witness, &term.contradiction()).await?
            {
                return Ok(Some(Error::QueryIgnored(format!(
                    "conditions on {} are ignored",
                    term.column
                ))));
            }
        }

        // With `glide.invalid_query.returns_no_rows`, an unrecognized term matches nothing instead
        // of being dropped.
        for column in query.terms.iter().map(|term| &term.column).collect::<BTreeSet<_>>() {
            if !self
                .finds_witness(witness, &format!("{column}ISEMPTY^OR{column}ISNOTEMPTY"))
                .await?
            {
                return Ok(Some(Error::QueryIgnored(format!("column {column} is not recognized"))));
            }
        }

        if self.finds_witness(witness, &format!("{time_column}={}", witness.second)).await? {
            return Ok(None);
        }
        Ok(Some(Error::TimeZone { minutes: self.zone(witness).await? }))
    }

    /// Returns the offset from UTC, in minutes, at which the instance interprets times in queries.
    async fn zone(self, witness: &Cursor) -> Result<i32, Error> {
        // Binary search in quarter hours (900 s) for the earliest query time that finds the witness.
        let mut low = -MAX_ZONE_QUARTERS;
        let mut high = MAX_ZONE_QUARTERS;
        while low < high {
            let middle = low + (high - low) / 2;
            let time = witness.second.plus(i64::from(900 * middle));
            match self
                .finds_witness(witness, &format!("{}<={time}", self.table.time_column))
                .await?
            {
                true => high = middle,
                false => low = middle + 1,
            }
        }
        Ok(15 * low)
    }

    /// Returns true if the known row `witness` matches these query terms and is unchanged.
    async fn finds_witness(self, witness: &Cursor, terms: &str) -> Result<bool, Error> {
        let Table { time_column, id_column, .. } = self.table;
        let separator = if terms.is_empty() { "" } else { "^" };
        // If many rows share the witness's ID, the witness is among the newest.
        let query = format!(
            "{id_column}={}{separator}{terms}^ORDERBYDESC{time_column}",
            escaped(&witness.id)
        );
        let rows = self.cursors(&query, 10_000).await?;
        Ok(rows.iter().any(|row| page::cursor(row, self.table).is_ok_and(|it| it == *witness)))
    }

    /// Fetches rows with only their timestamp and ID.
    async fn cursors(self, query: &str, limit: usize) -> Result<Vec<Row>, Error> {
        let Table { name, time_column, id_column, .. } = self.table;
        let call = self.table.scoped(Call::list(name, query, limit)).with("sysparm_no_count", true);
        let call = call.with("sysparm_fields", format!("{time_column},{id_column}"));
        Ok(self.client.rows(&call).await?.0)
    }

    /// Returns how many rows of the table's first page are hidden by ServiceNow access rules, or 0
    /// if that cannot be determined.
    pub(super) async fn hidden_rows(self) -> usize {
        let table = self.table;
        let limit = self.table.batch_size.min(50 * SAMPLE_ROWS);
        let terms = format!("{}>={}", table.time_column, table.start);
        let count = async || page::hidden_rows(self.client, table, &terms, limit).await.ok();
        let check = async {
            // A full page spares the instance a count of the whole table.
            let call = table.cursors_only().list(&table.query.and(&terms), limit);
            let page = self.client.ask(&call.with("sysparm_no_count", true)).await.ok()?;
            page.row_texts().ok().filter(|rows| rows.len() < limit)?;
            // Rows can change between the instance's count and its page, but rarely twice.
            let first = count().await.filter(|hidden| *hidden > 0)?;
            Some(first.min(count().await?))
        };
        timeout(COUNT_TIMEOUT, check).await.ok().flatten().unwrap_or(0)
    }

    /// Counts up to a page of rows whose timestamp is further ahead than the clock skew between the
    /// instance's nodes can explain. Returns `None` if the request cannot be sent soon, or fails.
    pub(super) async fn future_rows(self) -> Option<usize> {
        let table = self.table.cursors_only();
        let from = self.client.now().ok()?.plus(SKEW);
        let query = table.query.and(&format!("{}>{from}", table.time_column));
        let call = table.list(&query, 50 * SAMPLE_ROWS).with("sysparm_no_count", true);
        // An abandoned request would free its permit while the instance still works on it.
        let permit = timeout(COUNT_TIMEOUT, self.client.acquire_permit()).await.ok()?;
        let answer = self.client.send_with_permit(&permit, &call).await;
        drop(permit);
        let (rows, _) = answer.and_then(Answer::rows).ok()?;
        let is_ahead = |row: &&Row| page::cursor(row, &table).is_ok_and(|it| it.second > from);
        Some(rows.iter().filter(is_ahead).count())
    }

    /// Returns the columns that `sys_dictionary` lists for the table but that no sampled row
    /// contains. Access rules probably hide these columns.
    ///
    /// The result is empty if a column list is configured, if the dictionary is unreadable, or if
    /// the table is a view.
    pub(super) async fn hidden_columns(self, sample: &[Row]) -> Vec<String> {
        if sample.is_empty() || !self.table.columns.is_empty() {
            return Vec::new();
        }
        let all = dictionary::definition(self.client, &self.table.name).await.unwrap_or_default();
        all.active().filter(|column| lacks(sample, column)).cloned().collect()
    }
}

/// Does what [`TableValidator::future_rows`] does, but waits at most [`COUNT_TIMEOUT`]. A slower
/// request continues by itself, so that it keeps its permit until the instance has answered.
pub(super) async fn future_rows_soon(client: &Arc<Client>, table: &Table) -> Option<usize> {
    let client = Arc::clone(client);
    let table = table.clone();
    let search =
        async move { TableValidator { client: &client, table: &table }.future_rows().await };
    timeout(COUNT_TIMEOUT, tokio::spawn(search)).await.ok()?.ok()?
}

fn lacks(sample: &[Row], column: &str) -> bool {
    !sample.is_empty() && sample.iter().all(|row| !row.0.contains_key(column))
}
