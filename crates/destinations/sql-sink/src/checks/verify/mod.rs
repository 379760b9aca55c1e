//! Compares a target with its source, for `highwater verify` and before a cut-over.
//!
//! `verifier` compares the rows. `definitions` and `access` compare what rows do not show.

pub(super) mod access;
pub(super) mod definitions;
pub(crate) mod verifier;
