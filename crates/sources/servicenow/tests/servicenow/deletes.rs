//! Tests that the source emits the deletes that `sys_audit_delete` records.

use highwater_connector::Value;
use highwater_servicenow_sim::{Fault, Scheduled, row};

use crate::source_rig::{Source, cell, cursor};
use crate::world::{World, wait};

#[tokio::test(start_paused = true)]
async fn a_delete_is_a_tombstone_or_an_envelope() {
    for keys in [
        "",
        "snow.source.emit.envelope=true",
        "snow.source.emit.envelope=true; snow.source.schema.mode=strings",
    ] {
        let world = World::new(1);
        world.instance().write("incident", "a", row([]), 0);
        let source = Source::run(&world, &format!("t.deletes=true; {keys}")).await;
        world.instance().delete("incident", "a");
        world.instance().delete("problem", "b");
        wait(30_000).await;
        let [_, delete] = &source.records()[..] else { panic!("{:?}", source.records()) };
        let header = delete.headers.iter().find(|it| &*it.name == "snow.source.operation");
        assert_eq!(
            (&*cursor(delete).1, &header.unwrap().value.value),
            ("a", &Value::text("DELETE"))
        );
        match keys {
            "" => assert!(delete.value.value.is_null()),
            _ => assert_eq!([cell(delete, "op"), cell(delete, "before/sys_id")], ["d", "a"]),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_restored_row_is_not_deleted_and_child_tables_are_included() {
    let world = World::new(1);
    world.instance().delete("incident", "restored");
    world.instance().write("incident", "restored", row([]), 0);
    world.instance().delete("problem", "gone");
    let source = Source::run(&world, "t.deletes=true; t.deletes.child.tables=problem").await;
    let records =
        Vec::from_iter(source.records().iter().map(|it| (cursor(it).1, it.value.value.is_null())));
    assert_eq!(records, [("restored".into(), false), ("gone".into(), true)]);
}

#[tokio::test(start_paused = true)]
async fn an_audit_table_that_cannot_be_read_is_reported() {
    let world = World::new(1);
    world.instance().delete("incident", "a");
    world
        .instance()
        .switches
        .hidden_rows
        .insert("sys_audit_delete".into(), "sys_idISNOTEMPTY".into());
    let warnings = Source::run(&world, "t.deletes=true").await.warnings();
    assert!(warnings.contains("1 rows of sys_audit_delete"), "{warnings}");
    world.instance().switches.forbidden_tables.insert("sys_audit_delete".into());
    let error = Source::run(&world, "t.deletes=true").await.error().unwrap();
    assert!(error.code == "SNOW_REFUSED" && error.what.contains("sys_audit_delete"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn no_row_is_deleted_without_a_count() {
    let world = World::new(1);
    world.hide_secrets();
    world.instance().switches.strips_count = true;
    let on = "sysparm_count=true&sysparm_query=sys_idIN".into();
    world.instance().faults.push(Scheduled {
        fault: Fault::Status(403),
        on,
        skip: 0,
        times: 1_000,
    });
    world.instance().delete("incident", "restored");
    world.instance().write("incident", "restored", row([("category", "secret")]), 0);
    let source = Source::run(&world, "t.deletes=true").await;
    assert!(source.records().is_empty());
    assert_eq!(source.error().unwrap().code, "SNOW_REFUSED");
}

#[tokio::test(start_paused = true)]
async fn a_restored_row_that_an_access_rule_hides_is_not_deleted() {
    for strips_count in [false, true] {
        let world = World::new(1);
        world.hide_secrets();
        world.instance().switches.strips_count = strips_count;
        world.instance().delete("incident", "gone");
        world.instance().delete("incident", "restored");
        world.instance().write("incident", "restored", row([("category", "secret")]), 0);
        let source = Source::run(&world, "t.deletes=true").await;
        assert_eq!(Vec::from_iter(source.records().iter().map(|it| cursor(it).1)), ["gone"]);
    }
}
