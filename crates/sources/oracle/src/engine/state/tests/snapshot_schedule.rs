use std::sync::Arc;

use highwater_cdc::repair::Repair;
use highwater_cdc::snapshot::{Progress, QueuedSnapshot, Refusal};
use highwater_cdc::{ReadReason, requested_reads};

use super::{first_offset, settings};
use crate::Scn;
use crate::engine::snapshot_reader::{ChunkLayout, Snapshots};
use crate::engine::state::{OffsetFields, SnapshotSchedule};
use crate::mining::fake::table;
use crate::snapshot::Snapshot;

fn idle_schedule() -> SnapshotSchedule {
    SnapshotSchedule::new(settings(&[]), Snapshot::read(None).unwrap().0)
}

#[test]
fn pending_tables_wait_for_the_running_snapshot() {
    let mut schedule = idle_schedule();
    let mut offset = first_offset();
    offset.add_pending_snapshots(["HR.T".to_owned()]);
    schedule.begin_pending(&mut offset);
    assert!(schedule.is_reading_whole("HR.T"));
    assert!(offset.pending_snapshots().0.is_empty());
    assert_eq!(offset.position().base.snapshot, Some(schedule.progress().write()));

    offset.add_pending_snapshots(["HR.U".to_owned()]);
    schedule.begin_pending(&mut offset);
    assert!(!schedule.is_reading_whole("HR.U"));
    assert!(offset.pending_snapshots().0.contains("HR.U"));
}

#[test]
fn a_signal_holds_a_queued_snapshot() {
    let mut schedule = idle_schedule();
    let mut offset = first_offset();
    let request =
        QueuedSnapshot { id: "r1".to_owned(), tables: vec!["HR.T".to_owned()], condition: None };
    schedule.change(&mut offset, |it| it.progress.queued.push(request));

    offset.base().snapshots_held_by = Some("pause".to_owned());
    schedule.begin_pending(&mut offset);
    assert!(!schedule.progress().is_running());
    assert!(schedule.explain_held(&offset).is_some());

    offset.base().snapshots_held_by = None;
    schedule.begin_pending(&mut offset);
    assert_eq!(schedule.progress().request(), Some("r1"));
}

#[test]
fn a_pending_table_takes_precedence_over_a_baseline() {
    let mut schedule = idle_schedule();
    let mut offset = first_offset();
    offset.add_pending_snapshots(["HR.T".to_owned()]);
    let outcome = schedule.begin_baseline(&mut offset, "b1", &["HR.T".to_owned()]);

    assert_eq!(outcome, Err(Refusal::Rejected("another snapshot is running".to_owned())));
}

#[test]
fn an_automatic_read_does_not_take_the_consent_of_a_queued_repair() {
    let mut schedule = idle_schedule();
    let mut offset = first_offset();
    let mut repair = Repair::default();
    (repair.sink, repair.table) = ("copy".to_owned(), "HR.T".to_owned());
    schedule.queue_repair(&mut offset, &repair).unwrap();
    offset.add_pending_snapshots(["HR.T".to_owned()]);

    for expected in [ReadReason::Change, ReadReason::Requested] {
        schedule.begin_pending(&mut offset);
        let layout = ChunkLayout { table: Arc::new(table("T")), version: 1, columns: Vec::new() };
        let unordered = ("HR.T".to_owned(), Vec::new());
        let only_chunk = schedule.reader.plan(schedule.progress(), unordered, Scn(200), layout);
        assert_eq!(schedule.read_reason(&only_chunk), expected);
        schedule.change(&mut offset, Snapshots::end);
    }
}

#[test]
fn a_repair_of_an_earlier_release_keeps_its_consent_to_itself() {
    for repair in [
        r#""complete":true,"queued":[{"id":"hw.repair/copy","tables":["HR.T"]}]"#,
        r#""scope":["HR.T"],"baseline":true,"last_baseline":"hw.repair/copy""#,
    ] {
        let json = format!(r#"{{"v":1,{repair},"requested":{{"HR.T":"requested"}}}}"#);
        let mut schedule =
            SnapshotSchedule::new(settings(&[]), Progress::read(Some(&json)).unwrap());
        let keys: Vec<_> = requested_reads(&mut schedule.reader.progress).keys().collect();
        assert_eq!(keys, ["hw.repair/copy/HR.T"]);
    }
}

#[test]
fn a_pending_table_is_read_under_its_new_name() {
    let mut offset = first_offset();
    offset.add_pending_snapshots(["HR.T".to_owned()]);
    idle_schedule().follow_rename(&mut offset, &table("T"), &table("U"));

    assert!(offset.pending_snapshots().0.contains("HR.U"));
}

#[test]
fn a_statement_is_awaited_only_up_to_the_first_read_that_missed_it() {
    let mut schedule = idle_schedule();

    assert!(schedule.awaits_ddl(&table("T"), Scn(200), Scn(100)));
    assert!(schedule.awaits_ddl(&table("T"), Scn(300), Scn(201)));
    assert!(!schedule.awaits_ddl(&table("T"), Scn(400), Scn(202)));
}
