//! Tests of the real binary with a connectors folder whose files change, including across kills.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use highwater_testkit::{Deadline, http};
use serde_json::{Value, json};

use crate::process::{Server, highwater};

struct ServerFolder {
    dir: tempfile::TempDir,
}

impl ServerFolder {
    fn new() -> Self {
        let dir = tempfile::tempdir().unwrap();
        for folder in ["connectors", "files"] {
            fs::create_dir(dir.path().join(folder)).unwrap();
        }
        Self { dir }
    }

    fn connectors(&self) -> PathBuf {
        self.dir.path().join("connectors")
    }

    fn put(&self, file: &str, text: &str) {
        fs::write(self.connectors().join(file), text).unwrap();
    }

    fn remove(&self, file: &str) {
        fs::remove_file(self.connectors().join(file)).unwrap();
    }

    fn server(&self) -> Server {
        let at = |name: &str| self.dir.path().join(name);
        let settings = format!(
            "data_dir = {:?}\nkafka.listen = '127.0.0.1:0'\nhttp.listen = '127.0.0.1:0'\n[worker]\n\
             allowed_paths = [{:?}]\nconnectors_dir = {:?}\nconnectors_interval_ms = 100\n",
            at("data"),
            at("files"),
            self.connectors(),
        );
        fs::write(at("highwater.toml"), settings).unwrap();
        let mut command = highwater(&["server", "--config"]);
        command.arg(at("highwater.toml"));
        Server::of(command)
    }

    /// Returns the definition of a file source that writes to `topic`.
    fn source(&self, name: &str, topic: &str) -> Value {
        let file = self.dir.path().join("files").join(format!("{name}.txt"));
        json!({
            "name": name,
            "config": { "connector.class": "FileStreamSource", "file": file, "topic": topic },
        })
    }
}

fn answer(server: &Server, path: &str) -> Value {
    serde_json::from_str(http::body(&http::get(&server.url, path))).unwrap_or_default()
}

fn until(server: &Server, path: &str, holds: impl Fn(&Value) -> bool) -> Value {
    let deadline = Deadline::start();
    loop {
        let found = answer(server, path);
        if holds(&found) {
            return found;
        }
        deadline.pause(format_args!("{path} stays {found}"));
    }
}

fn names(server: &Server) -> Value {
    answer(server, "/connectors")
}

fn until_topic(server: &Server, name: &str, topic: &str) {
    until(server, &format!("/connectors/{name}/config"), |config| config["topic"] == topic);
}

/// Waits until the doctor reports a finding about `file` that contains `words`.
fn until_said(server: &Server, file: &str, words: &str) {
    let said = |finding: &Value| {
        finding["subject"].as_str().unwrap_or_default().ends_with(file)
            && finding["what"].as_str().unwrap_or_default().contains(words)
    };
    until(server, "/highwater/v1/doctor", |found| {
        found["findings"].as_array().is_some_and(|findings| findings.iter().any(said))
    });
}

fn run(server: &Server, arguments: &[&str]) -> String {
    let output = highwater(arguments).args(["--url", &server.url]).output().unwrap();
    String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned()
}

fn create(place: &ServerFolder, server: &Server, connector: &Value) -> String {
    let file = place.dir.path().join("made.json");
    fs::write(&file, connector.to_string()).unwrap();
    run(server, &["connector", "create", "--file", file.to_str().unwrap()])
}

#[test]
fn connectors_follow_their_files_and_bad_files_disturb_no_others() {
    let place = ServerFolder::new();
    place.put("a.json", &place.source("a", "one").to_string());
    place.put("bad.json", "{");
    place.put("notes.txt", "no connector");
    let server = place.server();
    until_topic(&server, "a", "one");
    until_said(&server, "bad.json", "the file ends before");
    assert_eq!(names(&server), json!(["a"]));

    // REST cannot change or delete a connector that a file declares, but can pause it.
    let refused = run(&server, &["connector", "delete", "a"]);
    assert!(refused.contains("CONNECTOR_DECLARED") && refused.contains("a.json"), "{refused}");
    let refused = create(&place, &server, &place.source("a", "two"));
    assert!(refused.contains("CONNECTOR_DECLARED"), "{refused}");
    run(&server, &["connector", "pause", "a"]);
    until(&server, "/connectors/a/status", |status| status["connector"]["state"] == "PAUSED");
    let made = create(&place, &server, &place.source("hand", "hand"));
    assert_eq!(names(&server), json!(["a", "hand"]), "{made}");

    // An invalid configuration leaves the previous valid one running.
    place.put("a.json", &place.source("a", "highwater.configs").to_string());
    until_said(&server, "a.json", "highwater.");
    until_topic(&server, "a", "one");
    place.put("a.json", &place.source("a", "two").to_string());
    until_topic(&server, "a", "two");
    place.put("bad.json", &place.source("b", "b").to_string());
    until_topic(&server, "b", "b");
    let doctor = answer(&server, "/highwater/v1/doctor").to_string();
    assert!(!doctor.contains("CONNECTOR_FILE"), "{doctor}");

    // Renaming the file keeps the connector. Removing the file deletes that connector only.
    fs::rename(place.connectors().join("bad.json"), place.connectors().join("b.json")).unwrap();
    place.put("hand.properties", "");
    until_said(&server, "hand.properties", "has no connector.class");
    assert_eq!(names(&server), json!(["a", "b", "hand"]));
    place.remove("b.json");
    until(&server, "/connectors", |names| *names == json!(["a", "hand"]));
    // An empty folder looks like an unmounted volume, so nothing is deleted.
    place.remove("a.json");
    place.remove("hand.properties");
    until_said(&server, "connectors", "no connector file");
    assert_eq!(names(&server), json!(["a", "hand"]));
    // Once its file is gone, the connector can be deleted through REST.
    run(&server, &["connector", "delete", "a"]);
    assert_eq!(names(&server), json!(["hand"]));
    // Once no connector comes from the folder, an empty folder is no longer reported.
    run(&server, &["connector", "delete", "hand"]);
    let content = |found: &Value| !found.to_string().contains("CONNECTOR_FILE");
    until(&server, "/highwater/v1/doctor", content);
}

#[test]
fn file_changes_are_applied_after_kills() {
    const LIVES: usize = 6;
    let place = ServerFolder::new();
    for life in 0..LIVES {
        let server = place.server();
        let topic = format!("topic-{life}");
        // Kill the server before, during and after it applies these changes.
        place.put("a.json", &place.source("a", &topic).to_string());
        place.put(&format!("b{}.json", life % 2), &place.source("b", &topic).to_string());
        let _ = fs::remove_file(place.connectors().join(format!("b{}.json", (life + 1) % 2)));
        std::thread::sleep(Duration::from_millis(60 * u64::try_from(life).unwrap()));
        drop(server);
    }
    place.put("c.json", &place.source("c", "c").to_string());
    let server = place.server();
    let last = format!("topic-{}", LIVES - 1);
    until_topic(&server, "c", "c");
    until_topic(&server, "a", &last);
    until_topic(&server, "b", &last);
    place.remove("c.json");
    until(&server, "/connectors", |names| *names == json!(["a", "b"]));
}

#[test]
fn file_written_in_pieces_is_applied_completely() {
    let place = ServerFolder::new();
    let server = place.server();
    let whole = format!(
        "name=a\nconnector.class=FileStreamSource\nfile={}\ntopic=whole\nbatch.size=7\n",
        place.dir.path().join("files/a.txt").display()
    );
    let lines: Vec<&str> = whole.split_inclusive('\n').collect();
    for end in 1..=lines.len() {
        place.put("a.properties", &lines[..end].concat());
        std::thread::sleep(Duration::from_millis(30));
    }
    let is_whole = |config: &Value| config["topic"] == "whole" && config["batch.size"] == "7";
    let config = until(&server, "/connectors/a/config", is_whole);
    assert!(Path::new(config["file"].as_str().unwrap()).ends_with("files/a.txt"));
}
