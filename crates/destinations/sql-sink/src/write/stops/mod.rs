//! Stops only the table whose row or change of columns the target rejects.
//!
//! The copy engine withholds the records of a stopped table, and reads them again once the cause is gone.
//! `decision` says whether the target allows a table to stop alone, and `probe` tests the cause.

mod decision;
mod probe;

pub(super) use decision::{RejectedRecord, stop_table};
pub(super) use probe::remaining_cause;
