//! Tables that had their rows before the sink started, such as those of a move's old database.
//!
//! `binding` links them to the source's ids, after which they follow it like any other copy. `drops`
//! drops them and their columns once an operator consents. `reads` saves the rows that a snapshot
//! would remove. `sequences` keeps their sequences past their rows.

mod binding;
mod drops;
mod reads;
mod sequences;

pub(super) use binding::bind_adopted;
pub(super) use drops::HeldDrops;
pub(super) use reads::{hold_before_mark, may_remove_adopted};
pub(super) use sequences::advance_sequences;
