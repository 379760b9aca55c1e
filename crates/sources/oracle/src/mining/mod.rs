//! Reads redo through LogMiner, and returns each redo row exactly once with its complete SQL.
//!
//! Redo is read in steps, each of which is one query over an SCN range. A cursor stores the last
//! applied redo address of each redo thread. A step continues from those addresses in log order,
//! and stops at the first row whose SCN is beyond its range.

pub mod advance;
pub mod ddl_reach;
pub mod dictionary_build;
mod dropped_objects;
mod failure;
#[cfg(test)]
pub(crate) mod fake;
pub mod first_start;
pub(crate) mod followed_names;
pub(crate) mod lagging;
mod later_renames;
pub(crate) mod logs;
mod miner;
pub mod objects;
pub mod ora;
mod positional;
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
pub(crate) use miner::{Miner, MiningFrom};
pub use settings::{CaptureMode, MiningMode, MiningSettings};
pub use stage::row::StagedRow;
pub use start_floor::StartFloor;
pub use step::{StagedStep, Step, StepEnd};

pub use logs::{inventory, plan, survey, topology, window};
