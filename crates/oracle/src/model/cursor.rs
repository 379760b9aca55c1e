//! The mining cursor: the point up to which redo has been read.

use std::collections::BTreeMap;

use crate::{RedoAddress, RedoThread, Scn};

/// The greatest applied redo address (the mark) of each thread.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Marks {
    /// No address is known: reading starts from an SCN.
    None,
    /// The greatest applied address, in a position that names no thread. It is valid only while a
    /// single thread is mined.
    AnyThread(RedoAddress),
    /// The greatest applied address of each thread.
    Threads(BTreeMap<RedoThread, RedoAddress>),
}

/// The point up to which redo has been read and applied.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Cursor {
    /// First SCN that was not read. It selects the logs and bounds the SCN range of a query. Rows
    /// are selected by the redo addresses in `marks`.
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
