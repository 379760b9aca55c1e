//! A herder without background work, so that a test drives each part itself.

use super::restore::restore;
use super::{Herder, TaskHolds};
use crate::plugins::Properties;
use crate::status::State;
use crate::storage::TargetState;
use crate::test_support::properties;
pub(super) use crate::test_support::sink::Rig;
use crate::test_support::sink::{TOPIC, shelf_plugins};

/// The name of the sink that tests create.
pub(super) const SINK: &str = "shelf";

/// Returns a valid configuration of [`SINK`].
pub(super) fn sink_properties() -> Properties {
    properties(&[("name", SINK), ("connector.class", "example.Shelf"), ("topics", TOPIC)])
}

/// Restores a standalone herder from the log. All its tasks are held.
pub(super) async fn herder_on(log: &Rig) -> Herder {
    let plugins = shelf_plugins();
    let state = Box::pin(restore(&log.config, &plugins, TaskHolds::All, &mut Vec::new())).await;
    Herder::assemble(state.unwrap())
}

/// Starts a log and an empty herder.
pub(super) async fn empty_herder() -> (Rig, Herder) {
    let log = Rig::start(1).await;
    let herder = herder_on(&log).await;
    (log, herder)
}

/// Starts a log and a herder that has [`SINK`]. A stopped sink has reached that state.
pub(super) async fn herder_with_sink(target: TargetState) -> (Rig, Herder) {
    let (log, herder) = empty_herder().await;
    Box::pin(herder.config_editor.create(SINK, sink_properties(), target)).await.unwrap();
    if target == TargetState::Stopped {
        let mut status = herder.runners.watch(SINK).unwrap();
        status.wait_for(|status| status.state == State::Stopped).await.unwrap();
    }
    (log, herder)
}
