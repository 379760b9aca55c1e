//! Runs a source task.
//!
//! `startup` reads the stored offset, `poll_loop` polls the source, and `record_writer` sends the
//! records. `offset_tracker` decides which source offset can be stored.
//!
//! Dependency rule: this module must not import `sink` or `runner`.

mod barrier;
mod convert;
mod merged_topics;
pub(crate) mod offset_tracker;
mod outgoing;
mod pacer;
mod poll_loop;
mod read_backwards;
pub(crate) mod readers;
mod record_writer;
mod row_skipper;
mod start_position;
pub(crate) mod startup;
mod tail_check;
mod task_store;
mod transaction_boundary;
