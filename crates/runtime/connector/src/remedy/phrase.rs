//! The parts of a sentence that depend on where a remedy is shown.
//!
//! A remedy is written once and shown in several situations: before its connector exists, while the
//! task retries, after the task has failed, and to the user of a pipeline file.

use serde::{Deserialize, Serialize};

/// [`Phrase::RestartConnector`], for use in a template.
pub const RESTART_CONNECTOR: Phrase = Phrase::RestartConnector;
/// [`Phrase::RestartTask`], for use in a template.
pub const RESTART_TASK: Phrase = Phrase::RestartTask;
/// [`Phrase::TaskRetries`], for use in a template.
pub const TASK_RETRIES: Phrase = Phrase::TaskRetries;
/// [`Phrase::AsAdministrator`], for use in a template.
pub const AS_ADMINISTRATOR: Phrase = Phrase::AsAdministrator;

/// A part of a sentence that is removed or completed where the remedy is shown.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Phrase {
    /// Asks for a restart of the connector. The worker adds the command if a task has failed.
    RestartConnector,
    /// Asks for a restart of the task, which has the same command.
    RestartTask,
    /// Promises a retry. The worker removes the step when the retries end.
    TaskRetries,
    /// Introduces SQL that needs an administrator's rights.
    AsAdministrator,
}

impl Phrase {
    /// Returns the words for a user of commands.
    pub const fn text(self) -> &'static str {
        match self {
            Self::RestartConnector => "restart the connector",
            Self::RestartTask => "restart the task",
            Self::TaskRetries => "the task retries automatically",
            Self::AsAdministrator => "as an administrator:",
        }
    }
}
