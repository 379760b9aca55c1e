//! Shared code of the sinks that apply a trail to tables exactly once.
//!
//! A sink stores [`Applied`] with its rows, and resumes from it with a [`PartitionState`], which
//! finds repeated records and the ends of source transactions. [`Rows`] has the cells of a change.

mod cascade;
mod cell;
mod checkpoint;
mod history;
mod number;
mod partition;
mod pattern;
mod record;
mod rows;

pub use cascade::{reached_keys, runs_action};
pub use cell::{Cell, decode_binary, join_keys, key_text};
pub use checkpoint::{Applied, LastRecord, StoredMarks};
pub use history::{HISTORY_COLUMNS, HistoryEntry};
pub use number::significant;
pub use partition::{PartitionState, PositionLost};
pub(crate) use record::row_id_of;
pub use record::{ROW_ID, has_source_text, is_source_envelope, row_id};
pub use rows::Rows;
pub(crate) use rows::is_default_placeholder;

pub use pattern::{EnvelopePatterns, EnvelopeRows};
