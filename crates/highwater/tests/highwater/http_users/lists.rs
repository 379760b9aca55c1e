//! Tests that list endpoints show a user only the resources that the user may also fetch
//! individually. Covers each role, and users with individual grants.

use highwater_testkit::Deadline;
use serde_json::json;

use super::{Guarded, ROLES, body};

/// The users without a role, and their grants.
const GRANTED: [(&str, &[&str]); 4] = [
    ("cluster", &["describe cluster"]),
    ("describer", &["describe cluster", "describe connector *", "describe stream *"]),
    (
        "owner",
        &[
            "describe cluster",
            "all connector connector-1",
            "read stream stream-1",
            "read topic topic-1",
        ],
    ),
    ("outsider", &["describe connector connector-2", "describe stream stream-2"]),
];

/// Every route whose response covers several resources, or contains data that needs a further
/// permission.
const LISTS: &[&str] = &[
    "/connectors",
    "/connectors/",
    "/connectors?expand=info",
    "/connectors?expand=status",
    "/connectors?expand=status&expand=info",
    "/health",
    "/metrics",
    "/services/v2/stream",
    "/highwater/v1/streams",
    "/highwater/v1/topics",
    "/highwater/v1/doctor",
    "/highwater/v1/overview",
    "/highwater/v1/overview/granted",
    "/console/",
    "/console/streams",
    "/console/topics",
    "/console/dead-letters",
    "/console/doctor?run=1",
];

/// Endpoints for a single resource whose responses must not reveal the resource's configuration.
/// `#` in a path is replaced with the test resource's number.
const DETAILS: &[&str] = &[
    "/connectors/connector-#",
    "/connectors/connector-#/tasks",
    "/connectors/connector-#/status",
    "/connectors/connector-#/offsets",
    "/connectors/connector-#/topics",
    "/highwater/v1/connectors/connector-#/overview",
    "/console/connectors/connector-#/configuration",
    "/services/v2/stream/stream-#/yaml",
    "/highwater/v1/streams/stream-#",
    "/console/streams/stream-#",
];

/// Test cases as `[text, reference route, list route]`. A user must see `text` in the list route's
/// response if and only if the user sees it in the reference route's response.
const TEXTS: [[&str; 3]; 5] = [
    ["connector-#", "/connectors/connector-#/status", "/connectors"],
    ["setting-#", "/connectors/connector-#/config", "/connectors?expand=info"],
    ["stream-#", "/highwater/v1/streams/stream-#", "/highwater/v1/streams"],
    ["customer-#", "/services/v2/stream/stream-#", "/services/v2/stream"],
    ["topic=\"topic-#\"", "/highwater/v1/topics", "/metrics"],
];

const ADMIN_CLIENT: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-256\n\
    sasl.username=admin\nsasl.password=secret of admin\n";

impl Guarded {
    async fn post(&self, path: &str, document: &serde_json::Value) {
        let login = format!("Bearer {}", self.token("admin"));
        let sent =
            self.send("POST", path, &[("Authorization", &login)], &document.to_string()).await;
        assert_eq!(sent.0, 201, "{path}: {}", sent.1);
    }

    /// Sends a GET request marked as an automatic console refresh, which the server may answer from
    /// a cache shared between users. Returns `None` if access is denied.
    async fn get(&self, user: &str, path: &str) -> Option<String> {
        let login = format!("Bearer {}", self.token(user));
        let headers = [("Authorization", login.as_str()), ("Highwater-Refresh", "1")];
        let (status, answer) = self.send("GET", path, &headers, "").await;
        assert!([200, 403].contains(&status), "{user}: {path}: {answer}");
        (status == 200).then_some(answer)
    }

    /// Creates a topic, a connector that fails, and a stream.
    async fn populate(&self, number: &str) {
        let (topic, file) = (format!("topic-{number}"), self.path(&format!("files/{number}")));
        let client = self.path("client.properties");
        std::fs::write(&client, ADMIN_CLIENT).unwrap();
        let created = self.server.run(&[
            "topic",
            "create",
            &topic,
            "--kafka-config",
            client.to_str().unwrap(),
        ]);
        assert!(created.status.success(), "{created:?}");
        std::fs::write(&file, b"\xff\n").unwrap();
        let config = json!({
            "connector.class": "FileStreamSource", "file": file, "topic": topic,
            "transforms": "a", "transforms.a.type": "HoistField$Value",
            "transforms.a.field": format!("setting-{number}"),
        });
        self.post(
            "/connectors",
            &json!({ "name": format!("connector-{number}"), "config": config }),
        )
        .await;
        let status = format!("/connectors/connector-{number}/status");
        let deadline = Deadline::start();
        while !self.get("admin", &status).await.is_some_and(|answer| answer.contains("FAILED")) {
            deadline.sleep("the task does not fail").await;
        }
        let filter = json!({ "columnValues": { "customer": [format!("customer-{number}")] } });
        let stream = json!({ "source": { "topic": topic }, "rules": [{ "action": "include", "filter": filter }] });
        self.post(&format!("/services/v2/stream/stream-{number}"), &stream).await;
    }
}

#[tokio::test]
async fn lists_show_what_the_single_routes_show() {
    let guarded = Guarded::start_with(&GRANTED);
    let numbers = ["1", "2"];
    for number in numbers {
        guarded.populate(number).await;
    }
    let mut differences = Vec::new();
    for user in ROLES.into_iter().chain(GRANTED.map(|(name, _)| name)) {
        let mut pages = Vec::new();
        let details =
            numbers.iter().flat_map(|it| DETAILS.iter().map(|path| path.replace('#', it)));
        for path in LISTS.iter().map(|path| (*path).to_owned()).chain(details) {
            if path == "/console/" {
                guarded.get("view", &path).await;
            }
            pages.extend(guarded.get(user, &path).await.map(|page| (path, page)));
        }
        for number in numbers {
            for [text, single, list] in TEXTS.map(|row| row.map(|it| it.replace('#', number))) {
                let name = text.trim_start_matches("topic=");
                let may_see = guarded.get(user, &single).await.is_some_and(|it| it.contains(name));
                for (path, page) in &pages {
                    let is_shown = page.contains(&text);
                    if is_shown != may_see && (is_shown || *path == list) {
                        differences.push(format!("{user}: {path} shows {text}: {is_shown}"));
                    }
                }
            }
        }
        if let Some(report) = guarded.get(user, "/highwater/v1/doctor").await {
            let count = report.matches(r#""severity":"error""#).count();
            assert_eq!(body(&report)["errors"], count, "{user}");
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
