//! Decides which topics the removal of a pipeline may delete (rule R14).
//!
//! `claims` lists the topics that a pipeline may have written, `inspection` asks the log about them,
//! and `verdict` decides. Only `inspection` has I/O.

pub(crate) mod claims;
pub(crate) mod inspection;
#[cfg(test)]
mod tests;
pub(crate) mod verdict;
