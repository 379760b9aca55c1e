//! Tests of a full log, size limits, very large configurations, and requests whose response is
//! lost.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::{fs, thread};

use highwater_testkit::until;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::first_hour::server;
use crate::process::{Server, highwater, text};

fn call(server: &Server, method: &str, path: &str, body: &Value) -> (u16, String) {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    server.rest(method, path, &body)
}

fn get(server: &Server, path: &str) -> Value {
    let (status, body) = call(server, "GET", path, &Value::Null);
    assert_eq!(status, 200, "{body}");
    serde_json::from_str(&body).unwrap()
}

fn start(dir: &TempDir, settings: &str) -> Server {
    fs::create_dir_all(dir.path().join("in")).unwrap();
    server(dir, &format!("worker.allowed_paths = [\"~/in\"]\n{settings}"))
}

fn file_source(name: &str) -> Value {
    json!({ "name": name, "connector.class": "FileStreamSource", "file": format!("~/in/{name}"), "topic": name })
}

/// Copies `count` lines of 10 kB into a topic.
fn copy_lines(server: &Server, dir: &TempDir, name: &str, count: usize) {
    fs::write(dir.path().join("in").join(name), ("x".repeat(10_000) + "\n").repeat(count)).unwrap();
    let created = call(server, "PUT", &format!("/connectors/{name}/config"), &file_source(name));
    assert_eq!(created.0, 201, "{}", created.1);
}

fn metrics(server: &Server) -> String {
    call(server, "GET", "/metrics", &Value::Null).1
}

fn until_copied(server: &Server, topic: &str, count: usize) {
    let end =
        format!("highwater_log_high_watermark{{topic=\"{topic}\",partition=\"0\"}} {count}\n");
    until("the copy", || metrics(server).contains(&end).then_some(()));
}

#[test]
fn full_log_is_reported_everywhere_and_each_printed_remedy_works() {
    for remedy in ["topic set TOPIC retention.ms=MS", "topic delete TOPIC --yes"] {
        let dir = tempfile::tempdir().unwrap();
        let server = start(&dir, "log.total_max_bytes = \"3000000\"");
        copy_lines(&server, &dir, "old", 200);
        until_copied(&server, "old", 200);
        copy_lines(&server, &dir, "new", 150);
        let task = || get(&server, "/connectors/new/status")["tasks"][0]["highwater"].clone();
        let status = until("the status", || {
            Some(task()).filter(|it| it["blocked"]["code"] == "LOG_NO_SPACE")
        });
        assert!(status["activity"].as_str().unwrap().contains("LOG_NO_SPACE"), "{status}");
        assert!(status["blocked"]["do"].as_str().unwrap().contains(remedy), "{status}");
        assert_eq!(
            get(&server, "/health")["highwater"]["blocked"]["since"],
            status["blocked"]["since"]
        );
        assert!(metrics(&server).contains("highwater_log_full 1\n"));
        let doctor = server.run(&["doctor"]);
        assert!(doctor.status.code() == Some(1) && text(&doctor).contains("LOG_NO_SPACE"));

        assert_eq!(call(&server, "DELETE", "/connectors/old", &Value::Null).0, 204);
        let command = remedy.replace("TOPIC", "old").replace("MS", "1");
        let freed = server.run(&command.split(' ').collect::<Vec<_>>());
        assert!(freed.status.success(), "{}", text(&freed));
        until_copied(&server, "new", 150);
        until("the end of the condition", || {
            let health = get(&server, "/health");
            (task()["blocked"].is_null() && health["highwater"]["blocked"].is_null()).then_some(())
        });
        assert!(!text(&server.run(&["doctor"])).contains("LOG_NO_SPACE"));
    }
}

#[test]
fn a_size_limit_above_the_largest_request_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir, "");
    for (bytes, is_accepted) in [(104_857_601, false), (104_857_600, true)] {
        for key in
            ["producer.override.max.request.size", "topic.creation.default.max.message.bytes"]
        {
            let mut config = file_source("lines");
            config[key] = json!(bytes);
            let (status, body) = call(&server, "PUT", "/connectors/lines/config", &config);
            assert_eq!(status < 300, is_accepted, "{body}");
            assert_eq!(body.contains("must be at most 104857600"), !is_accepted, "{body}");
        }
        let setting = format!("max.message.bytes={bytes}");
        let existing = format!("set{bytes}");
        assert!(server.run(&["topic", "create", &existing]).status.success());
        for command in
            [["topic", "create", "wide", &setting], ["topic", "set", &existing, &setting]]
        {
            let output = server.run(&command);
            assert_eq!(
                text(&output).contains("at most 104857600"),
                !is_accepted,
                "{}",
                text(&output)
            );
            assert_eq!(output.status.success(), is_accepted, "{}", text(&output));
        }
    }
}

#[test]
#[ignore = "slow: CI runs the main path"]
fn the_response_to_a_huge_configuration_is_small() {
    let dir = tempfile::tempdir().unwrap();
    let server = start(&dir, "");
    let many = |prefix: &str, count| {
        (0..count).map(|at| (format!("{prefix}{at}"), "1".to_owned())).collect()
    };
    let names: Vec<_> = (0..50_000).map(|at| format!("t{at}")).collect();
    let additions: [Vec<(String, String)>; 6] = [
        many("k", 40_000),
        many("k", 9000),
        many("producer.override.k", 9000),
        many("value.converter.k", 9000),
        vec![("k".repeat(900_000), "1".to_owned())],
        vec![("transforms".to_owned(), names.join(","))],
    ];
    for (case, added) in additions.into_iter().enumerate() {
        let mut config = file_source("lines");
        config.as_object_mut().unwrap().extend(added.into_iter().map(|(key, it)| (key, json!(it))));
        let (status, body) = call(&server, "PUT", "/connectors/lines/config", &config);
        assert!(status == 400 && body.len() < 100_000, "{case}: {status}, {} bytes", body.len());
        let (status, body) =
            call(&server, "PUT", "/connector-plugins/FileStreamSource/config/validate", &config);
        assert!(status == 200 && body.len() < 1 << 20, "{case}: {status}, {} bytes", body.len());
        assert!(!body.contains("\"error_count\":0"), "{case}");
    }
}

#[test]
fn a_syntax_error_in_a_long_list_is_found_before_the_list_is_compiled() {
    let dir = tempfile::tempdir().unwrap();
    let list = "s.t,".repeat(2000) + "*";
    let config = json!({ "connector.class": "postgres", "table.include.list": list });
    let (status, body) = call(&start(&dir, ""), "PUT", "/connectors/shop/config", &config);
    assert!(status == 400 && body.contains("expression at position 2001"), "{body}");
}

/// Runs a Kafka proxy that simulates lost responses. After forwarding a request that modifies the
/// cluster, it closes the connection instead of returning the response.
fn lose_responses(listener: &TcpListener, broker: &str) {
    const CHANGES: [u8; 3] = [19, 20, 44];
    let frame = |from: &mut TcpStream| {
        let mut length = [0; 4];
        from.read_exact(&mut length).ok()?;
        let mut body = vec![0; u32::from_be_bytes(length) as usize];
        from.read_exact(&mut body).ok()?;
        Some([length.as_slice(), &body].concat())
    };
    for mut client in listener.incoming().map_while(Result::ok) {
        let Ok(mut broker) = TcpStream::connect(broker) else { return };
        thread::spawn(move || {
            while let Some(request) = frame(&mut client) {
                broker.write_all(&request).ok()?;
                let response = frame(&mut broker)?;
                if CHANGES.contains(&request[5]) {
                    break;
                }
                client.write_all(&response).ok()?;
            }
            client.shutdown(Shutdown::Both).ok()
        });
    }
}

#[test]
fn a_topic_command_without_a_response_does_not_claim_that_nothing_changed() {
    let (dir, listener) = (tempfile::tempdir().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let proxy = listener.local_addr().unwrap().to_string();
    let server = start(&dir, &format!("kafka.advertise = \"{proxy}\""));
    let line = |line: &str| {
        let mut command = highwater(&line.split(' ').collect::<Vec<_>>());
        command.env("HIGHWATER_URL", &server.url).env("HIGHWATER_BOOTSTRAP", &proxy);
        let output = command.output().unwrap();
        let said = text(&output);
        assert!(!output.status.success() && said.contains("may or may not"), "{line}: {said}");
    };
    let broker = server.kafka.clone();
    thread::spawn(move || lose_responses(&listener, &broker));
    thread::scope(|scope| {
        scope.spawn(|| line("topic create a"));
        scope.spawn(|| line("topic create b"));
        let has = |topic: &str| metrics(&server).contains(&format!("topic=\"{topic}\""));
        until("the topics", || (has("a") && has("b")).then_some(()));
        scope.spawn(|| line("topic set a retention.ms=1000"));
        scope.spawn(|| line("topic delete b --yes"));
    });
}
