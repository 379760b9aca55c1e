//! The state of a connector or task.

use highwater_api::ConnectorState;

/// The state of a connector or task, as named in Kafka Connect's REST API.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum State {
    Unassigned,
    Running,
    Paused,
    Failed,
    Restarting,
    /// The connector is stopped and has no tasks. A task never has this state.
    Stopped,
}

impl State {
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Unassigned => "UNASSIGNED",
            Self::Running => "RUNNING",
            Self::Paused => "PAUSED",
            Self::Failed => "FAILED",
            Self::Restarting => "RESTARTING",
            Self::Stopped => "STOPPED",
        }
    }

    const ALL: [Self; 6] = [
        Self::Unassigned,
        Self::Running,
        Self::Paused,
        Self::Failed,
        Self::Restarting,
        Self::Stopped,
    ];

    pub(crate) fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|state| state.name() == name)
    }
}

impl From<State> for ConnectorState {
    fn from(state: State) -> Self {
        state.name().into()
    }
}
