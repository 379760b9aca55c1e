//! Reads tables in key-ordered chunks. Uses `catalog`, `tracking` and `output`.
//!
//! - `first` reads tables in one exported snapshot before their changes, with the parallel readers
//!   of `readers`.
//! - `incremental` reads tables while changes flow. `chunk` reads one chunk, and `changes` brings
//!   it up to date.
//! - `recovery` finds the rows that reached the log after the stored offset.
//! - `request` accepts and reports an operator's requests.

pub(crate) mod changes;
mod chunk;
pub(crate) mod copy_text;
pub(crate) mod first;
pub(crate) mod incremental;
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
