//! One pass over a table up to a horizon, which advances only past ranges that are proven to be
//! read. No I/O.
//!
//! The instance sorts, applies the limit, and only then removes the rows that the user may not see
//! (KB3047115). A page is therefore complete up to its last row, but a short or empty page says
//! nothing about later rows. Only the count taken before access rules can prove that no rows
//! follow.

use super::window::{RowBoundary, Window};
use crate::clock::Second;
use crate::error::Error;

/// Maximum number of rows that the instance is trusted to have scanned when it returns an empty
/// page. The instance may silently cap a larger page limit.
const TRUSTED_PAGE: usize = 1_000;

/// Maximum page size for a window that cannot be split. This is the API's default limit.
const LONGEST_PAGE: usize = 10_000;

/// Number of empty query windows after which a reduced window width is doubled. `FILLED_WINDOWS`
/// applies to windows with rows.
const EMPTY_WINDOWS: u32 = 2;
const FILLED_WINDOWS: u32 = 16;

/// The information that a page gives about the range of rows (window) that was queried.
#[derive(Clone, Debug)]
pub(super) struct Evidence {
    pub(super) limit: usize,
    pub(super) rows: usize,
    /// Number of rows in the window before the limit and access rules, if a count was requested.
    pub(super) count: Option<usize>,
    /// The position up to which the page's rows reach.
    pub(super) reach: Option<RowBoundary>,
}

/// The result of evaluating a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PageOutcome {
    /// Part or all of the window has been read.
    Advanced,
    /// The page proves nothing without a count.
    Uncounted,
    /// The window was split, and its first half is read next.
    Halved,
    /// The window cannot be split, and must be read with this limit.
    NeedsLimit(usize),
}

#[derive(Debug)]
pub(super) struct Sweep {
    /// The position before which everything has been read.
    pub(super) from: RowBoundary,
    /// A stack of the upper bounds of the ranges still to read: the end of the whole pass, then the
    /// ends of split windows, with the nearest last.
    ends: Vec<RowBoundary>,
    /// The trusted page size: [`TRUSTED_PAGE`], or the largest page returned if that is larger.
    trusted: usize,
    /// Maximum window width in seconds, set once a query has been cancelled.
    width: Option<i64>,
    /// Windows read since the width last changed.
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

    /// Reduces this window and the following ones to a quarter of its duration. Without a suitable
    /// index, the instance sorts the whole window regardless of the limit. Returns false if the
    /// window is already one second wide.
    pub(super) fn narrow(&mut self) -> bool {
        let width = self.window().map_or(0, |it| it.to.second().0 - it.from.next_second().0 + 1);
        if width > 1 {
            (self.width, self.successes) = (Some((width / 4).max(1)), 0);
        }
        width > 1
    }

    /// Widens a narrowed window after successful reads. Empty ranges widen it quickly. Otherwise it
    /// grows slowly, because a cancelled query costs the instance a whole transaction quota.
    fn widen(&mut self, is_empty: bool) {
        self.successes = self.successes.saturating_add(1);
        if self.successes >= if is_empty { EMPTY_WINDOWS } else { FILLED_WINDOWS } {
            self.width = self.width.map(|width| 2 * width).filter(|width| *width < 1 << 40);
            if !is_empty {
                self.successes = 0;
            }
        }
    }

    pub(super) fn take(
        &mut self,
        window: Window,
        evidence: Evidence,
    ) -> Result<PageOutcome, Error> {
        let Evidence { limit, rows, count, reach } = evidence;
        self.trusted = self.trusted.max(rows);
        // Rows can change between the instance's count and its page, so rely on the count only if
        // it agrees with the rows, or if there is no other evidence.
        match (reach.filter(|reach| *reach != self.from), count) {
            (_, Some(count)) if count == rows && rows < limit => self.pass(window),
            (Some(reach), _) => {
                self.from = reach;
                self.ends.truncate(1);
            }
            (None, None) => return Ok(PageOutcome::Uncounted),
            (None, Some(count)) if count <= limit.min(self.trusted) => self.pass(window),
            (None, Some(count)) => return self.halve(window, count, limit),
        }
        self.widen(rows == 0 && count == Some(0));
        Ok(PageOutcome::Advanced)
    }

    fn pass(&mut self, window: Window) {
        self.ends.pop_if(|end| *end == window.to);
        self.from = window.to;
    }

    fn halve(&mut self, window: Window, count: usize, limit: usize) -> Result<PageOutcome, Error> {
        match window.middle() {
            Some(middle) => {
                self.ends.push(middle);
                Ok(PageOutcome::Halved)
            }
            None if count > LONGEST_PAGE => {
                Err(Error::Unprovable { second: window.to.second(), count })
            }
            None if count > limit => Ok(PageOutcome::NeedsLimit(count)),
            None => {
                self.pass(window);
                Ok(PageOutcome::Advanced)
            }
        }
    }
}
