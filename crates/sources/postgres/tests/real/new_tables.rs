//! Tests that each row of a new table is inserted once, and that no other table's rows are (rule R17).

use highwater_testkit::PostgresServer;

use crate::rig::Rig;

const OLD: &str = "
    create table t(id int primary key); insert into t values (1);
    create table m(id int primary key) partition by list (id)";

async fn streaming() -> Rig {
    let mut rig = Rig::watchful(OLD, &[]).await;
    rig.quiesce().await;
    rig
}

/// Returns the sorted ids of a table's insert records.
fn inserted(rig: &Rig, table: &str) -> Vec<i64> {
    let inserts = rig.events().filter(|event| event.table() == table && event.op() == "c");
    let mut ids: Vec<_> = inserts.filter_map(|event| event.value["after"]["id"].as_i64()).collect();
    ids.sort_unstable();
    ids
}

#[tokio::test]
async fn rows_from_before_and_after_publishing_are_inserted_once() {
    for (key, identity) in [("primary key", "default"), ("", "full")] {
        let mut rig = streaming().await;
        rig.stopped().await;
        rig.sql(&format!(
            "create table n(id int {key}, v int); alter table n replica identity {identity};
             insert into n select generate_series(1, 9)"
        ))
        .await;

        // The snapshot waits for this transaction, so the next changes are streamed first.
        let writer = PostgresServer::shared().client(&rig.database).await;
        writer.batch_execute("begin; insert into n values (10)").await.unwrap();
        rig.started().await;
        rig.sql("insert into n values (0), (11); update n set v = 1 where id in (2, 11)").await;
        rig.settle().await;
        assert_eq!(inserted(&rig, "n"), [0, 11], "{identity}");
        writer.batch_execute("commit").await.unwrap();

        rig.until("a late insert", |rig| rig.count("n", "c") > 3).await;
        rig.crash();
        rig.assert_converges(&["t", "n"], identity).await;
        assert_eq!(inserted(&rig, "n"), Vec::from_iter(0..=11), "{identity}");
    }
}

#[tokio::test]
async fn a_table_that_gets_its_key_later_has_its_rows_inserted() {
    let mut rig = streaming().await;
    rig.sql("create table n(id int); insert into n values (1)").await;
    rig.quiesce().await;
    rig.sql("alter table n add primary key (id)").await;
    rig.assert_converges(&["t", "n"], "").await;
    assert_eq!(inserted(&rig, "n"), [1]);
}

#[tokio::test]
async fn a_replacement_and_an_attached_partition_insert_nothing() {
    let mut rig = streaming().await;
    rig.stopped().await;
    rig.sql(
        "create table n(like t including all); insert into n table t; drop table t; alter table n rename to t;
         create table p(like m including all); insert into p values (1);
         alter table m attach partition p for values in (1)",
    )
    .await;
    rig.quiesce().await;
    assert_eq!([rig.count("t", "r"), rig.count("p", "r")], [2, 1]);
    assert_eq!([rig.count("t", "c"), rig.count("p", "c")], [0, 0]);
}
