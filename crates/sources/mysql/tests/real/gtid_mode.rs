//! Tests MySQL transactions that have no GTID. A GTID set cannot show that such a transaction was
//! missed.

use highwater_mysql::code;
use highwater_testkit::mysql::Server;
use serde_json::json;

use crate::mysql_only::release;
use crate::pipeline::Pipeline;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY)";

/// SQL that switches GTIDs off. The server's times have whole seconds, so each switch first waits
/// for the next second.
const OFF: &str = "DO SLEEP(1); SET GLOBAL gtid_mode = ON_PERMISSIVE; \
                   SET GLOBAL gtid_mode = OFF_PERMISSIVE";
const ON: &str = "DO SLEEP(1); SET GLOBAL gtid_mode = ON_PERMISSIVE; SET GLOBAL gtid_mode = ON";

/// Rotates the binary log, and stops the task once its offset is in the new file.
async fn stop_in_new_file(pipeline: &mut Pipeline) {
    pipeline.db.run("FLUSH BINARY LOGS");
    let file = pipeline.db.log_end().0;
    pipeline.until(|it| it.offset().text("file") == Some(&file)).await.unwrap();
    pipeline.stop();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MySQL"]
async fn a_purge_of_transactions_without_gtids_stops_the_task() {
    let server = Server::of(&release(), &["--gtid-mode=OFF_PERMISSIVE"]);
    let mut pipeline = Pipeline::started(&server, TABLE, &[]).await;
    stop_in_new_file(&mut pipeline).await;
    assert_eq!(pipeline.offset().text("gtids"), None);
    pipeline.db.run(&format!("INSERT INTO t VALUES (1); {ON}"));
    pipeline.db.purge();
    assert_eq!(pipeline.failure().await.code, code::PURGED);
    // Release 0.2.0 stored an empty set here.
    pipeline.store.0.lock().unwrap().offset.as_mut().unwrap().set("gtids", "");
    assert_eq!(pipeline.failure().await.code, code::PURGED);

    pipeline.set("snapshot.mode", "when_needed");
    pipeline.db.run("DO SLEEP(1)");
    pipeline.sync().await.unwrap();
    pipeline.set("snapshot.mode", "initial");
    pipeline.db.purge();
    pipeline.db.run("INSERT INTO t VALUES (2)");
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), ["gap t", "r t {id:1}", "c t {id:2}"]);
    assert!(!pipeline.fact("warnings").contains(code::PURGED));

    pipeline.stop();
    pipeline.db.run(&format!("{OFF}; INSERT INTO t VALUES (3); {ON}"));
    pipeline.db.purge();
    assert_eq!(pipeline.failure().await.code, code::PURGED);
    assert_eq!(pipeline.findings().await[0].code, code::PURGED);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs MySQL"]
async fn an_imported_offset_does_not_skip_transactions_without_gtids() {
    let server = Server::of(&release(), &[]);
    let mut pipeline = Pipeline::new(&server, TABLE, &[]);
    let (file, pos) = pipeline.db.log_end();
    let state = pipeline.db.run("SELECT @@GLOBAL.gtid_executed; SELECT UNIX_TIMESTAMP()");
    let time: i64 = state[1].parse().unwrap();
    // Like Debezium's offset, it names no server.
    let offset = json!({ "v": 1, "file": file, "pos": pos, "gtids": state[0], "ts_sec": time });
    pipeline.store.0.lock().unwrap().offset = serde_json::from_value(offset).ok();
    pipeline.db.run(&format!("{OFF}; INSERT INTO t VALUES (1); {ON}; INSERT INTO t VALUES (2)"));
    // Under gtid_mode=ON, the server refuses to send the first insert.
    assert_eq!(pipeline.failure().await.code, code::UNREADABLE);
    assert_eq!(pipeline.changes(), [""; 0]);
}
