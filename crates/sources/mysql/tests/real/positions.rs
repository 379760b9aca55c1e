//! Tests resuming after restarts, binlog purges and resets, failovers, and offset changes by an
//! operator.

use highwater_connector::{OffsetChange, OffsetDecision, Retry, SourceConnector as _};
use highwater_mysql::{MySqlConnector, code};
use highwater_testkit::mysql::Server;
use serde_json::Value;

use crate::pipeline::Pipeline;

const TABLE: &str = "CREATE TABLE t (id INT PRIMARY KEY)";

fn inserted<const N: usize>(ids: [u32; N]) -> [String; N] {
    ids.map(|id| format!("c t {{id:{id}}}"))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_purge_stops_the_task_only_if_changes_are_lost() {
    let server = Server::start(&[]);
    let mut pipeline = Pipeline::started(&server, TABLE, &[]).await;
    pipeline.stop();
    pipeline.db.purge();
    pipeline.db.run("INSERT INTO t VALUES (1)");
    pipeline.sync().await.unwrap();
    pipeline.stop();
    pipeline.db.run("INSERT INTO t VALUES (2)");
    pipeline.db.purge();
    assert_eq!(pipeline.failure().await.code, code::PURGED);
    assert_eq!(pipeline.findings().await[0].code, code::PURGED);
    pipeline.set("snapshot.mode", "no_data");
    assert!(pipeline.failure().await.remedy.contains("snapshot.mode=initial;"));
    pipeline.set("snapshot.mode", "initial_only");
    assert!(pipeline.findings().await.iter().all(|it| it.code != code::PURGED));
    pipeline.set("snapshot.mode", "when_needed");
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), ["c t {id:1}", "gap t", "r t {id:1}", "r t {id:2}"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reset_is_noticed_even_if_the_new_log_is_longer() {
    let server = Server::start(&[]);
    let reset = "DO SLEEP(1.1); RESET MASTER; RESET BINARY LOGS AND GTIDS";
    server.session("").attempt(reset);
    let mut pipeline = Pipeline::started(&server, TABLE, &[]).await;
    pipeline.stop();
    pipeline.db.attempt(reset);
    assert_eq!(pipeline.failure().await.code, code::RESET);
    (0..30).for_each(|id| drop(pipeline.db.run(&format!("INSERT INTO t VALUES ({id})"))));
    assert_eq!(pipeline.failure().await.code, code::RESET);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_killed_server_is_retried_and_nothing_repeats() {
    let server = Server::start(&["--binlog-checksum=NONE"]);
    let mut pipeline = Pipeline::started(&server, &format!("{TABLE} ; DO 0"), &[]).await;
    pipeline.db.run(
        "INSERT INTO t VALUES (1); SET GLOBAL binlog_checksum = CRC32; INSERT INTO t VALUES (2)",
    );
    server.command("kill");
    assert_eq!(pipeline.until(|_| false).await.unwrap_err().retry, Retry::Backoff);
    server.command("start");
    pipeline.db = server.session(&pipeline.db.database);
    pipeline.db.run("INSERT INTO t VALUES (3)");
    pipeline.sync().await.unwrap();
    assert_eq!(pipeline.changes(), inserted([1, 2, 3]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_replica_continues_by_gtid_and_a_stranger_does_not() {
    let [primary, replica] = [(); 2].map(|()| Server::start(&["--binlog-row-metadata=MINIMAL"]));
    // The primary's positions must be greater than the replica's.
    primary.session("").run("FLUSH BINARY LOGS; FLUSH BINARY LOGS; FLUSH BINARY LOGS");
    let mut pipeline = Pipeline::started(&primary, TABLE, &[]).await;
    pipeline.set("database.port", &replica.port);
    assert_eq!(pipeline.failure().await.code, code::OTHER_SERVER);

    let (mut follower, port) = (replica.session(""), &primary.port);
    follower.run(&match replica.is_mariadb {
        true => format!("CHANGE MASTER TO MASTER_HOST = '127.0.0.1', MASTER_PORT = {port}, MASTER_USER = 'root', MASTER_USE_GTID = slave_pos"),
        false => format!("CHANGE REPLICATION SOURCE TO SOURCE_HOST = '127.0.0.1', SOURCE_PORT = {port}, SOURCE_USER = 'root', SOURCE_AUTO_POSITION = 1"),
    });
    let count = format!("DO SLEEP(0.05); SELECT COUNT(*) FROM {}.t", pipeline.db.database);
    let mut replicate = |rows: &str| {
        follower.run("START REPLICA");
        while follower.attempt(&count) != [rows] {}
        follower.run("STOP REPLICA");
    };
    replicate("0");
    pipeline.set("database.port", port);
    let domain = if primary.is_mariadb { "SET gtid_domain_id = 7;" } else { "" };
    pipeline.db.run(&format!("INSERT INTO t VALUES (1); {domain} INSERT INTO t VALUES (2)"));
    pipeline.sync().await.unwrap();
    pipeline.set("database.port", &replica.port);
    let error = pipeline.failure().await;
    assert_eq!((error.code, error.retry), (code::AHEAD, Retry::Backoff));

    pipeline.db.run("INSERT INTO t VALUES (3)");
    replicate("3");
    primary.command("kill");
    pipeline.db = replica.session(&pipeline.db.database);
    for id in [4, 5] {
        pipeline.db.run(&format!("INSERT INTO t VALUES ({id})"));
        pipeline.sync().await.unwrap();
        pipeline.stop();
    }
    assert_eq!(pipeline.changes(), inserted([1, 2, 3, 4, 5]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_clash_of_server_ids_is_named_and_not_retried() {
    let id = [("database.server.id", "4711")];
    let mut first = Pipeline::started(Server::shared(true), TABLE, &id).await;
    let mut second = Pipeline::started(Server::shared(true), TABLE, &id).await;
    let error = first.until(|_| false).await.unwrap_err();
    assert_eq!((error.code, error.retry), (code::SERVER_ID, Retry::Never));
    second.sync().await.unwrap();
}

/// Sets fields of the offset as `highwater offsets set` does.
async fn edit(
    pipeline: &mut Pipeline,
    fields: &[(&str, Value)],
    allow_skip: bool,
) -> Result<(), String> {
    pipeline.stop();
    let mut wanted = pipeline.offset();
    fields.iter().for_each(|(name, value)| wanted.set(name, value.clone()));
    let change =
        OffsetChange { current: Some(pipeline.offset()), wanted: Some(wanted), allow_skip };
    match MySqlConnector::default().check_offset_change(&pipeline.config(), &change).await.unwrap()
    {
        OffsetDecision::Refused { what, .. } => return Err(what),
        OffsetDecision::Accepted(offset) => pipeline.store.0.lock().unwrap().offset = offset,
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_moved_offset_is_checked_and_forgets_old_definitions() {
    let server = Server::start(&["--binlog-row-metadata=MINIMAL"]);
    let mut pipeline =
        Pipeline::started(&server, "CREATE TABLE t (id INT PRIMARY KEY, a INT)", &[]).await;
    pipeline.stop();
    pipeline.db.run("INSERT INTO t VALUES (1, 1); ALTER TABLE t RENAME COLUMN a TO b");
    let end = pipeline.db.log_end().1;
    pipeline.db.run("INSERT INTO t VALUES (2, 2)");
    for (field, value, allow_skip) in
        [("pos", end, false), ("pos", end + 3, true), ("pos", 1 << 30, true), ("posn", end, true)]
    {
        assert!(
            edit(&mut pipeline, &[(field, value.into())], allow_skip).await.is_err(),
            "{field}={value}"
        );
    }
    edit(&mut pipeline, &[("pos", end.into())], true).await.unwrap();
    pipeline.sync().await.unwrap();
    // The rename was skipped, so nothing proves that consumers have the values of `b`.
    let expected = ["ddl t", "c t {id:2,b:2}", "r t {id:1,b:1}", "r t {id:2,b:2}"];
    assert_eq!(pipeline.changes(), expected);
    edit(&mut pipeline, &[("pos", end.into())], false).await.unwrap();
}
