//! Debezium's configurations on a real PostgreSQL server. `make compat-debezium` compares the records.

use std::process::Output;
use std::time::Duration;

use highwater_testkit::PostgresServer;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::first_hour::server;
use crate::process::{Server, text};

const EXACTLY_ONCE: &str = "worker.exactly_once_source_support = \"enabled\"";

/// Writes a Debezium connector file for the database `name`, and returns its path. `name` is also
/// the connector name, slot name and topic prefix.
fn file(dir: &TempDir, name: &str, keys: &Value) -> String {
    let mut config = json!({
        "name": name,
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": PostgresServer::shared().port.to_string(),
        "database.user": "postgres",
        "database.password": "secret",
        "database.dbname": name,
        "plugin.name": "pgoutput",
        "slot.name": name,
        "topic.prefix": name,
    });
    config.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    let path = dir.path().join("connector.json");
    std::fs::write(&path, config.to_string()).unwrap();
    path.to_str().unwrap().to_owned()
}

fn succeeded(output: &Output) -> String {
    assert!(output.status.success(), "{}", text(output));
    text(output)
}

/// Waits until a topic has a record that contains `last`, and returns its lines.
fn read_until(server: &Server, topic: &str, last: &str) -> Vec<String> {
    for _ in 0..1_200 {
        let lines = String::from_utf8(server.run(&["topic", "read", topic]).stdout).unwrap();
        if lines.contains(last) {
            return lines.lines().map(str::to_owned).collect();
        }
        std::thread::sleep(Duration::from_millis(100));
    }
    panic!("no {last} in {topic}: {}", text(&server.run(&["doctor"])));
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn debezium_defaults_is_stored_and_cannot_change_after_an_offset() {
    let (name, client) = PostgresServer::shared().database().await;
    let tables =
        "CREATE TABLE t (id int PRIMARY KEY, day date); INSERT INTO t VALUES (1, '1970-01-08');
                  CREATE TABLE keyless (id int); INSERT INTO keyless VALUES (1)";
    client.batch_execute(tables).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let path =
        file(&dir, &name, &json!({ "table.include.list": "public.t", "max.batch.size": "9" }));
    let plain = server(&dir, "");
    let checked = succeeded(&plain.run(&["connector", "validate", "-f", &path]));
    assert!(
        checked.contains("debezium.defaults is not true") && checked.contains("max.batch.size (")
    );
    plain.kill();

    let first = server(&dir, "worker.debezium_defaults = true");
    succeeded(&first.run(&["connector", "create", "-f", &path]));
    read_until(&first, &format!("{name}.public.t"), r#""day":7"#);
    // Rule R8: a publication for all tables would make this statement fail.
    client.batch_execute("UPDATE keyless SET id = 2").await.unwrap();
    first.kill();

    let second = server(&dir, "");
    succeeded(&second.run(&["connector", "update", &name, "-f", &path, "--wait"]));
    client.batch_execute("INSERT INTO t VALUES (2, '1970-01-09')").await.unwrap();
    read_until(&second, &format!("{name}.public.t"), r#""day":8"#);
    let refused = text(&second.run(&["connector", "patch", &name, "debezium.defaults=false"]));
    assert!(refused.contains("cannot change because the connector has an offset"), "{refused}");
    succeeded(&second.run(&["connector", "delete", &name]));
    assert!(text(&second.run(&["connector", "create", "-f", &path])).contains("set it to true"));
}

#[tokio::test]
async fn a_new_key_type_deletes_only_the_rows_that_vanished() {
    let (name, client) = PostgresServer::shared().database().await;
    client
        .batch_execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2)")
        .await
        .unwrap();
    let dir = tempfile::tempdir().unwrap();
    let keys = json!({ "debezium.defaults": "true", "slot.watch.interval.ms": "100", "message.prefix.exclude.list": "big",
                       "producer.override.max.request.size": "100000" });
    let (running, topic) = (server(&dir, ""), format!("{name}.public.t"));
    succeeded(&running.run(&["connector", "create", "-f", &file(&dir, &name, &keys)]));
    read_until(&running, &topic, r#"{"id":2}"#);
    // An oversized message is no obstacle if its prefix is excluded.
    client
        .batch_execute("SELECT pg_logical_emit_message(true, 'big', repeat('x', 500000))")
        .await
        .unwrap();
    client.batch_execute("ALTER TABLE t ALTER id TYPE bigint USING id * id").await.unwrap();
    read_until(&running, &topic, r#"{"id":4}"#);
    succeeded(&running.run(&["snapshot", &name, "public.t", "--wait"]));
    let lines = read_until(&running, &topic, r#"{"id":4}"#);
    let deleted: Vec<_> = lines.iter().filter(|line| !line.contains(r#""op":"#)).collect();
    assert!(matches!(deleted[..], [line] if line.contains(r#"{"id":2}"#)), "{deleted:?}");
}

#[tokio::test]
async fn a_row_that_a_transform_rejects_is_a_dead_letter() {
    let (name, client) = PostgresServer::shared().database().await;
    let table =
        "CREATE TABLE t (id int PRIMARY KEY, n text); INSERT INTO t VALUES (1, 'one'), (2, '2')";
    client.batch_execute(table).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let keys = json!({
        "debezium.defaults": "true", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead",
        "transforms": "unwrap,cast", "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
        "transforms.cast.type": "org.apache.kafka.connect.transforms.Cast$Value", "transforms.cast.spec": "n:int32",
    });
    let running = server(&dir, "");
    succeeded(&running.run(&["connector", "create", "-f", &file(&dir, &name, &keys)]));
    assert_eq!(read_until(&running, &format!("{name}.public.t"), r#""n":2"#).len(), 1);
    read_until(&running, "dead", r#""n":"one""#);
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn dropped_and_rerouted_records_arrive_exactly_once_across_kills() {
    let (name, client) = PostgresServer::shared().database().await;
    let tables =
        "CREATE TABLE kept (id int PRIMARY KEY); CREATE TABLE dropped (id int PRIMARY KEY)";
    client.batch_execute(tables).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let keys = json!({
        "debezium.defaults": "true", "snapshot.mode": "no_data", "provide.transaction.metadata": "true",
        "value.converter": "JsonConverter", "value.converter.schemas.enable": "false",
        "transforms": "drop,unwrap,route",
        "transforms.drop.type": "Filter", "transforms.drop.predicate": "is_dropped",
        "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
        "transforms.route.type": "RegexRouter",
        "transforms.route.regex": ".*[.]kept", "transforms.route.replacement": "rows",
        "predicates": "is_dropped",
        "predicates.is_dropped.type": "TopicNameMatches", "predicates.is_dropped.pattern": ".*dropped",
    });
    let mut running = server(&dir, EXACTLY_ONCE);
    succeeded(&running.run(&["connector", "create", "-f", &file(&dir, &name, &keys)]));
    succeeded(&running.run(&["connector", "restart", &name, "--wait"]));
    for round in 0..4 {
        let (from, to) = (round * 2_000 + 1, round * 2_000 + 2_000);
        let rows = format!("SELECT generate_series({from}, {to})");
        let transaction = format!("INSERT INTO kept {rows}; INSERT INTO dropped {rows}");
        client.batch_execute(&transaction).await.unwrap();
        // Each kill comes at another moment of the transaction's delivery.
        std::thread::sleep(Duration::from_millis(round * 150));
        running.kill();
        running = server(&dir, EXACTLY_ONCE);
    }
    client.batch_execute("INSERT INTO kept VALUES (8001)").await.unwrap();
    let rows = read_until(&running, "rows", r#"{"id":8001}"#);
    assert_eq!(rows.len(), 8_001);
    assert!((1..).zip(&rows).all(|(id, row)| row.ends_with(&format!(r#"{{"id":{id}}}"#))));
    let metadata = read_until(&running, &format!("{name}.transaction"), r#""event_count":1}"#);
    let count = |part: &str| metadata.iter().filter(|line| line.contains(part)).count();
    assert_eq!([r#""BEGIN""#, r#""END""#, r#""event_count":4000"#].map(count), [5, 5, 4]);
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_transformed_snapshot_arrives_exactly_once_across_kills() {
    let (name, client) = PostgresServer::shared().database().await;
    let table =
        "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t SELECT generate_series(1, 30000)";
    client.batch_execute(table).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let keys = json!({
        "debezium.defaults": "true", "snapshot.fetch.size": "10", "key.converter": "StringConverter",
        "value.converter": "StringConverter", "transforms": "unwrap",
        // On a slow machine, half of the default timeout can pass within one chunk, and split it.
        "producer.override.transaction.timeout.ms": "600000",
        "transforms.unwrap.type": "io.debezium.transforms.ExtractNewRecordState",
    });
    let (first, topic) = (server(&dir, EXACTLY_ONCE), format!("{name}.public.t"));
    succeeded(&first.run(&["connector", "create", "-f", &file(&dir, &name, &keys)]));
    read_until(&first, &topic, "Struct{id=1}");
    first.kill();
    assert_eq!(read_until(&server(&dir, EXACTLY_ONCE), &topic, "Struct{id=30000}").len(), 30_000);
}

#[tokio::test]
async fn a_hidden_value_reaches_no_file_of_the_log() {
    let (name, client) = PostgresServer::shared().database().await;
    let table = "CREATE TABLE t (id int PRIMARY KEY, gone text, masked text, amount numeric);
                 ALTER TABLE t REPLICA IDENTITY FULL; INSERT INTO t VALUES (1, 'HIDDEN', 'HIDDEN', 'NaN')";
    client.batch_execute(table).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut keys = json!({
        "debezium.defaults": "true", "errors.tolerance": "all", "errors.deadletterqueue.topic.name": "dead",
        "column.exclude.list": "public.t.gone,public.t.typo", "column.mask.with.3.chars": "public.t.masked",
    });
    let running = server(&dir, "");
    succeeded(&running.run(&["connector", "create", "-f", &file(&dir, &name, &keys)]));
    read_until(&running, "dead", "NaN");
    client
        .batch_execute("INSERT INTO t VALUES (2, 'HIDDEN', 'HIDDEN', 1); DELETE FROM t")
        .await
        .unwrap();
    read_until(&running, &format!("{name}.public.t"), r#""op":"d""#);
    assert!(text(&running.run(&["doctor"])).contains("public.t.typo matches no column"));
    let found = |word: &str| {
        let mut grep = std::process::Command::new("grep");
        grep.args(["-rqF", word]).arg(dir.path().join("data")).status().unwrap().success()
    };
    assert!(found(r#""masked":"***""#) && !found("HIDDEN"));

    keys["column.exclude.list"] = "public.t.id".into();
    // The first catalog check stops the task, which may be before or after this command returns.
    running.run(&["connector", "update", &name, "-f", &file(&dir, &name, &keys), "--wait"]);
    client.batch_execute("INSERT INTO t VALUES (3)").await.unwrap();
    let is_stopped = |_| {
        std::thread::sleep(Duration::from_millis(100));
        text(&running.run(&["connector", "show", &name])).contains("key column id of public.t")
    };
    assert!((0..1_200).any(is_stopped));
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_paused_snapshot_waits_across_a_kill_while_changes_flow() {
    let (name, client) = PostgresServer::shared().database().await;
    let tables = "CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1), (2);
                  CREATE TABLE signals (id text PRIMARY KEY, type text, data text)";
    client.batch_execute(tables).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let keys = json!({
        "snapshot.mode": "no_data", "table.include.list": "public.t", "signal.data.collection": "public.signals",
        "heartbeat.interval.ms": "100", "notification.enabled.channels": "sink",
        "notification.sink.topic.name": "progress",
    });
    let first = server(&dir, "");
    succeeded(&first.run(&["connector", "create", "-f", &file(&dir, &name, &keys)]));
    read_until(&first, &format!("__debezium-heartbeat.{name}"), "ts_ms");
    let signals = r#"INSERT INTO signals VALUES ('a', 'pause-snapshot', NULL), ('b', 'execute-snapshot', '{'),
        ('c', 'execute-snapshot', '{"data-collections": ["public.t"], "additional-condition": "id = 2"}')"#;
    client.batch_execute(signals).await.unwrap();
    read_until(&first, "progress", "STARTED");
    first.kill();

    let second = server(&dir, "");
    client.batch_execute("INSERT INTO t VALUES (3)").await.unwrap();
    assert!(!read_until(&second, &name, r#"{"id":3}"#).concat().contains(r#""op":"r""#));
    client
        .batch_execute("INSERT INTO signals VALUES ('d', 'resume-snapshot', NULL)")
        .await
        .unwrap();
    read_until(&second, "progress", r#""COMPLETED""#);
    let trail = read_until(&second, &name, r#""op":"r""#);
    let read: Vec<_> = trail.iter().filter(|line| line.contains(r#""op":"r""#)).collect();
    assert!(matches!(read[..], [row] if row.contains(r#"{"id":2}"#)), "{read:?}");
}

/// The old server stands in for Kafka Connect: it creates the replication slot and serves the same
/// REST API.
#[tokio::test]
async fn an_import_continues_where_the_other_worker_stopped() {
    let (name, client) = PostgresServer::shared().database().await;
    client
        .batch_execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)")
        .await
        .unwrap();
    let dirs = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (old, new) = (server(&dirs[0], ""), server(&dirs[1], ""));
    let keys = json!({ "debezium.defaults": "true" });
    succeeded(&old.run(&["connector", "create", "-f", &file(&dirs[0], &name, &keys)]));
    let topic = format!("{name}.public.t");
    read_until(&old, &topic, r#"{"id":1}"#);
    succeeded(&old.run(&["connector", "restart", &name, "--wait"]));
    let import = |flags: &[&str]| {
        let command =
            ["connector", "import", "--from", &old.url, &name, "--set", "database.password=secret"];
        new.run(&[&command, flags].concat())
    };
    assert!(succeeded(&import(&["--dry-run"])).contains("can be imported"));
    assert!(text(&import(&["--set", "converters=a"])).contains("Java code cannot be loaded"));
    assert!(text(&old.run(&["connector", "show", &name])).contains("RUNNING"));
    assert!(!text(&new.run(&["connector", "list"])).contains(&name));

    let foreign =
        "SELECT (confirmed_flush_lsn - '0/0')::int8 FROM pg_replication_slots WHERE slot_name = $1";
    succeeded(&old.run(&["connector", "stop", &name]));
    let lsn: i64 = client.query_one(foreign, &[&name]).await.unwrap().get(0);
    let offset = json!({ "offsets": [{ "partition": { "server": name }, "offset": { "lsn_commit": lsn } }] });
    let connect =
        connect_with(&std::fs::read_to_string(file(&dirs[0], &name, &json!({}))).unwrap(), &offset);
    client.batch_execute("INSERT INTO t VALUES (2)").await.unwrap();
    succeeded(&new.run(&["connector", "import", "--from", &connect, &name]));
    assert_eq!(read_until(&new, &topic, r#"{"id":2}"#).len(), 1);

    let connect = connect_with(
        &json!({ "connector.class": "io.debezium.x.PostgresConnector" }).to_string(),
        &offset,
    );
    let refused =
        text(&new.run(&["connector", "import", "--from", &connect, "other", "--dry-run"]));
    assert!(refused.contains("decoderbufs") && refused.contains("--no-offset"), "{refused}");
    let dropping = connect_with(r#"{"slot.drop.on.stop":"true"}"#, &offset);
    let refused = new.run(&[
        "connector",
        "import",
        "--from",
        &dropping,
        "other",
        "--unset",
        "slot.drop.on.stop",
    ]);
    assert!(text(&refused).contains("would drop its slot"), "{}", text(&refused));
}

/// Starts a mock Kafka Connect that reports a stopped connector with an offset in Debezium's
/// format. Returns its URL.
fn connect_with(config: &str, offsets: &Value) -> String {
    use std::io::{BufRead as _, BufReader, Write as _};
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let (url, config, offsets) = (
        format!("http://{}", listener.local_addr().unwrap()),
        config.to_owned(),
        offsets.to_string(),
    );
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            let head: String = BufReader::new(&stream)
                .lines()
                .map(Result::unwrap)
                .take_while(|it| !it.is_empty())
                .collect();
            let body = match () {
                () if head.contains("/config ") => &config,
                () if head.contains("/offsets ") => &offsets,
                () => r#"{"connector":{"state":"STOPPED"},"tasks":[]}"#,
            };
            write!(
                stream,
                "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )
            .unwrap();
        }
    });
    url
}
