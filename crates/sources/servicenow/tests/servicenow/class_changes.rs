//! Tests that the plain source emits a delete for a row that leaves its table by a change of class.

use std::collections::BTreeSet;

use highwater_connector::SourceConnector as _;
use highwater_servicenow_sim::{Fault, Scheduled, row};
use proptest::collection::vec;
use proptest::prelude::*;

use crate::source_rig::{Source, cursor};
use crate::world::{World, holds_in, wait};

const COMPUTER: &str = "cmdb_ci_computer";
const SERVER: &str = "cmdb_ci_server";
const LINUX: &str = "cmdb_ci_linux_server";
const WINDOWS: &str = "cmdb_ci_win_server";

/// Longer than the pause after a failure.
const RETRY_MS: u64 = 320_000;

fn set_class(world: &World, id: &str, class: &str) {
    world.instance().write("cmdb_ci", id, row([("sys_class_name", class)]), 0);
}

/// Starts a source of the servers, after each of `ids` has become one.
async fn servers(world: &World, ids: &[&str], keys: &str) -> Source {
    ids.iter().for_each(|id| set_class(world, id, SERVER));
    Source::run(world, &format!("t.name={SERVER}; t.deletes=true; {keys}")).await
}

fn deletes(source: &Source) -> Vec<String> {
    let records = source.records();
    records.iter().filter(|it| it.value.value.is_null()).map(|it| cursor(it).1).collect()
}

#[tokio::test(start_paused = true)]
async fn only_a_row_that_leaves_the_table_is_deleted_and_only_once() {
    let world = World::new(1);
    set_class(&world, "stranger", COMPUTER);
    let source = servers(&world, &["downgraded", "upgraded", "returned"], "").await;

    set_class(&world, "downgraded", COMPUTER);
    set_class(&world, "upgraded", LINUX);
    set_class(&world, "returned", COMPUTER);
    set_class(&world, "returned", SERVER);
    set_class(&world, "stranger", "cmdb_ci");
    wait(20_000).await;
    world.instance().write("cmdb_ci", "downgraded", row([("name", "later")]), 0);
    wait(20_000).await;

    assert_eq!(deletes(&source), ["downgraded"]);
    assert_eq!(source.warnings(), "");
    assert!(world.requests("/sys_audit?").iter().all(|it| it.line.contains("query=documentkey")));
}

#[tokio::test(start_paused = true)]
async fn an_update_after_a_restart_does_not_repeat_a_delete() {
    let world = World::new(1);
    let mut source = servers(&world, &["moved"], "").await;
    set_class(&world, "moved", COMPUTER);
    wait(20_000).await;

    source.crash(0, 0).await;
    source.start(1);
    world.instance().write("cmdb_ci", "moved", row([("name", "later")]), 0);
    wait(20_000).await;
    assert_eq!(deletes(&source), ["moved"]);

    set_class(&world, "moved", SERVER);
    wait(20_000).await;
    set_class(&world, "moved", COMPUTER);
    wait(20_000).await;
    assert_eq!(deletes(&source), ["moved", "moved"]);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_stays_ahead_of_the_polls_is_deleted_after_a_later_move() {
    let world = World::new(1);
    let source = servers(&world, &["busy", "quiet"], "").await;
    set_class(&world, "busy", COMPUTER);
    set_class(&world, "quiet", COMPUTER);
    for number in 0..100 {
        world.instance().write("cmdb_ci", "busy", row([("name", &*number.to_string())]), 0);
        wait(300).await;
    }
    assert_eq!(deletes(&source), ["quiet"]);

    wait(20_000).await;
    assert_eq!(deletes(&source), ["quiet", "busy"]);
}

#[tokio::test(start_paused = true)]
async fn a_row_that_leaves_through_an_unlisted_subclass_is_deleted() {
    let world = World::new(1);
    set_class(&world, "linux", LINUX);
    let source = servers(&world, &[], "").await;
    set_class(&world, "linux", COMPUTER);
    wait(20_000).await;
    assert_eq!(deletes(&source), ["linux"]);
}

#[tokio::test(start_paused = true)]
async fn an_updated_row_of_an_unaudited_class_is_reported_until_auditing_is_on() {
    let world = World::new(1);
    let set_audit = |class, value| {
        world.instance().write("sys_dictionary", class, row([("audit", value)]), 0);
    };
    set_audit(COMPUTER, "false");
    set_audit(LINUX, "false");
    let mut source = servers(&world, &["moved", "upgraded"], "").await;
    set_class(&world, "new", COMPUTER);
    set_class(&world, "upgraded", LINUX);
    wait(20_000).await;
    assert_eq!(source.warnings(), "");

    set_class(&world, "moved", COMPUTER);
    wait(20_000).await;
    set_class(&world, "later", SERVER);
    wait(20_000).await;
    source.crash(0, 0).await;
    source.start(1);
    wait(20_000).await;
    assert!(source.warnings().contains(&format!("no auditing for {COMPUTER};")));

    set_audit(COMPUTER, "true");
    wait(RETRY_MS).await;
    assert_eq!(source.warnings(), "");
    let findings = source.connector.examine(&source.config(), None).await.unwrap();
    assert!(findings.iter().any(|it| it.what.contains("only if sys_audit shows")), "{findings:?}");
}

#[tokio::test(start_paused = true)]
#[ignore = "slow: CI runs the main path"]
async fn a_base_table_that_times_out_delays_no_other_change() {
    let world = World::new(1);
    let source = servers(&world, &["moved"], "").await;
    let on = "/table/cmdb_ci?".into();
    let timeouts = Scheduled { fault: Fault::Slow(90_000), on, skip: 0, times: usize::MAX };
    world.instance().faults.push(timeouts);
    set_class(&world, "moved", COMPUTER);

    for number in 0..100 {
        set_class(&world, &number.to_string(), SERVER);
        wait(15_000).await;
        assert_eq!(source.records().len(), number + 2);
    }
    assert!(source.error().is_none() && source.warnings().contains("change their class"));

    world.instance().faults.clear();
    wait(2 * RETRY_MS).await;
    assert_eq!((deletes(&source), source.warnings()), (vec!["moved".into()], String::new()));
}

#[tokio::test(start_paused = true)]
async fn a_row_that_is_hidden_in_a_subclass_is_not_deleted() {
    for hides_class in [false, true] {
        let world = World::new(1);
        let source = servers(&world, &["hidden", "gone"], "").await;
        // A before-query rule also removes the row from counts.
        world.instance().switches.filtered_rows.insert(SERVER.into(), "sys_id=hidden".into());
        if hides_class {
            let rule = format!("name={LINUX}");
            world.instance().switches.hidden_rows.insert("sys_db_object".into(), rule);
        }

        set_class(&world, "hidden", LINUX);
        set_class(&world, "gone", COMPUTER);
        wait(20_000).await;
        assert_eq!(deletes(&source), ["gone"]);
        assert_eq!(source.warnings().contains(&format!("class {LINUX} is hidden")), hides_class);
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_moves_within_a_shared_topic_is_not_deleted() {
    let world = World::new(1);
    let second_alias = format!("snow.table.w.name={WINDOWS}; snow.table.w.topic=incident");
    let keys = format!("snow.tables=t,w; t.name={LINUX}; t.deletes=true; {second_alias}");
    set_class(&world, "stays", LINUX);
    set_class(&world, "gone", LINUX);
    let source = Source::run(&world, &keys).await;

    set_class(&world, "stays", WINDOWS);
    set_class(&world, "gone", COMPUTER);
    wait(20_000).await;
    assert_eq!(deletes(&source), ["gone"]);
}

#[tokio::test(start_paused = true)]
async fn a_missing_permission_is_a_warning_and_the_delete_arrives_once_it_is_granted() {
    for table in ["cmdb_ci", "sys_audit", "sys_db_object"] {
        let world = World::new(1);
        world.instance().switches.forbidden_tables.insert(table.into());
        let source = servers(&world, &["moved"], "").await;
        set_class(&world, "moved", COMPUTER);
        wait(60_000).await;
        assert!(source.warnings().contains("change their class"), "{table}");
        assert!(source.error().is_none() && deletes(&source).is_empty(), "{table}");

        world.instance().switches.forbidden_tables.clear();
        wait(RETRY_MS).await;
        assert_eq!((deletes(&source), source.warnings()), (vec!["moved".into()], String::new()));
    }
}

#[tokio::test(start_paused = true)]
async fn hidden_rows_of_the_base_table_or_the_audit_are_reported() {
    for table in ["cmdb_ci", "sys_audit"] {
        let world = World::new(1);
        let source = servers(&world, &["moved"], "").await;
        world.instance().switches.hidden_rows.insert(table.into(), "sys_idISNOTEMPTY".into());
        set_class(&world, "moved", COMPUTER);
        wait(20_000).await;
        assert!(source.warnings().contains(&format!("access rules hide rows of {table};")));
    }
}

#[tokio::test(start_paused = true)]
async fn the_audit_is_not_searched_if_the_instance_ignores_its_key() {
    let world = World::new(1);
    set_class(&world, "old", LINUX);
    set_class(&world, "old", COMPUTER);
    world.instance().switches.unmatched_columns.insert("sys_audit.documentkey".into());
    world.instance().switches.drops_denied_terms = true;

    let source = servers(&world, &[], "").await;
    assert!(source.warnings().contains("sys_audit.documentkey are ignored"));
    assert!(world.requests("fieldname").is_empty());
}

#[tokio::test(start_paused = true)]
async fn no_other_table_is_polled_for_a_base_table_or_without_the_setting() {
    for (keys, other) in
        [("t.name=cmdb_ci", "/cmdb?"), ("t.deletes.class.changes=false", "/cmdb_ci?")]
    {
        let world = World::new(1);
        let source = servers(&world, &["a"], keys).await;
        assert!(world.requests(other).is_empty() && world.requests("/sys_audit?").is_empty());
        assert_eq!(source.records().len(), 1);
    }
}

/// A row, its new class, the pause after the change, and whether the source is down meanwhile.
fn class_change() -> impl Strategy<Value = (u8, &'static str, u64, bool)> {
    let classes = prop::sample::select(vec!["cmdb_ci", COMPUTER, SERVER, LINUX, WINDOWS]);
    (0..6_u8, classes, 0..8_000_u64, prop::bool::weighted(0.2))
}

#[test]
fn a_compacted_topic_equals_the_table_after_class_changes_and_crashes() {
    holds_in(8, 19, vec(class_change(), 10..40), async |changes| {
        let world = World::new(1);
        let keys = format!("t.deletes.child.tables={LINUX},{WINDOWS}; t.batch.size=2");
        let mut source = servers(&world, &["0", "1", "2"], &keys).await;
        for (id, class, pause_ms, is_down) in changes {
            if is_down {
                source.crash(1, 0).await;
            }
            set_class(&world, &id.to_string(), class);
            wait(pause_ms).await;
            if is_down {
                source.start(1);
            }
        }
        wait(30_000).await;

        let mut topic = BTreeSet::new();
        for record in source.records() {
            match record.value.value.is_null() {
                true => topic.remove(&cursor(&record).1),
                false => topic.insert(cursor(&record).1),
            };
        }
        let table = world.instance().rows(SERVER);
        prop_assert_eq!(
            topic,
            BTreeSet::from_iter(table.iter().map(|it| it["sys_id"].to_string()))
        );
        Ok(())
    });
}
