pub mod assembler;
mod change;
mod content;
pub mod image;
pub mod piece;
mod ranges;
pub mod row_id;
mod run;
