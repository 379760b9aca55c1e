//! Finds rows by the hash of their key, in sorted runs on the local disk.
//!
//! The runs are unnamed temporary files. They vanish with the process, so they need no recovery.

mod hash;
mod run;
mod runs;

pub(crate) use hash::Identity;
pub(crate) use run::{Entry, Run, StoredRun};
pub(crate) use runs::{Merge, Runs};
