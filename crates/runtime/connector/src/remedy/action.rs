//! The actions that remedies advise, and their command lines.

use std::fmt::{self, Display};

use serde::{Deserialize, Serialize};

use super::{Advice, OffsetEdit};
use crate::text::{row_data, shell_word};
use crate::{CONNECTOR_NAME, advice};

/// [`Action::Restart`], for use in a template.
pub const RESTART: Action = Action::Restart;
/// [`Action::Resume`], for use in a template.
pub const RESUME: Action = Action::Resume;

/// A configuration key or an offset's field, with its value. It displays as `key=value`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Setting {
    /// The part before the first `=`.
    pub key: String,
    /// The value, without shell quotes.
    pub value: String,
}

impl Setting {
    /// Creates a setting.
    pub fn new(key: &str, value: impl Display) -> Self {
        Self { key: key.to_owned(), value: value.to_string() }
    }
}

impl Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}={}", self.key, self.value)
    }
}

/// A step that repairs a connector. In an [`Advice`], it is a command with [`CONNECTOR_NAME`], in
/// which each value is one shell word. It has no `Display`, so that no string can swallow it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Action {
    /// Restart the tasks.
    Restart,
    /// Resume a paused or stopped connector.
    Resume,
    /// Stop the connector.
    Stop,
    /// Show the connector's status.
    Show,
    /// Replace the configuration.
    Update,
    /// Change these settings.
    Patch(Vec<Setting>),
    /// Remove this key from the configuration.
    Unset(String),
    /// Delete the connector.
    Delete {
        /// Whether its replication slot is dropped too.
        drops_slot: bool,
    },
    /// Skip the row at which a task has stopped.
    Skip {
        /// The row's ID, which is printed as row data.
        row: String,
        /// The proposed reason.
        reason: String,
    },
    /// Read these tables again.
    Snapshot(Vec<String>),
    /// Change the stored offset.
    Move(Box<OffsetEdit>),
    /// Delete the stored offsets.
    DeleteOffsets,
    /// Change a topic's setting.
    SetTopic {
        /// The topic's name.
        topic: String,
        /// The new setting.
        setting: Setting,
    },
    /// Review the dead letters.
    DeadLetters,
    /// Review a webhook's latest requests.
    Attempts,
    /// Run the doctor.
    Doctor,
}

impl Action {
    /// Changes one setting.
    pub fn set(key: &str, value: impl Display) -> Self {
        Self::Patch(vec![Setting::new(key, value)])
    }

    /// Changes several settings at once.
    pub fn set_all(settings: &[(&str, &str)]) -> Self {
        Self::Patch(settings.iter().map(|(key, value)| Setting::new(key, value)).collect())
    }

    /// Reads one table again.
    pub fn snapshot(table: impl Display) -> Self {
        Self::Snapshot(vec![table.to_string()])
    }

    /// Changes one setting of a topic.
    pub fn set_topic(topic: &str, key: &str, value: impl Display) -> Self {
        Self::SetTopic { topic: topic.to_owned(), setting: Setting::new(key, value) }
    }

    /// Returns the commands that stop the connector, take this action, and resume the connector.
    pub fn while_stopped(&self) -> Advice {
        advice!("{}; {self}; {RESUME}", Self::Stop)
    }

    /// Returns the command for the connector with this name.
    pub fn of(&self, connector: &str) -> Advice {
        Advice::from(self.clone()).of(connector)
    }

    /// Returns true if the command is one of `highwater connector`.
    pub fn manages_connector(&self) -> bool {
        self.verb().starts_with("connector")
    }

    pub(super) fn command(&self) -> String {
        fmt::from_fn(|f| self.write_command(f)).to_string()
    }

    const fn verb(&self) -> &'static str {
        match self {
            Self::Restart => "connector restart",
            Self::Resume => "connector resume",
            Self::Stop => "connector stop",
            Self::Show => "connector show",
            Self::Update => "connector update",
            Self::Patch(_) | Self::Unset(_) => "connector patch",
            Self::Delete { .. } => "connector delete",
            Self::Skip { .. } => "connector skip",
            Self::Snapshot(_) => "snapshot",
            Self::Move(_) => "offsets set",
            Self::DeleteOffsets => "offsets delete",
            Self::SetTopic { .. } => "topic set",
            Self::DeadLetters => "dead-letters list",
            Self::Attempts => "webhook attempts",
            Self::Doctor => "doctor",
        }
    }
    fn write_command(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "highwater {}", self.verb())?;
        match self {
            Self::Doctor => {}
            Self::SetTopic { topic, .. } => write_each(f, " ", [topic])?,
            _ => write!(f, " {CONNECTOR_NAME}")?,
        }

        match self {
            Self::Update => f.write_str(" --file FILE"),
            Self::Patch(settings) => write_each(f, " ", settings),
            Self::Unset(key) => write_each(f, " --unset ", [key]),
            Self::Delete { drops_slot: true } => f.write_str(" --drop-slot"),
            Self::Skip { row, reason } => {
                write!(f, " --row {} --reason {}", row_data(shell_word(row)), word(reason))
            }
            Self::Snapshot(tables) => write_each(f, " ", tables),
            Self::Move(edit) => edit.write_arguments(f),
            Self::SetTopic { setting, .. } => write_each(f, " ", [setting]),
            _ => Ok(()),
        }
    }
}

/// Writes each value as one shell word after `prefix`.
pub(super) fn write_each(
    f: &mut fmt::Formatter<'_>,
    prefix: &str,
    values: impl IntoIterator<Item = impl Display>,
) -> fmt::Result {
    values.into_iter().try_for_each(|value| write!(f, "{prefix}{}", word(&value.to_string())))
}

/// Returns `value` as one shell word. Without quotes, a final punctuation mark would be read as a
/// part of the sentence around the command.
fn word(value: &str) -> String {
    match shell_word(value) {
        plain if plain.ends_with([',', '.', ':']) => format!("'{plain}'"),
        word => word,
    }
}
