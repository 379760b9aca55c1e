//! Tests large transactions, reading from standbys, failover and server shutdown.

use std::time::{Duration, Instant};

use highwater_connector::Retry;
use highwater_postgres::code;
use highwater_testkit::PostgresServer;
use serde_json::json;
use tokio_postgres::Client;

use crate::rig::{Rig, WAIT_TIMEOUT};

const TABLE: &str = "create table t(id int primary key, v text); insert into t values (0, 'first')";

async fn holds(client: &Client, sql: &str) {
    let begun = Instant::now();
    while !client
        .query_one(sql, &[])
        .await
        .is_ok_and(|row| row.get::<_, Option<bool>>(0) == Some(true))
    {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "waited in vain for {sql}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_transaction_in_progress_is_spilled_and_appears_only_at_its_commit() {
    for limit in ["100000000", "1000"] {
        let mut rig = Rig::watchful(TABLE, &[("transaction.spill.max.bytes", limit)]).await;
        rig.sql(&format!("alter database {} set logical_decoding_work_mem = '64kB'", rig.database))
            .await;
        rig.quiesce().await;
        let server = PostgresServer::shared();
        let (kept, aborted) =
            (server.client(&rig.database).await, server.client(&rig.database).await);
        let rows = |from: u32| {
            format!("insert into t select g, 'v' from generate_series({from}, {from} + 999) g;")
        };
        let sql = format!(
            "begin; {} savepoint s; {} savepoint inner_one; {} release inner_one; {}",
            rows(1000),
            rows(2000),
            rows(3000),
            rows(4000)
        );
        kept.batch_execute(&sql).await.unwrap();
        aborted.batch_execute(&format!("begin; {}", rows(9000))).await.unwrap();
        assert_eq!(
            rig.stream("insert into t values (1, 'small')").await,
            [r#"c +{"id":1,"v":"small"}"#]
        );
        let is_spilled = rig.task.as_ref().unwrap().activity().contains("spilled");
        assert_eq!(is_spilled, limit != "1000" && rig.version().await >= 14);
        aborted.batch_execute("rollback").await.unwrap();
        kept.batch_execute(&format!("rollback to s; {} commit", rows(5000))).await.unwrap();
        // After the restart the server may send the transaction differently, but its events must
        // get the same indexes.
        rig.until("a part", |rig| rig.count("t", "c") > 1).await;
        rig.crash();
        rig.assert_converges(&["t"], limit).await;
        assert_eq!(
            (rig.count("t", "c"), rig.events().next_back().unwrap().hw.count),
            (2001, Some(2000))
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_ends_although_nothing_is_polled_or_stored() {
    let server = PostgresServer::start();
    let mut rig = Rig::on(&server, "create table t(id int primary key, v text)").await;
    // Without a timeout a blocked shutdown waits forever, so the test does not depend on timing.
    rig.sql("alter system set wal_sender_timeout = 0").await;
    server.command("reload");
    rig.set("slot.watch.interval.ms", "3600000").set("status.update.interval.ms", "60000");
    for (mode, rows, is_polled) in
        [("fast", 1, true), ("fast", 3000, false), ("smart", 3000, false)]
    {
        let is_snapshot = mode == "smart";
        let fill = format!(
            "truncate t; insert into t select g, repeat('x', 8000) from generate_series(1, {rows}) g"
        );
        if is_snapshot {
            rig.release(rig.stored.last()).await.unwrap();
            rig.stored.0.lock().unwrap().clear();
            rig.sql(&fill).await;
            rig.set("snapshot.mode", "initial").started().await;
            rig.until("a row", |rig| rig.count("t", "r") > 0).await;
        } else {
            rig.stream("select").await;
            rig.acknowledge = false;
            rig.sql(&fill).await;
            rig.until("the change", |rig| !is_polled || rig.count("t", "c") > 0).await;
        }
        rig.db = PostgresServer::shared().client("postgres").await;
        server.halting(mode).await.unwrap();
        rig.crash();
        rig.acknowledge = true;
        server.command("resume");
        rig.db = server.client(&rig.database).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL 18"]
async fn a_standby_is_a_source_also_across_its_promotion() {
    let Some(server) = PostgresServer::of_release(18) else { return };
    let mut rig = Rig::on(&server, TABLE).await;
    server.put("postgresql.auto.conf", "hot_standby_feedback = on\n");
    let port = server.follow();
    let standby = PostgresServer::client_at(port, &rig.database).await;
    let refusal = rig.tune(&[("database.port", &port.to_string())]).refused().await;
    rig.sql(refusal.remedy.strip_prefix("on the primary: ").unwrap()).await;
    holds(&standby, "select count(*) = 1 from pg_publication").await;
    // A slot on a standby waits for the primary to log its running transactions.
    let primary = server.client(&rig.database).await;
    let logging = tokio::spawn(async move {
        while primary.batch_execute("select pg_log_standby_snapshot()").await.is_ok() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    });
    rig.quiesce().await;
    rig.order("snapshot", json!({ "tables": ["t"] })).await.unwrap();
    rig.sql("insert into t values (1, 'standby')").await;
    rig.assert_converges(&["t"], "").await;
    logging.abort();
    server.command("succeed");
    rig.db = standby;
    rig.stream("insert into t values (2, 'promoted')").await;
    rig.crash();
    rig.sql("insert into t values (3, 'restarted')").await;
    rig.assert_converges(&["t"], "").await;
    assert_eq!(rig.count("t", "snapshot_end"), 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs PostgreSQL 18"]
async fn a_failover_slot_survives_a_promotion() {
    let Some(server) = PostgresServer::of_release(18) else { return };
    let mut rig = Rig::on(&server, TABLE).await;
    rig.tune(&[("slot.failover", "false")]).quiesce().await;
    rig.stopped().await;
    // The default converts the existing slot.
    rig.values.remove("slot.failover");
    rig.quiesce().await;
    rig.sql("select pg_create_physical_replication_slot('standby', true)").await;
    let port = server.follow();
    let standby = PostgresServer::client_at(port, &rig.database).await;
    let source = format!(
        "host=127.0.0.1 port={} user=postgres password=secret dbname=postgres",
        server.port
    );
    for (name, value) in [
        ("primary_conninfo", &*source),
        ("primary_slot_name", "standby"),
        ("hot_standby_feedback", "on"),
        ("sync_replication_slots", "on"),
    ] {
        standby.batch_execute(&format!("alter system set {name} = '{value}'")).await.unwrap();
    }
    standby.batch_execute("select pg_reload_conf()").await.unwrap();
    rig.run("alter system set synchronized_standby_slots = 'standby';; select pg_reload_conf()")
        .await;
    // The standby's copy becomes persistent once the primary's slot has passed the copy's creation
    // point.
    let (is_synced, begun) = (
        "select exists (select from pg_replication_slots where synced and not temporary)",
        Instant::now(),
    );
    while !standby.query_one(is_synced, &[]).await.unwrap().get::<_, bool>(0) {
        assert!(begun.elapsed() < WAIT_TIMEOUT, "the slot is not synchronized");
        rig.stream("select pg_log_standby_snapshot()").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    rig.stream("insert into t values (1, 'delivered')").await;
    rig.crash();
    rig.sql("insert into t values (2, 'not read')").await;
    holds(&standby, "select count(*) = 3 from t").await;
    let error = rig.set("database.port", &port.to_string()).refused().await;
    assert_eq!((error.code, error.retry), (code::STANDBY, Retry::Backoff));
    server.halt("immediate");
    server.command("succeed");
    rig.db = standby;
    rig.sql("insert into t values (3, 'promoted')").await;
    rig.assert_converges(&["t"], "").await;
    assert_eq!((rig.count("t", "c"), rig.count("t", "snapshot_end")), (3, 1));
}

#[tokio::test]
#[ignore = "needs PostgreSQL 18"]
async fn an_invalidated_slot_is_reported_with_its_reason() {
    let Some(server) = PostgresServer::of_release(18) else { return };
    let mut rig = Rig::on(&server, TABLE).await;
    rig.tune(&[]).quiesce().await;
    rig.stopped().await;
    rig.run("alter system set idle_replication_slot_timeout = 1;; select pg_reload_conf()").await;
    let begun = Instant::now();
    while rig.ask("select invalidation_reason from pg_replication_slots").await.is_none() {
        assert!(begun.elapsed() < WAIT_TIMEOUT);
        rig.run("select pg_sleep(0.2);; checkpoint").await;
    }
    let refusal = rig.refused().await;
    assert!(
        refusal.code == code::SLOT_LOST && refusal.remedy.contains("idle_replication_slot_timeout"),
        "{refusal}"
    );
    assert!(rig.idle_hold().await.unwrap().says.contains("idle"));
    rig.run("alter system reset idle_replication_slot_timeout;; select pg_reload_conf();; delete from t;; insert into t values (1)").await;
    rig.set("snapshot.mode", "when_needed").assert_converges(&["t"], "").await;
}
