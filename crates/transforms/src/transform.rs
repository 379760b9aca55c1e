//! The [`Transform`] trait.

use std::fmt::Debug;

use highwater_data::DataError;

use crate::record::Record;

/// What becomes of a record: another, or none when it is dropped.
pub type Applied = Result<Option<Record>, DataError>;

/// Makes another record of each record, or none.
pub trait Transform: Debug + Send + Sync {
    /// Works on one record.
    ///
    /// # Errors
    /// The record is none that it can work on.
    fn apply(&self, record: Record) -> Applied;

    /// Whether it may drop records or send them to another topic or partition (rule R2: not on a trail).
    fn reroutes(&self) -> bool {
        false
    }
}
