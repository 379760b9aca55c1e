//! The operations that the server runs for the sender of a request.

use highwater_connector::AllowedPaths;
use highwater_http_sink::AllowedUrls;
use highwater_pipeline::guided::{Action, Admitted, Outcome, Requester};
use highwater_pipeline::lifecycle::Context;
use highwater_pipeline_traits::operator::Operator as _;
use serde_json::json;

use crate::fake::{PASSWORD, SINK, TARGET, TOKEN, World, finding};

/// The source cannot be queried, so no operation opens a socket.
const SOURCE: &str = "sqlserver://app@source.invalid/shop";
const SOURCE_VARIABLE: &str = "SQLCMDPASSWORD";
/// Each of these characters means something in YAML.
const SOURCE_PASSWORD: &str = " #source-secret: 'a' \"b\"\t";

fn request(world: &World) -> Admitted {
    let variables = json!({ TOKEN: "target-secret", "HOME": "/home/server", "PGPASSFILE": "file" });
    let destination = json!({ "type": "fake", "url": TARGET, "variables": variables });
    let request = serde_json::from_value(
        json!({ "source": SOURCE, "password": SOURCE_PASSWORD, "destination": destination }),
    );
    Admitted::new(request.unwrap(), &world.kinds(), &AllowedPaths::new("allowed", [])).unwrap()
}

async fn perform(world: &World, action: Action) -> Outcome {
    let request = request(world);
    let requester = Requester::of(&request);
    let api = world.api(&requester);
    let kinds = world.kinds();
    let allowed = AllowedPaths::new("allowed", []);
    let context = Context::new(&api, world, &kinds, &allowed);
    let outcome = action.perform(context, &requester, &AllowedUrls::default(), request).await;
    assert!(outcome.error.is_none(), "{:?}", outcome.error);
    outcome
}

#[test]
fn a_requester_has_only_the_secrets_of_its_source_and_destination() {
    let requester = Requester::of(&request(&World::default()));
    assert_eq!(requester.variable(SOURCE_VARIABLE).unwrap(), SOURCE_PASSWORD);
    assert_eq!(requester.variable(TOKEN).unwrap(), "target-secret");
    for name in ["HOME", "PGPASSFILE", "PATH"] {
        assert_eq!(requester.variable(name), None, "{name}");
    }
    assert!(!requester.can_prompt() && !requester.is_local());
}

#[tokio::test(start_paused = true)]
async fn secrets_reach_the_connectors_but_not_the_answer() {
    let world = World::default();
    let answer = json!(perform(&world, Action::Create).await.answer);
    assert_eq!(world.state().connector("shop").config["database.password"], SOURCE_PASSWORD);
    assert_eq!(world.state().connector(SINK).config[PASSWORD], "target-secret");
    assert!(!answer.to_string().contains("-secret"), "{answer}");
    let command = answer["command"].as_str().unwrap();
    assert!(command.contains(SOURCE), "{command}");
    assert_eq!(answer["variables"], json!([TOKEN, SOURCE_VARIABLE]));
}

#[tokio::test(start_paused = true)]
async fn a_check_of_a_busy_source_is_not_a_pass() {
    let world = World::default();
    assert!(!perform(&world, Action::Check).await.is_unconfirmed);
    world.state().source_findings.push(finding("error", "SOURCE_SILENT", &[]));
    assert!(perform(&world, Action::Check).await.is_unconfirmed);
    assert!(world.state().connectors.is_empty());
}

#[tokio::test(start_paused = true)]
async fn notes_are_limited_and_say_so() {
    let world = World::default();
    world.state().warnings = (0..300).map(|number| format!("problem {number}")).collect();
    let Outcome { answer, messages, .. } = perform(&world, Action::Check).await;
    assert_eq!([answer.notes.len(), messages.len()], [201; 2]);
    assert_eq!(answer.notes[200], "Further messages are omitted.");
}
