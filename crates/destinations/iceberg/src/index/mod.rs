//! Finds rows by the hash of their key, in sorted runs on the local disk.
//!
//! The runs are unnamed temporary files. They vanish with the process, so they need no recovery.
//! A table may keep copies of them, which it checks before use.

mod hash;
mod run;
mod runs;

pub(crate) use hash::{Identity, UNFOLDABLE};
pub(crate) use run::{IndexEntry, SortedRun, StoredRun};
pub(crate) use runs::{Merge, Runs};
