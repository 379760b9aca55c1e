//! Mining: selects the logs and the SCN range of a step, and returns each row once and complete.
//!
//! The cursor holds the greatest applied redo byte address of each thread, called its mark. From
//! each thread, a step takes all following rows in log order, up to the first row beyond the step's
//! end.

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
