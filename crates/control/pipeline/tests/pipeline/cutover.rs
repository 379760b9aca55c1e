//! `highwater cutover` under failures, and under writes to the source.

use highwater_pipeline::cutover::{Cutover, CutoverOptions};
use highwater_pipeline_traits::error::Exit;
use highwater_pipeline_traits::kind::{CUTOVER_REFUSED, CutoverLog, Phase, Rejected};
use serde_json::json;

use crate::fake::{Fault, RESUME, Result, SINK, SOURCE, TARGET, World};

const CHANGED: &str = "CUTOVER_SOURCE_CHANGED";
const FAILURES: [Fault; 2] = [Fault::Error, Fault::Crash];

/// Runs the command with at most one flag.
async fn cutover(world: &World, flag: &str) -> Result<()> {
    let mut options = CutoverOptions::default();
    match flag {
        "" => {}
        "--finish" => options.finish = true,
        "--apply-changes" => options.apply_changes = true,
        "--strict" => options.strict = true,
        "--accept-rejected" => options.accept_rejected = true,
        _ => options.name = Some(flag.strip_prefix("--name ").unwrap().to_owned()),
    }
    let log = CutoverLog::new(&());
    let cutover = Cutover::new(&world.kinds(), &log, [SOURCE, TARGET], options)?;
    cutover.run(&world.api(&())).await.map(drop)
}

async fn refusal(world: &World, flag: &str) -> String {
    cutover(world, flag).await.unwrap_err().code
}

fn add_pipeline(world: &World, name: &str, host: &str) {
    let source =
        json!({ "database.hostname": host, "database.dbname": "shop", "topic.prefix": name });
    world.state().add_running(name, source);
    world.state().add_running(&format!("{name}-sink"), json!({ "topics": name, "url": TARGET }));
}

fn replicating() -> World {
    let world = World::default();
    add_pipeline(&world, "shop", "source.invalid");
    world.state().trail = vec!["snapshot_begin", "r", "snapshot_end"];
    world
}

async fn cut_over() -> World {
    let world = replicating();
    cutover(&world, "").await.unwrap();
    world.state().calls.clear();
    world
}

fn phase(world: &World) -> Option<Phase> {
    world.state().marker.as_ref().map(|marker| marker.phase)
}

/// Asserts that the sink is stopped, and that the target was verified with all of the trail.
#[track_caller]
fn assert_done(world: &World) {
    let state = world.state();
    let marker = state.marker.as_ref().unwrap();
    assert_eq!(marker.phase, Phase::Done, "{:?}", state.calls);
    assert_eq!(
        [marker.offset as usize, state.applied],
        [state.trail.len(); 2],
        "{:?}",
        state.calls
    );
    assert!(state.has_call("compare") && !state.is_running(SINK), "{:?}", state.calls);
}

#[track_caller]
fn assert_target_left_alone(world: &World) {
    let state = world.state();
    for call in [RESUME, "POST /highwater/v1/connectors/shop/snapshots", "indexes", "triggers"] {
        assert!(!state.has_call(call), "{call} in {:?}", state.calls);
    }
    assert!(!state.is_running(SINK), "{:?}", state.calls);
}

#[tokio::test(start_paused = true)]
async fn a_repeat_completes_a_cutover_that_failed_at_any_call() {
    for fault in FAILURES {
        for point in 0.. {
            let world = replicating();
            let Some(first) = world.disturb(fault, point, cutover(&world, "")).await else { break };
            assert!(first.is_err(), "{fault:?} at {point} was ignored");
            cutover(&world, "").await.unwrap();
            assert_done(&world);
            assert!(world.state().has_call("triggers"), "{fault:?} at {point}");
            assert!(!world.state().has_call(RESUME), "{fault:?} at {point}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_at_any_moment_is_copied_or_reported() {
    for point in 0.. {
        let world = replicating();
        let Some(result) = world.disturb(Fault::Write, point, cutover(&world, "")).await else {
            break;
        };
        let calls = world.state().calls.clone();
        let before_write = calls.iter().take_while(|call| *call != "write");
        let mut since_stop = before_write.skip_while(|call| !call.ends_with("/stop"));
        if since_stop.any(|call| call.ends_with("/barrier")) {
            // Only the next command can see a write that follows the last check.
            assert_eq!(refusal(&world, "").await, CHANGED);
            continue;
        }
        if let Err(error) = result {
            assert_eq!(error.code, CHANGED);
            assert_eq!(phase(&world), None, "{calls:?}");
            assert!(world.state().is_running(SINK), "{calls:?}");
            cutover(&world, "").await.unwrap();
        }
        assert_done(&world);
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_after_a_crash_is_copied_or_reported() {
    for point in 0.. {
        let world = replicating();
        let Some(_) = world.disturb(Fault::Crash, point, cutover(&world, "")).await else { break };
        let may_be_live = phase(&world) >= Some(Phase::Stopped);
        world.state().trail.push("u");
        match cutover(&world, "").await {
            Ok(()) => assert_done(&world),
            Err(error) => {
                assert_eq!(error.code, CHANGED);
                assert_eq!(world.state().is_running(SINK), !may_be_live, "point {point}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_moved_sequence_counts_as_a_write() {
    let world = replicating();
    world.state().has_sequence_moved = true;
    assert_eq!(refusal(&world, "").await, CHANGED);
    assert!(world.state().is_running(SINK));
}

#[tokio::test(start_paused = true)]
async fn a_damaged_copy_is_read_again_only_before_the_cutover() {
    let world = replicating();
    world.state().is_copy_damaged = true;
    cutover(&world, "").await.unwrap();
    assert_done(&world);

    world.state().calls.clear();
    world.state().is_copy_damaged = true;
    world.state().connector(SINK).is_running = true;
    let error = cutover(&world, "").await.unwrap_err();
    assert_eq!(error.code, "VERIFY_DIFFERENT");
    assert!(!error.text().contains("highwater snapshot"), "{error:?}");
    assert_target_left_alone(&world);
}

#[tokio::test(start_paused = true)]
async fn only_apply_changes_resumes_the_sink_even_after_it_has_failed() {
    for fault in FAILURES {
        for point in 0.. {
            let world = cut_over().await;
            world.state().trail.push("u");
            let applying = cutover(&world, "--apply-changes");
            let Some(_) = world.disturb(fault, point, applying).await else { break };
            world.state().calls.clear();
            world.state().trail.push("d");
            assert_eq!(refusal(&world, "").await, CHANGED);
            assert_target_left_alone(&world);
            cutover(&world, "--apply-changes").await.unwrap();
            assert_done(&world);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn changes_that_could_erase_the_applications_rows_are_not_applied() {
    for op in ["t", "ddl", "snapshot_begin", "r"] {
        let world = cut_over().await;
        world.state().trail.extend(["u", op, "u"]);
        assert_eq!(refusal(&world, "--apply-changes").await, CUTOVER_REFUSED, "{op}");
        assert_target_left_alone(&world);
    }
}

#[tokio::test(start_paused = true)]
async fn finish_removes_nothing_before_the_cutover_is_done() {
    for point in 0.. {
        let world = replicating();
        let Some(_) = world.disturb(Fault::Crash, point, cutover(&world, "")).await else { break };
        if phase(&world) != Some(Phase::Done) {
            let before = world.state().connectors.clone();
            assert_eq!(refusal(&world, "--finish").await, CUTOVER_REFUSED);
            assert_eq!(world.state().connectors, before);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn finish_keeps_a_trail_with_another_reader_or_a_later_change() {
    let world = cut_over().await;
    let before = world.state().connectors.clone();
    world.state().add_running("audit", json!({ "topics": "other, shop" }));
    assert_eq!(refusal(&world, "--finish").await, CUTOVER_REFUSED);
    world.state().connectors.remove("audit");
    world.state().streams.insert("feed".to_owned(), json!({ "source": { "trail": "shop" } }));
    assert_eq!(refusal(&world, "--finish").await, CUTOVER_REFUSED);
    world.state().streams.clear();
    world.state().trail.push("u");
    assert_eq!(refusal(&world, "--finish").await, CHANGED);
    assert_eq!(world.state().connectors, before);
}

#[tokio::test(start_paused = true)]
async fn finish_keeps_a_trail_that_a_pattern_matches() {
    let world = cut_over().await;
    world.state().add_running("archive", json!({ "topics.regex": "sh.p" }));
    assert_eq!(refusal(&world, "--finish").await, CUTOVER_REFUSED);
}

#[tokio::test(start_paused = true)]
async fn finish_keeps_a_slot_that_the_source_took_over() {
    for point in 0.. {
        let world = cut_over().await;
        world.state().connector("shop").config["slot.adopt"] = json!("stream");
        world.state().connector("shop").config["publication.name"] = json!("theirs");

        let crashed = world.disturb(Fault::Crash, point, cutover(&world, "--finish")).await;
        cutover(&world, "--finish").await.unwrap();

        let state = world.state();
        assert!(state.connectors.is_empty());
        assert!(!state.has_call("DELETE /connectors/shop?release=true"), "point {point}");
        assert!(state.marker.as_ref().unwrap().source_objects.is_empty(), "point {point}");
        if crashed.is_none() {
            break;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_repeat_completes_a_removal_that_crashed_at_any_call() {
    for point in 0.. {
        let world = cut_over().await;
        let finishing = cutover(&world, "--finish");
        let Some(_) = world.disturb(Fault::Crash, point, finishing).await else { break };
        cutover(&world, "--finish").await.unwrap();
        assert_eq!(phase(&world), Some(Phase::Removed));
        assert!(world.state().connectors.is_empty());
        assert!(world.state().has_call("DELETE /connectors/shop?release=true"));
    }
}

#[tokio::test(start_paused = true)]
async fn a_pipeline_is_chosen_by_its_address_or_its_name() {
    assert_eq!(cutover(&World::default(), "").await.unwrap_err().exit, Exit::NotFound);
    for (host, flag, expected) in [
        ("staging.invalid", "", &[SINK][..]),
        ("staging.invalid", "--name other", &["other-sink"]),
        ("source.invalid", "", &[]),
        ("source.invalid", "--name shop", &[SINK]),
        ("source.invalid", "--name mistyped", &[]),
    ] {
        let world = replicating();
        add_pipeline(&world, "other", host);
        assert_eq!(cutover(&world, flag).await.is_err(), expected.is_empty(), "{host} {flag}");
        let state = world.state();
        let stopped = state.connectors.keys().filter(|name| !state.is_running(name));
        assert_eq!(stopped.cloned().collect::<Vec<_>>(), expected, "{host} {flag}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_rejected_definition_stops_the_cutover_if_it_matters() {
    for (is_essential, flag, expected) in [
        (false, "", Some(Phase::Done)),
        (false, "--strict", Some(Phase::Stopped)),
        (true, "", None),
        (true, "--accept-rejected", Some(Phase::Done)),
    ] {
        let world = replicating();
        world.state().rejected.push(Rejected::new("object".to_owned(), is_essential));
        let result = cutover(&world, flag).await;
        assert_eq!(phase(&world), expected, "{is_essential} {flag}");
        assert_eq!(result.is_ok(), expected == Some(Phase::Done));
        assert_eq!(world.state().is_running(SINK), expected.is_none());
    }
}
