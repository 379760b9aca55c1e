//! The mining cursor: the point up to which redo has been read.

use std::collections::BTreeMap;

use crate::{RedoAddress, RedoThread, Scn};

/// The greatest redo address that has been applied in each redo thread. This address is called the
/// thread's mark.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Marks {
    /// No address is known: reading starts from an SCN.
    None,
    /// The greatest applied redo address, taken from a stored position that does not name its redo
    /// thread. It is valid only while a single thread is mined.
    AnyThread(RedoAddress),
    /// The greatest applied address of each thread.
    Threads(BTreeMap<RedoThread, RedoAddress>),
}

/// The point up to which redo has been read and applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cursor {
    /// The first SCN that has not been read. It selects the logs and the SCN range to mine next.
    /// Within those logs, new rows are recognized by their redo address (see `marks`).
    pub scn: Scn,
    /// The greatest applied address of each thread.
    pub marks: Marks,
}

impl Cursor {
    /// Returns the greatest applied address of a thread, if known.
    pub fn mark(&self, thread: RedoThread) -> Option<RedoAddress> {
        match &self.marks {
            Marks::None => None,
            Marks::AnyThread(address) => Some(*address),
            Marks::Threads(marks) => {
                rule!("threads.mark", marks.get(&thread) => marks.values().max()).copied()
            }
        }
    }
}
