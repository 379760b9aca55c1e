//! Features that only MariaDB has.

use highwater_testkit::mysql::Server;

use crate::pipeline::Pipeline;
use crate::transactions::resumes_inside_a_transaction;
use crate::values::{Case, check};

#[tokio::test(flavor = "multi_thread")]
async fn own_types_compressed_columns_and_compressed_events() {
    let case = |sql_type: &str, printed, values: &str| {
        Case(sql_type.to_owned(), printed, values.split(';').map(str::to_owned).collect())
    };
    let cases = [
        case(
            "UUID",
            "@",
            "UUID();'123e4567-e89b-42d3-a456-426614170000';'00000000-0000-0000-0000-000000000000'",
        ),
        case("INET6", "@", "'::';'2001:db8::';'::ffff:192.0.2.1'"),
        case("INET4", "@", "'10.0.0.0';'255.255.255.255'"),
        case("JSON", "@", r#"'{"a":1,  "a":2}'"#),
        case("TEXT COMPRESSED", "@", "'';'short';REPEAT('ç', 300)"),
        case("VARCHAR(255) COMPRESSED CHARACTER SET latin1", "@", "'';'é';REPEAT('ç', 255)"),
        case("VARCHAR(254) COMPRESSED CHARACTER SET latin1", "@", "REPEAT('ç', 254)"),
        case("VARCHAR(9) COLLATE utf8mb4_uca1400_ai_ci", "@", "'ü'"),
    ];
    for metadata in ["FULL", "NO_LOG"] {
        let server = Server::of(
            "",
            &[
                "--log-bin-compress",
                "--log-bin-compress-min-len=10",
                &format!("--binlog-row-metadata={metadata}"),
            ],
        );
        check(&server, &cases).await;
        if metadata == "NO_LOG" {
            server.session("").run("SET GLOBAL mysql56_temporal_format = OFF");
            let old = [
                case("TIME", "@", "'-838:59:59';'01:02:03'"),
                case("DATETIME", "@", "'9999-12-31 23:59:58';0"),
                case("TIMESTAMP NULL", "CONCAT(@, '+00')", "'2001-02-03 04:05:06'"),
            ];
            check(&server, &old).await;
            resumes_inside_a_transaction(&server, "DO 0").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn history_rows_hash_columns_and_sequences_are_not_changes() {
    for metadata in ["FULL", "NO_LOG"] {
        let server = Server::of("", &[&format!("--binlog-row-metadata={metadata}")]);
        let setup = "CREATE TABLE v (id INT PRIMARY KEY, a INT) WITH SYSTEM VERSIONING; INSERT INTO v VALUES (1, 0); UPDATE v SET a = 1; \
                     CREATE TABLE h (id INT PRIMARY KEY, b TEXT, UNIQUE (b)); CREATE SEQUENCE s NOCACHE";
        let mut pipeline = Pipeline::started(&server, setup, &[]).await;
        pipeline.stop();
        pipeline.db.run(
            "UPDATE v SET a = 2; DELETE FROM v; DELETE HISTORY FROM v; INSERT INTO h VALUES (NEXTVAL(s), 'x'); \
             CREATE SEQUENCE brief; DO NEXTVAL(brief); DROP SEQUENCE brief; CREATE TABLE w (id INT PRIMARY KEY, \
             f TIMESTAMP(6) AS ROW START INVISIBLE, e TIMESTAMP(6) AS ROW END INVISIBLE, PERIOD FOR SYSTEM_TIME (f, e)) WITH SYSTEM VERSIONING; \
             INSERT INTO w VALUES (5); DELETE FROM w",
        );
        pipeline.sync().await.unwrap();
        let changes = pipeline.changes();
        assert_eq!(
            changes[..5],
            ["r v {id:1,a:1}", "u v {id:1,a:2}", "d v {id:1,a:2}", "c h {id:1,b:x}", "ddl w"],
            "{metadata}"
        );
        assert!(changes.len() == 7 && changes[6].starts_with("d w {id:5,f:"), "{changes:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn tables_filled_by_statements_are_read_and_failed_alters_are_ignored() {
    let server = Server::of("", &["--binlog-alter-two-phase"]);
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, a INT) PARTITION BY RANGE (id) \
                 (PARTITION p VALUES LESS THAN (5), PARTITION q VALUES LESS THAN MAXVALUE); INSERT INTO t VALUES (1, 1), (9, NULL)";
    let mut pipeline =
        Pipeline::started(&server, setup, &[("table.change.handling.mode", "snapshot")]).await;
    let before = pipeline.changes();
    pipeline.db.attempt("ALTER TABLE t MODIFY a INT NOT NULL, ADD b INT DEFAULT 1");
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), before);
    pipeline.db.run("ALTER TABLE t CONVERT PARTITION p TO TABLE u; SET binlog_format = STATEMENT; CREATE TABLE v (id INT PRIMARY KEY) SELECT 4 AS id");
    pipeline.sync().await.unwrap();
    for table in ["t", "u", "v"] {
        pipeline.assert_copied(table, &["id"]);
    }
}
