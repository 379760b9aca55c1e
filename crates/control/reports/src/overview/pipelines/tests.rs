use std::collections::BTreeMap;

use highwater_api::audit::AuditOverview;
use highwater_api::overview::{ConnectorHealth as State, ConnectorOverview};
use highwater_api::streams::StreamStatus;
use highwater_connector::Routing;
use highwater_kafka_client::Subscription;
use highwater_pipeline_traits::text::{items, plain};
use serde_json::{Value, json};

use super::*;

struct Declared {
    entry: ConnectorOverview,
    topics: ConnectorTopics,
}

/// A server whose log has the topics `stored`. Those that start with `trail` have an owner.
#[derive(Default)]
struct Server {
    connectors: Vec<Declared>,
    streams: Vec<StreamStatus>,
    groups: Vec<Arc<Group>>,
    stored: Vec<&'static str>,
    /// The record of the pipeline `db`.
    record: Option<Value>,
    is_log_silent: bool,
}

impl Server {
    fn add(&mut self, kind: &str, name: &str, state: State, topics: ConnectorTopics) {
        let entry = ConnectorOverview {
            name: name.to_owned(),
            kind: kind.into(),
            state,
            ..Default::default()
        };
        self.connectors.push(Declared { entry, topics });
    }

    fn source(&mut self, name: &str, state: State, routing: Routing) {
        let routing = Some(routing);
        let auxiliary = [format!("{name}.schema")].into();
        self.add(
            "source",
            name,
            state,
            ConnectorTopics { routing, auxiliary, ..Default::default() },
        );
    }

    fn sink(&mut self, name: &str, state: State, subscription: Subscription) {
        let subscription = Some(subscription);
        self.add("sink", name, state, ConnectorTopics { subscription, ..Default::default() });
    }

    /// Returns the pipelines for a user who may describe all topics except `hidden`.
    fn pipelines(&self, hidden: Option<&str>) -> Value {
        let topic = |name: &&str| {
            ((*name).to_owned(), StoredTopic { bytes: 10, has_owner: name.starts_with("trail") })
        };
        let stored: BTreeMap<_, _> = self.stored.iter().map(topic).collect();
        let connectors = self
            .connectors
            .iter()
            .map(|it| Connector::of(&it.entry, Wording::Commands, &it.topics, true));
        let declared = self.record.iter().map(|it| ("db".to_owned(), DeclaredPipeline::read(it)));
        json!(assemble(Parts {
            connectors: connectors.collect(),
            streams: self.streams.iter().map(Stream::of).collect(),
            groups: self.groups.clone(),
            stored: Some(&stored),
            declared: declared.collect(),
            files: Vec::new(),
            is_log_silent: self.is_log_silent,
            shows_topic: &|topic| Some(topic) != hidden,
            is_complete: hidden.is_none(),
        }))
    }
}

fn feed(topic: &str) -> StreamStatus {
    StreamStatus { name: "feed".to_owned(), topic: Some(topic.to_owned()), ..Default::default() }
}

fn trail(name: &str) -> Routing {
    Routing::Trail(name.to_owned())
}

fn listed(names: &[&str]) -> Subscription {
    Subscription::Topics(names.iter().map(|name| (*name).to_owned()).collect())
}

/// Returns a line for each pipeline: its condition, sources, topics and readers.
fn lines(pipelines: &Value) -> Vec<String> {
    let names = |list: &Value| {
        let names = items(list).iter().map(|it| plain(it.get("name").unwrap_or(it)));
        names.collect::<Vec<_>>().join(",")
    };
    let line = |pipeline: &Value| {
        let columns = ["sources", "topics", "readers"].map(|key| names(&pipeline[key]));
        format!("{} {}", plain(&pipeline["condition"]), columns.join(">"))
    };
    items(pipelines).iter().map(line).collect()
}

#[test]
fn a_failed_source_breaks_only_its_own_pipeline_of_a_shared_sink() {
    let mut server = Server::default();
    server.source("a", State::Moving, trail("a"));
    server.source("b", State::Failed, trail("b"));
    server.source("c", State::Paused, trail("c"));
    server.sink("both", State::Moving, listed(&["a", "b"]));
    let pipelines = server.pipelines(None);
    assert_eq!(lines(&pipelines), ["broken b>b>both", "paused c>c>", "running a>a>both"]);
    assert_eq!(pipelines[0]["sentence"], "Source b has failed, so nothing new arrives");
    assert_eq!([&pipelines[0]["interrupted"], &pipelines[2]["interrupted"]], [true, false]);
    assert_eq!(pipelines[2]["readers"][0]["shared"], true);
}

#[test]
fn per_table_topics_belong_to_their_prefix() {
    let stored = vec!["db.a", "db.b", "db.schema", "db2.a", "highwater.configs"];
    let mut server = Server { stored, ..Server::default() };
    server.source("db", State::Idle, Routing::Tables("db".to_owned()));
    server.sink("all", State::Idle, Subscription::pattern(".*", "").unwrap());
    server.sink("later", State::Idle, listed(&["db.c"]));
    server.sink("one", State::Idle, Subscription::pattern(r"db\.a", "").unwrap());
    let pipelines = server.pipelines(None);
    assert_eq!(lines(&pipelines), ["unknown >db2.a>all", "running db>db.a,db.b>all,later,one"]);
    let topics: Vec<_> = items(&pipelines[1]["readers"]).iter().map(|it| &it["topics"]).collect();
    assert_eq!(json!(topics), json!([null, ["db.c"], ["db.a"]]));
    assert_eq!(pipelines[1]["bytes"], "20");
}

#[test]
fn sources_of_one_topic_share_a_pipeline_that_flows_while_one_delivers() {
    let mut server = Server::default();
    for (name, state) in [("a", State::Idle), ("b", State::Failed)] {
        server.source(name, state, Routing::Shared(vec!["lines".to_owned()]));
    }
    let pipelines = server.pipelines(None);
    assert_eq!(lines(&pipelines), ["broken b,a>lines>"]);
    assert_eq!(pipelines[0]["id"], "source-a");
    assert_eq!(pipelines[0]["interrupted"], false);
}

#[test]
fn an_earlier_topic_of_a_source_is_not_fed_by_it() {
    let mut server = Server { stored: vec!["trail-old", "trail-new"], ..Server::default() };
    server.source("db", State::Moving, trail("trail-new"));
    server.connectors[0].topics.active.insert("trail-old".to_owned());
    server.streams.push(feed("trail-old"));
    server.sink("early", State::Idle, listed(&["absent"]));
    let pipelines = server.pipelines(None);
    let expected = ["broken >trail-old>feed", "degraded >absent>early", "running db>trail-new>"];
    assert_eq!(lines(&pipelines), expected);
    assert_eq!([&pipelines[0]["origin"], &pipelines[1]["origin"]], ["gone", "missing"]);
}

#[test]
fn a_hidden_topic_leaves_no_name_size_group_or_claim_of_absence() {
    let mut server = Server { stored: vec!["trail-secret"], ..Server::default() };
    server.streams.push(feed("trail-secret"));
    let topics = [("trail-secret".to_owned(), GroupProgress { lag: 7, rate: None })].into();
    server.groups.push(Arc::new(Group { name: "app".to_owned(), members: 1, topics }));
    let whole = server.pipelines(None);
    assert_eq!(lines(&whole), ["broken >trail-secret>feed,app"]);
    assert_eq!(whole[0]["readers"][1]["lag_records"], "7");

    let partial = server.pipelines(Some("trail-secret"));
    assert_eq!(lines(&partial), ["unknown >>feed"]);
    assert!(!partial.to_string().contains("secret") && partial[0]["bytes"].is_null());
}

/// Returns the condition of a source with a copy after `change`, with `!` if it needs a person.
fn judged(change: impl FnOnce(&mut Server)) -> String {
    let mut server = Server::default();
    server.source("db", State::Idle, trail("db"));
    server.sink("copy", State::Moving, listed(&["db"]));
    change(&mut server);

    let pipelines = server.pipelines(None);
    let [pipeline] = items(&pipelines) else { panic!("{pipelines}") };
    assert_eq!(pipeline["name"], "db");
    plain(&pipeline["condition"]) + if pipeline["needs_attention"] == true { "!" } else { "" }
}

#[test]
fn the_record_decides_although_every_step_runs() {
    let rejected = json!({ "file": "f", "code": "C", "what": "w", "remedy": "r" });
    let step = json!({ "effect": "stop", "part": "db", "names": [], "sentence": "S" });
    for (member, value, expected) in [
        ("phase", json!("applied"), "running"),
        ("phase", json!("changing"), "degraded!"),
        ("phase", json!("deleting"), "broken!"),
        ("v", json!(2), "unknown!"),
        ("unapplied", rejected, "degraded!"),
        ("held", json!([step]), "degraded!"),
        ("recovery", json!({ "code": "C" }), "degraded"),
        ("recovery", json!({ "code": "C", "failure": { "what": "w" } }), "degraded!"),
        ("finishing", json!(["copy"]), "running"),
        ("schemas", json!({ "copy": { "rejected": ["view v"] } }), "running"),
        ("schemas", json!({ "copy": { "failure": "w" } }), "degraded!"),
    ] {
        let mut record = json!({ "v": 1, "phase": "applied" });
        record[member] = value;
        assert_eq!(judged(|it| it.record = Some(record.clone())), expected, "{record}");
    }
}

#[test]
fn a_pipeline_keeps_its_name_and_readers_without_its_source() {
    let found = judged(|server| {
        server.connectors.remove(0);
        server.record = Some(json!({ "v": 1, "phase": "applied", "trail": "db" }));
    });
    assert_eq!(found, "broken!");
}

#[test]
fn an_unknown_state_is_never_healthy() {
    for state in [State::Remote, State::from("of a later release")] {
        assert_eq!(judged(|it| it.connectors[1].entry.state = state), "unknown!");
    }
    assert_eq!(judged(|it| it.is_log_silent = true), "unknown!");
}

#[test]
fn only_a_pause_of_all_destinations_needs_nobody() {
    let pause =
        |parts: &mut [Declared]| parts.iter_mut().for_each(|it| it.entry.state = State::Paused);
    assert_eq!(judged(|it| pause(&mut it.connectors)), "paused");
    assert_eq!(judged(|it| pause(&mut it.connectors[1..])), "paused");
    assert_eq!(judged(|it| pause(&mut it.connectors[..1])), "paused!");
    assert_eq!(judged(|it| it.sink("hook", State::Paused, listed(&["db"]))), "paused!");
    assert_eq!(judged(|it| it.connectors[1].entry.state = State::Stopped), "paused!");
}

#[test]
fn a_first_audit_is_healthy_while_it_advances() {
    for (audit, expected) in [
        (AuditOverview { unchecked: 3, ..Default::default() }, "running"),
        (AuditOverview { unchecked: 3, stalled: true, ..Default::default() }, "degraded!"),
        (AuditOverview { unchecked: 1, uncopied: 1, ..Default::default() }, "degraded!"),
        (AuditOverview { different: 1, ..Default::default() }, "degraded!"),
    ] {
        assert_eq!(judged(|it| it.connectors[1].entry.audit = Some(audit)), expected);
    }
}
