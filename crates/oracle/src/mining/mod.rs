//! From the logs of a database to the rows of a step: which logs, how far, which rows, each one once and
//! whole.
//!
//! A cursor is the greatest redo byte address applied, one a thread. Of each thread a step takes what
//! follows in the order of its log, up to the first row above the step's end, and leaves nothing out.

pub mod advance;
pub mod ddl_reach;
pub mod dictionary_build;
mod dropped_objects;
mod failure;
#[cfg(test)]
mod fake;
pub mod first_start;
mod lagging;
pub(crate) mod logs;
mod miner;
pub mod objects;
pub mod ora;
pub mod reconnect;
mod settings;
pub mod slots;
pub mod stage;
mod start_floor;
pub mod statement_join;
mod step;
mod step_reader;
pub mod table_filter;
#[cfg(test)]
mod tests;
pub(crate) mod transaction_scan;

pub use failure::MiningError;
pub use miner::{Miner, MiningFrom, OpenKeys};
pub use settings::{CaptureMode, MiningMode, MiningSettings};
pub use stage::row::StagedRow;
pub use start_floor::StartFloor;
pub use step::{StagedStep, Step, StepEnd};

pub use logs::{inventory, plan, safe_end, survey, topology, window};
