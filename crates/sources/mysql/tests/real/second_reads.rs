//! Tests repeated snapshots of a table, with shared topics, skipped deletes and online schema
//! changes.

use highwater_mysql::code;
use highwater_testkit::mysql::Server;
use serde_json::json;

use crate::pipeline::Pipeline;

/// SQL that creates the first of two tables whose topics collide: the topics of `a$` and `a+` both
/// end in `a_`.
const FIRST: &str = "CREATE TABLE `a$` (id INT PRIMARY KEY); INSERT INTO `a$` VALUES (1), (2)";
const SECOND: &str = "CREATE TABLE `a+` (id INT PRIMARY KEY); INSERT INTO `a+` VALUES (7), (8)";

async fn per_table(setup: &str) -> Pipeline {
    Pipeline::started(Server::shared(true), setup, &[("topic.routing", "table")]).await
}

/// Requests a snapshot of `table`, and waits for the outcome in the state topic. The pipeline must
/// make no other snapshot request.
async fn read_again(pipeline: &mut Pipeline, table: &str) {
    pipeline.request(json!({ "tables": [table] })).await.unwrap();
    let is_outcome = |value: &[u8]| {
        let text = String::from_utf8_lossy(value);
        text.contains(r#""jobs":[]"#) && text.contains(r#""request":""#)
    };
    let has_ended = |pipeline: &Pipeline| {
        let log = pipeline.store.0.lock().unwrap();
        log.records.iter().any(|record| record.value.as_deref().is_some_and(is_outcome))
    };
    pipeline.until(has_ended).await.unwrap();
}

/// Returns the ids in the keys of all tombstones.
fn tombstones(pipeline: &Pipeline) -> Vec<i64> {
    let events = pipeline.events();
    let tombstones = events.iter().filter(|event| event["op"].is_null());
    tombstones.map(|event| event["key"]["id"].as_i64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_does_not_free_a_tables_topic() {
    let mut pipeline = per_table(FIRST).await;
    pipeline.stop();
    pipeline.sync().await.unwrap();
    pipeline.db.run(&format!("{SECOND}; ALTER TABLE `a+` ADD n INT DEFAULT 1"));
    for _restart in 0..2 {
        let error = pipeline.failure().await;
        assert_eq!(error.code, code::CONFIG);
        assert!(error.what.ends_with(".a$"), "{}", error.what);
    }
    // The remedy.
    pipeline.set("table.exclude.list", r"$DB\.a\+");
    pipeline.db.run("RENAME TABLE `a+` TO b");
    pipeline.sync().await.unwrap();
    pipeline.assert_copied("b", &["id", "n"]);
    assert_eq!(tombstones(&pipeline), [0; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reused_topic_keeps_the_rows_of_its_earlier_table() {
    for is_dropped in [true, false] {
        let mut pipeline = per_table(FIRST).await;
        match is_dropped {
            true => drop(pipeline.db.run("DROP TABLE `a$`")),
            false => pipeline.set("table.exclude.list", r"$DB\.a\$"),
        }
        pipeline.sync().await.unwrap();
        pipeline.db.run(SECOND);
        pipeline.sync().await.unwrap();
        pipeline.stop();
        pipeline.db.run("SET sql_log_bin = 0; DELETE FROM `a+` WHERE id = 8; SET sql_log_bin = 1");
        read_again(&mut pipeline, "a+").await;
        assert_eq!(tombstones(&pipeline), [8]);
        assert!(pipeline.fact("warnings").contains("share the topic"));
        if !is_dropped {
            pipeline.set("table.exclude.list", "");
            for _restart in 0..2 {
                assert_eq!(pipeline.failure().await.code, code::CONFIG);
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_second_read_removes_the_rows_whose_deletes_are_skipped() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)";
    for routing in ["table", "trail"] {
        let settings = [("topic.routing", routing), ("skipped.operations", "d,t")];
        let mut pipeline = Pipeline::started(Server::shared(true), setup, &settings).await;
        pipeline.db.run("DELETE FROM t WHERE id = 1");
        read_again(&mut pipeline, "t").await;
        for sql in [
            "DELETE FROM t WHERE id = 2; ALTER TABLE t ADD n INT DEFAULT 5",
            "TRUNCATE t; INSERT INTO t VALUES (4, 4); ALTER TABLE t MODIFY n TEXT",
            "CREATE TABLE _t_new LIKE t; RENAME TABLE t TO _t_old, _t_new TO t",
            "DROP TABLE t",
            "CREATE TABLE t (id INT PRIMARY KEY)",
        ] {
            pipeline.db.run(sql);
            pipeline.sync().await.unwrap();
        }
        for excluded in ["$DB.t", ""] {
            pipeline.set("table.exclude.list", excluded);
            pipeline.sync().await.unwrap();
        }
        let copy = pipeline.copy_of("t");
        assert_eq!(Vec::from_iter(copy.keys()), ["1", "2", "3", "4"], "{routing}");
        assert_eq!(copy["3"]["n"], 5, "{routing}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_returning_table_without_a_key_warns_of_repeated_rows() {
    let (setup, settings) =
        ("CREATE TABLE t (n INT); INSERT INTO t VALUES (1)", [("skipped.operations", "d")]);
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &settings).await;
    for (excluded, warns) in [("$DB.t", false), ("", true)] {
        pipeline.set("table.exclude.list", excluded);
        pipeline.sync().await.unwrap();
        assert_eq!(pipeline.fact("warnings").contains("repeated rows"), warns);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_online_schema_change_delivers_no_excluded_value() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, card TEXT); INSERT INTO t VALUES (1, 'secret'); \
                 CREATE TABLE _t_old LIKE t; INSERT INTO _t_old SELECT * FROM t; \
                 CREATE TABLE _kept_new (id INT PRIMARY KEY); INSERT INTO _kept_new VALUES (9)";
    for (routing, has_names) in [("trail", true), ("table", false)] {
        let settings = [
            ("topic.routing", routing),
            ("table.include.list", r"$DB\..*,$DB._kept_new"),
            ("column.exclude.list", "$DB.t.card"),
        ];
        let mut pipeline = Pipeline::started(Server::shared(has_names), setup, &settings).await;
        let mut left_out_after = async |sql: &str| {
            pipeline.db.run(sql);
            pipeline.sync().await.unwrap();
            assert!(!pipeline.fact("warnings").contains("work tables"));
            let events = pipeline.fact("events");
            let names = ["_t_old", "_t_gho", "_t_del", "_kept_new"];
            names.into_iter().filter(|name| events.contains(name)).collect::<Vec<_>>()
        };
        let copy = "CREATE TABLE _t_gho LIKE t; ALTER TABLE _t_gho ADD n INT DEFAULT 5; \
                    INSERT INTO _t_gho (id, card) SELECT * FROM t";
        assert_eq!(left_out_after(copy).await, ["_t_old", "_t_gho"]);
        let swap = "RENAME TABLE t TO _t_del, _t_gho TO t; INSERT INTO t VALUES (2, 'secret', 6)";
        assert_eq!(left_out_after(swap).await, ["_t_old", "_t_gho", "_t_del"]);
        assert_eq!(left_out_after("DROP TABLE _t_del, _t_old").await.len(), 3);
        pipeline.assert_copied("t", &["id", "n"]);
        pipeline.assert_copied("_kept_new", &["id"]);
        let log = pipeline.store.0.lock().unwrap();
        let mut values = log.records.iter().filter_map(|record| record.value.as_deref());
        assert!(!values.any(|value| String::from_utf8_lossy(value).contains("secret")));
    }
}
