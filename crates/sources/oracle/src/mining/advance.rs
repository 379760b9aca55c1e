//! Advances the mining cursor.

use std::collections::BTreeSet;

use crate::session::{RedoLog, RowMark};
use crate::{Cursor, Marks, RedoAddress, RedoPoint, RedoThread, Scn};

/// The redo threads whose next query must include the row at the cursor's redo address, because
/// that row has not been applied yet.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Unread {
    /// The row at the cursor's address is unread in every redo thread. Used when the stored
    /// position has a single redo address without a thread number.
    Any,
    /// The listed threads, in each of which the row at the cursor's redo address has not been
    /// applied yet.
    Threads(BTreeSet<RedoThread>),
}

/// Tracks how far the redo has been read in each redo thread.
///
/// The cursor stores one redo address per thread. After a restart, the row at exactly that address
/// must be read again, but it may arrive only several queries later. Queries therefore include that
/// address until a row of the thread has been applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Advance {
    cursor: Cursor,
    unread: Unread,
}

impl Advance {
    /// Resumes at a cursor after a restart. In every thread, the row at the cursor's redo address
    /// is read again.
    pub(crate) fn resume(cursor: Cursor) -> Self {
        let unread = match &cursor.marks {
            Marks::None => Unread::Threads(BTreeSet::new()),
            Marks::AnyThread(_) => Unread::Any,
            Marks::Threads(marks) => Unread::Threads(marks.keys().copied().collect()),
        };
        Self { cursor, unread }
    }

    /// Returns the cursor up to which redo has been read.
    pub(crate) const fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Returns the redo addresses that the next query uses as lower bounds, per thread.
    pub(crate) fn row_marks(&self) -> Vec<RowMark> {
        match &self.cursor.marks {
            Marks::None => Vec::new(),
            Marks::AnyThread(address) => {
                let is_inclusive = self.unread == Unread::Any;
                vec![RowMark { thread: None, address: *address, is_inclusive }]
            }
            Marks::Threads(marks) => {
                let mark = |(thread, address): (&RedoThread, &RedoAddress)| RowMark {
                    thread: Some(*thread),
                    address: *address,
                    is_inclusive: self.is_inclusive(*thread),
                };
                marks.iter().map(mark).collect()
            }
        }
    }

    /// Returns true if a redo row was already applied.
    ///
    /// An applied row is at or before the cursor's redo address for the row's thread. If the cursor
    /// has no address for that thread, an applied row is below the cursor's SCN.
    ///
    /// Returns false for a row without an address. Such rows only begin and end transactions, and
    /// applying them twice is harmless.
    pub(crate) fn is_applied(&self, at: &RedoPoint) -> bool {
        let Some(address) = at.address else {
            return rule!("zero_address.read_again", false => at.scn < self.cursor.scn);
        };
        match self.cursor.mark(at.thread) {
            Some(mark) => {
                address < mark
                    || (address == mark
                        && rule!("cursor.once", !self.is_inclusive(at.thread) => false))
            }
            None => at.scn < self.cursor.scn,
        }
    }

    fn is_inclusive(&self, thread: RedoThread) -> bool {
        match &self.unread {
            Unread::Any => true,
            Unread::Threads(threads) => {
                rule!("cursor.inclusive", threads.contains(&thread) => false)
            }
        }
    }

    /// Advances the cursor's redo address in a thread for an applied row. The cursor keeps the
    /// greatest address, not the last one, because LogMiner may return the pieces of a row after
    /// other rows.
    pub(crate) fn apply(&mut self, at: &RedoPoint) {
        let Some(address) = at.address else { return };
        if let Unread::Threads(unread) = &mut self.unread {
            unread.remove(&at.thread);
        } else {
            self.unread = Unread::Threads(BTreeSet::new());
        }
        self.raise(at.thread, address);
    }

    /// Skips a redo row that lies before the point where capture starts. The cursor moves just past
    /// the row's address, so that a restart does not read the row.
    pub(crate) fn pass(&mut self, at: &RedoPoint) {
        let Some(address) = at.address else { return };
        self.raise(at.thread, RedoAddress { ssn: address.ssn.saturating_add(1), ..address });
    }

    fn raise(&mut self, thread: RedoThread, address: RedoAddress) {
        let known = self.cursor.mark(thread);
        let address =
            known.map_or(address, |known| rule!("cursor.greatest", known.max(address) => address));
        match &mut self.cursor.marks {
            Marks::Threads(marks) => {
                marks.insert(thread, address);
            }
            marks => *marks = Marks::Threads([(thread, address)].into()),
        }
    }

    /// Advances the cursor after a mining step that read the redo up to SCN `end`.
    ///
    /// Logs that end at or below `end` are finished, so the cursor's redo address in each thread
    /// moves to the start of the thread's next log. Idle threads get an address too. Without one,
    /// their rows would be selected by SCN, and a row that reaches the log late would be lost.
    pub(crate) fn complete(&mut self, end: Scn, logs: &[RedoLog]) {
        self.cursor.scn = self.cursor.scn.max(end);
        let threads: BTreeSet<_> = logs.iter().map(|log| log.thread).collect();
        for thread in threads {
            // The thread's first unfinished log, or else the one after its last.
            let thread_logs = logs.iter().filter(|log| log.thread == thread);
            let next =
                thread_logs.clone().find(|log| log.next > self.cursor.scn).map(|log| log.sequence);
            let last = thread_logs.map(|log| log.sequence).max();
            let sequence = next.or(last.map(|last| last.saturating_add(1)));
            if let Some(sequence) = sequence {
                rule!("late.quiet_thread", self.mark_log(thread, sequence) => ());
            }
        }
    }

    /// Moves a redo thread's cursor forward to the start of the log with this sequence number.
    ///
    /// Has no effect on a cursor that is already further ahead. In particular, an unread row at
    /// that cursor's address is still read.
    fn mark_log(&mut self, thread: RedoThread, sequence: u64) {
        let start = RedoAddress::start_of_log(sequence);
        let is_unread = self.unread == Unread::Any;
        self.raise(thread, start);
        let is_at_start = self.cursor.mark(thread) == Some(start);
        match &mut self.unread {
            Unread::Threads(unread) if is_at_start => {
                unread.remove(&thread);
            }
            Unread::Threads(_) => {}
            Unread::Any if is_unread && !is_at_start => {
                self.unread = Unread::Threads([thread].into());
            }
            Unread::Any => self.unread = Unread::Threads(BTreeSet::new()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::session::LogPlace;

    const ONE: RedoThread = RedoThread(1);
    const TWO: RedoThread = RedoThread(2);

    fn address(sequence: u64, block: u64) -> RedoAddress {
        RedoAddress { sequence, block, byte: 16, ssn: 0 }
    }

    fn at(thread: RedoThread, scn: u64, address: RedoAddress) -> RedoPoint {
        RedoPoint { thread, scn: Scn(scn), address: Some(address) }
    }

    fn log(thread: RedoThread, sequence: u64, first: u64, next: Scn) -> RedoLog {
        RedoLog {
            thread,
            sequence,
            first: Scn(first),
            next,
            name: String::new(),
            place: LogPlace::Online,
            begins_dictionary: false,
            ends_dictionary: false,
        }
    }

    fn resume(marks: Marks) -> Advance {
        Advance::resume(Cursor { scn: Scn(100), marks })
    }

    fn threads(marks: &[(RedoThread, RedoAddress)]) -> Marks {
        Marks::Threads(marks.iter().copied().collect())
    }

    #[test]
    fn a_mark_is_inclusive_until_a_row_of_its_thread_was_applied() {
        let mut advance = resume(threads(&[(ONE, address(5, 9)), (TWO, address(3, 4))]));
        assert!(!advance.is_applied(&at(ONE, 50, address(5, 9))));
        assert!(advance.is_applied(&at(ONE, 500, address(5, 8))));
        advance.apply(&at(ONE, 50, address(5, 9)));
        assert!(advance.is_applied(&at(ONE, 50, address(5, 9))));
        let inclusive: Vec<bool> =
            advance.row_marks().iter().map(|mark| mark.is_inclusive).collect();
        assert_eq!(inclusive, [false, true]);
    }

    #[test]
    fn a_step_that_ends_before_the_row_at_the_mark_leaves_it_inclusive() {
        for marks in [Marks::AnyThread(address(5, 9)), threads(&[(ONE, address(5, 9))])] {
            let mut advance = resume(marks);
            advance.complete(Scn(110), &[log(ONE, 5, 90, Scn::MAX)]);
            assert!(!advance.is_applied(&at(ONE, 120, address(5, 9))));
            assert_eq!(advance.cursor().mark(ONE), Some(address(5, 9)));
            advance.complete(Scn(200), &[log(ONE, 5, 90, Scn(150)), log(ONE, 6, 150, Scn::MAX)]);
            assert_eq!(
                advance.row_marks(),
                [RowMark {
                    thread: Some(ONE),
                    address: RedoAddress::start_of_log(6),
                    is_inclusive: false
                }]
            );
        }
    }

    #[test]
    fn threadless_mark_takes_the_thread_of_the_first_row() {
        let mut advance = resume(Marks::AnyThread(address(5, 9)));
        let inclusive = RowMark { thread: None, address: address(5, 9), is_inclusive: true };
        assert_eq!(advance.row_marks(), [inclusive]);
        advance.apply(&at(ONE, 100, address(5, 9)));
        assert_eq!(advance.cursor().marks, threads(&[(ONE, address(5, 9))]));
        assert!(advance.is_applied(&at(ONE, 100, address(5, 9))));
    }

    #[test]
    fn thread_without_a_mark_is_filtered_by_scn() {
        let advance = resume(threads(&[(ONE, address(5, 9))]));
        assert!(advance.is_applied(&at(TWO, 99, address(900, 1))));
        assert!(!advance.is_applied(&at(TWO, 100, address(1, 1))));
    }

    #[test]
    fn the_mark_is_the_greatest_address_and_not_the_last() {
        let mut advance = resume(Marks::None);
        advance.apply(&at(ONE, 100, address(5, 9)));
        advance.apply(&at(ONE, 101, address(5, 7)));
        advance.apply(&RedoPoint { thread: ONE, scn: Scn(102), address: None });
        assert_eq!(advance.cursor().mark(ONE), Some(address(5, 9)));
    }

    #[test]
    fn idle_thread_is_marked_at_the_start_of_its_log() {
        let mut advance = resume(Marks::None);
        advance.apply(&at(ONE, 100, address(5, 9)));
        let logs =
            [log(ONE, 5, 90, Scn::MAX), log(TWO, 2, 90, Scn(105)), log(TWO, 3, 105, Scn::MAX)];
        advance.complete(Scn(110), &logs);
        let expected = threads(&[(ONE, address(5, 9)), (TWO, RedoAddress::start_of_log(3))]);
        assert_eq!(*advance.cursor(), Cursor { scn: Scn(110), marks: expected });
        // The idle thread later writes an older change whose redo was delayed.
        assert!(!advance.is_applied(&at(TWO, 101, address(3, 1))));
    }

    #[test]
    fn fully_read_thread_is_marked_at_its_next_log() {
        let mut advance = resume(Marks::None);
        advance.complete(Scn(110), &[log(ONE, 5, 90, Scn(110))]);
        assert_eq!(advance.cursor().mark(ONE), Some(RedoAddress::start_of_log(6)));
    }

    #[test]
    fn the_scn_never_goes_back() {
        let mut advance = resume(Marks::None);
        advance.complete(Scn(40), &[]);
        assert_eq!(advance.cursor().scn, Scn(100));
    }
}
