//! Polls one ServiceNow table repeatedly for new and changed rows. One poll is called a sweep.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::Problem;
use tokio::sync::watch;
use tokio::time::Instant;

use super::dedup::Dedup;
use super::offset::{Phase, resumption};
use super::page::{self, Page, PageRequest, PositionedRow};
use super::sweep::{Evidence, PageOutcome, Sweep};
use super::table::Table;
use super::validation::TableValidator;
use super::warnings::Omissions;
use super::window::{Cursor, RowBoundary, Window};
use crate::answer::Fault;
use crate::client::Client;
use crate::clock::Second;
use crate::counters::{self, Counters};
use crate::error::Error;
use crate::query::is_literal;

/// Interval at which a table's time zone and query are validated again.
///
/// A switch to daylight saving time could make queries skip an hour of rows. The interval is
/// shorter than an hour, so validation runs again before the first row after the skipped hour is
/// emitted.
const VALIDATION_TTL: Duration = Duration::from_secs(600);

/// The number of successful page requests after which the page size is doubled, if a failure has
/// reduced it below the configured size.
const PAGES_PER_INCREASE: u32 = 16;

/// The tolerated clock difference between the nodes of a ServiceNow instance, in seconds. A row's
/// timestamp may be this far ahead of the instance's reported time.
pub(super) const SKEW: i64 = 60;

/// A table's read status.
#[derive(Clone, Debug, Default)]
pub(super) struct ReadStatus {
    pub(super) phase: Phase,
    pub(super) read_until: Option<Second>,
    pub(super) omissions: Omissions,
}

pub(crate) struct Reader {
    client: Arc<Client>,
    pub(super) table: Arc<Table>,
    counters: Counters,
    /// The position in the table's sort order at which the next poll starts. Rows before it are
    /// never read again.
    settled: RowBoundary,
    /// The timestamp of the newest row found so far.
    ///
    /// Later polls keep querying the time after this timestamp, even if it was empty before, so
    /// that they find rows that became visible late. The query is cheap while no newer rows exist.
    anchor: Option<Second>,
    /// The latest row timestamp that the current poll reads.
    horizon: Second,
    sweep: Sweep,
    /// The outcome of the previous page request, such as whether the read position advanced or the
    /// page must be requested again.
    last_outcome: PageOutcome,
    page_request: PageRequest,
    /// True if the current poll avoids requesting the total row count, because a query with a count
    /// was too slow. A count is still requested when a page does not show whether more rows follow.
    avoids_counts: bool,
    good_pages: u32,
    dedup: Dedup,
    /// The time at which the time zone and query were last validated with a row of a page.
    validated_at: Option<Instant>,
    /// The time of the last validation attempt that found no row to test the time zone and query
    /// with. `None` once validation has succeeded.
    probed_in_vain: Option<Instant>,
    /// The time of the last search for rows with a future timestamp.
    future_checked: Option<Instant>,
    /// Configured columns that have not appeared in any row yet.
    unseen_columns: Vec<String>,
    /// The timestamp up to which rows hidden by access rules have been counted.
    counted_until: Option<Second>,
    /// The start position, row count and total count of the page that was last checked for hidden
    /// rows.
    ///
    /// An idle table returns the same page at every poll. These values let the reader skip the
    /// repeated check.
    last_checked: Option<(RowBoundary, usize, Option<usize>)>,
    /// The versions of the rows that the last page skipped. Later polls can skip them again.
    pub(super) skipped_versions: Vec<u128>,
    pub(super) read_status: watch::Sender<ReadStatus>,
}

impl Reader {
    pub(crate) fn new(client: Arc<Client>, table: Arc<Table>, stored: Option<&Cursor>) -> Self {
        let settled = resumption(&table, stored);
        Self {
            counters: client.counters.by("alias", &table.alias),
            anchor: stored.map(|stored| stored.second),
            horizon: settled.second(),
            sweep: Sweep::new(settled.clone(), settled.second()),
            last_outcome: PageOutcome::Advanced,
            page_request: PageRequest { limit: table.batch_size, counts: true },
            avoids_counts: false,
            good_pages: 0,
            dedup: Dedup::default(),
            validated_at: None,
            probed_in_vain: None,
            future_checked: None,
            unseen_columns: table.columns.clone(),
            counted_until: None,
            last_checked: None,
            skipped_versions: Vec::new(),
            read_status: watch::Sender::default(),
            settled,
            client,
            table,
        }
    }

    /// Validates the table and begins the first poll. Returns the latest row timestamp that this
    /// poll will read.
    pub(crate) async fn open(&mut self) -> Result<Second, Error> {
        self.probe().await?;
        self.begin_sweep()?;
        Ok(self.horizon)
    }

    fn validator(&self) -> TableValidator<'_> {
        TableValidator { client: &self.client, table: &self.table }
    }

    /// Reads sample rows and validates the table's settings against them. The first response also
    /// gives the instance's time.
    async fn probe(&mut self) -> Result<(), Error> {
        let sample = self.validator().sample().await?;
        self.unseen_columns.retain(|column| sample.iter().all(|row| !row.0.contains_key(column)));
        if !self.table.probes {
            return Ok(());
        }
        self.probed_in_vain = (!self.validator().probe(&sample).await?).then(Instant::now);
        let hidden = self.validator().hidden_columns(&sample).await;
        self.counters.set(counters::HIDDEN_COLUMNS, hidden.len());
        if !hidden.is_empty() {
            tracing::warn!(table = self.table.name, ?hidden, "access rules hide columns");
        }
        Ok(())
    }

    /// Returns the latest row timestamp that may be read now: the instance's time minus the safety
    /// lag.
    fn horizon_now(&self) -> Result<Second, Error> {
        Ok(self.client.now()?.minus(self.table.lag + 1))
    }

    fn begin_sweep(&mut self) -> Result<(), Error> {
        let now = self.client.now()?;
        if let Some(position) = self.anchor.filter(|anchor| anchor.minus(SKEW) > now) {
            return Err(Error::ClockBehind { position, now });
        }
        if self.anchor.is_none() && self.table.start > now.plus(SKEW) {
            let why = format!(
                "is {}, but the instance's current time is {now}; specify the time in UTC",
                self.table.start
            );
            return Err(Problem::new("the start time", why).into());
        }
        self.horizon = self.horizon_now()?.min(self.table.end.unwrap_or(Second(i64::MAX)));
        self.sweep = Sweep::new(self.settled.clone(), self.horizon);
        (self.page_request.counts, self.avoids_counts) = (true, false);
        Ok(())
    }

    /// Ends a poll that has read its whole range. Returns the pause before the next poll.
    pub(super) fn end_sweep(&mut self) -> Result<Duration, Error> {
        // The next poll starts at the newest row, but no later than the start of the overlap. If no row has been
        // found, `min` yields `None`, and the start does not move.
        let settled = self.anchor.min(Some(self.horizon.minus(self.table.overlap)));
        if let Some(second) = settled.filter(|second| *second >= self.settled.second()) {
            self.settled = RowBoundary::End(second);
        }
        self.forget_before(self.settled.next_second());
        self.counted_until = Some(self.horizon);
        let elapsed_seconds = self.horizon_now()?.0 - self.horizon.0;
        let has_caught_up = elapsed_seconds <= self.table.interval.as_secs() as i64 + 1;
        self.read_status.send_modify(|read_status| {
            read_status.phase = if has_caught_up { Phase::Stream } else { Phase::Backfill };
            read_status.read_until = Some(self.horizon);
        });
        Ok(if has_caught_up { self.table.interval } else { Duration::ZERO })
    }

    /// Begins the next poll. Returns false without doing so if ServiceNow's clock is still in the
    /// same second as at the previous poll.
    pub(super) async fn sweep_again(&mut self) -> Result<bool, Error> {
        if self.horizon_now()? == self.horizon {
            return Ok(false);
        }
        if self.probed_in_vain.is_some_and(|at| at.elapsed() > VALIDATION_TTL) {
            self.probe().await?;
        }
        self.check_future_rows().await;
        self.begin_sweep().map(|()| true)
    }

    /// Looks for rows that no poll reaches yet: after the first poll, and then at intervals.
    async fn check_future_rows(&mut self) {
        let is_due = self.future_checked.is_none_or(|at| at.elapsed() > VALIDATION_TTL);
        if self.table.warns_of_future_rows && is_due {
            self.future_checked = Some(Instant::now());
            if let Some(count) = self.validator().future_rows().await {
                self.update_omissions(|omissions| omissions.future_rows = count);
            }
        }
    }

    /// Fetches the next page and returns its rows, except those that were already emitted. Returns
    /// `None` at the end of the current poll.
    pub(crate) async fn next_page(&mut self) -> Result<Option<Vec<PositionedRow>>, Error> {
        let Some((window, page)) = self.validated_page().await? else { return Ok(None) };
        self.check_columns(&page)?;
        let Page { mut rows, evidence, skipped, skipped_versions, .. } = page;
        self.skipped_versions = skipped_versions;
        let returned = evidence.rows;
        let valid = rows.len();
        let was_long = returned > evidence.limit / 2;
        self.last_outcome = self.sweep.record_page(window.clone(), evidence.clone())?;
        // A count is expensive. The next request needs none if this page advanced, and was either more than half
        // full or counts have been too slow.
        self.page_request.counts =
            !(was_long || self.avoids_counts) || self.last_outcome != PageOutcome::Advanced;
        self.anchor = self.anchor.max(rows.last().map(|last| last.cursor.second));
        if self.last_outcome == PageOutcome::Halved {
            // There is more than a page of hidden rows, so avoid searching through them at every
            // poll.
            self.anchor = self.anchor.max(Some(self.horizon));
            self.counters.add(counters::BISECTIONS, 1);
        }

        let hidden = self.count_hidden(window.from, &evidence).await;
        self.update_omissions(|omissions| {
            omissions.hidden_rows += hidden;
            omissions.skipped = omissions.skipped.take().or(skipped.map(|it| it.to_string()));
        });
        rows.retain(|row| self.dedup.insert(row.cursor.second, row.version));
        let overlap_begins = self.horizon.minus(self.table.overlap - 1);
        self.forget_before(self.sweep.from.next_second().min(overlap_begins));
        self.report([
            ("emitted", rows.len()),
            ("repeated", valid - rows.len()),
            ("skipped", returned - valid),
        ]);
        Ok(Some(rows))
    }

    /// Checks that the page's rows contain the configured columns.
    ///
    /// An access rule can hide a column in some rows. Those rows are delivered without the column.
    /// A column that no row has is an error, because it is misspelled or entirely hidden.
    fn check_columns(&mut self, Page { rows, missing, .. }: &Page) -> Result<(), Error> {
        if rows.is_empty() {
            return Ok(());
        }
        self.unseen_columns.retain(|column| missing.get(column) == Some(&rows.len()));
        if let Some(column) = self.unseen_columns.first() {
            return Err(Error::ColumnHidden(column.clone()));
        }
        self.update_omissions(|it| {
            it.missing_column = it.missing_column.take().or(missing.keys().next().cloned())
        });
        Ok(())
    }

    /// Returns the number of rows that ServiceNow access rules hid between `from` and the new read
    /// position.
    ///
    /// The number is confirmed with a separate request, because a short page does not prove that
    /// rows were hidden. ServiceNow may cap the page size, and rows can change during a request.
    async fn count_hidden(&mut self, from: RowBoundary, evidence: &Evidence) -> usize {
        let &Evidence { limit, rows, count, .. } = evidence;
        let to = self.sweep.from.clone();
        let expected = count.map_or(limit, |count| count.min(limit));
        let checked = Some((from.clone(), rows, count));
        // An earlier poll has already counted the hidden rows up to `counted_until`.
        let is_counted = self.counted_until.is_some_and(|until| to.second() <= until);
        if rows >= expected || from == to || is_counted || self.last_checked == checked {
            return 0;
        }
        self.last_checked = checked;
        let counted_end = self.counted_until.filter(|until| *until >= from.second());
        let passed = Window { from: counted_end.map_or(from, RowBoundary::End), to };
        let terms = passed.terms(&self.table.time_column, &self.table.id_column);
        let unconfirmed = count.map_or(0, |_| expected - rows);
        page::hidden_rows(&self.client, &self.table, &terms, limit).await.unwrap_or(unconfirmed)
    }

    /// Updates the record of rows and columns that could not be delivered, and logs each kind of
    /// omission once.
    fn update_omissions(&self, update: impl FnOnce(&mut Omissions)) {
        self.read_status.send_modify(|ReadStatus { omissions, .. }| {
            let before = omissions.findings(&self.table);
            update(omissions);
            for finding in omissions.findings(&self.table) {
                if before.iter().all(|known| known.code != finding.code) {
                    tracing::warn!(code = &*finding.code, "{}", finding.what);
                }
            }
        });
    }

    /// Returns the next page, after validating that the instance interprets the time zone and query
    /// terms correctly.
    async fn validated_page(&mut self) -> Result<Option<(Window, Page)>, Error> {
        let mut backoff = self.client.connection.retries.begin();
        while let Some((window, page)) = self.page().await? {
            let is_due = self.validated_at.is_none_or(|at| at.elapsed() > VALIDATION_TTL);
            let Some(sample_row) =
                page.rows.iter().find(|row| is_due && is_literal(&row.cursor.id))
            else {
                return Ok(Some((window, page)));
            };
            if self.validator().check_witness(&sample_row.cursor).await? {
                (self.validated_at, self.probed_in_vain) = (Some(Instant::now()), None);
                return Ok(Some((window, page)));
            }
            let changed = format!(
                "row {} was not found when looked up again by its ID",
                sample_row.cursor.id
            );
            self.client.pause(&mut backoff, Fault::NotDone(changed)).await?;
        }
        Ok(None)
    }

    async fn page(&mut self) -> Result<Option<(Window, Page)>, Error> {
        let mut backoff = self.client.connection.retries.begin();
        let mut is_repeat = false;
        let needed = if let PageOutcome::NeedsLimit(limit) = self.last_outcome { limit } else { 1 };
        while let Some(window) = self.sweep.window() {
            let page_request =
                PageRequest { limit: self.page_request.limit.max(needed), ..self.page_request };
            let fetched = match page::fetch(&self.client, &self.table, &window, page_request).await
            {
                Err(Fault::TooLarge) if page_request.limit == 1 => {
                    page::oversized(&self.client, &self.table, &window).await
                }
                fetched => fetched,
            };
            let fault = match fetched {
                Ok(page) => {
                    self.good_pages = (self.good_pages + 1) % PAGES_PER_INCREASE;
                    if self.good_pages == 0 {
                        self.page_request.limit =
                            self.table.batch_size.min(2 * self.page_request.limit);
                    }
                    return Ok(Some((window, page)));
                }
                Err(fault) => fault,
            };
            let is_slow = matches!(fault, Fault::Overlong(_) | Fault::Cancelled(_));
            if is_slow && page_request.counts && self.last_outcome == PageOutcome::Advanced {
                // The count may be what is slow, and a page with rows needs no count.
                (self.page_request.counts, self.avoids_counts) = (false, true);
            } else if self.reduce_request(&fault, page_request.limit > needed, is_repeat) {
                is_repeat = true;
            } else {
                self.client.pause(&mut backoff, fault).await?;
            }
        }
        Ok(None)
    }

    /// Makes the next request smaller after a failure: fewer rows if the response was too large, or
    /// a shorter time range if the query was too slow. Returns false if the request cannot be made
    /// smaller.
    fn reduce_request(&mut self, fault: &Fault, can_shrink: bool, is_repeat: bool) -> bool {
        // A cancelled query narrows the range first, and reduces the page only if that is impossible or has not
        // helped. An incomplete response reduces the page first.
        let (is_narrowed, shrinks) = match fault {
            Fault::Cancelled(_) => {
                let is_narrowed = self.sweep.narrow();
                (is_narrowed, can_shrink && (is_repeat || !is_narrowed))
            }
            Fault::Overlong(_) => (!can_shrink && self.sweep.narrow(), can_shrink),
            Fault::TooLarge => (false, can_shrink),
            _ => return false,
        };
        if is_narrowed {
            // Avoid searching the same slow window at every poll.
            self.anchor = self.anchor.max(Some(self.horizon));
            self.counters.add(counters::NARROWINGS, 1);
            tracing::warn!(%fault, table = self.table.name, "narrowing the time window");
        }

        if shrinks {
            (self.page_request.limit, self.good_pages) = (self.page_request.limit / 2, 0);
            tracing::warn!(%fault, limit = self.page_request.limit, "reducing the page size");
        }
        is_narrowed || shrinks
    }

    /// Lets a later poll return this row again.
    pub(super) fn forget(&mut self, row: &PositionedRow) {
        self.dedup.remove(row.cursor.second, row.version);
    }

    fn forget_before(&mut self, second: Second) {
        self.dedup.forget_before(second);
        let keys = self.dedup.len();
        self.counters.set(counters::DEDUP_KEYS, keys);
        self.counters.set(counters::DEDUP_EXCESS, keys.saturating_sub(self.table.dedup_bound));
    }

    fn report(&self, fates: [(&str, usize); 3]) {
        for (fate, count) in fates {
            self.counters.by("fate", fate).add(counters::ROWS, count);
        }
        self.counters.add(counters::PAGES, 1);
        self.counters.set(counters::PAGE_LIMIT, self.page_request.limit);
        self.read_status.send_modify(|read_status| {
            read_status.read_until = read_status.read_until.max(Some(self.sweep.from.second()));
        });
    }
}
