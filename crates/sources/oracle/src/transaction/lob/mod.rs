//! Assembles large objects from their pieces in the redo, and attaches them to row changes.

pub mod assembler;
mod change;
mod content;
pub mod image;
pub mod piece;
mod ranges;
pub mod row_id;
mod run;
