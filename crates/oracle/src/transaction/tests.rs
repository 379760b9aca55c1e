//! Tests over several parts, and the models that they are held against.

pub(crate) mod buffer_model;
mod buffer_truth;
mod journal;
mod journal_restart;
mod journal_world;
mod lob_history;
mod lob_statements;
