use serde_json::{Value, json};

use super::*;
use crate::{Identity, Scn};

fn stored() -> Value {
    json!({
        "v": 1,
        "resume_scn": 500, "resume_rs_id": "0x00002a.00001f40.0010", "resume_ssn": 0,
        "last_commit_scn": 490, "last_commit_xid": "3:5.12.614", "last_commit_thread": 1,
        "last_commit_rs_id": "0x00002a.00001e00.00a0", "last_commit_ssn": 1, "event_count": 9,
        "event_index": 9, "journal_generation": 7, "schema_epoch": 0, "dbid": 5,
        "resetlogs_scn": 1, "released_xids": "3:1.2.3", "theirs": "kept",
    })
}

/// Returns the stored offset with a second thread added.
fn stored_of_two() -> Value {
    let block = r#"{"1":{"resume_scn":500,"resume_rs_id":"0x00002a.00001f40.0010","resume_ssn":0,
        "commit_scn":490,"commit_xid":"3:5.12.614","commit_rs_id":"0x00002a.00001e00.00a0",
        "commit_ssn":1},"2":{"resume_scn":700}}"#;
    edited(stored(), json!({"threads": block, "threads_generation": 7}))
}

/// Returns the offset with these fields set. A null removes the field.
fn edited(mut offset: Value, edit: Value) -> Value {
    let fields = offset.as_object_mut().unwrap();
    for (field, value) in edit.as_object().unwrap() {
        match value {
            Value::Null => drop(fields.shift_remove(field)),
            value => drop(fields.insert(field.clone(), value.clone())),
        }
    }
    offset
}

fn available() -> Available {
    let oldest = [(RedoThread(1), Scn(100)), (RedoThread(2), Scn(200))].into();
    let identity = Identity { dbid: 5, resetlogs: Scn(1) };
    Available { identity, current: Scn(1000), oldest, log_starts: [].into() }
}

fn asked(current: Option<&Value>, wanted: &Value, allow_skip: bool) -> Result<Value, String> {
    let offset = |value: &Value| serde_json::from_value(value.clone()).unwrap();
    let change =
        OffsetChange { current: current.map(offset), wanted: Some(offset(wanted)), allow_skip };
    match judge(&change, &available()) {
        OffsetDecision::Accepted(offset) => Ok(Value::Object(offset.unwrap().0)),
        OffsetDecision::Refused { what, remedy } => {
            assert!(!remedy.is_empty());
            Err(what)
        }
    }
}

fn edit(edit: Value, allow_skip: bool) -> Result<Value, String> {
    asked(Some(&stored()), &edited(stored(), edit), allow_skip)
}

/// Returns an edit that sets the SCN and removes the address.
fn at(scn: u64) -> Value {
    json!({"resume_scn": scn, "resume_rs_id": null, "resume_ssn": null})
}

const ALL_FIVE: [&str; 5] = [
    "last_commit_scn",
    "last_commit_xid",
    "last_commit_thread",
    "last_commit_rs_id",
    "last_commit_ssn",
];

#[test]
fn an_earlier_scn_is_accepted_and_keeps_all_else() {
    assert_eq!(edit(at(250), false), Ok(edited(stored(), at(250))));
}

#[test]
fn the_last_commit_can_be_forgotten() {
    let mut forgetting = at(250);
    for field in ALL_FIVE {
        forgetting[field] = Value::Null;
    }
    forgetting["event_index"] = json!(0);
    let accepted = edit(forgetting, false).unwrap();
    assert!(ALL_FIVE.iter().all(|field| accepted.get(field).is_none()), "{accepted}");
    assert_eq!((&accepted["resume_scn"], &accepted["event_index"]), (&json!(250), &json!(0)));
}

#[test]
fn unchanged_offset_is_accepted() {
    for offset in [stored(), stored_of_two()] {
        assert!(asked(Some(&offset), &offset, false).is_ok());
    }
}

#[test]
fn redo_that_is_gone_is_refused() {
    assert_eq!(edit(at(200), false).map(drop), Ok(()));
    let refused = edit(at(199), true).unwrap_err();
    assert!(refused.contains("thread 2") && refused.contains("starts at SCN 200"), "{refused}");
}

#[test]
fn forward_move_requires_allow_skip() {
    assert!(edit(at(501), false).unwrap_err().contains("never be delivered"));
    assert_eq!(edit(at(501), true).unwrap()["resume_scn"], json!(501));
    assert!(edit(at(500), false).is_ok());
    let by_address = json!({"resume_rs_id": "0x00002a.00001f41.0010"});
    assert!(edit(by_address.clone(), false).unwrap_err().contains("after the current resume"));
    assert!(edit(by_address, true).is_ok());
}

#[test]
fn forward_inside_of_a_transaction_counts_none_of_its_changes() {
    let inside = edited(stored(), json!({"event_index": 4}));
    let index = |scn| {
        asked(Some(&inside), &edited(inside.clone(), at(scn)), true).unwrap()["event_index"].clone()
    };
    assert_eq!((index(501), index(400)), (json!(0), json!(4)));
}

#[test]
fn ahead_of_the_database_is_refused() {
    assert!(edit(at(1000), true).is_ok());
    assert!(edit(at(1001), true).unwrap_err().contains("at 1000"));
}

#[test]
fn identity_journal_and_released_fields_are_protected() {
    for change in [json!({"dbid": 6}), json!({"dbid": null}), json!({"resetlogs_scn": 2})] {
        assert!(edit(change.clone(), true).is_err(), "{change}");
    }
    for generation in [json!(6), json!(8), json!(null)] {
        let stored = edit(json!({"journal_generation": generation}), false);
        assert_eq!(stored.unwrap(), edit(json!({}), false).unwrap());
    }
    let refused = edit(json!({"released_xids": null}), false).unwrap_err();
    assert!(refused.contains("3:1.2.3"), "{refused}");
    assert!(edit(json!({"released_xids": "3:1.2.4,3:1.2.3"}), false).is_ok());
    assert!(edit(json!({"released_xids": null}), true).is_ok());
}

#[test]
fn a_last_commit_cannot_be_set() {
    for change in [
        json!({"last_commit_scn": 491}),
        json!({"last_commit_xid": "3:5.12.615"}),
        json!({"last_commit_xid": null}),
        json!({"last_commit_rs_id": null, "last_commit_ssn": null}),
        json!({"last_commit_thread": 2}),
    ] {
        assert!(edit(change.clone(), true).is_err(), "{change}");
    }
}

#[test]
fn raising_event_index_requires_allow_skip() {
    let inside = edited(stored(), json!({"event_index": 4}));
    let index = |index, allow_skip| {
        asked(Some(&inside), &edited(inside.clone(), json!({"event_index": index})), allow_skip)
    };
    assert!(index(3, false).is_ok());
    assert!(index(5, false).unwrap_err().contains("from 4 to 5"));
    assert!(index(5, true).is_ok());
}

#[test]
fn moving_the_scn_drops_the_stored_address() {
    for stored in [stored(), stored_of_two()] {
        let wanted = edited(stored.clone(), json!({"resume_scn": 250}));
        let moved = asked(Some(&stored), &wanted, false).unwrap();
        assert_eq!((&moved["resume_scn"], moved.get("resume_rs_id")), (&json!(250), None));
    }
}

#[test]
fn an_edit_applies_to_every_thread() {
    let of = |wanted: Value, allow_skip| asked(Some(&stored_of_two()), &wanted, allow_skip);
    let accepted = of(edited(stored_of_two(), at(250)), false).unwrap();
    let block: Value = serde_json::from_str(accepted["threads"].as_str().unwrap()).unwrap();
    assert_eq!((&block["1"]["resume_scn"], &block["2"]["resume_scn"]), (&json!(250), &json!(250)));
    assert_eq!(block["1"]["commit_scn"], json!(490));
    // Thread 1 moves forward, and thread 2 does not.
    assert!(
        of(edited(stored_of_two(), at(600)), false)
            .unwrap_err()
            .contains("after the current resume")
    );
    assert!(
        of(edited(stored_of_two(), json!({"threads": null})), true)
            .unwrap_err()
            .contains("threads field was removed")
    );
}

#[test]
fn unknown_field_is_rejected_with_a_suggestion() {
    assert!(edit(json!({"resume_snc": 400}), true).unwrap_err().contains("mean resume_scn?"));
}

#[test]
fn a_takeover_keeps_unknown_fields_but_not_near_misses() {
    let kept = asked(None, &edited(stored(), json!({"lineage_epoch": 3})), false).unwrap();
    assert_eq!((&kept["theirs"], &kept["lineage_epoch"]), (&json!("kept"), &json!(3)));
    let position = Position::read(&serde_json::from_value(kept).unwrap()).unwrap();
    assert!(position.unknown_fields_warning().unwrap().ends_with(": theirs, lineage_epoch"));
    for near in ["resume_snc", "resume_sn", "resumeScn", "RESUME_SCN", "last_comit_xid"] {
        let refused = asked(None, &edited(stored(), json!({near: 3})), false).unwrap_err();
        assert!(refused.contains(near), "{refused}");
    }
    assert!(edit(json!({"lineage_epoch": 3}), false).is_err());
}

#[test]
fn without_a_readable_offset_the_edit_is_checked_against_the_database() {
    let wanted = json!({"v": 1, "resume_scn": 250, "dbid": 5, "resetlogs_scn": 1});
    for current in [None, Some(json!({"v": 2}))] {
        assert!(asked(current.as_ref(), &wanted, false).is_ok());
        let other = edited(wanted.clone(), json!({"dbid": 6}));
        assert!(asked(current.as_ref(), &other, false).unwrap_err().contains("belongs to DBID 6"));
        let gone = edited(wanted.clone(), json!({"resume_scn": 100}));
        assert!(asked(current.as_ref(), &gone, false).unwrap_err().contains("no longer available"));
    }
}

#[test]
fn an_offset_that_cannot_be_read_is_refused() {
    assert!(edit(json!({"v": null}), true).unwrap_err().contains("no field v"));
    assert!(edit(json!({"resume_scn": -1}), true).unwrap_err().contains("resume_scn"));
}

#[test]
fn removing_is_always_accepted() {
    let change = OffsetChange { current: None, wanted: None, allow_skip: false };
    assert_eq!(judge(&change, &available()), OffsetDecision::Accepted(None));
}

#[test]
fn an_imported_offset_of_another_connector_requests_the_takeover_check() {
    let own = edited(stored(), json!({"theirs": null}));
    let foreign = edited(own.clone(), json!({"event_count": null}));
    let is_pending =
        |current, wanted| asked(current, wanted, false).unwrap().get("takeover_pending").is_some();
    assert!(is_pending(None, &foreign));
    assert!(!is_pending(None, &own));
    assert!(!is_pending(Some(&foreign), &foreign));
}

#[test]
fn a_repeated_delivery_skips_only_acknowledged_commits_before_its_scn() {
    let mut wanted = edited(stored(), at(480));
    wanted.as_object_mut().unwrap().retain(|field, _| !ALL_FIVE.contains(&field.as_str()));
    let available =
        Available { log_starts: [((RedoThread(1), 0x2a), Scn(400))].into(), ..available() };
    let moved = |wanted| {
        let current = serde_json::from_value(stored()).ok();
        judge(&OffsetChange { current, wanted, allow_skip: false }, &available).accepted().unwrap()
    };

    // The offset of a plan is checked again when it is stored.
    let planned = moved(serde_json::from_value(wanted).ok());
    assert_eq!(moved(planned.clone()), planned);
    let position = Position::read(&planned.unwrap()).unwrap();
    assert_eq!(position.cursor().scn, Scn(400));

    let skips = |scn, rs_id| {
        let address = crate::RedoAddress::parse(rs_id, 0).unwrap();
        let at = crate::RedoPoint { thread: RedoThread(1), scn: Scn(scn), address };
        position
            .delivery_start()
            .unwrap()
            .skips(&crate::position::CommitPoint { key: "3:1.1.1".parse().unwrap(), at })
    };
    assert!(skips(479, "0x00002a.00001000.0010"));
    assert!(!skips(480, "0x00002a.00001000.0010"));
    assert!(!skips(479, "0x00002a.00002000.0010"), "it reached the log after the last mark");
}
