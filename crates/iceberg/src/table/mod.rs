//! The writer of one table, and a scan of its rows. All calls block.

mod batch;
mod commit;
mod contents;
mod files;
mod maintain;
mod manifests;
mod options;
mod partial;
mod rebase;
mod scan;
mod state;
mod sweep;
#[cfg(test)]
mod tests;
mod writer;

pub(crate) use contents::Conversion;
pub(crate) use options::{Counts, TableOptions};
pub(crate) use scan::scan;
pub(crate) use sweep::SnapshotEnd;
pub(crate) use writer::TableWriter;
