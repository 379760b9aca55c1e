//! Snapshots, which read the existing rows of tables in chunks sorted by key.
//!
//! - `first` runs the initial snapshot, before changes are streamed. `readers` reads its chunks in
//!   parallel, and `pages` splits a table that is read in page order instead. `direct` sends a
//!   table to the sinks instead of the trail, and `offered` collects the tables that they decline.
//!   `group` reads small tables together.
//! - `incremental` runs snapshots while changes are streamed. `chunk` reads one chunk, and
//!   `changes` applies concurrent changes to its rows.
//! - `recovery` finds the rows that an interrupted snapshot wrote after the stored offset.
//! - `request` validates an operator's snapshot requests and reports their progress.

pub(crate) mod changes;
mod chunk;
pub(crate) mod copy_text;
mod direct;
pub(crate) mod first;
mod group;
pub(crate) mod incremental;
mod offered;
mod pages;
mod progress;
mod readers;
pub(crate) mod recovery;
pub(crate) mod request;
pub(crate) mod signal;

pub(crate) use highwater_cdc::task::Background;

use crate::catalog::rows::Target;
use crate::tracking::Tracker;
use crate::tracking::state::TableState;

fn target(tracker: &Tracker, oid: u32, state: &TableState) -> Target {
    Target {
        oid,
        name: state.name.clone(),
        ancestors: state.ancestor_names(),
        is_partitioned: state.is_partitioned,
        column_list: state.column_list.clone(),
        has_generated: tracker.header().publication.generated,
    }
}
