//! Tests across several components, and their reference models.

pub(crate) mod buffer_model;
mod buffer_truth;
mod journal;
mod journal_restart;
mod journal_world;
mod lob_history;
mod lob_statements;
