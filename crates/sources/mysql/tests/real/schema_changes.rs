//! Tests that DDL never stops replication, and never causes a value to be delivered under the wrong
//! column name.

use highwater_mysql::code;
use highwater_testkit::mysql::Server;

use crate::pipeline::Pipeline;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, z INT, a INT)";

fn rows(pipeline: &Pipeline) -> Vec<String> {
    pipeline.changes().into_iter().filter(|it| !it.starts_with("ddl")).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_that_the_task_missed_are_followed() {
    for has_names in [true, false] {
        let mut pipeline = Pipeline::started(Server::shared(has_names), TABLE, &[]).await;
        pipeline.stop();
        pipeline.db.run(
            "INSERT INTO t VALUES (1, 2, 3); ALTER TABLE t DROP z, COMMENT 'x;y''z'; INSERT INTO t VALUES (2, 3); \
             ALTER TABLE t ADD f INT FIRST; INSERT INTO t VALUES (9, 3, 3); CREATE INDEX i ON t (a); \
             ALTER TABLE t ADD h INT INVISIBLE AFTER id, ADD g INT; INSERT INTO t (id, h, a, g) VALUES (4, 4, 3, 6); \
             CREATE TABLE `s p` SELECT id FROM t WHERE id = 1; TRUNCATE t",
        );
        pipeline.sync().await.unwrap();
        let expected = [
            "c t {id:1,z:2,a:3}",
            "c t {id:2,a:3}",
            "c t {f:9,id:3,a:3}",
            "c t {f:null,id:4,h:4,a:3,g:6}",
            "c s p {id:1}",
            "t t",
        ];
        assert_eq!(rows(&pipeline), expected, "{has_names}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_between_two_reorderings_are_never_guessed() {
    // The connector does not derive this type from its declaration.
    let statements = "ALTER TABLE t MODIFY a LONG VARCHAR AFTER id; INSERT INTO t (id, z, a) VALUES (1, 2, 3); ALTER TABLE t MODIFY a INT AFTER z";
    for (has_names, expected) in [
        (true, ["c t {id:1,a:3,z:2}", "r t {id:1,z:2,a:3}"]),
        (false, ["gap t", "r t {id:1,z:2,a:3}"]),
    ] {
        let mut pipeline = Pipeline::started(Server::shared(has_names), TABLE, &[]).await;
        pipeline.set("table.change.handling.mode", "fail");
        pipeline.db.run(statements);
        assert_eq!(pipeline.failure().await.code, code::TABLE_CHANGED);
        pipeline.set("table.change.handling.mode", "snapshot");
        pipeline.sync().await.unwrap();
        assert_eq!(rows(&pipeline), expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn metadata_may_be_turned_off_between_two_rows() {
    let server = Server::start(&[]);
    let mut pipeline = Pipeline::started(&server, TABLE, &[]).await;
    pipeline.db.run("INSERT INTO t VALUES (1, 2, 3); SET GLOBAL binlog_row_metadata = MINIMAL; INSERT INTO t VALUES (4, 5, 6)");
    pipeline.sync().await.unwrap();
    assert_eq!(rows(&pipeline), ["c t {id:1,z:2,a:3}", "c t {id:4,z:5,a:6}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_online_schema_change_swaps_the_table() {
    for (has_names, routing) in [(true, "trail"), (false, "trail"), (false, "table")] {
        let setup = format!("{TABLE}; INSERT INTO t VALUES (1, 1, 1), (2, 2, 2)");
        let mut pipeline =
            Pipeline::started(Server::shared(has_names), &setup, &[("topic.routing", routing)])
                .await;
        pipeline.db.run(
            "CREATE TABLE _t_gho LIKE t; ALTER TABLE _t_gho ADD b INT DEFAULT 7 AFTER id; INSERT INTO _t_gho (id, z, a) SELECT * FROM t WHERE id = 1; \
             RENAME TABLE t TO _t_del, _t_gho TO t; INSERT INTO t VALUES (3, 8, 3, 3); DROP TABLE _t_del",
        );
        pipeline.sync().await.unwrap();
        pipeline.assert_copied("t", &["id", "b", "z", "a"]);
        assert!(pipeline.changes().contains(&"c t {id:3,b:8,z:3,a:3}".to_owned()));
        assert!(pipeline.events().iter().all(|it| it["table"] == "t"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn changes_without_rows_cause_a_snapshot_and_others_do_not() {
    let setup = "SET sql_mode = ''; CREATE TABLE t (id INT PRIMARY KEY, a DECIMAL(5,2)) PARTITION BY RANGE (id) \
                 (PARTITION p VALUES LESS THAN (5), PARTITION q VALUES LESS THAN MAXVALUE); INSERT INTO t VALUES (1, 1.25), (9, 9.75)";
    let mut pipeline = Pipeline::started(Server::shared(false), setup, &[]).await;
    for (statements, snapshots) in [
        (
            "ALTER TABLE t MODIFY a DECIMAL(9,2), MODIFY id BIGINT; UPDATE t SET id = 6 WHERE id = 1; CREATE TABLE IF NOT EXISTS t (x INT)",
            1,
        ),
        ("ALTER TABLE t MODIFY a DECIMAL(9,1)", 2),
        ("INSERT INTO t VALUES (2, 0); ALTER TABLE t TRUNCATE PARTITION q", 3),
        (
            "DROP TABLE t; CREATE TABLE t (a INT, id INT PRIMARY KEY); INSERT INTO t VALUES (7, 8)",
            4,
        ),
        ("ALTER TABLE t ADD g INT AS (a * 2) VIRTUAL, ADD d INT DEFAULT 7", 5),
        ("ALTER TABLE t DROP g, CHANGE a d INT, CHANGE d a INT", 6),
        ("UPDATE t SET a = NULL; ALTER TABLE t MODIFY a INT NOT NULL", 7),
        ("UPDATE t SET id = 0; ALTER TABLE t MODIFY id INT AUTO_INCREMENT, ADD v VARCHAR(5)", 8),
        ("ALTER TABLE t MODIFY id BIGINT AUTO_INCREMENT; UPDATE t SET v = 'a  '", 8),
        ("ALTER TABLE t MODIFY v CHAR(5)", 9),
    ] {
        // A running task could take a snapshot between the statements.
        pipeline.stop();
        pipeline.db.run(statements);
        pipeline.sync().await.unwrap();
        pipeline.assert_copied("t", &["id", "a"]);
        assert_eq!(
            pipeline.events().iter().filter(|it| it["op"] == "snapshot_end").count(),
            snapshots,
            "{statements}"
        );
    }
    pipeline.set("snapshot.mode", "no_data");
    pipeline.db.run("CREATE TABLE u LIKE t; RENAME TABLE t TO v, u TO t");
    pipeline.sync().await.unwrap();
    assert!(pipeline.fact("warnings").contains(".t is stale"), "{}", pipeline.fact("warnings"));
}

#[tokio::test(flavor = "multi_thread")]
async fn names_are_compared_as_the_server_does() {
    let server = Server::start(&["--lower-case-table-names=1", "--binlog-row-metadata=MINIMAL"]);
    let mut pipeline =
        Pipeline::started(&server, "CREATE TABLE `Or.d'ers` (id INT PRIMARY KEY, a INT)", &[])
            .await;
    pipeline.db.run("SET sql_mode = ANSI_QUOTES; ALTER TABLE \"OR.D'ERS\" RENAME COLUMN a TO `ä b`; INSERT INTO `or.D'ers` VALUES (1, 2)");
    pipeline.sync().await.unwrap();
    assert_eq!(rows(&pipeline), ["c or.d'ers {id:1,ä b:2}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_became_a_view_delivers_its_last_rows_and_is_emptied() {
    let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &[]).await;
    pipeline.stop();
    pipeline.db.run("ALTER TABLE t ADD x INT; INSERT INTO t VALUES (1, 2, 3, 4); RENAME TABLE t TO u; CREATE VIEW t AS SELECT * FROM u");
    pipeline.sync().await.unwrap();
    assert_eq!(rows(&pipeline), ["c t {id:1,z:2,a:3,x:4}", "r u {id:1,z:2,a:3,x:4}"]);
    assert!(pipeline.copy_of("t").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_do_not_fit_the_dictionary_stop_the_task() {
    let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &[]).await;
    pipeline.stop();
    pipeline.db.run("SET sql_log_bin = 0; ALTER TABLE t DROP z; SET sql_log_bin = 1; INSERT INTO t VALUES (1, 2); SET sql_log_bin = 0; ALTER TABLE t ADD y TEXT; SET sql_log_bin = 1");
    assert_eq!(pipeline.failure().await.code, code::LAYOUT);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_key_causes_a_snapshot_even_if_another_alter_follows() {
    let setup = format!("{TABLE}; INSERT INTO t VALUES (1, 2, 3)");
    let mut pipeline = Pipeline::started(Server::shared(true), &setup, &[]).await;
    pipeline.stop();
    pipeline.db.run("ALTER TABLE t DROP PRIMARY KEY, ADD PRIMARY KEY (z); ALTER TABLE t DROP a");
    pipeline.sync().await.unwrap();
    assert_eq!(rows(&pipeline), ["r t {id:1,z:2,a:3}", "r t {id:1,z:2}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn statements_that_the_server_writes_are_not_in_the_character_set_of_the_session() {
    let mut pipeline = Pipeline::started(Server::shared(false), TABLE, &[]).await;
    pipeline.db.run(
        "SET @sql = CONVERT('CREATE TABLE `表` SELECT 1 AS id' USING gbk); SET NAMES gbk; \
         PREPARE s FROM @sql; EXECUTE s; SET NAMES utf8mb4",
    );
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), ["ddl 表", "c 表 {id:1}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_created_if_missing_during_an_outage_has_its_ddl_record() {
    let mut pipeline =
        Pipeline::started(Server::shared(true), TABLE, &[("snapshot.mode", "no_data")]).await;
    pipeline.stop();
    pipeline.db.run("CREATE TABLE IF NOT EXISTS n (id INT PRIMARY KEY) SELECT 1 AS id");
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), ["ddl n", "c n {id:1}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_discarded_tablespace_does_not_stop_the_task() {
    let mut pipeline =
        Pipeline::started(Server::shared(true), &format!("{TABLE}; CREATE TABLE u LIKE t"), &[])
            .await;
    pipeline.db.run("ALTER TABLE u DISCARD TABLESPACE; INSERT INTO t VALUES (1, 2, 3)");
    pipeline.sync().await.unwrap();
    assert_eq!(rows(&pipeline), ["c t {id:1,z:2,a:3}"]);
}
