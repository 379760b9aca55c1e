//! Tests tables whose topic names collide, and that a repeated snapshot does not remove rows that
//! consumers keep because deletes are skipped.

use highwater_postgres::code;
use serde_json::json;

use super::{ALL_TABLES, PER_TABLE, run, run_while_stopped, streaming};

const FIRST: &str = "create table a_b(id int primary key); insert into a_b values (1), (2)";
const SECOND: &str = r#"create table "a b"(id int primary key); insert into "a b" values (7)"#;

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_table_keeps_its_topic_across_a_restart() {
    for settings in [vec![PER_TABLE], vec![PER_TABLE, ALL_TABLES]] {
        let mut rig = streaming(FIRST, &settings).await;
        rig.stopped().await;
        rig.sql(SECOND).await;
        for _ in 0..2 {
            rig.started().await;
            assert_eq!(rig.fails().await.code, code::TOPIC_NAME);
            rig.crash();
        }
        rig.set("table.exclude.list", "public.a b").assert_converges(&["a_b"], "").await;
        assert_eq!(rig.events().count(), 2);
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn the_topic_of_a_dropped_table_is_reused_without_tombstones() {
    let mut rig = streaming(FIRST, &[PER_TABLE]).await;
    run_while_stopped(&mut rig, &format!("drop table a_b; {SECOND}")).await;
    rig.order("snapshot", json!({ "tables": ["public.a b"] })).await.unwrap();
    rig.quiesce().await;
    assert!(rig.events().all(|event| event.op() == "r"), "{:?}", rig.lines());
    assert!(rig.warnings().contains("share the topic"), "{}", rig.warnings());
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_second_read_keeps_the_rows_whose_deletes_are_skipped() {
    for routing in ["trail", "table"] {
        let settings = [("topic.routing", routing), ("skipped.operations", "d")];
        let mut rig = streaming(FIRST, &settings).await;
        run(&mut rig, "delete from a_b where id = 1;; alter table a_b add v int default 1").await;
        rig.order("snapshot", json!({ "tables": ["a_b"] })).await.unwrap();
        run(
            &mut rig,
            "create table later as select 1 as id; alter table later add primary key (id)",
        )
        .await;
        assert_eq!(rig.copies()["a_b"], ["id=1", "id=2 v=1"], "{routing}");
        let marks = usize::from(routing == "trail");
        for table in ["a_b", "later"] {
            assert_eq!(
                ["snapshot_begin", "snapshot_end"].map(|op| rig.count(table, op)),
                [marks; 2]
            );
        }
    }
}

#[tokio::test]
async fn a_second_read_of_an_archive_without_a_key_warns_of_repeated_rows() {
    let schema = "create table log(n int); alter table log replica identity full; insert into log values (1)";
    let mut rig = streaming(schema, &[("skipped.operations", "d")]).await;
    assert!(!rig.warnings().contains("repeated rows"), "{}", rig.warnings());
    rig.order("snapshot", json!({ "tables": ["log"] })).await.unwrap();
    rig.until("the warning", |rig| rig.warnings().contains("public.log has no key and deletes"))
        .await;
}
