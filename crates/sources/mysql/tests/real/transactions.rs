//! Tests that only committed rows are delivered, each exactly once, for every way in which the
//! server logs a transaction.

use highwater_mysql::code;
use highwater_testkit::mysql::Server;

use crate::pipeline::{Pipeline, numbers};

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY, v MEDIUMTEXT)";

#[tokio::test(flavor = "multi_thread")]
async fn xa_rows_arrive_at_their_commit_also_after_a_restart() {
    let server = Server::start(&[]);
    let mut pipeline = Pipeline::new(&server, TABLE, &[]);
    let prepare = |database: &str, xid: &str, id: u32| {
        let mut session = server.session(database);
        session.run(&format!(
            "XA START {xid}; INSERT INTO t (id) VALUES ({id}); XA END {xid}; XA PREPARE {xid}"
        ));
        session
    };
    let mut early = prepare(&pipeline.db.database, "'early'", 1);
    pipeline.sync().await.unwrap();
    let [mut undone, mut kept, mut late] = [("'a'", 2), ("'b', 'é', 7", 3), ("'c'", 4)]
        .map(|(xid, id)| prepare(&pipeline.db.database, xid, id));
    pipeline.db.run(
        "XA START 'one'; INSERT INTO t (id) VALUES (5); XA END 'one'; XA COMMIT 'one' ONE PHASE",
    );
    undone.run("XA ROLLBACK 'a'");
    kept.run("XA COMMIT 'b', 'é', 7");
    pipeline.db.run("FLUSH BINARY LOGS");
    pipeline.sync().await.unwrap();
    pipeline.stop();
    late.run("XA COMMIT 'c'");
    early.run("XA COMMIT 'early'");
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), [5, 3, 4, 1].map(|id| format!("c t {{id:{id},v:null}}")));

    let mut lost = prepare(&pipeline.db.database, "'lost'", 6);
    pipeline.db.purge();
    pipeline.sync().await.unwrap();
    pipeline.stop();
    lost.run("XA COMMIT 'lost'");
    assert_eq!(pipeline.failure().await.code, code::XA);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_the_log_undoes_are_not_delivered() {
    let setup = format!("{TABLE}; CREATE TABLE plain (id INT PRIMARY KEY) ENGINE = MyISAM");
    let mut pipeline = Pipeline::started(Server::shared(false), &setup, &[]).await;
    // The second transaction is too large for memory. A table without transactions makes the server log the rollback.
    for (id, size) in [(10, 1), (20, 3 << 20)] {
        let insert = |nth: u32| format!("INSERT INTO t VALUES ({}, REPEAT('x', {size}))", id + nth);
        let [kept, undone, nested, last] = [1, 2, 3, 4].map(insert);
        pipeline.db.run(&format!(
            "BEGIN; {kept}; SAVEPOINT `a b`; {undone}; INSERT INTO plain VALUES ({id}); SAVEPOINT c; {nested}; ROLLBACK TO c; ROLLBACK TO `A B`; {last}; COMMIT"
        ));
    }
    pipeline.sync().await.unwrap();
    let ids: Vec<_> =
        pipeline.events().iter().filter_map(|it| it["after"]["id"].as_u64()).collect();
    assert_eq!(ids, [10, 11, 14, 20, 21, 24]);
}

/// Checks that the task resumes after a stop inside a multi-statement transaction. The transaction
/// is too large to buffer, so the task reads it twice.
pub(crate) async fn resumes_inside_a_transaction(server: &Server, session_settings: &str) {
    let mut pipeline = Pipeline::started(server, TABLE, &[]).await;
    let rows = numbers(6_000);
    pipeline.db.run(&format!(
        "{session_settings}; BEGIN; INSERT INTO t SELECT n, REPEAT(SHA2(n, 256), 16) FROM {rows}; UPDATE t SET id = -id WHERE id % 2 = 0; COMMIT"
    ));
    for least in [1_000, 7_000] {
        pipeline.until(|it| it.store.0.lock().unwrap().records.len() > least).await.unwrap();
        assert!(pipeline.offset().number("event_index").is_some());
        pipeline.stop();
    }
    pipeline.sync().await.unwrap();
    let log = pipeline.store.0.lock().unwrap();
    let events: Vec<_> =
        log.records.iter().filter_map(|it| it.hw.as_ref()).filter(|hw| hw.lane.is_some()).collect();
    assert!(events.iter().map(|hw| hw.index).eq(0..9_000), "each event must come once");
    assert_eq!(
        events.iter().filter_map(|hw| Some((hw.index, hw.count?))).collect::<Vec<_>>(),
        [(8_999, 9_000)]
    );
    drop(log);
    pipeline.assert_copied("t", &["id", "v"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restart_delivers_exactly_the_rest_of_a_transaction() {
    resumes_inside_a_transaction(&Server::start(&[]), "DO 0").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_may_span_packets() {
    let limit = [("producer.override.max.request.size", "60000000")];
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, v LONGTEXT); INSERT INTO t VALUES (1, REPEAT('a', 17000000))";
    let server = Server::start(&[]);
    let mut pipeline = Pipeline::started(&server, setup, &limit).await;
    pipeline.db.run("UPDATE t SET v = CONCAT(v, 'b')");
    pipeline.sync().await.unwrap();
    let lengths: Vec<_> =
        pipeline.events().iter().filter_map(|it| it["after"]["v"].as_str().map(str::len)).collect();
    assert_eq!(lengths, [17_000_000, 17_000_001]);
    pipeline.set("producer.override.max.request.size", "2000");
    pipeline.db.run("DELETE FROM t");
    let error = pipeline.failure().await;
    assert!(error.code == code::TOO_LARGE && error.what.contains(r#"{"id":1}"#), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn columns_that_an_image_lacks_are_absent_and_not_null() {
    let setup = "CREATE TABLE t (id INT PRIMARY KEY, a INT DEFAULT 5, b TEXT)";
    let mut pipeline = Pipeline::started(Server::shared(false), setup, &[]).await;
    pipeline.db.run(
        "SET binlog_row_image = MINIMAL; INSERT INTO t (id) VALUES (1); UPDATE t SET b = 'x'; DELETE FROM t; \
         SET binlog_row_image = NOBLOB; INSERT INTO t VALUES (2, 1, 'large'); UPDATE t SET a = 2",
    );
    pipeline.sync().await.unwrap();
    assert_eq!(
        pipeline.changes(),
        ["c t {id:1}", "u t {id:1,b:x}", "d t {id:1}", "c t {id:2,a:1,b:large}", "u t {id:2,a:2}"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_in_statement_format_stops_only_for_a_captured_table() {
    let setup = format!("{TABLE}; CREATE TABLE other LIKE t; INSERT INTO t VALUES (1, 'old')");
    let mut pipeline =
        Pipeline::started(Server::shared(true), &setup, &[("table.include.list", "$DB.t")]).await;
    pipeline.db.run("SET binlog_format = STATEMENT; INSERT INTO other SELECT * FROM t");
    pipeline.sync().await.unwrap();
    pipeline.db.run("/* app */ UPDATE other JOIN t USING (id) SET t.v = 'new'");
    assert_eq!(pipeline.failure().await.code, code::STATEMENT_LOGGED);
    pipeline.set("table.change.handling.mode", "snapshot");
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), ["r t {id:1,v:old}", "gap t", "r t {id:1,v:new}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_damaged_event_stops_the_task() {
    let server = Server::start(&[]);
    let mut pipeline = Pipeline::started(&server, TABLE, &[]).await;
    pipeline.stop();
    pipeline
        .db
        .run("INSERT INTO t VALUES (1, 'good'); INSERT INTO t VALUES (2, REVERSE('eldeen'))");
    let path = format!("{}/data/{}", server.dir, pipeline.db.log_end().0);
    let at = std::fs::read(&path).unwrap().windows(6).position(|it| it == b"needle").unwrap();
    std::os::unix::fs::FileExt::write_at(
        &std::fs::File::options().write(true).open(path).unwrap(),
        b"N",
        at as u64,
    )
    .unwrap();
    assert_eq!(pipeline.failure().await.code, code::UNREADABLE);
    assert_eq!(pipeline.changes(), ["c t {id:1,v:good}"]);
}
