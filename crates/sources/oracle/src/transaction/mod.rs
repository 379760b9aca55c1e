//! Buffers the changes of open transactions, in memory or on disk, until they commit or roll back.

pub mod age;
pub(crate) mod allowance;
mod bounds;
pub mod buffer;
mod emission;
pub mod entry;
pub mod journal;
pub(crate) mod lob;
mod meter;
pub mod orphans;
pub(crate) mod spill;
mod sweep;
#[cfg(test)]
mod tests;
pub mod undo;
mod undo_resolver;
mod undo_states;

pub use journal::{load as journal_load, record as journal_record};
pub use lob::{
    assembler as lob_assembler, image as lob_image, piece as lob_piece, row_id as lob_row_id,
};
pub use spill::frame as spill_frame;

pub use lob::row_id;
