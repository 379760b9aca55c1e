//! `highwater capture` and the commands after it, on a real PostgreSQL server.

use std::io::{BufRead as _, BufReader};
use std::process::{Command, Output, Stdio};

use highwater_testkit::PostgresServer;
use serde_json::Value;
use tempfile::TempDir;

use crate::first_hour::server;
use crate::process::{Server, highwater, text};

const ORDERS: &str =
    "CREATE TABLE orders (id int PRIMARY KEY, card text); INSERT INTO orders VALUES (1, '4111')";

fn url(login: &str, database: &str) -> String {
    format!("postgres://{login}@127.0.0.1:{}/{database}", PostgresServer::shared().port)
}

fn capture(dir: &TempDir, url: &str, flags: &[&str]) -> Command {
    let mut command = highwater(&["capture", url]);
    command.args(flags).current_dir(dir).env("XDG_STATE_HOME", dir.path()).env_remove("PGPASSWORD");
    command
}

fn foreground(dir: &TempDir, url: &str, flags: &[&str]) -> Command {
    let mut command = capture(dir, url, flags);
    command.args(["--http-listen", "127.0.0.1:0", "--kafka-listen", "localhost:0"]);
    command
}

fn inserted(output: &Output) -> Vec<i64> {
    assert!(output.status.success(), "{}", text(output));
    let records = output.stdout.lines().map(|line| serde_json::from_str(&line.unwrap()).unwrap());
    records.filter_map(|record: Value| record["after"]["id"].as_i64()).collect()
}

/// Returns a server that captures a new database with the table `orders`, and that database's name.
async fn pipeline(dir: &TempDir) -> (Server, String) {
    let (name, client) = PostgresServer::shared().database().await;
    client.batch_execute(ORDERS).await.unwrap();
    let server = server(dir, "");
    let flags = ["--url", &server.url, "--count", "3", "--output", "json"];
    let output = capture(dir, &url("postgres:secret", &name), &flags).output().unwrap();
    assert_eq!(inserted(&output), [1]);
    // The doctor reports a slot that nobody reads, and reading starts after the snapshot.
    let is_read = "SELECT FROM pg_replication_slots WHERE active AND database = current_database()";
    while client.query(is_read, &[]).await.unwrap().is_empty() {
        tokio::time::sleep(std::time::Duration::from_millis(20)).await;
    }
    (server, name)
}

#[tokio::test]
async fn all_prerequisites_are_reported_at_once_and_their_sql_is_enough() {
    let (name, client) = PostgresServer::shared().database().await;
    let setup = format!(
        "CREATE ROLE {name} LOGIN PASSWORD 'p@ss'; {ORDERS}; CREATE SCHEMA \"a b\";
         CREATE TABLE \"a b\".keyless (id int); ALTER TABLE orders ENABLE ROW LEVEL SECURITY"
    );
    client.batch_execute(&setup).await.unwrap();
    let (dir, url) = (tempfile::tempdir().unwrap(), url(&format!("{name}:p@ss"), &name));
    let run = || foreground(&dir, &url, &["--count", "5", "--output", "json"]).output().unwrap();

    let failed = run();
    // A server that starts slowly reports its progress before the error.
    let printed = String::from_utf8_lossy(&failed.stderr);
    let start = printed.find('{').unwrap();
    let error: Value = serde_json::from_str(&printed[start..]).unwrap();
    assert!(error["error"]["what"].as_str().unwrap().contains("6 reasons"), "{error}");
    assert!(failed.status.code() == Some(1) && !text(&failed).contains("p@ss"));
    let created = "SELECT count(*) FROM pg_publication";
    assert_eq!(client.query_one(created, &[]).await.unwrap().get::<_, i64>(0), 0);

    let (_, sql) = error["error"]["do"].as_str().unwrap().split_once('\n').unwrap();
    client.batch_execute(sql).await.unwrap();
    assert_eq!(inserted(&run()), [1]);
    client.batch_execute("UPDATE \"a b\".keyless SET id = 1").await.unwrap();
}

#[tokio::test]
async fn a_second_run_resumes_after_a_kill() {
    let (name, client) = PostgresServer::shared().database().await;
    client.batch_execute(&format!("{ORDERS}; CREATE TABLE other (id int)")).await.unwrap();
    let (dir, url) = (tempfile::tempdir().unwrap(), url("postgres:secret", &name));
    let first = foreground(&dir, &url, &["--tables", "orders", "--count", "3", "--output", "json"])
        .output();
    assert_eq!(inserted(&first.unwrap()), [1]);

    let mut second = foreground(&dir, &url, &[]).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(second.stdout.take().unwrap()).lines().map(Result::unwrap);
    assert!(lines.next().unwrap().starts_with("Resumed"));
    second.kill().unwrap();
    second.wait().unwrap();

    client
        .batch_execute("INSERT INTO other VALUES (7); INSERT INTO orders VALUES (2)")
        .await
        .unwrap();
    let third = foreground(&dir, &url, &["--count", "1", "--output", "json"]).output().unwrap();
    assert_eq!(inserted(&third), [2]);
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_second_run_stores_a_changed_password() {
    let (name, client) = PostgresServer::shared().database().await;
    let role = format!("CREATE ROLE {name} SUPERUSER LOGIN PASSWORD 'one'; {ORDERS}");
    client.batch_execute(&role).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let server = server(&dir, "");
    let run = |password| {
        let flags = ["--url", &server.url, "--count", "0"];
        text(&capture(&dir, &url(&format!("{name}:{password}"), &name), &flags).output().unwrap())
    };
    assert!(run("one").contains("Capturing"));
    assert!(!run("one").contains("replacing"));
    let mistyped = ["--url", &server.url, "--count", "0", "--tables", "ordrs"];
    let mistyped = capture(&dir, &url(&format!("{name}:one"), &name), &mistyped).output().unwrap();
    assert!(!mistyped.status.success() && text(&mistyped).contains("--tables contains"));
    client.batch_execute(&format!("ALTER ROLE {name} PASSWORD 'two'")).await.unwrap();
    assert!(run("two").contains("replacing database.password"));
    assert!(server.run(&["connector", "restart", &name, "--wait"]).status.success());
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn the_advice_after_a_wrong_password_works() {
    let (name, client) = PostgresServer::shared().database().await;
    client.batch_execute(ORDERS).await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let server = server(&dir, "");
    let printed = capture(&dir, &url("postgres:secret", &name), &["--print"]).output().unwrap();
    let printed = String::from_utf8(printed.stdout).unwrap();
    let path = dir.path().join("shop.json");
    let file = path.to_str().unwrap();
    let save = |password| {
        std::fs::write(file, printed.replace("\"\"", &format!("\"{password}\""))).unwrap()
    };

    save("");
    assert!(text(&server.run(&["connector", "validate", "-f", file])).contains("not contacted"));
    let checked = server.run(&["connector", "validate", "-f", file, "--connect"]);
    assert!(
        !checked.status.success() && text(&checked).contains("PG_LOGIN_REFUSED"),
        "{}",
        text(&checked)
    );

    save("mistyped");
    let failed = text(&server.run(&["connector", "create", "-f", file]));
    let (_, advice) = failed.rsplit_once("then highwater ").expect(&failed);
    for (flags, code) in [(&[][..], 0), (&["--wait"], 1)] {
        let output = server.run(&[&["connector", "restart", &name], flags].concat());
        assert_eq!(output.status.code(), Some(code));
        let is_reported =
            ["PG_LOGIN_REFUSED", "CONNECTOR_NOT_RUNNING"].map(|it| text(&output).contains(it));
        assert!(is_reported[0] || is_reported[1] && code == 0, "{}", text(&output));
    }

    save("secret");
    let fixed = server.run(&[advice.split_whitespace().collect(), vec!["--wait"]].concat());
    assert!(fixed.status.success() && text(&fixed).contains("RUNNING"), "{}", text(&fixed));
    let broken = server.run(&["connector", "patch", &name, "database.password=x", "--wait"]);
    assert!(
        !broken.status.success() && text(&broken).contains("PG_LOGIN_REFUSED"),
        "{}",
        text(&broken)
    );
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn only_patterns_that_match_nothing_are_findings() {
    let dir = tempfile::tempdir().unwrap();
    let (server, name) = pipeline(&dir).await;
    let findings = || {
        let report: Value =
            serde_json::from_slice(&server.run(&["doctor", "--output", "json"]).stdout).unwrap();
        let codes = report["findings"].as_array().unwrap().iter().map(|it| it["code"].to_string());
        // These depend on the machine that runs the test.
        codes
            .filter(|code| !["SYNC_", "SPACE_", "FILES"].iter().any(|it| code.contains(it)))
            .collect::<String>()
    };
    assert_eq!(findings(), "");

    let patch =
        |attribute: &str| text(&server.run(&["stream", "patch", &name, "--set", attribute]));
    assert!(patch(r#"masks=[{"column":"crad"}]"#).contains("crad of table * matches no column"));
    assert!(text(&server.run(&["stream", "show", &name])).contains("crad of table"));
    assert_eq!(findings(), r#""pattern_unmatched""PIPELINE_CONDITION""#);
    let corrected = patch(r#"masks=[{"column":"public.orders.card"}]"#);
    assert!(corrected.contains("dropped") && !corrected.contains("matches no"), "{corrected}");
    let rows = text(&server.run(&["stream", "tail", &name, "--begin", "earliest", "--count", "3"]));
    assert!(rows.contains("card=****") && !rows.contains("4111"), "{rows}");

    let rule = r#"rules=[{"action":"exclude","filter":{"objectNames":["orders"]}}]"#;
    assert!(patch(rule).contains("orders in rule 1 matches no table"));
    assert!(server.run(&["stream", "patch", &name, "--unset", "rules"]).status.success());
    let excluded =
        server.run(&["connector", "patch", &name, "table.exclude.list=secrets", "--wait"]);
    assert!(text(&excluded).contains("secrets, which matches no table"), "{}", text(&excluded));
    // The task may not have reported its own warning yet.
    assert_eq!(findings().trim_end_matches("\"PIPELINE_CONDITION\""), "\"PG_TABLE_MISSING\"");
}
