//! Tests creating, renaming and dropping tables, and asking the connector to catch up with the
//! database (a barrier request).

use serde_json::json;

use super::{ALL_TABLES, FOLLOW, streaming};

const TABLES: &str =
    "create table t(id int primary key, v int); create table u(id int primary key, w int);
                      insert into t values (1, 1); insert into u values (2, 2)";

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_tables_life_is_announced_without_rows() {
    for settings in [&[][..], &[ALL_TABLES], &[FOLLOW]] {
        let mut rig = streaming(TABLES, settings).await;
        for statement in
            ["create table n(id int primary key)", "alter table n rename to m", "drop table m"]
        {
            rig.migrate(statement).await;
            rig.assert_copied(statement).await;
        }
        assert_eq!(rig.schema_changes(), ["n table_created", "m table_renamed", "m table_dropped"]);
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn only_consumers_that_know_names_get_a_renamed_table_again() {
    for (settings, rereads) in [(&[FOLLOW][..], false), (&[], true)] {
        let mut rig = streaming(TABLES, settings).await;
        for statements in [
            "alter table t rename to x;; insert into x values (3, 3);; alter table u rename to t;; alter table x rename to u",
            "drop table t;; alter table u rename to t",
        ] {
            let before = rig.rows_read();
            rig.migrate_while_stopped(statements).await;
            rig.assert_copied(statements).await;
            assert_eq!(rig.rows_read() > before, rereads, "{statements}");
        }
    }
}

#[tokio::test]
async fn changes_under_an_uncaptured_name_are_reported_as_replaced() {
    let mut rig =
        streaming(TABLES, &[FOLLOW, ("table.include.list", "public.(t|u|hw_mark)")]).await;
    let statements = "alter table t rename to x;; update x set v = 5;; alter table x rename to t";
    rig.migrate_while_stopped(statements).await;
    let ops: Vec<_> =
        rig.events().filter(|it| it.table() == "t").skip(3).map(|it| it.op()).collect();
    assert_eq!(ops, ["gap", "snapshot_begin", "r", "snapshot_end"]);
    assert!(rig.warnings().contains("changes that were not delivered"), "{}", rig.warnings());
    rig.assert_copied(statements).await;
}

#[tokio::test]
async fn starting_over_reports_dropped_tables_once() {
    let mut rig = streaming(TABLES, &[("slot.adopt", "resnapshot")]).await;
    for statements in ["drop table u;; alter table t rename v to x", ""] {
        rig.stopped().await;
        rig.stored.0.lock().unwrap().clear();
        rig.migrate(statements).await;
        assert_eq!(rig.schema_changes(), ["u table_dropped", "t column_renamed"]);
        assert_eq!(rig.count("u", "snapshot_begin"), 2);
        rig.assert_copied(statements).await;
    }
}

#[tokio::test]
async fn a_barrier_covers_requests_migrations_and_asynchronous_commits() {
    let mut rig = streaming(TABLES, &[]).await;
    rig.order("snapshot", json!({ "tables": ["u"] })).await.unwrap();
    let statements = "set synchronous_commit = off;; alter table t alter v type bigint using v * 10;;
                      create table n(id int primary key);; insert into n values (1);; insert into u values (3, 3)";
    rig.migrate(statements).await;
    assert_eq!(rig.count("u", "snapshot_end"), 2);
    rig.assert_copied(statements).await;
}

#[tokio::test]
async fn a_table_that_takes_its_name_back_without_a_row_is_announced() {
    let schema = "create table t(id int primary key); insert into t values (1)";
    let mut rig = streaming(schema, &[ALL_TABLES, FOLLOW]).await;
    rig.migrate_while_stopped(
        "alter table t rename to old;; create table t(id int primary key);; insert into t values (2);; \
         alter table t rename to u;; alter table old rename to t",
    )
    .await;
    let changes = rig.schema_changes();
    assert!(changes.contains(&"t table_replaced".to_owned()), "{changes:?}");
}
