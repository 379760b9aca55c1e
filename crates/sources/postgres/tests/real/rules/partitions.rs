//! Tests table exclusions and column settings that name a partitioned table or an inheritance
//! parent.

use bytes::Bytes;
use highwater_connector::LoggedRecord;
use highwater_postgres::code;
use serde_json::{Value, json};

use super::{
    ALL_TABLES, PER_TABLE, Setting, assert_no_leak, ids, run, run_while_stopped, streaming,
};
use crate::rig::Rig;

/// A table with two levels of partitions. The partition `far.p2` is in another schema and has a
/// different column order.
const PEOPLE: &str = "
    create schema vault; create schema far;
    create table vault.people(id int primary key, name text, ssn text) partition by list (id);
    create table p1 partition of vault.people for values in (1);
    create table middle partition of vault.people for values in (2, 3) partition by list (id);
    create table far.p2(ssn text, name text, id int not null);
    alter table middle attach partition far.p2 for values in (2);
    alter table p1 replica identity full; alter table far.p2 replica identity full;
    insert into vault.people values (1, 'a', 'hidden-1'), (2, 'b', 'hidden-2')";

const VIA_ROOT: Setting = ("publish.via.partition.root", "true");
const NO_SSN: Setting = ("column.exclude.list", "vault.people.ssn");
const NO_PEOPLE: Setting = ("table.exclude.list", "vault.people");

/// SQL that changes rows in existing partitions, and in a new partition within the transaction that
/// creates it.
const CHANGES: &str = "
    update vault.people set ssn = 'hidden-new';; delete from vault.people where id = 2;;
    create table p3 partition of middle for values in (3);
    insert into vault.people values (3, 'c', 'hidden-3')";

/// SQL that drops an existing partition, and creates and removes two others.
const DEPARTURES: &str = "
    create table p4 partition of vault.people for values in (4);;
    create table p5 partition of vault.people for values in (5);;
    insert into vault.people values (4, 'd', 'hidden-4'), (5, 'e', 'hidden-5');;
    update vault.people set ssn = 'hidden-last';;
    drop table p4;; alter table vault.people detach partition p5;; drop table p1;;
    alter table vault.people detach partition middle";

#[tokio::test]
#[ignore = "slow: restarts the task for each variant"]
async fn every_column_rule_reaches_the_partitions() {
    let ssn = "vault.people.ssn";
    for (settings, expected) in [
        (vec![NO_SSN], None),
        (vec![NO_SSN, VIA_ROOT], None),
        (vec![("column.include.list", "vault.people.(id|name),public.hw_mark.n"), PER_TABLE], None),
        (vec![("column.mask.with.3.chars", ssn), PER_TABLE], Some(3)),
        (vec![("column.mask.hash.MD5.with.salt.x", ssn)], Some(32)),
        (vec![("column.mask.hash.v2.SHA-256.with.salt.x", ssn), ALL_TABLES], Some(64)),
        (vec![("column.truncate.to.2.chars", ssn)], Some(2)),
    ] {
        let mut rig = streaming(PEOPLE, &settings).await;
        run(&mut rig, CHANGES).await;
        rig.order("snapshot", json!({ "tables": ["vault.people"] })).await.unwrap();
        rig.quiesce().await;
        assert_no_leak(&rig, &settings);
        assert_eq!(ids(&rig, "rc"), [1, 2, 3], "{settings:?}");
        for row in rig.events().map(|it| &it.value["after"]).filter(|it| it.is_object()) {
            assert!(row["name"].is_string(), "{settings:?}: {row}");
            assert_eq!(row.get("ssn").and_then(Value::as_str).map(str::len), expected);
        }
        assert!(!rig.warnings().contains("matches no"), "{}", rig.warnings());
    }
}

#[tokio::test]
async fn a_column_stays_hidden_in_partitions_that_leave() {
    let included = ("table.include.list", "vault.people,public.hw_mark");
    for settings in [vec![NO_SSN], vec![NO_SSN, ALL_TABLES, PER_TABLE], vec![NO_SSN, included]] {
        let mut rig = streaming(PEOPLE, &settings).await;
        run_while_stopped(&mut rig, DEPARTURES).await;
        assert_eq!(ids(&rig, "ru"), [1, 2, 4, 5], "{settings:?}");
        run_while_stopped(&mut rig, "update p5 set name = 'x';; update far.p2 set name = 'x'")
            .await;
        assert_no_leak(&rig, &settings);
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn an_excluded_table_keeps_its_partitions_out_even_when_they_leave() {
    let no_schema = ("schema.exclude.list", "vault");
    for settings in [
        vec![NO_PEOPLE],
        vec![NO_PEOPLE, ALL_TABLES],
        vec![NO_PEOPLE, ALL_TABLES, VIA_ROOT],
        vec![no_schema, ALL_TABLES, PER_TABLE],
    ] {
        let mut rig = streaming(PEOPLE, &settings).await;
        run(&mut rig, CHANGES).await;
        run_while_stopped(&mut rig, DEPARTURES).await;
        let later = "update p5 set name = 'x';; create table other(like p5 including all);;
                     insert into other values (9, 'i', 'shown')";
        run_while_stopped(&mut rig, later).await;
        assert_no_leak(&rig, &settings);
        assert_eq!(ids(&rig, "rcu"), [9], "{settings:?}");
        assert!(rig.warnings().contains("public.p5"), "{}", rig.warnings());
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_parent_that_came_and_went_unseen_is_recognized_by_its_name() {
    let statements = "create table t(id int primary key, ssn text) partition by list (id);;
                      create table t_1 partition of t default;; insert into t values (1, 'hidden-1');;
                      drop table t";
    for rule in [("column.exclude.list", "public.t.ssn"), ("table.exclude.list", "public.t")] {
        let mut rig = streaming("", &[rule, ALL_TABLES]).await;
        run_while_stopped(&mut rig, statements).await;
        assert_no_leak(&rig, rule);
    }
}

#[tokio::test]
async fn a_partition_can_be_excluded_from_a_captured_table() {
    let mut rig = streaming(PEOPLE, &[("table.exclude.list", "public.middle")]).await;
    run(&mut rig, CHANGES).await;
    assert_eq!(ids(&rig, "rcu"), [1]);
}

#[tokio::test]
async fn an_excluded_partition_without_an_identity_keeps_its_parent_unpublished() {
    let mut rig = streaming("", &[("table.exclude.list", "public.bare")]).await;
    let tables = "create table t(id int) partition by list (id);
                  create table keyed partition of t (primary key (id)) for values in (1);
                  create table bare partition of t for values in (2); insert into t values (2)";
    run_while_stopped(&mut rig, tables).await;
    rig.sql("delete from bare").await;
    assert!(rig.warnings().contains("public.bare"), "{}", rig.warnings());
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn under_the_roots_name_the_rules_of_a_partition_hold_or_stop_the_task() {
    let mut rig =
        streaming(PEOPLE, &[VIA_ROOT, ("column.exclude.list", "public.middle.ssn")]).await;
    run(&mut rig, CHANGES).await;
    assert_no_leak(&rig, "a column rule");

    let mut rig = Rig::watchful(PEOPLE, &[VIA_ROOT, ("table.exclude.list", "public.middle")]).await;
    assert_eq!(rig.refused().await.code, code::CONFIG);
    rig.set("table.exclude.list", "public.p4").quiesce().await;
    rig.run(
        "create table p4 partition of vault.people for values in (4); insert into p4 values (4)",
    )
    .await;
    let error = rig.fails().await;
    assert!(error.code == code::CONFIG && error.what.contains("public.p4"), "{error}");
    assert_eq!(ids(&rig, "rc"), [1, 2]);
    rig.crash();
    rig.set("table.exclude.list", "").quiesce().await;
    assert_eq!(ids(&rig, "rc"), [1, 2, 4]);
}

#[tokio::test]
async fn a_list_that_excludes_every_partition_still_captures_the_root() {
    let mut rig = streaming(PEOPLE, &[VIA_ROOT, ("table.exclude.list", r".*\.p\d")]).await;
    run(&mut rig, CHANGES).await;
    assert_eq!(ids(&rig, "rc"), [1, 2, 3]);
    assert!(rig.warnings().contains("published under the name vault.people"), "{}", rig.warnings());
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn keys_snapshot_settings_and_signals_reach_the_partitions() {
    let settings = [
        PER_TABLE,
        ("message.key.columns", "vault.people:name"),
        ("snapshot.include.collection.list", "vault.people"),
        ("snapshot.select.statement.overrides", "vault.people"),
        (
            "snapshot.select.statement.overrides.vault.people",
            "select * from vault.people where people.id > 1 and name <> 'p1'",
        ),
        ("signal.data.collection", "public.signals"),
    ];
    let schema =
        format!("{PEOPLE}; create table signals(id text primary key, type text, data text)");
    let mut rig = streaming(&schema, &settings).await;
    assert_eq!(ids(&rig, "r"), [2]);
    let signal = r#"insert into signals values ('s', 'execute-snapshot', '{"data-collections": ["vault.people"]}')"#;
    run(&mut rig, &format!("update p1 set ssn = null;; {signal}")).await;
    assert_eq!(ids(&rig, "r"), [1, 2]);
    for event in rig.events().filter(|it| it.value["after"]["name"].is_string()) {
        assert_eq!(event.key, Some(json!({ "name": event.value["after"]["name"] })));
    }
}

#[tokio::test]
async fn exclusions_and_masks_reach_inheriting_tables() {
    let schema = "create table base(id int primary key, ssn text);
                  create table child(more int, primary key (id)) inherits (base);
                  insert into child values (1, 'hidden-1')";
    let changes = "create table chunk(primary key (id)) inherits (child);;
                   insert into chunk values (2, 'hidden-2');; alter table child no inherit base;;
                   update child set more = 1";
    for (rule, expected) in [
        (("column.mask.with.1.chars", "public.base.ssn"), &[1, 2][..]),
        (("table.exclude.list", "public.base"), &[]),
    ] {
        let mut rig = streaming(schema, &[rule, ALL_TABLES]).await;
        run_while_stopped(&mut rig, changes).await;
        assert_no_leak(&rig, rule);
        assert_eq!(ids(&rig, "rcu"), expected);
        assert_eq!(rig.warnings().contains("inherits from"), expected.is_empty());
    }
}

#[tokio::test]
async fn state_that_names_no_families_still_hides_a_dropped_partition() {
    let mut rig = streaming(PEOPLE, &[NO_SSN]).await;
    rig.stopped().await;
    // Release 0.2.0 does not store this field.
    for (_, LoggedRecord { value, .. }) in &mut rig.stored.2.lock().unwrap().records {
        let text = value.as_ref().map(|it| String::from_utf8_lossy(it).replace("family", "other"));
        *value = text.map(Bytes::from);
    }
    run(&mut rig, DEPARTURES).await;
    assert_eq!(ids(&rig, "ru"), [1, 2, 4, 5]);
    assert_no_leak(&rig, "old state");
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn defaults_do_not_make_a_new_table_look_like_a_detached_partition() {
    let tables = "alter table vault.people alter name set default '', alter ssn set default '';;
                  create table p4 partition of vault.people for values in (4);
                  alter table vault.people detach partition p4; insert into p4 values (4, 'd', 'hidden-4');;
                  create table staff(id serial primary key, name text default '', ssn text default '');
                  insert into staff values (9, 'i', 'shown')";
    for settings in [vec![NO_PEOPLE], vec![NO_SSN, ALL_TABLES]] {
        let mut rig = streaming(PEOPLE, &settings).await;
        run_while_stopped(&mut rig, tables).await;
        assert_no_leak(&rig, &settings);
        assert_eq!(rig.copies()["staff"], [r#"id=9 name="i" ssn="shown""#], "{settings:?}");
    }
}
