//! A source task. `startup` reads the stored offset, `poll_loop` polls the source, `record_writer`
//! sends records, and `offset_tracker` decides what can be stored. Uses neither `sink` nor `runner`.

mod barrier;
mod convert;
pub(crate) mod offset_tracker;
mod outgoing;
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
