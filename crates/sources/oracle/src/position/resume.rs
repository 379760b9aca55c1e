//! Resume points, from which a restart reads redo.

use std::collections::BTreeMap;

use crate::{Cursor, Marks, RedoAddress, RedoPoint, RedoThread, Scn};

/// The point from which a thread's redo is read, inclusive.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ResumePoint {
    /// The SCN from which logs are mined. If `address` is `None`, reading also starts at the first
    /// row with at least this SCN.
    pub scn: Scn,
    /// The address of the first row to read, if known.
    pub address: Option<RedoAddress>,
}

impl From<RedoPoint> for ResumePoint {
    fn from(at: RedoPoint) -> Self {
        Self { scn: at.scn, address: at.address }
    }
}

impl ResumePoint {
    /// Moves this resume point back so that a restart also reads `open`, the earliest redo that the
    /// thread's open transactions need.
    ///
    /// The result takes its redo address from `open`, because all earlier redo belongs to finished
    /// transactions. If `open` has no address, the result has none either, so that reading starts
    /// from the SCN.
    #[must_use]
    pub(super) fn with_open(self, open: Self) -> Self {
        let address = match (self.address, open.address) {
            (Some(address), Some(open)) => {
                Some(rule!("resume.lowest_address", address.min(open) => address.max(open)))
            }
            (_, open) => open,
        };
        Self { scn: self.scn.min(open.scn), address }
    }

    /// Returns the later of two valid resume points, so that the resume point never moves
    /// backwards.
    ///
    /// A point with a redo address is preferred regardless of SCNs, because only selecting by
    /// address finds redo that reaches the log late.
    #[must_use]
    pub(super) fn advanced_to(self, next: Self) -> Self {
        let is_backwards = match (self.address, next.address) {
            (Some(address), Some(next)) => next < address,
            (None, None) => next.scn < self.scn,
            (address, _) => address.is_some(),
        };
        if rule!("resume.never_back", is_backwards => false) { self } else { next }
    }

    /// Returns true if this point is after the row: by address if both have one, and otherwise by
    /// SCN.
    pub(super) fn is_after(&self, row: &RedoPoint) -> bool {
        match (self.address, row.address) {
            (Some(address), Some(row)) => row < address,
            _ => row.scn < self.scn,
        }
    }
}

/// For each redo thread, the earliest redo position that a restart must read to recover unfinished
/// transactions.
///
/// An open transaction needs the redo from its first captured row on. A transaction in the journal
/// topic needs only the redo from its last journaled row on. Large object changes that are still
/// being assembled are included too.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct OpenBounds(BTreeMap<RedoThread, ResumePoint>);

impl OpenBounds {
    /// Records that a restart must read the redo at `work`. If that is earlier than the redo
    /// thread's current restart point, the point is moved back.
    pub fn add(&mut self, work: RedoPoint) {
        let bound = self.0.entry(work.thread).or_insert_with(|| work.into());
        let earlier = |(bound, work): (RedoAddress, RedoAddress)| bound.min(work);
        bound.scn = bound.scn.min(work.scn);
        bound.address = rule!("zero_address.open_work", bound.address.zip(work.address).map(earlier) => bound.address.or(work.address));
    }

    fn of(&self, thread: RedoThread) -> Option<ResumePoint> {
        self.0.get(&thread).copied()
    }
}

impl FromIterator<RedoPoint> for OpenBounds {
    fn from_iter<T: IntoIterator<Item = RedoPoint>>(work: T) -> Self {
        let mut bounds = Self::default();
        work.into_iter().for_each(|work| bounds.add(work));
        bounds
    }
}

/// Returns the point up to which a thread has been read.
pub(super) fn read_to(cursor: &Cursor, thread: RedoThread) -> ResumePoint {
    let address = match &cursor.marks {
        Marks::None => None,
        Marks::AnyThread(address) => Some(*address),
        Marks::Threads(threads) => threads.get(&thread).copied(),
    };
    ResumePoint { scn: cursor.scn, address }
}

/// Returns the resume point of a thread that has been read up to `read`. It is earlier than `read`
/// if an open transaction still needs earlier redo.
pub(super) fn resume(read: ResumePoint, open: &OpenBounds, thread: RedoThread) -> ResumePoint {
    rule!("resume.open_work", open.of(thread) => None).map_or(read, |open| read.with_open(open))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn address(block: u64) -> RedoAddress {
        RedoAddress { sequence: 7, block, byte: 16, ssn: 0 }
    }

    fn point(scn: u64, block: Option<u64>) -> ResumePoint {
        ResumePoint { scn: Scn(scn), address: block.map(address) }
    }

    fn row(scn: u64, block: Option<u64>) -> RedoPoint {
        RedoPoint { thread: RedoThread(1), scn: Scn(scn), address: block.map(address) }
    }

    #[test]
    fn without_open_work_reading_resumes_at_the_cursor() {
        let marks = Marks::Threads([(RedoThread(1), address(9))].into());
        let cursor = Cursor { scn: Scn(50), marks };
        let resume = |thread| {
            resume(read_to(&cursor, RedoThread(thread)), &OpenBounds::default(), RedoThread(thread))
        };
        assert_eq!(resume(1), point(50, Some(9)));
        assert_eq!(resume(2), point(50, None));
    }

    #[test]
    fn open_work_holds_back_scn_and_address_of_its_own_thread() {
        let late: OpenBounds = [row(40, Some(5)), row(30, Some(6))].into_iter().collect();
        assert_eq!(resume(point(50, Some(9)), &late, RedoThread(1)), point(30, Some(5)));
        assert_eq!(resume(point(50, Some(9)), &late, RedoThread(2)), point(50, Some(9)));
        let ahead: OpenBounds = [row(60, Some(12))].into_iter().collect();
        assert_eq!(resume(point(50, Some(9)), &ahead, RedoThread(1)), point(50, Some(9)));
    }

    #[test]
    fn open_work_decides_the_address_if_one_side_has_none() {
        let open: OpenBounds = [row(40, Some(5))].into_iter().collect();
        assert_eq!(resume(point(50, None), &open, RedoThread(1)), point(40, Some(5)));
        let bare: OpenBounds = [row(40, Some(5)), row(45, None)].into_iter().collect();
        assert_eq!(resume(point(50, Some(9)), &bare, RedoThread(1)), point(40, None));
    }

    #[test]
    fn resume_point_never_moves_backwards() {
        let at = point(50, Some(9));
        assert_eq!(at.advanced_to(point(60, Some(8))), at);
        assert_eq!(at.advanced_to(point(70, None)), at);
        assert_eq!(point(50, None).advanced_to(point(49, None)), point(50, None));
    }

    #[test]
    fn later_address_advances_even_with_a_lower_scn() {
        for late in [point(40, Some(10)), point(40, Some(9))] {
            assert_eq!(point(50, Some(9)).advanced_to(late), late);
        }
        assert_eq!(point(50, None).advanced_to(point(40, Some(9))), point(40, Some(9)));
    }
}
