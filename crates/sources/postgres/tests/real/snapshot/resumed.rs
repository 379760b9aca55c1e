//! Tests that an interrupted initial snapshot resumes after the last row that it wrote to the log.

use std::collections::BTreeSet;

use highwater_postgres::code;

use crate::replica::replay;
use crate::rig::Rig;

/// Crashes the task during its initial snapshot. At that point `rows` rows of table `t` are in the
/// log, but their offsets are not stored.
async fn interrupted(schema: &str, settings: &[(&str, &str)], rows: usize) -> Rig {
    let mut rig = Rig::watchful(schema, settings).await;
    rig.set("snapshot.fetch.size", "1").started().await;
    crash_after(&mut rig, rows).await;
    rig
}

async fn crash_after(rig: &mut Rig, rows: usize) {
    rig.acknowledge = false;
    rig.until("the rows", |rig| rig.count("t", "r") >= rows).await;
    rig.crash();
    rig.acknowledge = true;
}

/// Asserts that snapshot rows precede changes, and that no row arrives twice.
fn assert_released_contract(rig: &Rig) {
    let mut present = BTreeSet::new();
    let events: Vec<_> = rig.events().filter(|it| it.table() == "t").collect();
    for event in &events {
        let id = |image: &str| event.value[image]["id"].to_string();
        let is_new = match event.op() {
            "r" | "c" => present.insert(id("after")),
            "d" => present.remove(&id("before")),
            "u" if event.value["before"].is_null() => present.contains(&id("after")),
            "u" => present.remove(&id("before")) && present.insert(id("after")),
            _ => true,
        };
        assert!(is_new, "{}", event.line());
    }
    let end = events.iter().position(|it| it.op() == "snapshot_end").unwrap();
    assert!(
        events[..end].iter().all(|it| it.hw.lane.is_none())
            && rig.count("t", "snapshot_begin") == 1
    );
}

#[tokio::test]
async fn changes_on_both_sides_of_each_interruption_arrive_once() {
    // Only the server can compare the keys of an enum, whose order is not that of their text.
    let labels: Vec<String> = (0..40).map(|n| format!("'{n}'")).collect();
    for (kind, threads) in [("int", "1"), ("label", "3")] {
        let schema = format!(
            "create type label as enum ({}); create table a(id int primary key); insert into a values (1);
             create table t(id {kind} primary key, v int); insert into t select g::text::{kind}, 0 from generate_series(1, 39, 2) g",
            labels.join(", ")
        );
        let mut rig = interrupted(&schema, &[("snapshot.max.threads", threads)], 6).await;
        rig.run("update t set v = 1;; delete from t where id in ('3', '35');; insert into t values ('4', 1), ('30', 1);;
                 update t set id = '2' where id = '37';; update t set id = '38' where id = '5'").await;
        rig.started().await;
        crash_after(&mut rig, 11).await;
        rig.run("update t set v = 2;; update t set id = '14' where id = '33';; update t set id = '36' where id = '15'").await;
        rig.assert_converges(&["a", "t"], kind).await;
        assert_released_contract(&rig);
        assert_eq!(rig.count("a", "r"), 1);
    }
}

#[tokio::test]
async fn a_row_that_moves_into_the_read_range_keeps_its_toasted_value() {
    let schema = "create table t(id int primary key, big text); alter table t alter big set storage external;
                  insert into t select g, repeat(g::text, 3000) from generate_series(1, 9) g";
    // On a trail the moved row is before the resumed range, so only its repair reads it.
    for (routing, rows) in [("trail", 9), ("table", 10)] {
        let mut rig = interrupted(schema, &[("topic.routing", routing)], 3).await;
        rig.run("update t set id = -1 where id = 8;; update t set id = -2 where id = -1").await;
        rig.assert_converges(&["t"], routing).await;
        assert_eq!(rig.count("t", "r"), rows, "{routing}");
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn table_topics_get_no_row_twice() {
    let schema = "create table t(id text, n bool, primary key (n, id)); insert into t select g, g % 2 = 0 from generate_series(1, 20) g";
    for routing in ["trail", "table"] {
        let mut rig = interrupted(schema, &[("topic.routing", routing)], 10).await;
        rig.assert_converges(&["t"], routing).await;
        assert_eq!(rig.count("t", "r"), 20, "{routing}");
    }
}

#[tokio::test]
async fn a_table_without_a_key_or_one_that_was_altered_starts_over() {
    for (key, meanwhile) in
        [("", "select"), ("primary key", "alter table t alter id type int using -id")]
    {
        let schema = format!(
            "create table t(id int {key}); alter table t replica identity full; insert into t select generate_series(1, 9)"
        );
        let mut rig = interrupted(&schema, &[], 5).await;
        rig.sql(meanwhile).await;
        rig.assert_converges(&["t"], meanwhile).await;
        assert!(rig.count("t", "snapshot_begin") >= 2);
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_reader_that_ignores_marks_loses_deleted_rows_when_a_table_starts_over() {
    let schema =
        "create table t(id int primary key, v int); insert into t select generate_series(1, 20), 0";
    for (order, ddl) in [("page", "select"), ("key", "alter table t add c int")] {
        let mut rig = interrupted(schema, &[("snapshot.read.order", order)], 6).await;
        rig.run("delete from t where id in (1, 2, 19);; insert into t values (2, 1);; update t set id = 30 where id = 3").await;
        rig.sql(ddl).await;
        rig.started().await;
        crash_after(&mut rig, 9).await;
        rig.sql("delete from t where id = 4").await;
        rig.assert_converges(&["t"], order).await;
        let copy = replay(rig.events().filter(|it| it.op() != "snapshot_begin"), true);
        assert_eq!(copy, rig.tables(&["t"]).await, "{order}");
    }
}

#[tokio::test]
async fn parallel_readers_hold_no_lock_between_chunks() {
    let mut rig = Rig::watchful(
        "create table t(id int primary key); insert into t select generate_series(1, 400)",
        &[("snapshot.max.threads", "3")],
    )
    .await;
    rig.set("snapshot.fetch.size", "1").started().await;
    rig.until("a row", |rig| rig.count("t", "r") > 0).await;
    rig.sql("set lock_timeout = '60s'; alter table t add c int").await;
    rig.assert_converges(&["t"], "").await;
    assert_eq!((rig.count("t", "r"), rig.count("t", "snapshot_begin")), (400, 1));
}

#[tokio::test]
async fn initial_only_reads_once_and_leaves_nothing_at_the_server() {
    let schema = "create table t(id int primary key); create table bare(id int); insert into t select generate_series(1, 9); insert into bare values (1)";
    let mut rig = interrupted(schema, &[("snapshot.mode", "initial_only")], 5).await;
    for _ in 0..2 {
        rig.started().await;
        rig.until("the end", |rig| rig.task.as_ref().unwrap().activity().contains("is complete"))
            .await;
        rig.stopped().await;
    }
    assert_eq!((rig.copies(), rig.count("t", "r")), (rig.tables(&["t", "bare"]).await, 9));
    let left = "select ((select count(*) from pg_publication) +
                (select count(*) from pg_replication_slots where database = current_database() and not temporary))::text";
    assert_eq!(rig.ask(left).await.unwrap(), "0");
}

#[tokio::test]
#[ignore = "slow: restarts the task for each variant"]
async fn always_reads_at_every_start_and_when_needed_replaces_a_missing_slot() {
    for (mode, routing) in [
        ("always", "trail"),
        ("when_needed", "trail"),
        ("when_needed", "table"),
        ("initial", "trail"),
    ] {
        let schema = "create table t(id int primary key); insert into t values (1), (2); create table gone as table t; alter table gone add primary key (id)";
        let mut rig =
            Rig::watchful(schema, &[("snapshot.mode", mode), ("topic.routing", routing)]).await;
        for _ in 0..2 {
            rig.quiesce().await;
            rig.stopped().await;
        }
        assert_eq!(rig.count("t", "r"), if mode == "always" { 4 } else { 2 });
        rig.release(rig.stored.last()).await.unwrap();
        rig.sql("delete from t where id = 1").await;
        // The topic of a dropped table keeps its rows.
        let names: &[&str] = if routing == "trail" { &["t"] } else { &["t", "gone"] };
        rig.sql(if routing == "trail" { "drop table gone" } else { "select" }).await;
        if mode == "initial" {
            assert_eq!(rig.refused().await.code, code::SLOT_MISSING);
            continue;
        }
        rig.assert_converges(names, mode).await;
        assert_ne!(rig.trail[0].hw.generation, rig.trail.last().unwrap().hw.generation);
    }
}
