//! Tests of individual snapshot and signal scenarios.

use highwater_oracle::engine::EngineSettings;
use highwater_oracle::snapshot::SnapshotMode;
use highwater_oracle::{Code, Operation, RedoRow};
use highwater_oracle_sim::{Call, Moment, Quirk, Simulation, SimulationSettings, ora};
use serde_json::{Value, json};

use crate::replay::corpus::Watched;
use crate::replay::watch::{Watch, sparing};

const ORDERS: &str = "SHOP.ORDERS";

fn initial(settings: &mut EngineSettings) {
    settings.snapshot.mode = SnapshotMode::Initial;
}

/// Creates a database whose tables start with `first_rows` rows.
fn of_rows(first_rows: u64) -> Simulation {
    Simulation::at(SimulationSettings { first_rows, ..sparing(1) }, 20)
}

impl Watch {
    /// Sends a signal and returns its outcome.
    fn send(&mut self, signal: &Value) -> Value {
        let offset = self.engine.next_signal();
        self.engine.signal(offset, Some(signal.to_string().as_bytes())).unwrap();
        assert_eq!(self.offset().0["signal_offset"], offset);
        self.events("signal-ack").pop().unwrap()["details"]["outcome"].take()
    }

    /// Returns the field `member` of each snapshot row's `source`.
    fn read(&self, member: &str) -> Vec<Value> {
        let rows = self.values("shop").into_iter().filter(|came| came["op"] == "r");
        rows.map(|came| came["source"][member].clone()).collect()
    }
}

fn snapshot_of(table: &str) -> Value {
    json!({"id": "1", "type": "snapshot", "data": {"tables": [table]}})
}

#[test]
fn chunk_is_halved_on_snapshot_too_old_and_fails_at_the_minimum() {
    let simulation = of_rows(2_100);
    let mut watch = Watch::first(&simulation, |settings| {
        initial(settings);
        (settings.snapshot.chunk_rows, settings.snapshot.retries) = (4_000, 1);
    });
    let too_old = || simulation.fail_next(Call::TableRows, Moment::Before, ora(1555, "too old"));
    too_old();
    while watch.events("snapshot-chunk-done").is_empty() {
        watch.engine.turn().unwrap();
    }
    assert_eq!(watch.events("snapshot-chunk-done")[0]["details"]["rows"], "2000");
    (0..3).for_each(|_| too_old());
    assert_eq!((0..3).try_for_each(|_| watch.catch_up()), Err(Code::SnapshotTooOld));
}

#[test]
fn first_and_last_rows_are_marked_and_named_tables_come_first() {
    let mut watch = Watch::first(&of_rows(5), |settings| {
        initial(settings);
        settings.snapshot.first_tables = vec![ORDERS.to_lowercase()];
    });
    let marks = watch.run().read("snapshot");
    assert_eq!((&marks[0], marks.last().unwrap()), (&json!("first"), &json!("last")));
    assert!(marks[1..marks.len() - 1].iter().all(|mark| mark == "true"));
    assert_eq!(watch.read("table")[0], "ORDERS");
    assert_eq!(watch.restart().unwrap().run().read("table"), Vec::<Value>::new());
}

#[test]
fn skipped_deletes_leave_no_hole_in_a_transaction_on_a_trail() {
    let skipped = vec![highwater_oracle::Verb::Delete];
    let mut watch = Watch::first(&of_rows(5), |it| it.output.debezium.skipped = skipped);
    let mut next = 0;
    for hw in watch.run().records().into_iter().filter_map(|record| record.hw) {
        assert_eq!(hw.index, next);
        next = (next + 1) % hw.count.unwrap();
    }
    assert!(next == 0 && watch.values("shop").len() > 10);
}

#[test]
fn snapshot_only_mode_delivers_no_changes() {
    let mut watch = Watch::first(&of_rows(5), |it| it.snapshot.mode = SnapshotMode::Only);
    assert_eq!(watch.run().events("snapshot-complete").len(), 1);
    let is_of_snapshot = |came: &Value| came["source"]["commit_scn"].is_null();
    assert!(watch.read("table").len() > 10 && watch.values("shop").iter().all(is_of_snapshot));
}

#[test]
fn snapshot_stops_instead_of_reading_with_a_stale_layout() {
    let simulation = Simulation::at(sparing(1).with(Quirk::Ddl), 20);
    let mut watch = Watch::first(&simulation, |it| it.snapshot.mode = SnapshotMode::Only);
    simulation.run(1_500);
    assert_eq!(watch.catch_up(), Err(Code::SchemaMismatch));
}

#[test]
fn signal_snapshots_its_table_and_a_pause_survives_a_restart() {
    let mut watch = Watch::first(&of_rows(20), |_| {});
    assert_eq!(watch.send(&json!({"type": "snapshot-pause"})), "rejected");
    assert_eq!(watch.send(&snapshot_of("SHOP.NONE")), "invalid");
    assert_eq!(watch.send(&snapshot_of("shop.orders")), "ok");
    watch.engine.turn().unwrap();
    assert_eq!(watch.send(&json!({"type": "snapshot-pause"})), "ok");
    let mut next = watch.restart().unwrap();
    assert_eq!(next.run().read("table").len(), 0);
    assert_eq!(next.send(&json!({"type": "snapshot-resume"})), "ok");
    assert!(next.run().read("table").len() > 10);
    assert!(next.read("table").iter().all(|table| table == "ORDERS"));
    assert!(next.read("snapshot").iter().all(|mark| mark == "incremental"));
}

#[test]
fn queued_snapshot_survives_stopping_the_running_one() {
    let mut watch = Watch::first(&of_rows(20), initial);
    assert_eq!(watch.send(&snapshot_of(ORDERS)), "ok");
    assert_eq!(watch.offset().0["snapshot_pending"], ORDERS);
    let mut next = watch.restart().unwrap();
    assert_eq!(next.send(&json!({"type": "snapshot-stop"})), "ok");
    let tables = next.run().read("table");
    assert!(tables.len() > 10 && tables.iter().all(|table| table == "ORDERS"), "{tables:?}");
    assert_eq!(next.offset().0.get("snapshot_pending"), None);
}

#[test]
fn rejected_predicate_is_not_stored_in_the_offset() {
    let mut watch = Watch::first(&of_rows(5), |_| {});
    let signal = json!({"type": "snapshot", "data": {"tables": [ORDERS], "predicate": "NO > 1"}});
    assert_eq!(watch.send(&signal), "invalid");
    assert_eq!(watch.send(&json!({"type": "refresh-tables"})), "ok");
    assert_eq!(watch.send(&json!({"type": "log-state"})), "ok");
    assert_eq!(watch.run().offset().0.get("snapshot"), None);
}

#[test]
fn stop_signal_cancels_the_snapshot_requested_just_before() {
    let mut watch = Watch::first(&of_rows(5), |_| {});
    assert_eq!(watch.send(&snapshot_of(ORDERS)), "ok");
    assert_eq!(watch.send(&json!({"type": "snapshot-stop"})), "ok");
    assert_eq!(watch.run().read("table").len(), 0);
}

/// Opens an engine that resumes the snapshot described by `block` in its offset.
fn inside_of(block: &Value, simulation: &Simulation, rewrite: fn(&mut RedoRow)) -> Watch {
    let mut first = Watch::first(simulation, |_| {});
    assert_eq!(first.send(&json!({"type": "log-state"})), "ok");
    let mut offset = first.offset();
    offset.set("snapshot", block.to_string());
    let session = Box::new(Watched::rewriting(simulation.session(), rewrite));
    Watch::open(simulation, session, Some(offset), |_| {}).unwrap()
}

#[test]
fn a_predicate_that_fails_on_rows_does_not_stop_the_capture() {
    let block = json!({"v": 1, "scope": [ORDERS], "where": "ID = 'abc'"});
    let mut watch = inside_of(&block, &of_rows(5), |_| {});
    let ends = watch.run().events("snapshot-complete");
    assert!(ends[0]["details"]["skipped"].as_str().unwrap().contains("ORA-00920"), "{ends:?}");
    assert!(watch.values("shop").iter().any(|came| came["op"] == "c"));
}

#[test]
fn a_table_that_is_renamed_before_it_is_read_is_read_under_its_new_name() {
    let block = json!({"v": 1, "scope": [ORDERS], "paused": true});
    let simulation = Simulation::at(sparing(1).with(Quirk::Ddl), 20);
    let mut watch = inside_of(&block, &simulation, |row| {
        if row.operation == Operation::Ddl && row.table.as_deref() == Some("ORDERS") {
            row.sql_redo = Some("ALTER TABLE SHOP.ORDERS RENAME TO LATER".to_owned());
        }
    });
    // The simulation keeps using the old name, which may stop the engine after the rename.
    let _ = watch.follow();
    let offsets = watch.records().into_iter().map(|record| record.position.offset());
    let blocks: Vec<_> = offsets.filter_map(|it| it.text("snapshot").map(str::to_owned)).collect();
    assert!(blocks.iter().any(|block| block.contains("SHOP.LATER")), "{:?}", blocks.last());
}

/// Runs a history that creates tables, and returns the names of the new tables for which a snapshot
/// began. `rewrite` alters each redo row before the engine reads it.
fn begun(rewrite: fn(&mut RedoRow)) -> Vec<Value> {
    let simulation = Simulation::at(sparing(1).with(Quirk::Ddl), 100);
    let session = Box::new(Watched::rewriting(simulation.session(), rewrite));
    let mut watch = Watch::open(&simulation, session, None, initial).unwrap();
    watch.catch_up().unwrap();
    let marks =
        watch.run().values("shop").into_iter().filter(|came| came["op"] == "snapshot_begin");
    let tables = marks.map(|came| came["source"]["table"].clone());
    tables.filter(|table| table.as_str().unwrap().starts_with("FRESH")).collect()
}

#[test]
fn new_table_is_snapshotted_only_if_it_arrives_with_rows() {
    fn created(row: &mut RedoRow) -> Option<(String, &mut String)> {
        let (table, is_ddl) = (row.table.clone()?, row.operation == Operation::Ddl);
        Some((table, row.sql_redo.as_mut().filter(|sql| is_ddl && sql.starts_with("CREATE"))?))
    }
    let of_a_query = begun(|row| {
        if let Some((table, sql)) = created(row) {
            *sql = format!("CREATE TABLE SHOP.{table} AS SELECT * FROM OLD");
        }
    });
    let renamed = begun(|row| {
        if let Some((table, sql)) = created(row) {
            *sql = format!("ALTER TABLE STAGE.NEXT RENAME TO SHOP.{table}");
            (row.owner, row.table) = (Some("STAGE".to_owned()), Some("NEXT".to_owned()));
        }
    });
    assert!(!of_a_query.is_empty() && renamed == of_a_query, "{of_a_query:?}, {renamed:?}");
    assert_eq!(begun(|_| {}), Vec::<Value>::new());
}

#[test]
fn rows_of_a_partition_created_without_ddl_are_captured() {
    let sales = |is_hidden: bool| {
        let settings = sparing(1).with(Quirk::Partitions);
        // No DDL occurs this early.
        let simulation = Simulation::at(settings, 20);
        let mut session = Watched::rewriting(simulation.session(), |_| {});
        session.hides_partitions = is_hidden;
        let mut watch = Watch::open(&simulation, Box::new(session), None, |_| {}).unwrap();
        simulation.run(100);
        watch.catch_up().unwrap();
        watch.values("shop").iter().filter(|came| came["source"]["table"] == "SALES").count()
    };
    assert!(sales(false) > 0 && sales(true) == sales(false), "{} of {}", sales(true), sales(false));
}
