//! One step of a pipeline, with the rate and lag of the edge between the step and the topics.

use std::collections::BTreeMap;

use highwater_control::text::items;
use serde::Serialize;
use serde_json::Value;

use crate::overview::assessment::State;

/// The condition of a step or a pipeline, from worst to best.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Condition {
    /// A step has failed or is blocked, or the source is gone.
    Broken,
    /// A step is waiting, is behind or needs attention for another reason.
    Degraded,
    Paused,
    /// No known source writes the topics, or the log did not report the age of a stream's lag.
    Unknown,
    Running,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Kind {
    Source,
    Stream,
    Sink,
    Group,
}

impl Kind {
    pub(super) const fn noun(self) -> &'static str {
        match self {
            Self::Source => "Source",
            Self::Stream => "Stream",
            Self::Sink => "Sink",
            Self::Group => "Group",
        }
    }
}

/// A consumer group of an application.
pub(crate) struct Group {
    pub(crate) name: String,
    pub(crate) members: usize,
    /// The topics for which the group has committed offsets.
    pub(crate) topics: BTreeMap<String, GroupProgress>,
}

/// The progress of a group's committed offsets in one topic.
#[derive(Clone, Copy)]
pub(crate) struct GroupProgress {
    pub(crate) lag: u64,
    pub(crate) rate: Option<f64>,
}

/// A source, sink, stream or consumer group. 64-bit numbers are strings (rule U1).
#[derive(Clone, Debug, Serialize)]
pub(crate) struct Step {
    pub(super) kind: Kind,
    pub(super) name: String,
    pub(super) state: String,
    pub(super) condition: Condition,
    /// The defect of a connector whose state alone would not need attention.
    #[serde(skip_serializing_if = "Option::is_none")]
    defect: Option<&'static str>,
    rate: Option<f64>,
    lag_seconds: Option<f64>,
    lag_records: Option<String>,
    /// The connections of a stream, or the members of a group.
    #[serde(skip_serializing_if = "Option::is_none")]
    clients: Option<u64>,
    /// The topics that a reader reads, if they are not all of the pipeline's topics.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) topics: Option<Vec<String>>,
    /// Whether a reader is also a step of another pipeline.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) shared: bool,
    /// Whether the step has stopped delivering records.
    #[serde(skip)]
    pub(super) is_halted: bool,
}

fn text(value: &Value) -> Option<String> {
    value.as_str().map(str::to_owned)
}

fn defect(connector: &Value) -> Option<&'static str> {
    let defects = [
        (!items(&connector["stale_tables"]).is_empty(), "stale tables"),
        (connector["incomplete_copy"] == true, "incomplete tables"),
        (connector["dead_letters"].as_str().is_some_and(|count| count != "0"), "dead letters"),
    ];
    defects.into_iter().find_map(|(applies, defect)| applies.then_some(defect))
}

impl Step {
    fn new(kind: Kind, name: String, state: &str) -> Self {
        Self {
            kind,
            name,
            state: state.to_owned(),
            condition: Condition::Running,
            defect: None,
            rate: None,
            lag_seconds: None,
            lag_records: None,
            clients: None,
            topics: None,
            shared: false,
            is_halted: false,
        }
    }

    /// Converts an entry of the overview's `connectors`.
    pub(in crate::overview) fn of_connector(state: State, entry: &Value) -> Self {
        let kind = if entry["type"] == "sink" { Kind::Sink } else { Kind::Source };
        let condition = match state {
            State::Failed | State::Blocked => Condition::Broken,
            _ if entry["needs_attention"] == true => Condition::Degraded,
            State::Stopped | State::Paused => Condition::Paused,
            _ => Condition::Running,
        };
        let name = text(&entry["name"]).unwrap_or_default();
        Self {
            condition,
            defect: defect(entry).filter(|_| state > State::Paused),
            rate: entry["rate"].as_f64(),
            lag_seconds: entry["lag_seconds"].as_f64(),
            lag_records: text(&entry["lag_records"]),
            is_halted: state <= State::Paused && state != State::Behind,
            ..Self::new(kind, name, entry["state"].as_str().unwrap_or_default())
        }
    }

    /// Converts an entry of the overview's `streams`. The lag is that of the slowest client.
    pub(super) fn of_stream(entry: &Value) -> Self {
        let name = text(&entry["name"]).unwrap_or_default();
        if entry["error"].is_object() {
            return Self {
                condition: Condition::Broken,
                ..Self::new(Kind::Stream, name, "failed")
            };
        }
        let clients = entry["connections"].as_u64().unwrap_or(0);
        let (state, condition) = match clients {
            0 => ("no clients", Condition::Running),
            _ if entry["behind"] == true => ("behind", Condition::Degraded),
            _ if entry.get("behind").is_some_and(Value::is_null) => ("unknown", Condition::Unknown),
            _ => ("connected", Condition::Running),
        };
        Self {
            condition,
            rate: entry["rate"].as_f64().filter(|_| clients > 0),
            lag_records: text(&entry["slowest_clients"][0]["lag"]),
            clients: Some(clients),
            ..Self::new(Kind::Stream, name, state)
        }
    }

    /// Converts a group, with the sums over the topics that it reads in one pipeline.
    pub(super) fn of_group(group: &Group, topics: &[&str]) -> Self {
        let progress = || topics.iter().filter_map(|topic| group.topics.get(*topic));
        let state = if group.members > 0 { "connected" } else { "no members" };
        Self {
            rate: progress().map(|it| it.rate).sum(),
            lag_records: Some(progress().map(|it| it.lag).fold(0, u64::saturating_add).to_string()),
            clients: u64::try_from(group.members).ok(),
            ..Self::new(Kind::Group, group.name.clone(), state)
        }
    }

    /// Describes the problem of a step that is not running well, such as `Sink a has failed`.
    pub(super) fn problem(&self) -> String {
        let (kind, name) = (self.kind.noun(), &self.name);
        match self.state.as_str() {
            "failed" => format!("{kind} {name} has failed"),
            state if self.is_halted || state == "behind" => format!("{kind} {name} is {state}"),
            _ if let Some(defect) = self.defect => format!("{kind} {name} has {defect}"),
            _ => format!("{kind} {name} needs attention"),
        }
    }
}
