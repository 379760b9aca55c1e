//! The rules of a copied table.
//!
//! - `state` tracks why a copy may differ from its table, and which snapshot may remove rows.
//! - `status` derives the warnings from that state.
//! - `reread` asks the source for the snapshots that repair a copy.

mod reread;
mod state;
mod status;

pub(crate) use reread::Rereads;
pub use state::{CopyEvent, CopyState, Defect, short_histories};
pub use status::{CopyStatus, LOG_WHOLE_ROWS, REQUEST_SNAPSHOT};
