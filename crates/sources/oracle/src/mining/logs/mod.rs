//! Decides which redo logs a step reads, and up to which SCN.

pub mod inventory;
pub mod plan;
pub(crate) mod safe_end;
pub mod survey;
pub mod topology;
pub mod window;
