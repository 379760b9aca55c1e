//! Tests the causes of changes without row events: foreign keys, `MERGE` tables and statements.

use highwater_mysql::code;
use highwater_testkit::mysql::Server;

use crate::pipeline::Pipeline;

fn warning(pipeline: &Pipeline, text: &str) -> String {
    pipeline
        .fact("warnings")
        .lines()
        .find(|line| line.contains(text))
        .unwrap_or_default()
        .to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn every_table_that_a_cascade_can_change_is_named() {
    let setup = "CREATE TABLE p (id INT PRIMARY KEY); CREATE TABLE brief (id INT PRIMARY KEY); \
                 CREATE TABLE plain (id INT PRIMARY KEY COMMENT ' CASCADE', FOREIGN KEY (id) REFERENCES p (id))";
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &[]).await;
    let logs_cascades =
        pipeline.db.run("SHOW VARIABLES LIKE 'innodb_native_foreign_keys'").len() == 1;
    pipeline.stop();
    pipeline.db.run(
        "ALTER TABLE brief ADD CONSTRAINT k FOREIGN KEY (id) REFERENCES p (id) ON DELETE CASCADE; \
         ALTER TABLE brief DROP FOREIGN KEY k",
    );
    pipeline.sync().await.unwrap();
    assert_eq!(warning(&pipeline, "until it was dropped").contains(".brief"), !logs_cascades);
    for nth in 10..22 {
        let action = ["ON DELETE SET NULL", "ON UPDATE CASCADE"][nth % 2];
        pipeline.db.run(&format!(
            "CREATE TABLE c{nth} (p INT, FOREIGN KEY (p) REFERENCES p (id) {action})"
        ));
    }
    pipeline.sync().await.unwrap();
    pipeline.barrier().await;
    let names: Vec<String> =
        (10..22).map(|nth| format!("{}.c{nth}", pipeline.db.database)).collect();
    let expected = format!(
        "{}: foreign keys change rows of {} without logging them",
        code::CASCADE,
        names.join(", ")
    );
    assert_eq!(
        warning(&pipeline, "foreign keys change"),
        if logs_cascades { "" } else { &expected }
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_merge_table_is_rejected_only_in_a_new_connector() {
    let member = "CREATE TABLE part (id INT PRIMARY KEY) ENGINE = MyISAM";
    let merge = "CREATE TABLE whole (id INT PRIMARY KEY) ENGINE = MERGE UNION = (part) INSERT_METHOD = LAST";
    let mut existing = Pipeline::started(Server::shared(true), member, &[]).await;
    existing.db.run(merge);
    existing.stop();
    existing.sync().await.unwrap();
    assert!(warning(&existing, "misses the rows").starts_with(code::MERGE));
    let mut new = Pipeline::new(Server::shared(true), &format!("{member}; {merge}"), &[]);
    assert_eq!(new.failure().await.code, code::MERGE);
    new.set("table.exclude.list", "$DB.whole");
    new.sync().await.unwrap();
    assert!(warning(&new, "writes through the MERGE table").ends_with(".part"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statement_stops_the_task_only_if_it_can_change_a_captured_table() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, a INT); CREATE TABLE cache (id INT PRIMARY KEY, hits INT); \
                 INSERT INTO t VALUES (1, 0); INSERT INTO cache VALUES (1, 0), (2, 0)";
    let mut pipeline =
        Pipeline::started(Server::shared(true), setup, &[("table.exclude.list", "$DB.cache")])
            .await;
    pipeline.db.run(
        "SET binlog_format = STATEMENT; UPDATE cache t SET t.hits = 1; UPDATE cache c JOIN t USING (id) SET c.hits = 2; \
         UPDATE t JOIN cache ON t.id = cache.id SET hits = 3; DELETE c FROM t, cache AS c WHERE c.id > t.id; \
         CREATE TEMPORARY TABLE scratch (id INT); INSERT INTO scratch VALUES (1); DROP TEMPORARY TABLE scratch",
    );
    pipeline.sync().await.unwrap();
    pipeline.db.run("UPDATE cache JOIN t USING (id) SET hits = 4, a = 4");
    assert_eq!(pipeline.failure().await.code, code::STATEMENT_LOGGED);
}
