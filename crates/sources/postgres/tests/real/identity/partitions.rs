//! Tests that consumers end up with the right rows when partitions are created, attached, detached
//! and dropped.

use highwater_connector::{Bounds, Limit};
use serde_json::json;

use super::{FAIL, FOLLOW, VIA_ROOT, streaming};

const PARTITIONED: &str = "
    create table m(id int primary key, v int) partition by range (id);
    create table m1 partition of m for values from (minvalue) to (10);
    create table m2(v int, id int not null); alter table m attach partition m2 for values from (10) to (20);
    insert into m values (1, 1), (11, 1)";

#[tokio::test]
async fn partitions_name_their_parents_and_share_the_roots_column_ids() {
    let mut rig = streaming(PARTITIONED, &[]).await;
    rig.migrate_while_stopped("alter table m rename v to w;; update m set w = 2").await;
    let newest = |name| rig.descriptions.iter().rfind(|it| it.table == name).unwrap();
    let (first, second) = (newest("public.m1"), newest("public.m2"));
    assert_eq!(
        (&first.columns[1].name, &first.columns[1].id),
        (&second.columns[0].name, &second.columns[0].id)
    );
    let (from, to) = (vec![Limit::Min], vec![Limit::Value("10".to_owned())]);
    let parent = &first.identity.parents[0];
    assert_eq!(parent.table, "public.m");
    assert_eq!(parent.bounds, Some(Bounds::Range { columns: vec!["id".to_owned()], from, to }));
    rig.migrate("alter table m detach partition m2;; drop table m1").await;
    let mut changes = rig.schema_changes();
    changes.sort();
    assert_eq!(
        changes,
        ["m1 column_renamed", "m1 table_dropped", "m2 column_renamed", "m2 partition_detached"]
    );
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn only_the_successor_of_a_dropped_partition_is_read() {
    for settings in [&[FOLLOW][..], &[FOLLOW, VIA_ROOT]] {
        let mut rig = streaming(PARTITIONED, settings).await;
        let from = rig.events().count();
        let statements = "alter table m rename id to k;; drop table m1;;
                          create table m3 partition of m for values from (0) to (10);; insert into m values (3, 3)";
        rig.migrate_while_stopped(statements).await;
        let is_drop = |it: &&crate::rig::Event| {
            it.value["schema_change"]["actions"][0]["action"] == "table_dropped"
        };
        let mut later = rig.events().skip(from).skip_while(|event| !is_drop(event));
        let drop = &later.next().unwrap().value["schema_change"];
        assert_eq!(
            (&drop["table"], &drop["parents"][0]["bounds"]["columns"]),
            (&json!("public.m1"), &json!(["k"]))
        );
        let read: Vec<_> = later.filter(|it| it.op() == "r").map(|it| &it.value["after"]).collect();
        assert_eq!(read, [&json!({ "k": 3, "v": 3 })], "{settings:?}");
    }
}

#[tokio::test]
#[ignore = "slow: CI runs the main path"]
async fn a_partition_that_is_attached_empty_stops_no_task() {
    for (role, root) in [("reader_of_leaves", "false"), ("reader_of_root", "true")] {
        let schema = format!(
            "{PARTITIONED}; create role {role} login replication password 'secret';
             grant select on all tables in schema public to {role};
             create publication dbz_publication for table m, hw_mark with (publish_via_partition_root = {root})"
        );
        let settings = [FAIL, ("database.user", role), ("publication.autocreate.mode", "disabled")];
        let mut rig = streaming(&schema, &settings).await;
        for (number, rows) in
            [(2, ""), (3, "insert into m values (30, 1);; insert into m values (31, 1)")]
        {
            let statements = format!(
                "create table p{number}(like m including all);;
                 alter table m attach partition p{number} for values from ({number}0) to ({number}9);; {rows}"
            );
            rig.migrate_while_stopped(&statements).await;
            assert_eq!((rig.warnings().as_str(), rig.rows_read()), ("", 2), "{statements}");
        }
        assert_eq!(rig.events().filter(|event| event.op() == "c").count(), 2);
    }
}

#[tokio::test]
async fn a_dropped_partition_proves_no_drop_of_its_roots_columns() {
    let mut rig = streaming(PARTITIONED, &[FOLLOW]).await;
    let statements =
        "alter table m rename v to w;; alter table m add x int;; update m set w = 2 where id = 1;;
                      alter table m rename w to v;; drop table m1";
    rig.migrate_while_stopped(statements).await;
    let changes = rig.events().filter_map(|event| event.value.get("schema_change"));
    let changes: Vec<_> = changes.filter(|change| change["table"] == "public.m1").collect();
    let actions = changes.iter().flat_map(|change| change["actions"].as_array().unwrap());
    let dropped = actions.filter(|action| action["action"] == "column_dropped");
    assert_eq!(dropped.map(|action| &action["name"]).collect::<Vec<_>>(), ["w", "x"]);
    assert_eq!(changes.last().unwrap()["columns"][1]["name"], "v");
    assert_eq!(rig.count("m2", "snapshot_end"), 2);
}
