//! The [`Transform`] trait.

use std::fmt::Debug;

use highwater_connect_data::DataError;

use crate::record::Record;

/// The result of a transform: the new record, or `None` if the record is dropped.
pub type Applied = Result<Option<Record>, DataError>;

/// A single-message transform, which modifies or drops each record.
pub trait Transform: Debug + Send + Sync {
    /// Transforms one record.
    ///
    /// # Errors
    /// Fails if the record does not have the shape that the transform needs.
    fn apply(&self, record: Record) -> Applied;

    /// Returns true if the transform may drop records or change their topic or partition. Such
    /// transforms are not allowed when all tables share one topic (rule R2).
    fn reroutes(&self) -> bool {
        false
    }
}
