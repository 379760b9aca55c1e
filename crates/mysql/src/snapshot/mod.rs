//! The queries of snapshots, the merging of a chunk with concurrent changes, and requests. Uses
//! `catalog`, `delivery` and `schema`; `engine` runs the steps.

mod chunk;
mod query;
pub(crate) mod request;

pub(crate) use chunk::{OwnedRow, Window, key_of, sort_key};
pub(crate) use query::{Order, select, selected_row};
