use serde_json::{Value, json};

use super::*;

fn explain(offset: Value) -> Vec<String> {
    Position::read(&serde_json::from_value(offset).unwrap()).unwrap().explain()
}

#[test]
fn explanation_covers_all_fields_of_a_position() {
    let said = explain(json!({
        "v": 1,
        "resume_scn": 4711000, "resume_rs_id": "0x00002a.00001f40.0010", "resume_ssn": 3,
        "last_commit_scn": 4711200, "last_commit_xid": "3:5.12.614", "last_commit_thread": 1,
        "last_commit_rs_id": "0x00002a.00002000.00a0", "last_commit_ssn": 1, "event_count": 9,
        "event_index": 4, "journal_generation": 7, "dbid": 1234567890, "resetlogs_scn": 1,
        "released_xids": "3:1.2.3,0:4.5.6", "snapshot_pending": "HR.JOBS", "signal_offset": 12,
        "theirs": 1,
    }));
    assert_eq!(
        said,
        [
            "The last acknowledged commit is transaction 3:5.12.614 at SCN 4711200, 0x00002a.00002000.00a0/1; \
             4 of 9 changes are safe.",
            "After a restart, redo thread 1 is read from address 0x00002a.00001f40.0010/3, inclusive; SCN \
             4711000 is used to find the log.",
            "Commits that redo thread 1 wrote before transaction 3:5.12.614 (SCN 4711200) are skipped, along \
             with the first 4 changes of that transaction. All later commits are delivered, even those with a \
             lower SCN.",
            "Transactions 3:1.2.3, 0:4.5.6 were discarded as orphaned or too old. None of their changes are \
             delivered, and a COMMIT of any of them stops the connector with CDC-7001.",
            "The journal is at generation 7; records of later generations were never acknowledged.",
            "The offset is valid only for the database with DBID 1234567890 and RESETLOGS_CHANGE# 1.",
            "Signals up to offset 12 of the signal topic have been processed.",
            "These tables are waiting for a snapshot: HR.JOBS.",
            "Fields unknown to this release are preserved: theirs.",
        ]
    );
}

#[test]
fn explanation_describes_a_first_start() {
    let said = explain(json!({"v": 1, "resume_scn": 90, "start_floor_scn": 100,
        "start_open_scn": 99, "start_open_xids": "3:2.1.1,3:9.1.1"}));
    assert_eq!(
        said[..3],
        [
            "No commit has been acknowledged yet.",
            "After a restart, the redo thread is read from SCN 90.",
            "The connector first started at SCN 100. Until the first commit is acknowledged, commits before \
             that SCN are skipped, and changes before it are kept only if their transaction was open at SCN \
             99 (3:2.1.1, 3:9.1.1) or began later.",
        ]
    );
}

#[test]
fn explanation_describes_each_thread() {
    let block = r#"{"1":{"resume_scn":90,"commit_scn":95,"commit_xid":"3:1.1.1"},
        "2":{"resume_scn":80,"commit_scn":85,"commit_xid":"3:2.1.1"}}"#;
    let said = explain(json!({"v": 1, "resume_scn": 80, "last_commit_xid": "3:1.1.1",
        "last_commit_scn": 95, "last_commit_thread": 1, "event_index": 1, "event_count": 1,
        "threads": block}));
    assert_eq!(
        said[..5],
        [
            "The last acknowledged commit is transaction 3:1.1.1 at SCN 95; its 1 change is safe.",
            "After a restart, redo thread 1 is read from SCN 90.",
            "Commits that redo thread 1 wrote before transaction 3:1.1.1 (SCN 95) are skipped, along with \
             that transaction. All later commits are delivered, even those with a lower SCN.",
            "After a restart, redo thread 2 is read from SCN 80.",
            "Commits that redo thread 2 wrote before transaction 3:2.1.1 (SCN 85) are skipped, along with \
             that transaction. All later commits are delivered, even those with a lower SCN.",
        ]
    );
}
