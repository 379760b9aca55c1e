//! Tests that table changes without row events are detected, and that only the affected rows are
//! read again.
//!
//! See rule R7 in `internals/invariants.md`.

use highwater_connector::Retry;
use highwater_postgres::code;
use highwater_testkit::PostgresServer;
use serde_json::json;

use crate::rig::Rig;

const TABLES: &str = "
    create type mood as enum ('a', 'b');
    create table t(id int primary key, v int, mood mood[] , note varchar(9)); create table u(id int primary key, v int);
    insert into t(id, v) values (1, 1), (2, 2); insert into u values (1, 1)";

const PARTITIONED: &str = "
    create table m(id int primary key, v int) partition by list (id);
    create table m1 partition of m for values in (1); create table m2 partition of m for values in (2);
    create table m9 partition of m for values in (9); insert into m values (1, 1), (2, 2)";

const ALL_TABLES: (&str, &str) = ("publication.autocreate.mode", "all_tables");
const VIA_ROOT: (&str, &str) = ("publish.via.partition.root", "true");
const ONLY_M: (&str, &str) = ("table.include.list", "public.m,public.hw_mark");

async fn streaming(schema: &str, settings: &[(&str, &str)]) -> Rig {
    let mut rig = Rig::watchful(schema, settings).await;
    rig.quiesce().await;
    rig
}

/// Runs SQL statements while the connector is stopped, so that one catalog check sees their
/// combined effect.
async fn while_stopped(rig: &mut Rig, statements: &str) {
    rig.stopped().await;
    rig.run(statements).await;
}

#[tokio::test]
#[ignore = "slow: restarts the task for each variant"]
async fn each_kind_of_change_is_named_and_the_table_is_read_again() {
    let mut rig =
        streaming(TABLES, &[ALL_TABLES, ("table.include.list", "public.(t|u|hw_mark)")]).await;
    let changes = [
        ("alter table t alter v type int using v * 100", "rewritten by ALTER TABLE"),
        ("alter table t add c int default 7", "column c was added with values"),
        ("alter table t add r int default (random() * 9)::int", "column r was added with values"),
        ("alter table t drop c, add c int", "column c now names another column"),
        ("alter type mood rename value 'a' to 'z'", "labels or fields changed"),
        ("alter table t drop constraint t_pkey, add primary key (id, v)", "a different key"),
        (
            "truncate t;; alter table t set unlogged;; insert into t values (3, 3);; alter table t set logged",
            "unlogged",
        ),
        (
            "alter table t rename to x;; update x set v = 4;; alter table x rename to t",
            "published under the name public.x",
        ),
        (
            "create table n(like t including all);; insert into n values (5, 5);; drop table t; alter table n rename to t",
            "was dropped",
        ),
        (
            "alter publication dbz_publication set (publish = 'insert');; delete from t;; insert into t values (6, 6);; \
          alter publication dbz_publication set (publish = 'insert, update, delete, truncate')",
            "was altered",
        ),
    ];
    for (reads, (statements, reason)) in (2..).zip(changes) {
        assert_eq!(rig.count("u", "snapshot_begin"), 1, "before {statements}");
        while_stopped(&mut rig, statements).await;
        rig.assert_converges(&["t", "u"], statements).await;
        assert_eq!(rig.count("t", "snapshot_end"), reads, "{statements}");
        assert!(rig.handled().contains(reason), "{statements}: {}", rig.handled());
    }
}

#[tokio::test]
#[ignore = "slow: restarts the task for each variant"]
async fn maintenance_statements_cause_no_snapshot() {
    // An open transaction of another test would keep the rows from counting as old.
    let server = PostgresServer::start();
    let maintenance = [
        "vacuum full",
        "cluster t using t_pkey;; cluster u using u_pkey",
        "reindex table t;; alter table t alter note type varchar(99), alter v set not null;; vacuum full t",
        "alter table t alter note type text;; alter table t add c int;; alter type mood add value 'c'",
        "truncate u;; insert into u values (2, 2)",
        "alter table t owner to clear;; alter publication dbz_publication owner to clear",
        "create table m3 partition of m for values in (3);; insert into m values (3, 3)",
    ];
    for (settings, names) in [
        (vec![], ["t", "u", "m1", "m2", "m3"].as_slice()),
        (vec![ALL_TABLES, VIA_ROOT], &["t", "u", "m"]),
    ] {
        let mut rig =
            Rig::on(&server, &format!("{TABLES}; {PARTITIONED}; insert into hw_mark values (0)"))
                .await;
        rig.tune(&settings).quiesce().await;
        let reads = |rig: &Rig| {
            rig.events().filter(|it| it.op() == "snapshot_begin" || it.op() == "r").count()
        };
        let before = reads(&rig);
        for statements in maintenance {
            while_stopped(&mut rig, statements).await;
            rig.quiesce().await;
            assert_eq!(reads(&rig), before, "{statements}: {}", rig.warnings());
        }
        rig.assert_converges(names, "").await;
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn an_attached_partition_is_read_alone() {
    for (settings, name) in [(vec![ONLY_M], "m3"), (vec![ONLY_M, VIA_ROOT], "m")] {
        let mut rig = streaming(PARTITIONED, &settings).await;
        let before = rig.events().count();
        rig.run("create table m3(like m);; insert into m3 values (3, 3);; alter table m attach partition m3 for values in (3)").await;
        rig.quiesce().await;
        let read: Vec<_> = rig
            .events()
            .skip(before)
            .filter(|it| it.op() == "r")
            .map(|it| (it.table(), it.line()))
            .collect();
        assert_eq!(read, [(name, r#"r +{"id":3,"v":3}"#.to_owned())]);
        assert_eq!(
            rig.count("m", "snapshot_begin"),
            usize::from(name == "m"),
            "a part of a table has no marks"
        );
        assert!(rig.handled().contains("public.m3 was attached to public.m"), "{}", rig.handled());
    }
}

#[tokio::test]
async fn partitions_that_leave_while_the_connector_is_stopped_deliver_their_changes_first() {
    for settings in [
        vec![ONLY_M],
        vec![ONLY_M, ALL_TABLES],
        vec![ONLY_M, VIA_ROOT],
        vec![ONLY_M, ("topic.routing", "table")],
    ] {
        let mut rig = streaming(PARTITIONED, &settings).await;
        let statements = "
            create table m3 partition of m for values in (3);; create table m4 partition of m for values in (4);;
            create table other(like m including all);; insert into other values (0, 0);;
            update m set v = 5 where id = 1; insert into m values (3, 3), (4, 4);;
            alter table m detach partition m1;; drop table m3;; alter table m detach partition m4";
        while_stopped(&mut rig, statements).await;
        rig.assert_converges(
            if settings.contains(&VIA_ROOT) { &["m"] } else { &["m2"] },
            &format!("{settings:?}"),
        )
        .await;
        let changed: Vec<_> = rig
            .events()
            .filter(|it| it.hw.lane.is_some() && it.op() != "ddl")
            .map(|it| it.value["after"]["id"].clone())
            .collect();
        assert_eq!(changed, [1, 3, 4], "{settings:?}");
    }
}

#[tokio::test]
async fn a_truncated_partition_under_its_root_gets_tombstones() {
    let mut rig = streaming(PARTITIONED, &[ONLY_M, VIA_ROOT, ("topic.routing", "table")]).await;
    rig.sql("truncate m1").await;
    rig.assert_converges(&["m"], "").await;
    let tombstones: Vec<_> =
        rig.events().filter(|it| it.op() == "tombstone").map(|it| it.key.clone()).collect();
    assert_eq!(tombstones, [Some(json!({ "id": 1 }))]);
}

#[tokio::test]
async fn without_snapshots_a_changed_table_is_stale_until_it_is_requested() {
    let mut rig = streaming(TABLES, &[("snapshot.mode", "no_data")]).await;
    while_stopped(&mut rig, "alter table t alter v type int using v + 1").await;
    rig.quiesce().await;
    rig.stopped().await;
    rig.quiesce().await;
    assert!(
        rig.warnings().contains("highwater snapshot <connector> public.t"),
        "{}",
        rig.warnings()
    );
    assert_eq!(
        (rig.events().count(), &rig.report().await["tables"][0]["state"]),
        (0, &json!("stale"))
    );
    rig.order("snapshot", json!({ "tables": ["public.t"] })).await.unwrap();
    rig.assert_converges(&["t"], "").await;
    assert_eq!(rig.warnings(), "");
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn the_mode_fail_stops_until_another_is_chosen() {
    let mut rig = streaming(TABLES, &[("table.change.handling.mode", "fail")]).await;
    rig.sql("alter table t alter v type int using v + 1").await;
    let error = rig.fails().await;
    assert_eq!((error.code, error.retry), (code::TABLE_CHANGED, Retry::Never));
    assert!(
        error.what.contains("public.t")
            && error.remedy.contains("table.change.handling.mode=snapshot"),
        "{error}"
    );
    rig.crash();
    rig.set("table.change.handling.mode", "snapshot").assert_converges(&["t", "u"], "").await;
}

#[tokio::test]
async fn new_tables_are_picked_up_and_one_without_identity_stops_no_other() {
    let mut rig = streaming(TABLES, &[]).await;
    rig.sql("create table bare(id int); create table n(id int primary key); insert into bare values (1); insert into n values (1)").await;
    rig.assert_converges(&["t", "u", "n"], "").await;
    rig.sql("update bare set id = 2").await;
    let warning =
        rig.examine().await.unwrap().into_iter().find(|it| it.code == code::NOT_PUBLISHED).unwrap();
    assert!(
        rig.warnings().contains(&warning.what) && warning.what.contains("public.bare"),
        "{}",
        rig.warnings()
    );
    rig.sql(warning.remedy.split_once("; or ").unwrap().1).await;
    rig.assert_converges(&["t", "u", "n", "bare"], "").await;
    assert!(!rig.warnings().contains(code::NOT_PUBLISHED), "{}", rig.warnings());
}

#[tokio::test]
async fn a_write_from_before_a_table_was_published_is_awaited() {
    let mut rig = streaming(
        "create table t(id int primary key); create publication dbz_publication for table hw_mark",
        &[
            ("publication.autocreate.mode", "disabled"),
            ("table.include.list", "public.(t|hw_mark)"),
        ],
    )
    .await;
    let warning =
        rig.examine().await.unwrap().into_iter().find(|it| it.code == code::NOT_PUBLISHED).unwrap();
    let writer = PostgresServer::shared().client(&rig.database).await;
    writer.batch_execute("begin; insert into t values (1)").await.unwrap();
    rig.sql(&warning.remedy).await;
    rig.until("the wait", |rig| {
        rig.task.as_ref().unwrap().activity().contains("waiting for transaction")
    })
    .await;
    writer.batch_execute("commit").await.unwrap();
    rig.assert_converges(&["t"], "").await;
}

#[tokio::test]
async fn a_table_that_leaves_a_published_schema_for_a_while_is_read_again() {
    if crate::rig::is_before(15).await {
        return;
    }
    let mut rig = Rig::watchful(TABLES, &[("publication.autocreate.mode", "disabled")]).await;
    rig.sql("create schema away; create publication dbz_publication for tables in schema public")
        .await;
    rig.quiesce().await;
    while_stopped(
        &mut rig,
        "alter table u set schema away;; delete from away.u;; alter table away.u set schema public",
    )
    .await;
    rig.assert_converges(&["t", "u"], "").await;
    assert_eq!(rig.count("t", "snapshot_begin"), 1);
}

#[tokio::test]
async fn an_offset_of_form_1_is_migrated_with_what_it_shows() {
    let mut rig = Rig::watchful(
        &format!("{TABLES}; create publication dbz_publication for table t, u, hw_mark"),
        &[],
    )
    .await;
    rig.quiesce().await;
    rig.stopped().await;
    let rows = "select json_object_agg(name, row)::text from (
                  select '' as name, oid || ':' || xmin as row from pg_publication union all
                  select 'public.' || prrelid::regclass, oid || ':' || xmin from pg_publication_rel) rows";
    let mut offset = rig.stored.last().unwrap();
    offset.0.shift_remove("tables");
    offset.set("v", 1);
    offset.set("publication", rig.ask(rows).await.unwrap());
    rig.stored.put(offset);
    rig.run("alter publication dbz_publication drop table u;; delete from u;; alter publication dbz_publication add table u;; update t set v = 9").await;
    // The migration itself stores a baseline, which is not yet a comparison.
    rig.quiesce().await;
    rig.assert_converges(&["t", "u"], "").await;
    assert_eq!((rig.count("t", "snapshot_begin"), rig.count("u", "snapshot_begin")), (1, 2));
    assert_eq!(rig.stored.last().unwrap().number("v"), Some(2));
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_name_that_returns_with_another_table_has_only_that_tables_rows() {
    let mut rig = streaming(TABLES, &[ALL_TABLES, ("topic.routing", "table")]).await;
    rig.sql("drop table u").await;
    rig.quiesce().await;
    while_stopped(&mut rig, "create table u(id int primary key);; insert into u values (3)").await;
    rig.assert_converges(&["t", "u"], "").await;
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_partition_that_returns_is_not_emptied_by_a_job_that_was_waiting() {
    let mut rig =
        streaming(&format!("{TABLES}; {PARTITIONED}; create table a(id int primary key)"), &[])
            .await;
    let holder = PostgresServer::shared().client(&rig.database).await;
    rig.order("snapshot", json!({ "tables": ["a"] })).await.unwrap();
    holder.batch_execute("begin; lock table a").await.unwrap();
    rig.until("the job", |rig| rig.task.as_ref().unwrap().activity().contains("snapshot of")).await;
    rig.sql("drop table m1").await;
    rig.until("the notice", |rig| rig.handled().contains("public.m1 was dropped")).await;
    rig.run("create table m1 partition of m for values in (3);; insert into m values (3, 3)").await;
    rig.until("the notice", |rig| rig.handled().contains("public.m1 now names another")).await;
    holder.batch_execute("commit").await.unwrap();
    rig.assert_converges(&["t", "u", "m1", "m2"], "").await;
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_requested_snapshot_writes_the_tombstones_of_a_stale_table() {
    let mut rig =
        streaming(TABLES, &[("topic.routing", "table"), ("table.change.handling.mode", "warn")])
            .await;
    while_stopped(&mut rig, "alter table u alter id type int using id + 5").await;
    rig.quiesce().await;
    rig.order("snapshot", json!({ "tables": ["u"] })).await.unwrap();
    rig.assert_converges(&["t", "u"], "").await;
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn rows_that_arrive_under_no_captured_name_are_read() {
    let schemas = ("schema.include.list", "public,app");
    for (settings, statements, names) in [
        (
            vec![ALL_TABLES],
            "create table stage.n(id int primary key);; insert into stage.n values (1);; alter schema stage rename to app",
            ["t", "u", "app.n"].as_slice(),
        ),
        (
            vec![ALL_TABLES, schemas],
            "create table stage.n(id int primary key);; insert into stage.n values (1);; alter schema stage rename to app",
            ["t", "u", "app.n"].as_slice(),
        ),
        (
            vec![ALL_TABLES],
            "begin; truncate t; alter table t set unlogged; insert into t values (7, 7); alter table t set logged; commit",
            ["t", "u"].as_slice(),
        ),
    ] {
        let mut rig = streaming(&format!("{TABLES}; create schema stage"), &settings).await;
        while_stopped(&mut rig, statements).await;
        rig.assert_converges(names, statements).await;
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn dropped_uncaptured_table_is_not_mistaken_for_a_partition() {
    let schema =
        format!("create table secrets(id int primary key, v int, ssn text); {PARTITIONED}");
    for list in [ONLY_M, ("table.exclude.list", "public.secrets")] {
        let mut rig = streaming(&schema, &[ALL_TABLES, list]).await;
        while_stopped(&mut rig, "insert into secrets values (1, 1, 'x');; drop table secrets")
            .await;
        rig.quiesce().await;
        assert_eq!(rig.count("secrets", "c"), 0);
    }
}

#[tokio::test]
async fn a_partitioned_table_without_a_key_is_not_published_before_its_partitions_exist() {
    let mut rig = streaming(TABLES, &[]).await;
    rig.sql("create table ev(id int) partition by list (id)").await;
    rig.quiesce().await;
    rig.run("create table ev1 partition of ev default;; insert into ev values (1);; update ev set id = 2").await;
    rig.until("the warning", |rig| rig.warnings().contains("public.ev1 is not captured")).await;
}

#[tokio::test]
async fn a_new_table_that_the_user_cannot_read_is_stale_and_stops_no_other() {
    let schema = format!(
        "{TABLES}; create role no_select login replication password 'secret'; grant select on t, u, hw_mark to no_select;
         create publication dbz_publication for all tables"
    );
    let mut rig = streaming(&schema, &[("database.user", "no_select")]).await;
    while_stopped(
        &mut rig,
        "create table y(id int primary key);; insert into y values (1);; alter table y rename to z",
    )
    .await;
    rig.quiesce().await;
    assert!(
        rig.warnings().contains(r#"GRANT SELECT ON "public"."z" TO "no_select""#),
        "{}",
        rig.warnings()
    );
    rig.sql("grant select on z to no_select").await;
    rig.order("snapshot", json!({ "tables": ["z"] })).await.unwrap();
    rig.assert_converges(&["t", "u", "z"], "").await;
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_table_that_is_excluded_for_a_moment_is_read_again() {
    for routing in ["trail", "table"] {
        let mut rig = streaming(TABLES, &[("topic.routing", routing)]).await;
        while_stopped(&mut rig, "update u set id = 5").await;
        // The lock keeps the connector from comparing the tables before `u` is back.
        rig.sql("vacuum full t").await;
        let holder = PostgresServer::shared().client(&rig.database).await;
        holder.batch_execute("begin; lock table t").await.unwrap();
        rig.set("table.exclude.list", "public.u").started().await;
        rig.settle().await;
        rig.stopped().await;
        holder.batch_execute("commit").await.unwrap();
        rig.set("table.exclude.list", "").assert_converges(&["t", "u"], routing).await;
    }
}
