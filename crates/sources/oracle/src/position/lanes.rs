//! The progress of each redo thread, called its lane.

use std::collections::BTreeSet;

use highwater_connector::advice;
use highwater_connector::remedy::RESTART_CONNECTOR;

use super::ResumePoint;
use crate::error::start_over;
use crate::{Code, OracleError, RedoPoint, RedoThread, TransactionKey};

/// The transaction and redo position of a COMMIT row.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommitPoint {
    /// The committing transaction.
    pub key: TransactionKey,
    /// Position of the COMMIT row.
    pub at: RedoPoint,
}

/// The number of a commit's changes that were acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Acknowledged {
    /// All changes of the commit were acknowledged, whatever their number.
    All,
    /// Only the first changes of the commit were acknowledged.
    First {
        /// Number of acknowledged changes.
        changes: u64,
        /// Total number of changes. `None` if the offset does not record it.
        of: Option<u64>,
    },
}

impl Acknowledged {
    /// Returns the number of a commit's changes that were acknowledged and must not be delivered
    /// again. The result may exceed the transaction's size, which means all changes.
    pub const fn changes(self) -> u64 {
        match self {
            // The greatest number that an offset can store.
            Self::All => i64::MAX as u64,
            Self::First { changes, .. } => changes,
        }
    }

    /// Returns true if all changes are known to be acknowledged.
    pub const fn is_all(self) -> bool {
        match self {
            Self::All => true,
            Self::First { changes, of: Some(of) } => changes >= of,
            Self::First { of: None, .. } => false,
        }
    }

    /// Marks a partly acknowledged commit as not acknowledged at all, so that all its changes are
    /// delivered again. Returns true if the commit was partly acknowledged.
    pub(super) const fn rewind(&mut self) -> bool {
        match *self {
            Self::First { changes, of } if changes > 0 && !self.is_all() => {
                *self = Self::First { changes: 0, of };
                true
            }
            _ => false,
        }
    }
}

/// A thread's last commit that is at least partly acknowledged.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CommitMark {
    /// The transaction and redo position of the commit. If the COMMIT row had no redo address, the
    /// address of the preceding row is used.
    pub commit: CommitPoint,
    /// The number of this commit's changes that were acknowledged.
    ///
    /// Several redo threads can each have a partly acknowledged commit, because a restart may
    /// deliver the threads' commits in a different order.
    pub acknowledged: Acknowledged,
}

/// The progress of one redo thread.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Lane {
    /// The redo thread. [`Lanes::UNNAMED`] in a single-thread position that does not name it.
    pub thread: RedoThread,
    /// The point from which a restart reads the thread's redo, inclusive.
    pub resume: ResumePoint,
    /// The thread's last acknowledged commit. `None` before the first.
    pub mark: Option<CommitMark>,
}

/// The progress of each redo thread, ordered by thread. There is always at least one entry.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lanes {
    lanes: Vec<Lane>,
    last: Option<RedoThread>,
}

impl Lanes {
    /// Placeholder for a thread that the offset does not name. Oracle numbers threads from 1.
    pub const UNNAMED: RedoThread = RedoThread(0);

    /// Creates the progress of a position with a single thread.
    pub fn one(lane: Lane) -> Self {
        Self { lanes: vec![lane], last: lane.mark.map(|_| lane.thread) }
    }

    /// Creates progress in which every thread starts at `resume` and has no acknowledged commit.
    pub fn starting(resume: ResumePoint, threads: &BTreeSet<RedoThread>) -> Self {
        let lane = |thread| Lane { thread, resume, mark: None };
        let mut lanes: Vec<Lane> = threads.iter().copied().map(lane).collect();
        if lanes.is_empty() {
            lanes.push(lane(Self::UNNAMED));
        }
        Self { lanes, last: None }
    }

    /// Sorts the progress entries by redo thread and removes duplicates. Returns `None` if there
    /// are no entries.
    pub(super) fn of(mut lanes: Vec<Lane>) -> Option<Self> {
        lanes.sort_by_key(|lane| lane.thread);
        lanes.dedup_by_key(|lane| lane.thread);
        (!lanes.is_empty()).then_some(Self { lanes, last: None })
    }

    /// Adds a progress entry for each redo thread in `threads` that has none yet.
    ///
    /// A new thread starts at the lowest resume point of the other threads. No change is lost,
    /// because any earlier row of that thread would have stopped the task.
    ///
    /// The entry of a thread that is no longer captured is kept, because some of its redo may be
    /// unread.
    ///
    /// # Errors
    /// Fails with CDC-5001 if the position covers a single thread and other threads are captured,
    /// because their progress is unknown.
    pub(super) fn captured(mut self, threads: &BTreeSet<RedoThread>) -> Result<Self, OracleError> {
        let [lane] = &mut self.lanes[..] else {
            self.add(threads);
            return Ok(self);
        };
        let mut captured = threads.iter().copied();
        match (captured.next(), captured.next()) {
            // One thread is captured, and the position is that thread's or names none.
            (Some(thread), None) if [thread, Self::UNNAMED].contains(&lane.thread) => {
                lane.thread = thread;
                lane.mark.iter_mut().for_each(|mark| mark.commit.at.thread = thread);
                self.last = lane.mark.map(|_| thread);
                Ok(self)
            }
            _ => Err(other_threads(lane.thread, threads)),
        }
    }

    fn add(&mut self, threads: &BTreeSet<RedoThread>) {
        let resume = self.unlisted();
        let new = threads.iter().filter(|thread| self.get(**thread).is_none());
        let new: Vec<Lane> = new.map(|&thread| Lane { thread, resume, mark: None }).collect();
        self.lanes.extend(new);
        self.lanes.sort_by_key(|lane| lane.thread);
    }

    /// Returns true if the position covers more than one redo thread. The offset then stores each
    /// thread's progress separately.
    pub(crate) fn are_several(&self) -> bool {
        self.lanes.len() > 1
    }

    /// Returns the progress of each redo thread, ordered by thread.
    pub fn iter(&self) -> std::slice::Iter<'_, Lane> {
        self.lanes.iter()
    }

    pub(crate) fn iter_mut(&mut self) -> std::slice::IterMut<'_, Lane> {
        self.lanes.iter_mut()
    }

    /// Returns the progress of one redo thread.
    pub fn get(&self, thread: RedoThread) -> Option<&Lane> {
        self.lanes.iter().find(|lane| lane.thread == thread)
    }

    pub(super) fn get_mut(&mut self, thread: RedoThread) -> Option<&mut Lane> {
        self.lanes.iter_mut().find(|lane| lane.thread == thread)
    }

    /// Returns the most recently acknowledged commit across all threads.
    pub fn last(&self) -> Option<&CommitMark> {
        self.get(self.last?)?.mark.as_ref()
    }

    pub(super) const fn set_last(&mut self, thread: Option<RedoThread>) {
        self.last = thread;
    }

    /// Returns the resume point with the lowest SCN of all redo threads. It is written to the
    /// offset's top-level fields.
    ///
    /// With several threads, the result has the redo address of the lowest thread that has an
    /// address. Reading does not use this address. It is stored only so that an operator can remove
    /// it, which signals a manual edit.
    pub fn lowest(&self) -> ResumePoint {
        let addressed = self.lanes.iter().filter(|lane| lane.resume.address.is_some());
        let address = lowest_of(addressed).and_then(|resume| resume.address);
        ResumePoint { address, ..lowest_of(self.lanes.iter()).unwrap_or_default() }
    }

    /// Returns the resume point for a thread that the position does not list.
    pub(super) fn unlisted(&self) -> ResumePoint {
        match &self.lanes[..] {
            [lane] => lane.resume,
            _ => ResumePoint { address: None, ..self.lowest() },
        }
    }
}

fn lowest_of<'a>(lanes: impl Iterator<Item = &'a Lane>) -> Option<ResumePoint> {
    lanes.map(|lane| lane.resume).min_by_key(|resume| resume.scn)
}

fn other_threads(stored: RedoThread, threads: &BTreeSet<RedoThread>) -> OracleError {
    let captured: Vec<String> = threads.iter().map(RedoThread::to_string).collect();
    let of = match stored {
        Lanes::UNNAMED => "one redo thread".to_owned(),
        thread => format!("only redo thread {thread}"),
    };
    OracleError::new(
        Code::Topology,
        format!(
            "the stored position covers {of}, but redo threads {} are enabled",
            captured.join(", ")
        ),
        advice!(
            "disable the redo threads that are not in use, and {RESTART_CONNECTOR}; or {}",
            start_over()
        ),
    )
}
