//! Tests of a row that stops a PostgreSQL source. They check which users see the row's key, and run
//! the commands that the error suggests.

use std::io::{BufRead as _, BufReader};
use std::process::{Output, Stdio};

use highwater_testkit::{PostgresServer, until};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::first_hour::server;
use crate::names::paste;
use crate::process::{Server, highwater, text};

const NAME: &str = "ann's shop";

/// A server with the users `admin` and `operate`, and one connector.
struct Pipeline {
    dir: TempDir,
    server: Server,
}

impl Pipeline {
    fn start(database: &str, settings: &Value) -> Self {
        let dir = tempfile::tempdir().unwrap();
        for role in ["admin", "operate"] {
            let add = ["add", role, "--role", role, "--password-env", "PASSWORD"];
            for arguments in [&add[..], &["token", role, "--to-file", role]] {
                let mut command = highwater(&["user"]);
                command.args(arguments).args(["--users-file", "users.toml"]).current_dir(&dir);
                assert!(command.env("PASSWORD", "long enough").output().unwrap().status.success());
            }
        }
        let mut config = json!({
            "connector.class": "postgres", "topic.prefix": "shop", "slot.name": database,
            "database.hostname": "127.0.0.1", "database.port": PostgresServer::shared().port,
            "database.user": "postgres", "database.password": "secret", "database.dbname": database,
            "producer.override.max.request.size": 10_000,
        });
        config.as_object_mut().unwrap().extend(settings.as_object().unwrap().clone());
        let connector = json!({ "name": NAME, "config": config }).to_string();
        std::fs::write(dir.path().join("shop.json"), connector).unwrap();
        let pipeline = Self { server: Self::server(&dir), dir };
        // The command reports the task's failure, so it can exit with 1.
        let created = pipeline.run("admin", "highwater connector create --file shop.json");
        assert!(created.status.code() < Some(2), "{}", text(&created));
        pipeline
    }

    fn server(dir: &TempDir) -> Server {
        server(dir, "access.users_file = \"~/users.toml\"")
    }

    fn run(&self, role: &str, line: &str) -> Output {
        let mut shell = paste(&self.server, line);
        shell.current_dir(&self.dir).env("HIGHWATER_TOKEN_FILE", role).env("NAME", NAME);
        shell.output().unwrap()
    }

    fn admin(&self, line: &str) -> String {
        let output = self.run("admin", line);
        assert!(output.status.success(), "{line}: {}", text(&output));
        text(&output)
    }

    /// Waits for an error that contains `cause`, checks that only the administrator sees `cause`, and
    /// returns the skip command.
    fn stopped_by(&self, cause: &str) -> String {
        let show = r#"highwater connector show "$NAME""#;
        let shown = until(cause, || Some(self.admin(show)).filter(|it| it.contains(cause)));
        assert!(!shown.contains('⟦'), "{shown}");
        for line in [show, "highwater doctor", "highwater connector list --output json"] {
            let seen = text(&self.run("operate", line));
            assert!(seen.contains("[row data hidden]") && !seen.contains(cause), "{seen}");
        }
        let command = &shown[shown.find("highwater connector skip").expect(&shown)..];
        command[..command.find([';', '\n']).unwrap()].to_owned()
    }

    /// Reads the trail's stream up to the row with id `last`. Returns the id of each row and the
    /// message of each gap record.
    fn stream(&self, last: &str) -> Vec<String> {
        self.admin("highwater stream create s --trail shop");
        let mut tail = highwater(&["stream", "tail", "s", "--begin=earliest", "--output=json"]);
        tail.args(["--url", &self.server.url, "--token-file", "admin"]).current_dir(&self.dir);
        let mut tail = tail.stdout(Stdio::piped()).spawn().unwrap();
        let mut seen: Vec<String> = Vec::new();
        for line in BufReader::new(tail.stdout.take().unwrap()).lines() {
            let record: Value = serde_json::from_str(&line.unwrap()).unwrap();
            // A snapshot that cannot resume starts again.
            seen.retain(|_| record["op_type"] != "SNAPSHOT_BEGIN");
            seen.extend(record["after"]["id"].as_str().or(record["what"].as_str()).map(Into::into));
            if record["after"]["id"] == last {
                break;
            }
        }
        tail.kill().and_then(|()| tail.wait()).unwrap();
        seen
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn each_bad_row_is_skipped_by_its_own_command() {
    let (database, client) = PostgresServer::shared().database().await;
    let insert = |first: &str, bad: [&str; 2], last: &str| {
        let [one, two] = bad.map(|id| format!("('{id}', repeat('x', 20000))"));
        format!("INSERT INTO t VALUES ('{first}', ''), {one}, {two}, ('{last}', '')")
    };
    let table = "CREATE TABLE t (id text PRIMARY KEY, body text)";
    let rows = insert("a", ["b@private", "c⟧⟧@secret"], "d");
    client.batch_execute(&format!("{table}; {rows}")).await.unwrap();
    let mut pipeline = Pipeline::start(&database, &json!({}));

    let first = pipeline.stopped_by("b@private");
    assert_eq!(pipeline.run("operate", &first).status.code(), Some(4));
    let other = r#"highwater connector skip "$NAME" --row 0123456789abcdef --reason typo"#;
    assert!(text(&pipeline.run("admin", other)).contains("ROW_NOT_BLOCKING"));
    pipeline.admin(&first);
    let second = pipeline.stopped_by("@secret");
    assert!(pipeline.admin(&first).contains("already listed"));
    assert_eq!(pipeline.stopped_by("@secret"), second);
    pipeline.admin(&format!("{second} --wait"));

    client.batch_execute(&insert("e", ["f@private", "g@private"], "h")).await.unwrap();
    let third = pipeline.stopped_by("f@private");
    let (command, _) = third.split_once("--reason").unwrap();
    pipeline.admin(&format!("{command} --reason 'costs ${{file:x}}'"));
    pipeline.server.child.kill().unwrap();
    pipeline.server.child.wait().unwrap();
    pipeline.server = Pipeline::server(&pipeline.dir);
    pipeline.admin(&format!("{} --wait", pipeline.stopped_by("g@private")));

    let records = pipeline.stream("h");
    let kinds: Vec<_> = records.iter().map(|it| if it.len() > 1 { "gap" } else { it }).collect();
    assert_eq!(kinds, ["a", "gap", "gap", "d", "e", "gap", "gap", "h"]);
    assert!(records[5].ends_with("reason: costs ${file:x}"), "{records:?}");
}

#[tokio::test]
async fn a_row_that_a_transform_rejects_leaves_a_gap() {
    let (database, client) = PostgresServer::shared().database().await;
    let table =
        "CREATE TABLE t (id text PRIMARY KEY); INSERT INTO t VALUES ('1'), ('1private'), ('2')";
    client.batch_execute(table).await.unwrap();
    let cast = json!({
        "transforms": "cast", "transforms.cast.spec": "id:int32",
        "transforms.cast.type": "org.apache.kafka.connect.transforms.Cast$Key",
    });
    let pipeline = Pipeline::start(&database, &cast);
    pipeline.admin(&format!("{} --wait", pipeline.stopped_by("8 characters")));
    let records = pipeline.stream("2");
    assert_eq!([&records[0], &records[2]], ["1", "2"]);
    assert!(records[1].ends_with("reason: stopped the task with TRANSFORM_FAILED"), "{records:?}");
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn an_unreadable_value_in_a_table_without_a_key_is_skipped() {
    let (database, client) = PostgresServer::shared().database().await;
    let table = "CREATE TABLE t (id text, pay numeric(9, 2)); ALTER TABLE t REPLICA IDENTITY FULL;
                 INSERT INTO t VALUES ('a', 1), ('b', 'NaN'), ('c', 2)";
    client.batch_execute(table).await.unwrap();
    let precise = json!({
        "decimal.handling.mode": "precise", "time.precision.mode": "adaptive",
        "binary.handling.mode": "bytes", "topic.routing": "table",
        "key.converter": "JsonConverter", "key.converter.schemas.enable": false,
        "value.converter": "JsonConverter", "value.converter.schemas.enable": false,
    });
    let pipeline = Pipeline::start(&database, &precise);
    pipeline.admin(&format!("{} --wait", pipeline.stopped_by("\"NaN")));
    let show = || pipeline.admin(r#"highwater connector show "$NAME""#);
    until("the count of skipped rows", || show().contains(" 1 row since").then_some(()));
}
