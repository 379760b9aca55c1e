//! The checks and the start of `highwater replicate` and `highwater capture`.

use highwater_pipeline::capture::{Attachment, Capture};
use highwater_pipeline::replicate::Replication;
use highwater_pipeline::source::SourceRequest;
use highwater_pipeline_traits::kind::{REJECTED, ReplicateOptions};
use highwater_pipeline_traits::operator::{Event, Operator};
use serde_json::json;

use crate::fake::{Fault, PASSWORD, Result, SINK, SOURCE, TARGET, TOKEN, World, finding};

/// An operator with a password for the target.
struct User(&'static str);

impl Operator for User {
    fn report(&self, _: Event<'_>) {}

    fn variable(&self, name: &str) -> Option<String> {
        (name == TOKEN).then(|| self.0.to_owned())
    }
}

fn source() -> SourceRequest {
    SourceRequest {
        url: SOURCE.to_owned(),
        exclude_columns: vec!["t.card".to_owned()],
        ..Default::default()
    }
}

async fn replicate(world: &World, operator: &dyn Operator) -> Result<()> {
    let api = world.api(operator);
    let options = ReplicateOptions::default();
    let mut replication = Replication::new(&world.kinds(), operator, source(), TARGET, options)?;
    replication.check(&api, false).await?;
    replication.start(&api).await.map(drop)
}

async fn capture(world: &World) -> Result<()> {
    let api = world.api(&());
    let checked = Capture::new(&world.kinds(), &(), &source(), None)?.check(&api).await?;
    checked.start(&api, Attachment::Detached).await.map(drop)
}

#[tokio::test(start_paused = true)]
async fn nothing_is_created_until_every_check_passes() {
    let world = World::default();
    world.state().is_copy_damaged = true;
    assert_eq!(replicate(&world, &()).await.unwrap_err().code, REJECTED);
    world.state().is_copy_damaged = false;
    world.state().sink_findings = Some(vec![finding("error", "OF_TARGET", &[])]);
    assert_eq!(replicate(&world, &()).await.unwrap_err().code, "OF_TARGET");
    world.state().streams.insert("shop".to_owned(), json!({ "source": { "trail": "other" } }));
    assert_eq!(capture(&world).await.unwrap_err().code, "stream_exists");
    world.state().source_findings.push(finding("error", "OF_SOURCE", &[]));
    assert_eq!(replicate(&world, &()).await.unwrap_err().code, "OF_SOURCE");
    assert_eq!(capture(&world).await.unwrap_err().code, "OF_SOURCE");
    assert!(!world.state().has_call("POST /connectors"));
}

#[tokio::test(start_paused = true)]
async fn a_mistyped_or_unconfirmed_exclusion_is_refused() {
    for (code, keys) in [("NO_MATCH", &["column.exclude.list"][..]), ("SOURCE_SILENT", &[])] {
        let world = World::default();
        world.state().source_findings.push(finding("warning", code, keys));
        assert_eq!(replicate(&world, &()).await.unwrap_err().code, code);
        assert_eq!(capture(&world).await.unwrap_err().code, code);
        assert!(world.state().connectors.is_empty());
    }
}

#[tokio::test(start_paused = true)]
async fn the_trail_of_an_earlier_connector_does_not_reach_a_new_target() {
    let world = World::default();
    world.state().trail.push("c");
    assert_eq!(replicate(&world, &()).await.unwrap_err().code, "CONNECTOR_EXISTS");
    assert!(world.state().connectors.is_empty());
    assert_eq!(world.state().applied, 0);
}

#[tokio::test(start_paused = true)]
async fn a_replication_continues_after_a_crash_at_any_change() {
    for point in 0.. {
        let world = World::default();
        world.state().spares_reads = true;
        let Some(_) = world.disturb(Fault::Crash, point, replicate(&world, &())).await else {
            break;
        };
        replicate(&world, &()).await.unwrap();
        let state = world.state();
        assert!(state.is_running("shop") && state.is_running(SINK), "{:?}", state.calls);
        assert!(state.has_call("prepare"), "{:?}", state.calls);
    }
}

#[tokio::test(start_paused = true)]
async fn a_capture_continues_after_a_crash_at_any_change() {
    for point in 0.. {
        let world = World::default();
        world.state().spares_reads = true;
        let Some(_) = world.disturb(Fault::Crash, point, capture(&world)).await else { break };
        capture(&world).await.unwrap();
        let state = world.state();
        assert!(state.is_running("shop") && state.streams.contains_key("shop"), "point {point}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_password_that_has_logged_in_replaces_the_stored_one() {
    let world = World::default();
    replicate(&world, &User("first")).await.unwrap();
    let before = world.state().connectors.clone();
    replicate(&world, &User("untested")).await.unwrap();
    assert_eq!(world.state().connectors, before);

    // The target of a stopped sink is examined again.
    world.state().connector(SINK).is_running = false;
    replicate(&world, &User("second")).await.unwrap();
    assert_eq!(world.state().connector(SINK).config[PASSWORD], "second");
}
