//! Tests snapshots that an operator requests while changes are being streamed.

use highwater_testkit::PostgresServer;
use serde_json::json;

use crate::rig::Rig;

const TABLE: &str = "
    create table t(id int primary key, v int, big text); alter table t alter big set storage external;
    insert into t select g, 0, repeat(g::text, 3000) from generate_series(1, 30) g";

const NO_DATA: (&str, &str) = ("snapshot.mode", "no_data");

async fn request(rig: &mut Rig) {
    rig.quiesce().await;
    rig.order("snapshot", json!({ "tables": ["T"] })).await.unwrap();
}

#[tokio::test]
async fn changes_flow_and_no_row_repeats_across_crashes() {
    for routing in ["trail", "table"] {
        let mut rig = Rig::watchful(TABLE, &[NO_DATA, ("topic.routing", routing)]).await;
        request(&mut rig).await;
        for rows in [4, 12, 20] {
            // The task stores each chunk's offset at its next poll, so the crash comes before that.
            rig.acknowledge = false;
            rig.until("a chunk", |rig| rig.count("t", "r") >= rows).await;
            rig.crash();
            rig.acknowledge = true;
            rig.sql("update t set v = v + 1 where id % 2 = 0").await;
            rig.started().await;
        }
        rig.assert_converges(&["t"], routing).await;
        assert_eq!(
            (rig.count("t", "r"), rig.count("t", "snapshot_begin")),
            (30, usize::from(routing == "trail"))
        );
        let ops: String = rig.events().map(|it| it.op()).filter(|op| op.len() == 1).collect();
        assert!(ops.contains("ur") && ops.contains("ru"), "{ops}");
        assert_eq!(rig.report().await["tables"][0]["state"], "completed");
    }
}

#[tokio::test]
async fn a_key_that_moves_from_the_unread_range_keeps_its_toasted_value() {
    let mut rig = Rig::watchful(TABLE, &[NO_DATA]).await;
    request(&mut rig).await;
    rig.until("a chunk", |rig| rig.count("t", "r") >= 4).await;
    rig.run("update t set id = -1 where id = 30;; update t set id = 99 where id = 2;; update t set v = 1 where id = 29").await;
    rig.assert_converges(&["t"], "").await;
    assert!(rig.events().any(|it| it.op() == "u" && it.unchanged == ["big"]));
}

/// Starts a commit that blocks waiting for a missing synchronous standby. The commit is streamed,
/// but is not yet visible to queries.
async fn commit_unseen(
    server: &PostgresServer,
    rig: &mut Rig,
    sql: &'static str,
) -> tokio::task::JoinHandle<()> {
    let (writer, updates) = (server.client(&rig.database).await, rig.count("t", "u"));
    writer.batch_execute("set synchronous_commit = on").await.unwrap();
    let commit = tokio::spawn(async move { writer.batch_execute(sql).await.unwrap() });
    rig.until("the change", |rig| rig.count("t", "u") > updates).await;
    commit
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_commit_that_waits_for_a_synchronous_standby_is_not_overwritten() {
    let server = PostgresServer::start();
    server.put(
        "postgresql.auto.conf",
        "synchronous_commit = local\nsynchronous_standby_names = 'absent'\n",
    );
    server.command("pause");
    server.command("resume");
    let release =
        "select pg_cancel_backend(pid) from pg_stat_activity where wait_event = 'SyncRep'";
    let mut rig = Rig::on(&server, TABLE).await;
    rig.tune(&[NO_DATA]).quiesce().await;

    // A commit from before the snapshot, and before a restart, holds the snapshot back.
    let commit = commit_unseen(&server, &mut rig, "update t set v = 1 where id = 1").await;
    rig.stopped().await;
    request(&mut rig).await;
    rig.until("the wait", |rig| {
        rig.task.as_ref().unwrap().activity().contains("synchronous standby")
    })
    .await;
    rig.sql(release).await;
    commit.await.unwrap();

    // A commit during the snapshot is applied to the chunks that cannot see it.
    rig.until("a chunk", |rig| rig.count("t", "r") >= 4).await;
    let sql = "update t set v = 2 where id > 24; delete from t where id = 28";
    let commit = commit_unseen(&server, &mut rig, sql).await;
    rig.until("the end", |rig| rig.count("t", "snapshot_end") == 1).await;
    assert_eq!(
        rig.ask("select count(*)::text from t where v = 2").await.unwrap(),
        "0",
        "it is still not visible"
    );
    rig.sql(release).await;
    commit.await.unwrap();
    rig.assert_converges(&["t"], "").await;
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn an_open_transaction_does_not_hold_a_requested_snapshot_back() {
    let mut rig = Rig::watchful(TABLE, &[NO_DATA]).await;
    rig.quiesce().await;
    let writer = PostgresServer::shared().client(&rig.database).await;
    writer.batch_execute("begin; update t set v = 1 where id = 9").await.unwrap();
    request(&mut rig).await;
    rig.quiesce().await;
    writer.batch_execute("commit").await.unwrap();
    rig.assert_converges(&["t"], "").await;
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_condition_has_no_marks_and_a_cancelled_snapshot_has_no_end() {
    let keyless = "create table k(v int); alter table k replica identity full";
    let mut rig = Rig::watchful(&format!("{TABLE}; {keyless}"), &[NO_DATA]).await;
    rig.quiesce().await;
    for (tables, condition, fault) in [
        ("k", "v = 1", "has no key"),
        ("t", "nope = 1", "nope"),
        ("t", "true) --", "condition"),
        ("x", "true", "no captured table"),
    ] {
        let error = rig
            .order("snapshot", json!({ "tables": [tables], "where": condition }))
            .await
            .unwrap_err();
        assert!(error.what.contains(fault), "{error}");
    }
    rig.order("snapshot", json!({ "tables": ["public.t"], "where": "id::text like '2_'" }))
        .await
        .unwrap();
    rig.quiesce().await;
    assert_eq!((rig.count("t", "r"), rig.events().count()), (10, 10));
    rig.order("snapshot", json!({ "tables": ["t"], "where": "1 / (id - 9) = 0" })).await.unwrap();
    rig.quiesce().await;
    let failed = rig.report().await["tables"][0].clone();
    assert!(
        failed["state"] == "failed" && failed["reason"].as_str().unwrap().contains("division"),
        "{failed}"
    );

    request(&mut rig).await;
    rig.until("the begin", |rig| rig.count("t", "snapshot_begin") == 1).await;
    // The lock keeps the snapshot from ending before the request to cancel it arrives.
    let holder = PostgresServer::shared().client(&rig.database).await;
    holder.batch_execute("begin; lock table t").await.unwrap();
    rig.order("snapshot-cancel", json!({})).await.unwrap();
    rig.quiesce().await;
    assert_eq!(
        (rig.count("t", "snapshot_end"), &rig.report().await["tables"][0]["state"]),
        (0, &json!("cancelled"))
    );
    assert!(
        rig.warnings().contains("public.t is stale: its snapshot is incomplete"),
        "{}",
        rig.warnings()
    );
}

#[tokio::test]
async fn a_table_without_a_key_is_read_exactly_between_two_changes() {
    let schema = "create table t(v int); alter table t replica identity full; insert into t select g % 3 from generate_series(1, 30) g";
    let mut rig = Rig::watchful(schema, &[NO_DATA]).await;
    request(&mut rig).await;
    let mut inserts = 0;
    while rig.count("t", "snapshot_end") == 0 {
        // The inserts are limited, because the snapshot needs a pause between commits.
        if inserts < 200 {
            rig.sql("insert into t values (1)").await;
            inserts += 1;
        }
        rig.poll().await.unwrap();
    }
    rig.assert_converges(&["t"], "").await;
}
