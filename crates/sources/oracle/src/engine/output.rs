//! The destination of the engine's records.

use std::sync::Arc;
use std::time::Duration;

use highwater_connector::{Position, SourceOffset, SourceRecord};
use thiserror::Error;

/// Error returned when the task has stopped and accepts no more records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
#[error("the task was stopped")]
pub struct Closed;

/// The destination that receives the engine's records in order. It blocks when full, so that the
/// engine does not produce records faster than they are stored.
pub trait RecordOutput {
    /// Sends all of `records` to this output in order, and removes them from the vector.
    ///
    /// # Errors
    /// Returns [`Closed`] if the task has stopped.
    fn put(&mut self, records: &mut Vec<SourceRecord>) -> Result<(), Closed>;

    /// Reports the engine's position while it has no records to send. The position may be stored as
    /// the offset once all earlier records are acknowledged.
    ///
    /// # Errors
    /// Returns [`Closed`] if the task has stopped.
    fn idle(&mut self, position: Arc<dyn Position>) -> Result<(), Closed>;

    /// Returns the latest stored offset, or `None` if none was stored since the previous call.
    fn stored(&mut self) -> Option<SourceOffset>;

    /// Sleeps for `time`, or until this output is closed.
    ///
    /// # Errors
    /// Returns [`Closed`] if the output was closed.
    fn wait(&mut self, time: Duration) -> Result<(), Closed>;
}
