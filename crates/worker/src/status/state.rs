//! The state of a connector or task.

use serde_json::{Map, Value};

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

/// Builds Kafka Connect's status object, with Highwater's own fields under `highwater`.
pub(super) fn status_json(
    state: State,
    worker_id: &str,
    trace: Option<&str>,
    version: Option<&str>,
    ours: Value,
) -> Map<String, Value> {
    let texts = [
        ("state", Some(state.name())),
        ("worker_id", Some(worker_id)),
        ("trace", trace),
        ("version", version),
    ];
    let texts = texts.into_iter().filter_map(|(key, text)| Some((key.to_owned(), text?.into())));
    texts.chain([("highwater".to_owned(), ours)]).collect()
}
