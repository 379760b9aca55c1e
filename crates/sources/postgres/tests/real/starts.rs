//! Tests on a real server how the task starts for the main combinations of stored offset and
//! replication slot state.
//!
//! See rule P3 in `internals/invariants.md`.

use highwater_connector::Retry;
use highwater_postgres::{Lsn, code};
use highwater_testkit::PostgresServer;

use crate::rig::{Event, Rig, replayed};

/// Sets up a connector that has streamed one row and was then stopped.
async fn stopped() -> Rig {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.stream("insert into t values(1)").await;
    rig.task.take().unwrap().stop().await;
    rig
}

fn edit(rig: &Rig, change: impl FnOnce(&mut highwater_connector::SourceOffset)) {
    let mut offset = rig.stored.last().unwrap();
    change(&mut offset);
    rig.stored.put(offset);
}

#[tokio::test]
async fn intent_is_stored_before_the_slot_is_created() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.started().await;
    let stored = rig.stored.0.lock().unwrap().clone();
    assert_eq!(stored[0].text("state"), Some("intent"));
    assert_eq!(stored[0].text("slot"), Some(rig.slot()));
    assert!(stored[0].text("system_id").is_some() && stored[0].text("lsn").is_none());
    assert_eq!(stored[1].text("state"), Some("snapshot"));
}

#[tokio::test]
async fn no_slot_is_created_without_a_stored_intent() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    *rig.stored.1.lock().unwrap() = Some(0);
    assert_eq!(rig.refused().await.code, "LOG_AWAY");
    let slots = "select count(*)::text from pg_replication_slots where database=current_database()";
    assert_eq!(rig.ask(slots).await.as_deref(), Some("0"));
    // The publication is created before the intent and the slot.
    assert_eq!(rig.ask("select count(*)::text from pg_publication").await.as_deref(), Some("1"));
}

#[tokio::test]
async fn slot_without_a_stored_position_is_recreated() {
    let mut rig = Rig::new("create table t(id int primary key); insert into t values(1)").await;
    *rig.stored.1.lock().unwrap() = Some(1);
    assert_eq!(rig.refused().await.code, "LOG_AWAY");
    assert_eq!(rig.stored.last().unwrap().text("state"), Some("intent"));
    let old = rig.confirmed().await;
    *rig.stored.1.lock().unwrap() = None;
    rig.started().await;
    assert!(rig.confirmed().await > old);
    rig.settle().await;
    assert_eq!(rig.lines(), ["snapshot_begin", r#"r +{"id":1}"#, "snapshot_end"]);
}

#[tokio::test]
async fn checks_report_a_missing_slot_for_a_position_but_not_for_an_intent() {
    let rig = stopped().await;
    rig.sql(&format!("select pg_drop_replication_slot('{}')", rig.slot())).await;
    let is_reported =
        async || rig.examine().await.unwrap().iter().any(|it| it.code == code::SLOT_MISSING);
    assert!(is_reported().await);
    let intent = rig.stored.0.lock().unwrap()[0].clone();
    rig.stored.put(intent);
    assert!(!is_reported().await);
}

#[tokio::test]
async fn an_intent_with_its_slot_begins_again() {
    let mut rig = Rig::new("create table t(id int primary key); insert into t values(1)").await;
    rig.started().await;
    rig.crash();
    let intent = rig.stored.0.lock().unwrap()[0].clone();
    let old = rig.confirmed().await;
    rig.stored.0.lock().unwrap().clear();
    rig.stored.put(intent);
    rig.started().await;
    assert!(rig.confirmed().await > old, "it is another slot");
    rig.settle().await;
    assert_eq!(rig.lines(), ["snapshot_begin", r#"r +{"id":1}"#, "snapshot_end"]);
}

#[tokio::test]
async fn position_without_a_slot_is_rejected_and_creates_no_slot() {
    let mut rig = stopped().await;
    rig.sql(&format!("select pg_drop_replication_slot('{}')", rig.slot())).await;
    let refusal = rig.refused().await;
    assert_eq!((refusal.code, refusal.retry), (code::SLOT_MISSING, Retry::Never));
    let slots = rig
        .ask("select count(*)::text from pg_replication_slots where database=current_database()")
        .await;
    assert_eq!(slots.as_deref(), Some("0"));
}

#[tokio::test]
async fn slot_whose_wal_was_removed_is_rejected() {
    let server = PostgresServer::start();
    let mut rig =
        Rig::on(&server, "create table t(id int primary key); create table noisy(v text)").await;
    rig.set("table.include.list", "public.t,public.hw_mark");
    rig.stream("insert into t values(1)").await;
    rig.task.take().unwrap().stop().await;
    rig.sql("alter system set max_slot_wal_keep_size = '16MB'").await;
    rig.sql("select pg_reload_conf()").await;
    let status =
        format!("select wal_status from pg_replication_slots where slot_name='{}'", rig.slot());
    for _ in 0..20 {
        rig.sql("insert into noisy select repeat('z',1000) from generate_series(1,20000)").await;
        rig.sql("select pg_switch_wal()").await;
        rig.sql("checkpoint").await;
        if rig.ask(&status).await.as_deref() == Some("lost") {
            break;
        }
    }
    let refusal = rig.refused().await;
    assert_eq!((refusal.code, refusal.retry), (code::SLOT_LOST, Retry::Never));
    assert!(refusal.remedy.contains("replaces slot"), "{refusal}");
}

#[tokio::test]
async fn advanced_slot_is_rejected_with_both_positions() {
    let mut rig = stopped().await;
    rig.sql("insert into t values(2)").await;
    let sql = format!("select pg_replication_slot_advance('{}', pg_current_wal_lsn())", rig.slot());
    rig.sql(&sql).await;
    let refusal = rig.refused().await;
    assert_eq!((refusal.code, refusal.retry), (code::BEHIND, Retry::Never));
    let stored = rig.stored.last().unwrap();
    assert!(refusal.what.contains(stored.text("lsn").unwrap()), "{refusal}");
    assert!(refusal.what.contains(&rig.confirmed().await.to_string()), "{refusal}");
}

#[tokio::test]
async fn remedy_for_an_advanced_slot_works() {
    let mut rig = stopped().await;
    rig.sql("insert into t values(2)").await;
    let sql = format!("select pg_replication_slot_advance('{}', pg_current_wal_lsn())", rig.slot());
    rig.sql(&sql).await;
    let confirmed = rig.confirmed().await;
    let verdict = rig.edit(&format!(r#"{{"lsn":"{confirmed}"}}"#), true).await;
    let highwater_connector::OffsetDecision::Accepted(Some(offset)) = verdict else {
        panic!("{verdict:?}")
    };
    rig.stored.put(offset);
    let lines = rig.stream("insert into t values(3)").await;
    assert_eq!(lines, [r#"c +{"id":3}"#]);
}

#[tokio::test]
async fn a_slot_without_an_offset_is_refused_and_stays() {
    let mut rig = stopped().await;
    rig.stored.0.lock().unwrap().clear();
    let before = rig.confirmed().await;
    assert_eq!(rig.refused().await.code, code::SLOT_FOREIGN);
    assert_eq!(rig.confirmed().await, before);
    assert!(rig.stored.last().is_none(), "a refusal stores nothing");
}

#[tokio::test]
async fn adopted_slot_resumes_at_its_confirmed_position() {
    let mut rig = stopped().await;
    rig.sql("insert into t values(2)").await;
    rig.stored.0.lock().unwrap().clear();
    let before = rig.events().count();
    rig.set("slot.adopt", "stream");
    rig.started().await;
    rig.settle().await;
    let lines: Vec<_> = rig.lines().split_off(before);
    assert_eq!(lines.last().unwrap(), r#"c +{"id":2}"#);
    assert!(lines.iter().all(|line| line.starts_with('c')));
}

#[tokio::test]
async fn resnapshot_recreates_a_slot_without_an_offset() {
    let mut rig = stopped().await;
    rig.stored.0.lock().unwrap().clear();
    rig.trail.clear();
    rig.set("slot.adopt", "resnapshot").set("snapshot.mode", "initial");
    rig.started().await;
    rig.settle().await;
    assert_eq!(rig.lines(), ["snapshot_begin", r#"r +{"id":1}"#, "snapshot_end"]);
}

#[tokio::test]
async fn resnapshot_does_not_drop_a_slot_of_another_owner() {
    let other = Rig::new("").await;
    for (in_other_database, create, code) in [
        (false, "pg_create_physical_replication_slot('NAME')", code::SLOT_PLUGIN),
        (false, "pg_create_logical_replication_slot('NAME', 'test_decoding')", code::SLOT_PLUGIN),
        (true, "pg_create_logical_replication_slot('NAME', 'pgoutput')", code::SLOT_DATABASE),
    ] {
        let mut rig = Rig::new("").await;
        let name = rig.slot().to_owned();
        let owner = if in_other_database { &other } else { &rig };
        owner.sql(&format!("select {}", create.replace("NAME", &name))).await;
        let describe = format!(
            "select (slot_type, plugin, database, restart_lsn)::text from pg_replication_slots \
             where slot_name = '{name}'"
        );
        let before = rig.ask(&describe).await;
        assert_eq!(rig.refused().await.remedy, "choose another slot.name");
        assert_eq!(rig.set("slot.adopt", "resnapshot").refused().await.code, code);
        assert_eq!(rig.ask(&describe).await, before);
        assert_eq!(rig.idle_hold().await, None, "no advice may drop the slot");
        rig.set("slot.name", &format!("{name}_own")).started().await;
    }
}

#[tokio::test]
async fn a_slot_of_another_plugin_or_database_is_refused() {
    let mut rig = stopped().await;
    rig.sql(&format!("select pg_drop_replication_slot('{}')", rig.slot())).await;
    let make =
        format!("select pg_create_logical_replication_slot('{}','test_decoding')", rig.slot());
    rig.sql(&make).await;
    assert_eq!(rig.refused().await.code, code::SLOT_PLUGIN);
    rig.sql(&format!("select pg_drop_replication_slot('{}')", rig.slot())).await;
    let make = format!("select pg_create_logical_replication_slot('{}','pgoutput')", rig.slot());
    PostgresServer::shared().client("postgres").await.batch_execute(&make).await.unwrap();
    assert_eq!(rig.refused().await.code, code::SLOT_DATABASE);
}

#[tokio::test]
async fn a_position_of_the_future_or_of_another_server_is_refused() {
    let mut rig = stopped().await;
    edit(&rig, |offset| offset.set("lsn", "FFFF/0"));
    assert_eq!(rig.refused().await.code, code::AHEAD);
    rig.stored.0.lock().unwrap().pop();
    edit(&rig, |offset| offset.set("system_id", "1"));
    assert_eq!(rig.refused().await.code, code::OTHER_SERVER);
    rig.stored.0.lock().unwrap().pop();
    edit(&rig, |offset| offset.set("timeline", 9));
    assert_eq!(rig.refused().await.code, code::TIMELINE);
    rig.stored.0.lock().unwrap().pop();
    edit(&rig, |offset| offset.set("lsn", 17));
    assert_eq!(rig.refused().await.code, code::OFFSET);
}

#[tokio::test]
async fn bare_offset_gets_the_server_identity_and_keeps_unknown_fields() {
    let mut rig = stopped().await;
    let lsn = rig.stored.last().unwrap().text("lsn").unwrap().to_owned();
    let bare = format!(r#"{{"lsn":"{lsn}","note":"by hand"}}"#);
    rig.stored.put(serde_json::from_str(&bare).unwrap());
    let lines = rig.stream("insert into t values(2)").await;
    assert_eq!(lines, [r#"c +{"id":2}"#]);
    let offset = rig.stored.last().unwrap();
    assert!(offset.text("system_id").is_some() && offset.number("timeline") == Some(1));
    assert_eq!(offset.text("note"), Some("by hand"));
}

#[tokio::test]
async fn active_slot_is_a_retriable_error() {
    let mut rig = stopped().await;
    let mut other = Rig::new("create table t(id int primary key)").await;
    other.values.clone_from(&rig.values);
    other.stored = std::sync::Arc::clone(&rig.stored);
    other.started().await;
    let error = rig.refused().await;
    assert_eq!((error.code, error.retry), (code::SLOT_ACTIVE, Retry::Backoff));
    other.task.take().unwrap().stop().await;
    assert_eq!(rig.stream("insert into t values(2)").await, [r#"c +{"id":2}"#]);
}

#[tokio::test]
async fn transaction_that_blocks_slot_creation_is_named() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.set("slot.create.timeout.ms", "1000");
    let open = PostgresServer::shared().client(&rig.database).await;
    open.batch_execute("begin; insert into t values(1)").await.unwrap();
    let error = rig.refused().await;
    assert_eq!((error.code, error.retry), (code::SLOT_WAITS, Retry::Backoff));
    assert!(error.what.contains("transaction ") && error.what.contains("postgres"), "{error}");
    open.batch_execute("commit").await.unwrap();
    rig.started().await;
    rig.settle().await;
    assert_eq!(rig.lines(), ["snapshot_begin", r#"r +{"id":1}"#, "snapshot_end"]);
}

#[tokio::test]
async fn stop_confirms_no_unstored_position() {
    let mut rig = Rig::new("create table t(id int primary key)").await;
    rig.stream("insert into t values(1)").await;
    rig.acknowledge = false;
    rig.sql("insert into t values(2)").await;
    rig.until("the row", |rig| rig.events().count() == 2).await;
    rig.task.take().unwrap().stop().await;
    // An idle position may have been stored and confirmed before the row arrived.
    let stored: Lsn = rig.stored.last().unwrap().text("lsn").unwrap().parse().unwrap();
    assert!(rig.confirmed().await <= stored);
}

#[tokio::test]
async fn dropped_publication_is_not_recreated_once_an_offset_exists() {
    let mut rig = stopped().await;
    rig.sql("drop publication dbz_publication").await;
    assert_eq!(rig.refused().await.code, code::PUBLICATION);
    assert_eq!(rig.ask("select count(*)::text from pg_publication").await.as_deref(), Some("0"));
}

#[tokio::test]
async fn newly_captured_table_is_read_before_its_changes() {
    let mut rig = Rig::new(
        "create table a(id int primary key); create table late(id int primary key, v text)",
    )
    .await;
    rig.set("table.include.list", "public.a,public.hw_mark");
    rig.started().await;
    rig.settle().await;
    rig.sql("insert into late values(1,'before'); insert into a values(1)").await;
    rig.settle().await;
    rig.crash();
    // Also write while the connector is stopped.
    rig.sql("insert into late values(2,'between'); insert into a values(2)").await;
    rig.set("table.include.list", "public.a,public.late,public.hw_mark");
    // A crash between publishing the table and its snapshot must not lose the snapshot.
    rig.started().await;
    rig.crash();
    rig.started().await;
    rig.sql("insert into late values(3,'after'); update late set v='changed' where id=1").await;
    rig.settle().await;
    let of = |table: &str| replayed(rig.events().filter(|event| event.table() == table));
    let late: Vec<String> = of("late").values().map(|row| row["v"].to_string()).collect();
    assert_eq!(late, [r#""changed""#, r#""between""#, r#""after""#]);
    // The other table is not read again, and none of its changes is left out or doubled.
    let a: Vec<String> =
        rig.events().filter(|event| event.table() == "a").map(Event::line).collect();
    assert_eq!(a.iter().filter(|line| line.starts_with("c ")).count(), 2, "{a:?}");
}
