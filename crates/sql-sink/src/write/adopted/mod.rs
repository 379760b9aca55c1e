//! Tables that had their rows before the sink started, such as those of a move's old database.
//!
//! `binding` links them to the source's ids, after which they follow it like any other copy. `drops`
//! keeps them and their columns until an operator consents to a drop. `reads` does the same for the
//! rows that a snapshot would remove. `sequences` keeps their sequences past their rows.

mod binding;
mod drops;
mod reads;
mod sequences;
