//! Chooses the row ranges to request in one pass over a table, up to a fixed timestamp. The read
//! position advances only past ranges that are proven to be completely read. No I/O.
//!
//! The instance sorts, applies the limit, and only then removes the rows that the user may not see
//! (KB3047115). A page is therefore complete up to its last row, but a short or empty page says
//! nothing about later rows. Only the count taken before access rules can prove that no rows
//! follow.

use super::window::{RowBoundary, Window};
use crate::clock::Second;
use crate::error::Error;

/// The largest page size that the instance is assumed to honour. It may silently cap a larger one,
/// so an empty page proves nothing beyond this many rows.
const TRUSTED_PAGE: usize = 1_000;

/// Maximum page size for a range of rows that cannot be split further. This is the API's default
/// limit.
const LONGEST_PAGE: usize = 10_000;

/// Number of query ranges without rows after which a reduced time range is doubled in width.
/// `FILLED_WINDOWS` is the corresponding number for ranges that contain rows.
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

/// The result of evaluating a page.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PageOutcome {
    /// Part or all of the queried range has been read.
    Advanced,
    /// The page must be requested again with a row count, to tell hidden rows from the end of the
    /// range.
    Uncounted,
    /// The range was split in two, and its first half is read next.
    Halved,
    /// The range cannot be split, and must be read again with this page size.
    NeedsLimit(usize),
}

#[derive(Debug)]
pub(super) struct Sweep {
    /// The position before which everything has been read.
    pub(super) from: RowBoundary,
    /// The upper bounds of the ranges still to read, as a stack. The bottom is the end of the poll,
    /// and each split adds a nearer bound.
    ends: Vec<RowBoundary>,
    /// The page size that the instance is known to honour: [`TRUSTED_PAGE`], or the largest page
    /// received if that is larger.
    trusted: usize,
    /// Maximum width of a query range in seconds. It is set once the instance has cancelled a
    /// query.
    width: Option<i64>,
    /// Number of ranges read since the width last changed.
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

    /// Reduces the width of this and later query ranges to a quarter. A smaller page would not
    /// help, because without an index the instance sorts the whole range. Returns false if the
    /// range is already one second wide.
    pub(super) fn narrow(&mut self) -> bool {
        let width = self.window().map_or(0, |it| it.to.second().0 - it.from.next_second().0 + 1);
        if width > 1 {
            (self.width, self.successes) = (Some((width / 4).max(1)), 0);
        }
        width > 1
    }

    /// Widens the time range of queries again after successful reads.
    ///
    /// The range grows quickly while queries return no rows. Otherwise it grows slowly, because
    /// each cancelled query uses up a whole transaction quota.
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
