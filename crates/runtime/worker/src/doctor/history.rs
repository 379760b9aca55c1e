//! The doctor's finding for a sink that started after retention had deleted part of its trail.

use highwater_connector::remedy::{Action, DISCARDS};
use highwater_connector::{Finding, Severity, advice};

use crate::herder::Herder;

pub(super) fn examine(herder: &Herder, name: &str) -> Option<Finding> {
    let (_, tasks) = herder.runners.statuses(name).0?;
    let mut facts = tasks.values().flat_map(|task| &task.facts);
    let (_, topics) = facts.find(|(name, _)| *name == "history_incomplete")?;
    Some(Finding::new(
        Severity::Warning,
        "SINK_HISTORY_INCOMPLETE",
        format!(
            "retention had deleted records of {topics} before the sink started, or they may hold hidden values"
        ),
        "the target lacks those changes, because no snapshot has replaced them",
        advice!(
            "if the target needs every row, request a snapshot of the source's tables, {DISCARDS}; \
             then end this warning: {}",
            Action::set("begin", "earliest")
        ),
    ))
}
