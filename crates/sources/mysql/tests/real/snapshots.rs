//! Tests snapshots during concurrent writes, with every kind of key, and on an operator's request.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use highwater_testkit::mysql::Server;
use serde_json::json;

use crate::pipeline::{Pipeline, numbers};

const CHUNK: &str = "incremental.snapshot.chunk.size";
const THREADS: &str = "snapshot.max.threads";

/// Takes a first snapshot while three sessions insert rows, and checks that each row is delivered
/// exactly once.
pub(crate) async fn each_row_is_read_or_inserted(server: &Server, key: &str) {
    read_while_inserting(server, key, "1").await;
}

async fn read_while_inserting(server: &Server, key: &str, threads: &str) {
    let setup = format!(
        "CREATE TABLE t (id INT {key}); INSERT INTO t SELECT n * 1000000 FROM {}",
        numbers(200)
    );
    let mut pipeline = Pipeline::new(server, &setup, &[(CHUNK, "20"), (THREADS, threads)]);
    let is_done = Arc::new(AtomicBool::new(false));
    let writers = [1, 2, 3].map(|writer| {
        let (mut session, is_done) = (server.session(&pipeline.db.database), Arc::clone(&is_done));
        std::thread::spawn(move || {
            for nth in (0..3_000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
                session.run(&format!(
                    "INSERT INTO t VALUES ({})",
                    nth * 37 % 200 * 1_000_000 + nth * 4 + writer
                ));
            }
        })
    });
    pipeline.sync().await.unwrap();
    is_done.store(true, Ordering::Relaxed);
    writers.into_iter().for_each(|it| it.join().unwrap());
    pipeline.sync().await.unwrap();
    pipeline.assert_copied("t", &["id"]);
    assert_eq!(pipeline.changes().len(), pipeline.copy_of("t").len(), "no row may come both ways");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "slow: CI runs the main path"]
async fn a_row_that_is_inserted_during_the_snapshot_comes_once() {
    for (has_names, key) in [(true, "PRIMARY KEY"), (false, "PRIMARY KEY"), (false, "")] {
        each_row_is_read_or_inserted(Server::shared(has_names), key).await;
    }
    read_while_inserting(Server::shared(true), "PRIMARY KEY", "4").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn every_kind_of_key_is_read_whole_and_once() {
    let keys = [
        ("BIGINT UNSIGNED", "18446744073709551615 - n"),
        ("DECIMAL(30,2)", "10000000000000000000000 + n / 4"),
        ("VARCHAR(20)", r"CONCAT(ELT(n % 4 + 1, 'a', 'B', 'é''', '\\'), n)"),
        (
            "VARCHAR(20) CHARACTER SET latin1 COLLATE latin1_german2_ci",
            "CONCAT(ELT(n % 3 + 1, 'ä', 'Af', 'ß'), n)",
        ),
        ("VARBINARY(4)", "CHAR(n * 37 % 256, n)"),
        ("BINARY(4)", "CHAR(n)"),
        ("DATETIME(3)", "'2020-01-01' + INTERVAL n * 1000 MICROSECOND"),
        ("TIMESTAMP", "FROM_UNIXTIME(n * 9999)"),
        ("TIME(1)", "SEC_TO_TIME((n - 9) / 2)"),
        ("ENUM('z', 'a', 'm')", "n % 3 + 1"),
        ("FLOAT", "n / 10"),
        ("BIT(9)", "n"),
    ];
    let table = |(at, (sql_type, value)): (usize, &(&str, &str))| {
        format!(
            "CREATE TABLE t{at} (n INT, k {sql_type} NOT NULL, PRIMARY KEY (k, n)); INSERT INTO t{at} SELECT n, {value} FROM {}; ",
            numbers(20)
        )
    };
    let others = "CREATE TABLE u (n INT NOT NULL, UNIQUE (n)) SELECT n FROM t0; CREATE TABLE v (k TEXT, n INT, PRIMARY KEY (k(5))) SELECT CONCAT(n, 'long text') k, n FROM t0";
    let setup = keys.iter().enumerate().map(table).collect::<String>() + others;
    let mut pipeline = Pipeline::started(Server::shared(true), &setup, &[(CHUNK, "3")]).await;
    for table in (0..keys.len()).map(|at| format!("t{at}")).chain(["u".into(), "v".into()]) {
        pipeline.assert_copied(&table, &["n"]);
    }
    assert_eq!(pipeline.changes().len(), 20 * (keys.len() + 2));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_reads_a_table_or_some_of_its_rows() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t VALUES (1), (2), (3)";
    let mut pipeline = Pipeline::started(
        Server::shared(true),
        setup,
        &[("snapshot.mode", "no_data"), (CHUNK, "2")],
    )
    .await;
    for bad in [
        json!({"tables": ["nope"]}),
        json!({"tables": ["t"], "where": "nope > 1"}),
        json!({"tables": ["t"], "where": "1) #"}),
    ] {
        assert_eq!(pipeline.request(bad).await.unwrap_err().code, "REQUEST_INVALID");
    }
    pipeline.request(json!({"tables": ["T"], "where": "`id` > 2"})).await.unwrap();
    pipeline.until(|it| it.events().len() == 1).await.unwrap();
    pipeline.request(json!({"tables": ["t"]})).await.unwrap();
    pipeline.until(|it| it.events().len() == 6).await.unwrap();
    assert_eq!(pipeline.changes(), [3, 1, 2, 3].map(|id| format!("r t {{id:{id}}}")));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_added_to_the_list_or_signalled_is_read() {
    let setup = "CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE b LIKE a; INSERT INTO a VALUES (1); INSERT INTO b VALUES (2); \
                 CREATE TABLE s (id VARCHAR(9) PRIMARY KEY, type TEXT, data TEXT)";
    let settings = [("table.include.list", "$DB.a"), ("signal.data.collection", "$DB.s")];
    let mut pipeline = Pipeline::started(Server::shared(false), setup, &settings).await;
    pipeline.set("table.include.list", "$DB.a,$DB.b");
    pipeline.sync().await.unwrap();
    pipeline.db.run(r#"INSERT INTO s VALUES ('x', 'execute-snapshot', CONCAT('{"data-collections": ["', DATABASE(), '.a"]}'))"#);
    pipeline.sync().await.unwrap();
    let rows: Vec<_> = pipeline.changes().into_iter().filter(|it| !it.starts_with("c s")).collect();
    assert_eq!(rows, ["r a {id:1}", "r b {id:2}", "r a {id:1}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_offset_does_not_grow_with_the_tables() {
    let setup: String = (0..120)
        .map(|at| {
            format!("CREATE TABLE {}{at} (id INT PRIMARY KEY) ENGINE = MyISAM;", "t".repeat(50))
        })
        .collect();
    let mut pipeline = Pipeline::new(Server::shared(true), &format!("{setup} DO 0"), &[]);
    pipeline.until(|it| it.events().len() > 4).await.unwrap();
    assert!(pipeline.offset().to_string().len() < 400);
    pipeline.stop();
    pipeline.store.0.lock().unwrap().records.retain(|it| &*it.topic != "shop.state");
    assert_eq!(pipeline.failure().await.code, highwater_mysql::code::STATE);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_that_starts_over_after_a_crash_keeps_every_key() {
    let setup = format!("CREATE TABLE t (id INT PRIMARY KEY) SELECT n id FROM {}", numbers(40));
    let mut pipeline =
        Pipeline::new(Server::shared(true), &setup, &[("topic.routing", "table"), (CHUNK, "10")]);
    pipeline.until(|it| !it.changes().is_empty()).await.unwrap();
    // The records of the chunk stay, and the offset covers none of them.
    let mut picks = [usize::MAX, 0].into_iter();
    pipeline.crash(|most| picks.next().unwrap().min(most));
    pipeline.db.run("ALTER TABLE t ADD c INT DEFAULT 7");
    pipeline.sync().await.unwrap();
    pipeline.assert_copied("t", &["id", "c"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_that_is_dropped_during_its_snapshot_is_emptied() {
    let setup = format!("CREATE TABLE t (id INT PRIMARY KEY) SELECT n id FROM {}", numbers(400));
    let mut pipeline = Pipeline::new(Server::shared(true), &setup, &[(CHUNK, "10")]);
    pipeline.until(|it| !it.changes().is_empty()).await.unwrap();
    pipeline.db.run("DROP TABLE t");
    pipeline.sync().await.unwrap();
    assert!(pipeline.copy_of("t").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_chunk_continues_after_the_stored_bytes_of_its_last_key() {
    // The text of ED40 converts back to FA5C, and that of the undefined byte 81 to a question mark.
    for (charset, keys) in
        [("cp932", ["ED40", "F040", "FA40", "FB40"]), ("cp1250", ["41", "81", "A5", "B9"])]
    {
        let rows = (1..)
            .zip(keys)
            .map(|(id, key)| format!("(x'{key}', {id})"))
            .collect::<Vec<_>>()
            .join(", ");
        let setup = format!(
            "SET sql_mode = ''; CREATE TABLE t (k CHAR(1) COLLATE {charset}_bin PRIMARY KEY, id INT); INSERT INTO t VALUES {rows}"
        );
        for threads in ["1", "3"] {
            let settings = [(CHUNK, "1"), (THREADS, threads)];
            let mut pipeline = Pipeline::started(Server::shared(true), &setup, &settings).await;
            pipeline.assert_copied("t", &["id"]);
            assert_eq!(pipeline.changes().len(), 4, "{charset} on {threads} threads");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_snapshot_thread_has_a_connection() {
    let setup = format!(
        "CREATE TABLE t (id INT PRIMARY KEY); INSERT INTO t SELECT n FROM {}",
        numbers(100)
    );
    let settings = [(CHUNK, "7"), (THREADS, "4"), ("snapshot.mode", "no_data")];
    let mut pipeline = Pipeline::started(Server::shared(true), &setup, &settings).await;
    // A named lock belongs to its connection, so each connection that reads a row takes another one.
    let condition = "id > 0 AND GET_LOCK(CONCAT('reader', CONNECTION_ID(), id * 0), 0)";
    pipeline.request(json!({"tables": ["t"], "where": condition})).await.unwrap();
    // The request is stored before the status shows it, so `sync` may not wait for it.
    pipeline.until(|it| it.changes().len() >= 100).await.unwrap();
    pipeline.sync().await.unwrap();
    let readers =
        "SELECT COUNT(IS_USED_LOCK(CONCAT('reader', id, 0))) FROM information_schema.PROCESSLIST";
    let readers = pipeline.db.run(readers);
    pipeline.assert_copied("t", &["id"]);
    assert_eq!(pipeline.changes().len(), 100);
    // The connections close when they have been idle for ten seconds.
    assert!(readers == ["4"] || readers == ["0"], "{readers:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn initial_only_reads_an_added_table_and_leaves_the_other_copies_alone() {
    let setup = "CREATE TABLE a (id INT PRIMARY KEY); CREATE TABLE b LIKE a; INSERT INTO a VALUES (1); INSERT INTO b VALUES (2)";
    let settings = [("snapshot.mode", "initial_only"), ("table.include.list", "$DB.a")];
    let mut pipeline = Pipeline::new(Server::shared(true), setup, &settings);
    pipeline.until(Pipeline::is_complete).await.unwrap();
    pipeline.db.run("INSERT INTO a VALUES (3); ALTER TABLE a ADD n INT DEFAULT 4");
    pipeline.set("table.include.list", "$DB.a,$DB.b,$DB.c");
    pipeline.until(Pipeline::is_complete).await.unwrap();
    pipeline.db.run("CREATE TABLE c LIKE b; INSERT INTO c VALUES (5); INSERT INTO b VALUES (6)");
    for _ in 0..2 {
        pipeline.stop();
        pipeline.until(Pipeline::is_complete).await.unwrap();
        assert_eq!(pipeline.changes(), ["r a {id:1}", "r b {id:2}", "r c {id:5}"]);
    }
    pipeline.set("snapshot.mode", "initial");
    pipeline.sync().await.unwrap();
    pipeline.assert_copied("a", &["id", "n"]);
    pipeline.assert_copied("b", &["id"]);
}
