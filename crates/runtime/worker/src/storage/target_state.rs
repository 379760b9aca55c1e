//! A connector's target state, and its encoding in the configuration topic.

use serde_json::{Value, json};

/// The state that an operator has requested for a connector.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum TargetState {
    /// The connector runs.
    #[default]
    Started,
    /// The tasks are kept, but read nothing.
    Paused,
    /// The tasks are removed, and the offsets may be changed.
    Stopped,
}

impl TargetState {
    /// Parses the `initial_state` field of a REST request that creates a connector, ignoring case.
    pub(crate) fn from_initial(text: &str) -> Option<Self> {
        match text.to_ascii_uppercase().as_str() {
            "RUNNING" => Some(Self::Started),
            "PAUSED" => Some(Self::Paused),
            "STOPPED" => Some(Self::Stopped),
            _ => None,
        }
    }

    /// Returns the name that [`Self::from_initial`] parses.
    pub(crate) const fn initial(self) -> &'static str {
        match self {
            Self::Started => "RUNNING",
            Self::Paused => "PAUSED",
            Self::Stopped => "STOPPED",
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Started => "STARTED",
            Self::Paused => "PAUSED",
            Self::Stopped => "STOPPED",
        }
    }

    fn from_name(text: &str) -> Option<Self> {
        [Self::Started, Self::Paused, Self::Stopped].into_iter().find(|state| state.name() == text)
    }

    /// Encodes the target state as the JSON value of a configuration topic record.
    ///
    /// The field `state.v2` has the real state. The field `state` has PAUSED in place of STOPPED,
    /// because older Kafka Connect workers do not know STOPPED (added by KIP-875).
    pub(crate) fn value(self) -> Value {
        let old = if self == Self::Stopped { Self::Paused } else { self };
        json!({ "state": old.name(), "state.v2": self.name() })
    }

    pub(crate) fn from_value(value: &Value) -> Option<Self> {
        let text = value.get("state.v2").or_else(|| value.get("state"))?;
        Self::from_name(text.as_str()?)
    }
}
