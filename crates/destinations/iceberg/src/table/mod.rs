//! The writer of one table, and a scan of its rows. All calls block.

mod batch;
mod commit;
mod contents;
mod draft;
mod equality;
mod erasure;
mod files;
mod load;
mod maintain;
mod manifests;
mod options;
mod partial;
mod rebase;
mod referring;
mod repartition;
mod rewrite;
mod saved_index;
mod scan;
mod state;
mod sweep;
#[cfg(test)]
mod tests;
mod unarranged;
mod withdrawal;
mod writer;

pub(crate) use commit::{COMPLETE, COMPLETE_UNTIL};
pub(crate) use options::{Counts, ProgressHook, TableOptions};
pub(crate) use rewrite::Conversion;
pub(crate) use saved_index::remove_unused_indexes;
pub(crate) use scan::{Scan, scan};
pub(crate) use state::Incidents;
pub(crate) use sweep::{AbsentRows, SnapshotEnd, SweepScope};
pub(crate) use withdrawal::withdraw_fields;
pub(crate) use writer::TableWriter;
