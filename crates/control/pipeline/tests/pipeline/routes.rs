//! The same request gives the same pipeline, by whatever route (rule U10).

use std::collections::BTreeSet;

use highwater_api::lifecycle::{FileRequest, PlanState};
use highwater_connector::AllowedPaths;
use highwater_http_sink::AllowedUrls;
use highwater_pipeline::capture::{Attachment, Capture, WebhookRequest};
use highwater_pipeline::guided::{Action, Admitted, Requester};
use highwater_pipeline::lifecycle::{self, Context};
use highwater_pipeline::replicate::Replication;
use highwater_pipeline::source::SourceRequest;
use highwater_pipeline_traits::kind::ReplicateOptions;
use proptest::prelude::*;
use serde_json::{Value, json};

use crate::fake::{Fault, Result, TARGET, World};
use crate::lifecycle::{perform, world};

/// The source cannot be queried, so no operation opens a socket.
const SOURCE: &str = "sqlserver://app:secret@source.invalid/shop";
const HOOK: &str = "https://app.invalid/hook";
const COMPRESSION: &str = "producer.override.compression.type";
const GENERATED_SECRET: &str = "http.signing.secrets";

/// The destination that a command names.
#[derive(Clone, Copy, Debug)]
enum Command {
    Replicate,
    Capture,
    Webhook(&'static str),
}

const COMMANDS: [Command; 4] =
    [Command::Replicate, Command::Capture, Command::Webhook("events"), Command::Webhook("copy")];

impl Command {
    async fn run(self, world: &World, url: &str, name: &str) -> Result<()> {
        let api = world.api(&());
        let source = SourceRequest {
            url: url.to_owned(),
            name: Some(name.to_owned()),
            exclude_columns: vec!["t.card".to_owned()],
            ..Default::default()
        };
        let webhook = match self {
            Self::Replicate => {
                let options = ReplicateOptions::default();
                let mut copy = Replication::new(&world.kinds(), &(), source, TARGET, options)?;
                copy.check(&api, false).await?;
                return copy.start(&api).await.map(drop);
            }
            Self::Capture => None,
            Self::Webhook(mode) => Some(WebhookRequest {
                url: HOOK.to_owned(),
                settings: vec![format!("http.mode={mode}")],
                ..Default::default()
            }),
        };

        let checked = Capture::new(&world.kinds(), &(), &source, webhook)?.check(&api).await?;
        checked.start(&api, Attachment::Detached).await.map(drop)
    }

    async fn run_guided(self, world: &World, name: &str) {
        let destination = match self {
            Self::Replicate => json!({ "type": "fake", "url": TARGET }),
            Self::Capture => json!({ "type": "stream" }),
            Self::Webhook(mode) => json!({ "type": "webhook", "url": HOOK, "mode": mode }),
        };
        let request = json!({
            "source": SOURCE, "name": name, "exclude_columns": ["t.card"], "destination": destination,
        });

        let kinds = world.kinds();
        let request = serde_json::from_value(request).unwrap();
        let allowed = AllowedPaths::new("", []);
        let request = Admitted::new(request, &kinds, &allowed).unwrap();
        let requester = Requester::of(&request);
        let api = world.api(&requester);
        let context = Context::new(&api, world, &kinds, &allowed);
        let outcome =
            Action::Create.perform(context, &requester, &AllowedUrls::default(), request).await;
        assert!(outcome.error.is_none(), "{:?}", outcome.error);
    }

    fn as_file(self) -> File {
        let file = File { hidden: ["t.card"].into(), ..File::default() };
        match self {
            Self::Replicate => File { copy: Some(Names::new()), ..file },
            Self::Capture => File { stream: Some(Names::new()), ..file },
            Self::Webhook(mode) => {
                File { webhook: Some((mode, Names::new())), ..Self::Capture.as_file() }
            }
        }
    }
}

type Names = BTreeSet<&'static str>;

/// A pipeline file whose destinations have the names that the commands choose, and their own tables.
#[derive(Clone, Debug, Default)]
struct File {
    tables: Names,
    hidden: Names,
    has_setting: bool,
    copy: Option<Names>,
    webhook: Option<(&'static str, Names)>,
    stream: Option<Names>,
}

impl File {
    async fn apply(&self, world: &World, name: &str) -> Result<()> {
        let part = |mut part: Value, tables: &Names| {
            if !tables.is_empty() {
                part["tables"] = json!(tables);
            }
            if self.has_setting && part["stream"].is_null() {
                part["settings"] = json!({ "errors.retry.timeout": "7" });
            }
            part
        };

        let source = part(json!({ "url": SOURCE, "exclude_columns": self.hidden }), &self.tables);
        let mut destinations = json!({});
        if let Some(tables) = &self.copy {
            destinations["sink"] = part(json!({ "url": TARGET }), tables);
        }
        if let Some(tables) = &self.stream {
            destinations["stream"] = part(json!({ "stream": {}, "name": name }), tables);
        }
        if let Some((mode, tables)) = &self.webhook {
            destinations["webhook"] = part(json!({ "url": HOOK, "mode": mode }), tables);
        }

        let text = json!({ "name": name, "source": source, "destinations": destinations });
        let request = FileRequest { text: text.to_string(), yes: true, ..Default::default() };
        perform(world, async |context| lifecycle::apply(context, &request).await.map(drop)).await
    }
}

/// Returns every part's state and settings, apart from the `ignored` ones.
fn parts(world: &World, ignored: &[&str]) -> Value {
    let state = world.state();
    let connectors = state.connectors.iter().map(|(name, stored)| {
        let mut config = stored.config.as_object().unwrap().clone();
        config.retain(|key, _| !ignored.contains(&key.as_str()));
        json!([name, stored.is_running, config])
    });
    json!([Vec::from_iter(connectors), state.streams])
}

/// Returns the calls that create or start something, in order.
fn writes(world: &World) -> Vec<String> {
    let mut calls = world.state().calls.clone();
    let starts = ["POST /connectors", "POST /services", "PUT /connectors/", "prepare"];
    calls.retain(|call| starts.iter().any(|start| call.starts_with(start)));
    calls
}

async fn assert_export_has_no_step(world: &World, name: &str) {
    let plan = perform(world, async |context| {
        let text = lifecycle::export(context, name).await?.text;
        lifecycle::plan(context, &FileRequest { text, ..Default::default() }).await
    });
    let plan = plan.await.unwrap();
    assert_eq!(plan.state, PlanState::Unchanged, "{:?}", plan.steps);
}

#[tokio::test(start_paused = true)]
async fn a_command_the_guided_start_and_a_file_make_the_same_writes() {
    for command in COMMANDS {
        let [by_command, by_form, by_file] = [world(), world(), world()];
        command.run(&by_command, SOURCE, "same").await.unwrap();
        command.run_guided(&by_form, "same").await;
        command.as_file().apply(&by_file, "same").await.unwrap();

        for other in [&by_command, &by_form] {
            assert_eq!(
                parts(other, &[GENERATED_SECRET]),
                parts(&by_file, &[GENERATED_SECRET]),
                "{command:?}"
            );
            assert_eq!(writes(other), writes(&by_file), "{command:?}");
            assert_export_has_no_step(other, "same").await;
        }
        assert_export_has_no_step(&by_file, "same").await;

        let is_compressed = by_file.state().connector("same").config[COMPRESSION] == "zstd";
        assert_eq!(is_compressed, matches!(command, Command::Replicate));
    }
}

#[tokio::test(start_paused = true)]
async fn the_guided_start_records_its_pipeline_and_its_export_creates_the_same() {
    for command in COMMANDS.into_iter().chain([Command::Webhook("")]) {
        let [by_form, by_export] = [world(), world()];
        command.run_guided(&by_form, "guided").await;
        assert_eq!(by_form.state().records["guided"]["phase"], "applied", "{command:?}");

        let file = perform(&by_form, async |context| lifecycle::export(context, "guided").await);
        let request =
            FileRequest { text: file.await.unwrap().text, yes: true, ..Default::default() };
        perform(&by_export, async |context| lifecycle::apply(context, &request).await)
            .await
            .unwrap();
        let ignored = [GENERATED_SECRET];
        assert_eq!(parts(&by_form, &ignored), parts(&by_export, &ignored), "{command:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_captures_event_webhook_reads_a_new_trail_whole_and_an_old_one_from_now() {
    for (topics, begin) in [(vec![], "earliest"), (vec!["early".to_owned()], "now")] {
        let world = world();
        world.state().topics = topics;
        Command::Webhook("events").run(&world, crate::fake::SOURCE, "early").await.unwrap();

        assert_eq!(world.state().connector("early").config["consumers.need.events"], "true");
        assert_eq!(world.state().connector("early-webhook").config["begin"], begin);
    }
}

#[tokio::test(start_paused = true)]
async fn a_file_keeps_an_operators_patch_and_stop() {
    let world = world();
    let mut file = Command::Replicate.as_file();
    file.apply(&world, "kept").await.unwrap();
    world.state().connector("kept-sink").is_running = false;
    world.state().connector("kept-sink").config["batch.size"] = "5".into();

    file.has_setting = true;
    file.apply(&world, "kept").await.unwrap();

    let sink = world.state().connector("kept-sink").clone();
    assert!(!sink.is_running);
    assert_eq!([&sink.config["batch.size"], &sink.config["errors.retry.timeout"]], ["5", "7"]);
}

fn names(all: &'static [&'static str]) -> impl Strategy<Value = Names> {
    prop::collection::btree_set(prop::sample::select(all), 0..all.len())
}

prop_compose! {
    fn file()(
        tables in names(&["t", "u", "v"]),
        hidden in names(&["t.card", "t.pin", "note"]),
        has_setting in any::<bool>(),
        copy in prop::option::of(names(&["t", "u"])),
        webhook in prop::option::of((prop::sample::select(&["events", "copy"][..]), names(&["t", "u"]))),
        stream in prop::option::of(names(&["t", "u"])),
    ) -> File {
        File { tables, hidden, has_setting, copy, webhook, stream }
    }
}

/// Runs the commands, and then applies each earlier file, which may crash at a point.
async fn compare_routes(commands: &[Command], earlier: &[(File, usize)], last: &File) {
    let at_once = world();
    last.apply(&at_once, "drawn").await.unwrap();

    let stepwise = world();
    for command in commands {
        command.run(&stepwise, SOURCE, "drawn").await.unwrap();
    }
    for (file, point) in earlier {
        stepwise.disturb(Fault::Crash, *point, file.apply(&stepwise, "drawn")).await;
    }
    last.apply(&stepwise, "drawn").await.unwrap();

    // The manual lists these under "What depends on the route".
    let ignored = [COMPRESSION, GENERATED_SECRET, "begin"];
    assert_eq!(parts(&stepwise, &ignored), parts(&at_once, &ignored));
    assert_export_has_no_step(&stepwise, "drawn").await;
}

proptest! {
    #![proptest_config(highwater_testkit::config(highwater_testkit::sample(64)))]

    #[test]
    fn every_route_to_a_file_ends_with_the_same_parts(
        commands in prop::collection::vec(prop::sample::select(&COMMANDS[..]), 0..3),
        earlier in prop::collection::vec((file(), 1..50usize), 0..4),
        last in file(),
    ) {
        let mut runtime = tokio::runtime::Builder::new_current_thread();
        let runtime = runtime.enable_time().start_paused(true).build().unwrap();
        runtime.block_on(compare_routes(&commands, &earlier, &last));
    }
}
