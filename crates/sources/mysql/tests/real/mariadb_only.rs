//! Features that only MariaDB has.

use highwater_mysql::code;
use highwater_testkit::mysql::{Server, mariadb_plugins};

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
        server.session("").run("SET GLOBAL mysql56_temporal_format = OFF");
        let fractional = (1..=6).flat_map(|digits| {
            [
                case(
                    &format!("TIME({digits})"),
                    "@",
                    "'-838:59:59.999999';'-00:00:00.5';0;'12:34:56.123456'",
                ),
                case(
                    &format!("DATETIME({digits})"),
                    "@",
                    "'9999-12-31 23:59:59.999999';0;'2021-05-06 07:08:09.123456'",
                ),
                case(
                    &format!("TIMESTAMP({digits}) NULL"),
                    "CONCAT(@, '+00')",
                    "'2001-02-03 04:05:06.987654'",
                ),
            ]
        });
        check(&server, &fractional.collect::<Vec<_>>()).await;
        old_rows_of_an_unknown_precision_are_read_again(&server).await;
        if metadata == "NO_LOG" {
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

async fn old_rows_of_an_unknown_precision_are_read_again(server: &Server) {
    let mut pipeline =
        Pipeline::new(server, "CREATE TABLE t (id INT PRIMARY KEY, at DATETIME(3))", &[]);
    pipeline.sync().await.unwrap();
    pipeline.stop();
    // Both precisions take seven bytes, and the table map does not tell them apart.
    pipeline.db.run(
        "INSERT INTO t VALUES (1, '2021-05-06 07:08:09.123'); \
         SET sql_log_bin = 0; ALTER TABLE t MODIFY at DATETIME(5); SET sql_log_bin = 1",
    );
    pipeline.sync().await.unwrap();
    let changes = pipeline.changes();
    assert!(
        changes
            .iter()
            .all(|change| !change.contains("at:") || change.contains("at:2021-05-06 07:08:09.123")),
        "{changes:?}"
    );
    pipeline.assert_copied("t", &["id", "at"]);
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

#[tokio::test(flavor = "multi_thread")]
async fn a_pair_of_surrogates_is_one_character() {
    let setup = "CREATE TABLE t (k VARCHAR(2) COLLATE utf8mb3_bin PRIMARY KEY); INSERT INTO t VALUES (x'eda0bdedb880'), (x'efbfbd')";
    let settings = [("incremental.snapshot.chunk.size", "1")];
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &settings).await;
    pipeline.db.run("INSERT INTO t VALUES (x'eda0bdedb881')");
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), ["r t {k:😀}", "r t {k:\u{fffd}}", "c t {k:😁}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn versioning_that_came_and_went_leaves_no_history_rows() {
    let period = "ADD s TIMESTAMP(6) AS ROW START INVISIBLE, ADD e TIMESTAMP(6) AS ROW END INVISIBLE, \
                  ADD PERIOD FOR SYSTEM_TIME (s, e),";
    for has_names in [true, false] {
        for (added, dropped) in [("", ""), (period, "DROP PERIOD FOR SYSTEM_TIME, DROP s, DROP e,")]
        {
            let (setup, settings) =
                ("CREATE TABLE t (id INT PRIMARY KEY, a TEXT)", [("snapshot.mode", "no_data")]);
            let mut pipeline = Pipeline::started(Server::shared(has_names), setup, &settings).await;
            pipeline.stop();
            pipeline.db.run(&format!(
                "SET system_versioning_alter_history = KEEP; ALTER TABLE t {added} ADD SYSTEM VERSIONING; \
                 INSERT INTO t (id, a) VALUES (1, 'a'), (2, 'a'); UPDATE t SET a = 'b' WHERE id = 1; DELETE FROM t WHERE id = 2; \
                 ALTER TABLE t {dropped} DROP SYSTEM VERSIONING; INSERT INTO t VALUES (3, 'c')"
            ));
            pipeline.sync().await.unwrap();
            let changes = pipeline.changes();
            let ops: Vec<&str> =
                changes.iter().filter_map(|change| change.split(' ').next()).collect();
            assert_eq!(ops, ["ddl", "c", "c", "u", "d", "ddl", "c"], "{changes:?}");
            pipeline.assert_copied("t", &["id", "a"]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn versioning_by_transaction_is_named_as_the_cause() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, s BIGINT UNSIGNED AS ROW START INVISIBLE, \
                 e BIGINT UNSIGNED AS ROW END INVISIBLE, PERIOD FOR SYSTEM_TIME (s, e)) WITH SYSTEM VERSIONING";
    let mut pipeline = Pipeline::started(Server::shared(true), setup, &[]).await;
    assert!(pipeline.fact("warnings").contains("transaction-precise system versioning"));
    pipeline.db.run("INSERT INTO t VALUES (1)");
    let error = pipeline.failure().await;
    assert!(
        error.what.contains("system versioning") && !error.remedy.contains("binlog_format"),
        "{error}"
    );
    pipeline.set("table.change.handling.mode", "snapshot");
    pipeline.sync().await.unwrap();
    pipeline.assert_copied("t", &["id"]);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "downloads MariaDB's plugins"]
async fn an_ed25519_account_logs_in() {
    let Some(plugins) = mariadb_plugins() else {
        return highwater_testkit::skip(
            "MariaDB's ed25519 plugin is not installed, and cannot be downloaded",
        );
    };
    let server =
        Server::of("", &[&format!("--plugin-dir={plugins}"), "--plugin-load-add=auth_ed25519"]);
    let setup = "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1); \
                 GRANT ALL ON *.* TO app@'127.0.0.1' IDENTIFIED VIA ed25519 USING PASSWORD('sécret')";
    let login = [("database.user", "app"), ("database.password", "sécret")];
    let mut pipeline = Pipeline::started(&server, setup, &login).await;
    assert_eq!(pipeline.changes(), ["r t {id:1}"]);
    pipeline.set("database.password", "wrong");
    assert_eq!(pipeline.failure().await.code, code::LOGIN);
}
