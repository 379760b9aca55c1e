//! The events that the task asks the engine to write to the ops topic.

use super::output::{Closed, RecordOutput};
use super::{Engine, Stopped};
use crate::delivery::{OpsEvent, OpsKind};
use crate::session::SessionError;

impl<O: RecordOutput> Engine<O> {
    /// Reports that an operator skipped changes by moving the offset forward (rule P8).
    pub(crate) fn report_gap(&mut self) -> Result<(), Stopped> {
        self.stream.report_gap(&self.schema)
    }

    /// Writes a stop event to the ops topic as the last record, if the engine stopped because of an
    /// error.
    ///
    /// Pending records of complete transactions are flushed first, and those of a partial
    /// transaction are dropped. The event carries the previous record's position.
    ///
    /// # Errors
    /// Fails if the output is closed.
    pub fn say_stop(&mut self, why: &Stopped) -> Result<(), Closed> {
        match why {
            Stopped::Failed(error) => self.stream.report_stop(error),
            Stopped::Closed(_) => Ok(()),
        }
    }

    /// Reports the outcome of a dictionary build.
    pub(crate) fn say_build(&mut self, outcome: &Result<(), SessionError>) {
        let details = match outcome {
            Ok(()) => vec![("outcome", "built".to_owned())],
            Err(error) => vec![("outcome", "failed".to_owned()), ("message", error.to_string())],
        };
        self.stream.emit_event(&OpsEvent::new(OpsKind::DictionaryBuild, details));
    }
}

pub(super) fn listed<T: ToString>(tables: impl IntoIterator<Item = T>) -> String {
    tables.into_iter().map(|table| table.to_string()).collect::<Vec<_>>().join(", ")
}
