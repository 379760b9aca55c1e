//! Tests that an unusual resource name is either rejected at creation, or works in commands,
//! metrics and suggested remedies.

use std::process::{Command, Output};

use highwater_testkit::{http, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::first_hour::server;
use crate::process::{Server, text};

fn create(server: &Server, dir: &TempDir, name: &str, topic: &str) -> Output {
    let config =
        json!({ "connector.class": "FileStreamSource", "file": "~/in/lines", "topic": topic });
    let file = dir.path().join("connector.json");
    std::fs::write(&file, json!({ "name": name, "config": config }).to_string()).unwrap();
    server.run(&["connector", "create", "--file", file.to_str().unwrap()])
}

#[test]
fn a_connector_name_works_everywhere_or_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    std::fs::create_dir(dir.path().join("in")).unwrap();
    std::fs::write(dir.path().join("in/lines"), "first\n").unwrap();
    let server = server(&dir, "worker.allowed_paths = [\"~/in\"]");
    for (name, topic, rule) in [
        ("-n", "t", "must not begin with a hyphen"),
        ("..", "t", "must not be . or .."),
        ("a<connector>", "t", "placeholders"),
        ("n", "-t", "must not begin with a hyphen"),
    ] {
        let output = create(&server, &dir, name, topic);
        assert!(!output.status.success() && text(&output).contains(rule), "{}", text(&output));
    }

    let name = r#"it's a/b %2F \"ü\\ $(x)"#;
    assert!(create(&server, &dir, name, "t").status.success());
    let metrics = http::get(&server.url, "/metrics");
    let labels: Vec<_> = metrics.lines().filter_map(|it| it.split_once("{connector=")).collect();
    let escaped = r#""it's a/b %2F \\\"ü\\\\ $(x)""#;
    assert!(!labels.is_empty() && labels.iter().all(|it| it.1.starts_with(escaped)), "{labels:?}");

    assert!(server.run(&["connector", "stop", name]).status.success());
    let remedy = until("the doctor's finding", || {
        let report = server.run(&["doctor", "--output", "json"]).stdout;
        let report: Value = serde_json::from_slice(&report).ok()?;
        let mut findings = report["findings"].as_array()?.iter();
        Some(findings.find(|it| it["code"] == "CONNECTOR_NOT_RUNNING")?["do"].as_str()?.to_owned())
    });
    let pasted = paste(&server, &remedy).output().unwrap();
    assert!(text(&pasted).contains("resumed, RUNNING"), "{remedy}: {}", text(&pasted));
}

/// Returns a shell that runs `line` against `server`.
pub fn paste(server: &Server, line: &str) -> Command {
    let mut shell = Command::new("sh");
    shell.args(["-ec", &format!(r#"highwater() {{ "$BINARY" "$@"; }}; {line}"#)]);
    shell.env("BINARY", env!("CARGO_BIN_EXE_highwater"));
    shell.env("HIGHWATER_URL", &server.url).env("HIGHWATER_BOOTSTRAP", &server.kafka);
    shell
}
