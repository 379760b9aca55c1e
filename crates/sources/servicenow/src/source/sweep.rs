//! Chooses the row ranges to request in one pass over a table, up to a fixed timestamp. This module
//! does no I/O.
//!
//! The read position advances past a range only when a response proves that the range was read
//! completely. ServiceNow sorts the rows, applies the page limit, and only then removes the rows
//! that the user may not see (support article KB3047115).
//!
//! A page is therefore complete up to its last row, but a short or empty page says nothing about
//! later rows. Only the total row count, which includes hidden rows, can prove that no rows follow.

use super::window::{RowBoundary, Window};
use crate::clock::Second;
use crate::error::Error;

/// The largest page size that ServiceNow is assumed not to reduce silently.
///
/// An empty page proves that all rows of a range are hidden only if the range has at most this many
/// rows.
const TRUSTED_PAGE: usize = 1_000;

/// Maximum number of rows requested in one page. Pages grow to this size only when a range of rows
/// cannot be split further. The value is the Table API's default limit.
const MAX_PAGE_ROWS: usize = 10_000;

/// The number of successful queries after which an empty result doubles the time range of queries,
/// once a slow query has shortened it.
///
/// If the latest query returned rows, `FILLED_WINDOWS` applies instead.
const EMPTY_WINDOWS: u32 = 2;
const FILLED_WINDOWS: u32 = 16;

/// The facts in a page response that show how much of the queried range has been read.
#[derive(Clone, Debug)]
pub(super) struct Evidence {
    pub(super) limit: usize,
    pub(super) rows: usize,
    /// Number of rows in the range before the limit and access rules apply, if a count was
    /// requested.
    pub(super) count: Option<usize>,
    /// The position after the page's last row.
    pub(super) reach: Option<RowBoundary>,
}

/// The effect of a page response on the read position, which determines the next request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PageOutcome {
    /// Part or all of the queried range has been read.
    Advanced,
    /// The page was empty, so it must be requested again with a total row count. The count shows
    /// whether the range is really empty or its rows are hidden by access rules.
    Uncounted,
    /// The range has more hidden rows than fit in one page, so it was split in two. Its first half
    /// is read next.
    Halved,
    /// The range cannot be split, and must be read again with this page size.
    NeedsLimit(usize),
}

#[derive(Debug)]
pub(super) struct Sweep {
    /// The position before which everything has been read.
    pub(super) from: RowBoundary,
    /// A stack of the upper bounds of the row ranges that remain to be read. The bottom entry is
    /// the end of the poll. Splitting a range pushes its midpoint.
    ends: Vec<RowBoundary>,
    /// The largest page size that ServiceNow is known not to reduce. It starts at [`TRUSTED_PAGE`],
    /// and grows if a larger page is received.
    trusted: usize,
    /// Maximum width of a query range in seconds. It is set once the instance has cancelled a
    /// query.
    width: Option<i64>,
    /// The number of successful queries that count toward doubling `width`, the maximum time range
    /// of a query.
    successes: u32,
}

impl Sweep {
    pub(super) fn new(from: RowBoundary, horizon: Second) -> Self {
        let end = (from.next_second() <= horizon).then_some(RowBoundary::End(horizon));
        Self {
            from,
            ends: end.into_iter().collect(),
            trusted: TRUSTED_PAGE,
            width: None,
            successes: 0,
        }
    }

    /// Returns the next range of rows to request, or `None` once the pass has reached its end.
    pub(super) fn window(&self) -> Option<Window> {
        let end = self.ends.last()?;
        let last = self.width.map(|width| self.from.next_second().plus(width - 1));
        let to =
            last.filter(|last| *last < end.second()).map_or_else(|| end.clone(), RowBoundary::End);
        Some(Window { from: self.from.clone(), to })
    }

    /// Shortens the time range of this and later queries to a quarter. Returns false if the range
    /// is already one second.
    ///
    /// Requesting fewer rows would not speed up a slow query, because without an index ServiceNow
    /// sorts the whole range.
    pub(super) fn narrow(&mut self) -> bool {
        let width = self.window().map_or(0, |it| it.to.second().0 - it.from.next_second().0 + 1);
        if width > 1 {
            (self.width, self.successes) = (Some((width / 4).max(1)), 0);
        }
        width > 1
    }

    /// Widens the time range of queries again after successful reads.
    ///
    /// The range grows quickly while queries return no rows. Otherwise it grows slowly, because a
    /// query that is too wide runs for ServiceNow's whole time limit before it is cancelled.
    fn widen(&mut self, is_empty: bool) {
        self.successes = self.successes.saturating_add(1);
        if self.successes >= if is_empty { EMPTY_WINDOWS } else { FILLED_WINDOWS } {
            self.width = self.width.map(|width| 2 * width).filter(|width| *width < 1 << 40);
            if !is_empty {
                self.successes = 0;
            }
        }
    }

    /// Advances the read position as far as the page for `window` proves, and says what to request next.
    pub(super) fn record_page(
        &mut self,
        window: Window,
        evidence: Evidence,
    ) -> Result<PageOutcome, Error> {
        let Evidence { limit, rows, count, reach } = evidence;
        self.trusted = self.trusted.max(rows);
        // Rows can change between the instance's count and its page, so rely on the count only if
        // it agrees with the rows, or if there is no other evidence.
        match (reach.filter(|reach| *reach != self.from), count) {
            // The page holds every row of the range.
            (_, Some(count)) if count == rows && rows < limit => self.advance_past(window),
            // The range is complete up to the page's last row. Earlier splits are no longer needed.
            (Some(reach), _) => {
                self.from = reach;
                self.ends.truncate(1);
            }
            (None, None) => return Ok(PageOutcome::Uncounted),
            // All rows of the range fitted in the page, so those that were not returned are hidden.
            (None, Some(count)) if count <= limit.min(self.trusted) => self.advance_past(window),
            (None, Some(count)) => return self.halve(window, count, limit),
        }
        self.widen(rows == 0 && count == Some(0));
        Ok(PageOutcome::Advanced)
    }

    fn advance_past(&mut self, window: Window) {
        self.ends.pop_if(|end| *end == window.to);
        self.from = window.to;
    }

    fn halve(&mut self, window: Window, count: usize, limit: usize) -> Result<PageOutcome, Error> {
        match window.middle() {
            Some(middle) => {
                self.ends.push(middle);
                Ok(PageOutcome::Halved)
            }
            None if count > MAX_PAGE_ROWS => {
                Err(Error::Unprovable { second: window.to.second(), count })
            }
            None if count > limit => Ok(PageOutcome::NeedsLimit(count)),
            None => {
                self.advance_past(window);
                Ok(PageOutcome::Advanced)
            }
        }
    }
}
