//! The position of a redo record.

use std::fmt;

use crate::{RedoAddress, Scn};

/// Number of a redo thread (`THREAD#`). Each RAC instance has its own thread.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RedoThread(pub u32);

impl fmt::Display for RedoThread {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The position of a redo record: its thread, SCN and address. Some servers omit the address from
/// certain rows.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RedoPoint {
    /// The thread that wrote the record.
    pub thread: RedoThread,
    /// The record's SCN.
    pub scn: Scn,
    /// The record's address. `None` if the server reported an all-zero address.
    pub address: Option<RedoAddress>,
}
