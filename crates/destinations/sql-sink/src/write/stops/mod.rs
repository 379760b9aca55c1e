//! Stops only the table whose row or schema change the target rejects, and has it read again when the
//! cause is gone.
//!
//! `decision` stores the stop after a failure. The next writer starts from the checkpoint, and
//! `filter` leaves out the table's rows until a new read of it begins. `probe` tries the rejected record
//! again, and `catch_up` requests that read once the target accepts the record.
//!
//! Rows are left out only while the stored state reports the table as incomplete. Writing a stopped
//! table is always safe, so the filter lets a table go in every doubtful case.

mod catch_up;
mod decision;
mod filter;
mod handover;
mod probe;

pub(super) use catch_up::{CatchUp, catch_up_read};
pub(super) use decision::{RejectedRecord, can_read_again, stop_table};
pub(crate) use handover::Handovers;
