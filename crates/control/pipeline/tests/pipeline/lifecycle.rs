//! Applying and deleting a pipeline file, with a crash at every change.

use highwater_api::lifecycle::{DeleteRequest, FileRequest, PlanState};
use highwater_connector::AllowedPaths;
use highwater_pipeline::lifecycle::{self, Context, Notes};
use highwater_pipeline::with_log_inspector;

use crate::fake::{Fault, Result, World};

/// The source cannot be queried, so no operation opens a socket.
const FIRST: &str = "
name: shop
source: {url: 'sqlserver://app:secret@source.invalid/shop'}
destinations:
  sink: {url: 'fake:copy', tables: [u]}
  hook: {url: 'https://app.invalid/hook', mode: events}
  app: {stream: {}}";

/// The sink gains a table, the webhook goes, and the source changes.
fn second() -> String {
    let changed =
        FIRST.replace("[u]", "[u, public.t]").replace("/shop'}", "/shop', settings: {a: b}}");
    changed.lines().filter(|line| !line.contains("hook")).collect::<Vec<_>>().join("\n")
}

pub(crate) async fn perform<T>(
    world: &World,
    work: impl AsyncFnOnce(Context<'_>) -> Result<T>,
) -> Result<T> {
    let (api, kinds, allowed) = (world.api(&()), world.kinds(), AllowedPaths::new("", []));
    work(with_log_inspector(Context::new(&api, world, &kinds, &allowed), world)).await
}

/// Each test has its own pipeline name, because a process changes a pipeline in one request at a time.
async fn apply(world: &World, name: &str, text: &str, yes: bool) -> Result<PlanState> {
    let text = text.replace("name: shop", &format!("name: {name}"));
    let request = FileRequest { text, yes, unattended: true, ..Default::default() };
    Ok(perform(world, async |context| lifecycle::apply(context, &request).await).await?.state)
}

pub(crate) fn world() -> World {
    let world = World::default();
    world.state().spares_reads = true;
    world
}

fn running(world: &World) -> Vec<String> {
    let state = world.state();
    let connectors = state.connectors.keys().filter(|name| state.is_running(name));
    connectors.chain(state.streams.keys()).cloned().collect()
}

#[tokio::test(start_paused = true)]
async fn a_creation_continues_after_a_crash_at_any_change() {
    for point in 0.. {
        let world = world();
        let creation = async { apply(&world, "new", FIRST, false).await.map(drop) };
        let Some(_) = world.disturb(Fault::Crash, point, creation).await else { break };
        apply(&world, "new", FIRST, false).await.unwrap();
        assert_eq!(running(&world), ["new", "new-hook", "new-sink", "new-app"], "point {point}");
        assert!(world.state().has_call("prepare"), "point {point}");
        assert_eq!(
            world.state().connector("new-hook").config["begin"],
            "earliest",
            "point {point}"
        );
        assert_eq!(apply(&world, "new", FIRST, false).await.unwrap(), PlanState::Unchanged);
    }
}

#[tokio::test(start_paused = true)]
async fn a_change_is_held_without_consent_and_keeps_it_through_a_crash() {
    for point in 0.. {
        let world = world();
        apply(&world, "old", FIRST, false).await.unwrap();
        let before = world.state().connectors.clone();
        assert_eq!(apply(&world, "old", &second(), false).await.unwrap(), PlanState::Planned);
        assert_eq!(world.state().connectors, before);
        let change = async { apply(&world, "old", &second(), true).await.map(drop) };
        let Some(_) = world.disturb(Fault::Crash, point, change).await else { break };
        let has_begun = world.state().records["old"]["held"] == serde_json::json!([]);
        assert_ne!(apply(&world, "old", &second(), !has_begun).await.unwrap(), PlanState::Planned);
        assert_eq!(running(&world), ["old", "old-sink", "old-app"], "point {point}");
        let mut state = world.state();
        assert_eq!(state.connector("old").config["a"], "b");
        let request = "POST /highwater/v1/connectors/old/snapshots?automatic=change";
        assert!(state.has_call(request), "point {point}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_deletion_continues_after_a_crash_at_any_change() {
    let request = DeleteRequest { yes: true, ..Default::default() };
    for point in 0.. {
        let world = world();
        apply(&world, "gone", FIRST, false).await.unwrap();
        world.state().topics.extend(["gone", "gone.schema", "gone_too"].map(str::to_owned));
        let delete = || {
            perform(&world, async |context| {
                lifecycle::delete(context, "gone", &request).await.map(drop)
            })
        };
        let Some(_) = world.disturb(Fault::Crash, point, delete()).await else { break };
        let repeated = delete().await;
        assert!(
            repeated.as_ref().err().is_none_or(|it| it.code == lifecycle::NOT_FOUND),
            "{repeated:?}"
        );
        let state = world.state();
        assert!(
            state.connectors.is_empty() && state.streams.is_empty() && state.records.is_empty()
        );
        assert_eq!(state.topics, ["gone_too"], "point {point}");
    }
}

#[tokio::test(start_paused = true)]
async fn the_earlier_file_removes_the_setting_of_an_interrupted_change() {
    for point in 0.. {
        let world = world();
        apply(&world, "back", FIRST, false).await.unwrap();
        let change = async { apply(&world, "back", &second(), true).await.map(drop) };
        let Some(_) = world.disturb(Fault::Crash, point, change).await else { break };
        apply(&world, "back", FIRST, true).await.unwrap();
        assert!(world.state().connector("back").config["a"].is_null(), "point {point}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_stored_deletion_without_topic_ids_is_proved_again() {
    let world = world();
    let topics = ["stuck.payments", "stuck.schema"];
    world.state().topics.extend(topics.map(str::to_owned));
    let record = serde_json::json!({
        "v": 1, "phase": "deleting", "trail": "stuck", "removal": { "topics": topics },
    });
    world.state().records.insert("stuck".to_owned(), record);

    let request = DeleteRequest { yes: true, ..Default::default() };
    perform(&world, async |context| lifecycle::delete(context, "stuck", &request).await)
        .await
        .unwrap();

    assert_eq!(world.state().topics, ["stuck.payments"]);
}

#[tokio::test(start_paused = true)]
async fn a_repeated_deletion_lists_the_topics_that_stay() {
    let request = DeleteRequest { yes: true, ..Default::default() };
    let world = world();
    apply(&world, "read", FIRST, false).await.unwrap();
    world.state().topics.push("read".to_owned());
    let reader = serde_json::json!({ "connector.class": "HttpSink", "topics": "read, other" });
    world.state().add_running("archive", reader);

    // The first attempt ends as soon as it has stored its decision.
    for point in 0.. {
        let deletion = perform(&world, async |context| {
            lifecycle::delete(context, "read", &request).await.map(drop)
        });
        world.disturb(Fault::Crash, point, deletion).await.unwrap().unwrap_err();
        if world.state().records["read"]["phase"] == "deleting" {
            break;
        }
    }

    let notes = Notes::default();
    let api = world.api(&notes);
    let kinds = world.kinds();
    let allowed = AllowedPaths::new("", []);
    let context = with_log_inspector(Context::new(&api, &world, &kinds, &allowed), &world);
    lifecycle::delete(context, "read", &request).await.unwrap();

    assert!(notes.take().iter().any(|note| note.contains("topic read stays")));
    assert_eq!(world.state().topics, ["read"]);
}
