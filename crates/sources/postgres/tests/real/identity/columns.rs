//! Tests column ids after DDL. A column must keep its id if the catalog identifies it with
//! certainty. Otherwise its table must get a new snapshot.

use super::{FAIL, FOLLOW, streaming};

const TABLE: &str =
    "create table t(id int primary key, a int, b int); insert into t values (1, 10, 20)";

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn proved_changes_need_no_second_read() {
    let mut rig = streaming(TABLE, &[FOLLOW, FAIL]).await;
    let steps = [
        (
            "alter table t rename a to x;; alter table t rename b to a;; alter table t rename x to b",
            "t column_renamed column_renamed",
        ),
        ("alter table t add c int;; update t set c = a * 100", "t column_added"),
        (
            "alter table t drop a;; alter table t rename c to a;; insert into t values (2, 1, 2)",
            "t column_dropped column_renamed",
        ),
        ("alter table t drop b;; alter table t add b int", "t column_dropped column_added"),
    ];
    for (count, (statements, change)) in (1..).zip(steps) {
        rig.migrate_while_stopped(statements).await;
        let changes = rig.schema_changes();
        assert_eq!((changes.len(), changes.last().unwrap().as_str()), (count, change));
        rig.assert_copied(statements).await;
    }
    assert_eq!(rig.rows_read(), 1);
}

#[tokio::test]
async fn a_replaced_column_gets_a_new_id_although_the_stream_looks_the_same() {
    let mut rig = streaming(TABLE, &[FOLLOW]).await;
    let statements = "update t set b = 21;; alter table t drop b;; alter table t add b int;; insert into t values (2, 1, 2)";
    rig.migrate_while_stopped(statements).await;
    assert_eq!(rig.schema_changes(), ["t column_dropped column_added"]);
    assert!(rig.handled().contains("column b was renamed or replaced"), "{}", rig.handled());
    rig.assert_copied(statements).await;
}

#[tokio::test]
async fn a_replay_numbers_events_as_before_although_the_catalog_has_moved_on() {
    let mut rig = streaming(TABLE, &[FOLLOW]).await;
    rig.acknowledge = false;
    rig.sql("insert into t values (2, 1, 2), (3, 1, 2)").await;
    rig.settle().await;
    rig.crash();
    rig.acknowledge = true;
    rig.migrate("alter table t drop b;; alter table t add b int").await;
    let streamed = rig.events().filter(|event| event.hw.lane.is_some());
    let streamed: Vec<_> = streamed.map(|event| (event.op(), event.hw.index)).collect();
    assert_eq!(streamed, [("c", 0), ("c", 1), ("c", 0), ("c", 1)]);
    rig.assert_copied("").await;
}

#[tokio::test]
async fn descriptions_without_ids_get_them_at_the_start() {
    let mut rig = streaming(TABLE, &[FAIL]).await;
    rig.stopped().await;
    for description in &mut rig.descriptions {
        description.identity = highwater_connector::TableIdentity::default();
        description.columns.iter_mut().for_each(|column| column.id = None);
    }
    rig.migrate("alter table t rename a to c;; insert into t values (2, 1, 2)").await;
    assert_eq!((rig.schema_changes(), rig.rows_read()), (vec!["t column_renamed".to_owned()], 1));
}
