//! Lost answers, other writers, and the stored state.

use base64::prelude::*;

use super::lake::{Fault, Lake, code, commit, row, schema};
use crate::catalog::Catalog;
use crate::data::Value;
use crate::format::{Properties, Type};
use crate::table::state::{PROPERTY, WriterState};
use crate::table::{COMPLETE, SnapshotEnd, SweepScope, TableOptions};

#[test]
fn a_commit_succeeds_once_despite_lost_answers_and_conflicts() {
    let lake = Lake::with_key(&[]);
    let mut writer = lake.write([row(0, "a"), row(9, "b")]);
    let faults =
        [Fault::AnswerLost, Fault::RequestLost, Fault::Delayed, Fault::AnswerLostThenCompacted];
    for (id, fault) in (0..).zip(faults) {
        lake.faults.lock().extend([Fault::CompactedBefore, Fault::CompactedBefore, fault]);
        writer.update(Some(row(id, "a")), row(id + 1, "a")).unwrap();
        commit(&mut writer);
        assert_eq!(lake.rows(), [row(id + 1, "a"), row(9, "b")]);
    }
}

#[test]
fn a_row_deleted_before_a_key_was_added_is_found_after_an_outside_compaction() {
    for [deleted, kept] in [["a", "b"], ["b", "a"]] {
        let lake = Lake::with_key(&[]);
        let mut writer = lake.write([row(1, "a"), row(1, "b")]);
        writer.delete(row(1, deleted)).unwrap();
        writer.alter(writer.schema().clone(), vec![1], &[]).unwrap();
        lake.compact_outside();
        commit(&mut writer);
        assert_eq!(lake.rows(), [row(1, kept)]);
    }
}

#[test]
fn an_outside_delete_file_for_several_data_files_is_split() {
    let lake = Lake::with_key(&[1]);
    lake.write((0..3).map(|id| row(id, "a")));
    let mut writer = lake.write((3..6).map(|id| row(id, "a")));
    writer.delete(row(1, "")).unwrap();
    writer.flush().unwrap();
    lake.delete_first_rows_outside();
    commit(&mut writer);
    assert_eq!(lake.rows(), [2, 4, 5].map(|id| row(id, "a")));
    assert_eq!(lake.summary("total-delete-files"), 2);
    assert_eq!(lake.summary("total-position-deletes"), 3);
}

#[test]
fn a_replaced_writer_neither_commits_nor_deletes_newer_files() {
    let lake = Lake::with_key(&[1]);
    let mut old = lake.write([row(1, "old")]);
    lake.write([row(2, "new")]);
    old.maintain().unwrap();
    old.insert(row(3, "old")).unwrap();
    assert_eq!(code(old.commit(Properties::new())), "ICEBERG_FENCED");
    assert_eq!(lake.rows(), [row(1, "old"), row(2, "new")]);
}

#[test]
fn a_rollback_stops_the_writer_until_it_is_undone() {
    let lake = Lake::with_key(&[1]);
    let current = || lake.table().metadata.current_snapshot().unwrap().snapshot_id;
    lake.write([row(1, "a")]);
    let first = current();
    let mut writer = lake.write([row(2, "b")]);
    let second = current();
    lake.set_current(first);
    assert_eq!(code(writer.commit(Properties::new())), "ICEBERG_ROLLED_BACK");
    lake.compact_outside();
    assert_eq!(code(lake.open(lake.options())), "ICEBERG_ROLLED_BACK");
    lake.set_current(second);
    lake.write([row(3, "c")]);
    assert_eq!(lake.rows().len(), 3);
}

#[test]
fn a_missing_file_is_retried_only_if_the_table_has_moved() {
    for (compacts, expected) in [(true, "ICEBERG_UNAVAILABLE"), (false, "ICEBERG_TABLE_INVALID")] {
        let lake = Lake::with_key(&[1]);
        let mut writer = lake.write([row(1, "a")]);
        let path = lake.paths("data").remove(0);
        if compacts {
            lake.compact_outside();
        }
        lake.storage().delete(&path).unwrap();
        writer.update(None, vec![Value::Integer(1), Value::Unchanged]).unwrap();
        assert_eq!(code(writer.flush()), expected);
    }
}

#[test]
fn a_snapshot_whose_keys_are_damaged_deletes_nothing() {
    let lake = Lake::with_key(&[1]);
    let mut writer = lake.write([row(1, "a"), row(2, "b")]);
    writer.begin_snapshot().unwrap();
    writer.insert(row(1, "a")).unwrap();
    commit(&mut writer);
    lake.overwrite(&writer.state.confirmed_keys.unwrap()[0].path, vec![0; 24]);
    lake.write([]);
    let mut writer = lake.write([]);
    assert_eq!(writer.end_snapshot(SweepScope::Unconfirmed).unwrap(), SnapshotEnd::KeysLost);
    commit(&mut writer);
    assert_eq!(lake.rows().len(), 2);
}

/// Pins the hash of every kind of value, the file of keys, its checksum and the property.
#[test]
fn the_stored_state_has_the_format_of_version_1() {
    let kinds = [
        Type::Long,
        Type::String,
        Type::Boolean,
        Type::Double,
        Type::Decimal { precision: 9, scale: 2 },
        Type::Date,
    ];
    let values = vec![
        Value::Integer(-1),
        "é".into(),
        Value::Boolean(true),
        Value::Float(0.5),
        Value::Decimal(-2),
        Value::Null,
    ];
    let lake = Lake::new(&schema(&kinds, &[]));
    let mut writer = lake.write([values.clone()]);
    writer.begin_snapshot().unwrap();
    writer.insert(values).unwrap();
    commit(&mut writer);

    let mut table = lake.table();
    let state = WriterState::read(&table).unwrap();
    let path = &state.confirmed_keys.unwrap()[0].path;
    let text = table.metadata.properties.get_mut(PROPERTY).unwrap();
    let keys = BASE64_STANDARD.encode(lake.storage().read(path).unwrap());
    let expected = concat!(
        r#"{"version":1,"epoch":1,"snapshot":"ID","sequence":2,"key":[],"confirmed_keys":"#,
        r#"[{"path":"+LLTf60neDO7YKZYOOUckwEAAAAAAAAA","checksum":1418851811}],"#,
        r#""keys_lost":false,"rows":1}"#
    );
    assert_eq!(text.replace(path, &keys).replace(&state.snapshot, "ID"), expected);
    *text = text.replace(r#""version":1"#, r#""version":3"#);
    assert_eq!(code(WriterState::read(&table)), "ICEBERG_TABLE_INVALID");
}

#[test]
fn only_an_outside_change_of_rows_is_an_incident() {
    let lake = Lake::with_key(&[1]);
    let mut writer = lake.write([row(1, "a"), row(2, "b")]);
    lake.compact_outside();
    commit(&mut writer);
    assert!(writer.incidents().is_empty());
    // This commit calls itself a compaction, so only the number of rows reveals it.
    lake.delete_first_rows_outside();
    for _ in 0..2 {
        assert_eq!(lake.write([]).incidents().outside_changes, 1);
    }

    lake.compact_outside();
    lake.edit_metadata(|metadata| {
        let newest = metadata["snapshots"].as_array_mut().unwrap().last_mut().unwrap();
        newest["summary"]["operation"] = "overwrite".into();
    });
    assert_eq!(lake.write([]).incidents().outside_changes, 2);
}

#[test]
fn a_draft_that_has_lost_a_file_is_never_published() {
    let lake = Lake::with_key(&[1]);
    let mut writer = lake.write([row(1, "old")]);
    let published = lake.paths("data");
    writer.insert(row(1, "new")).unwrap();
    writer.commit_draft(Properties::new()).unwrap();
    let drafted = lake.paths("data").into_iter().find(|path| !published.contains(path));
    lake.storage().delete(&drafted.unwrap()).unwrap();
    assert_eq!(code(writer.commit(Properties::new())), "ICEBERG_UNAVAILABLE");
    assert_eq!(lake.write([]).incidents().lost_drafts, 1);
    assert_eq!(lake.rows(), [row(1, "old")]);
}

#[test]
fn an_accepted_rollback_is_an_incident_even_if_the_row_count_stays() {
    let lake = Lake::with_key(&[1]);
    let first = lake.write([row(1, "a")]).metadata().current_snapshot_id.unwrap();
    lake.write([row(1, "b")]);
    lake.set_current(first);
    let mut writer = lake.open(TableOptions { accepts_rollback: true, ..lake.options() }).unwrap();
    writer.commit([(COMPLETE.to_owned(), "true".to_owned())].into()).unwrap();
    assert_eq!(writer.metadata().properties[COMPLETE], "false");
    assert_eq!(lake.write([row(1, "c")]).incidents().outside_changes, 1);
    assert_eq!(lake.rows(), [row(1, "c")]);
}

#[test]
fn equality_deletes_apply_to_earlier_files_and_become_positions() {
    let lake = Lake::with_key(&[1]);
    lake.write([row(1, "a"), row(2, "b")]);
    let mut writer = lake.write([row(3, "c")]);
    lake.delete_by_value_outside(&[1, 3]);
    for _ in 0..2 {
        assert_eq!(lake.rows(), [row(2, "b"), row(3, "c")]);
        commit(&mut writer);
    }
    assert_eq!(writer.incidents().outside_changes, 1);
    assert_eq!(lake.summary("total-position-deletes"), 1);
    assert!(!writer.contents.files.has_stray_deletes());
}

#[test]
fn new_files_are_an_incident_if_a_commit_expired_unseen() {
    for unseen in 0..2 {
        let lake = Lake::with_key(&[1]);
        lake.write([row(1, "a")]);
        (0..=unseen).for_each(|_| lake.compact_outside());
        lake.edit_metadata(|metadata| {
            let snapshots = metadata["snapshots"].as_array_mut().unwrap();
            snapshots.drain(..snapshots.len() - 1);
        });
        assert_eq!(lake.write([]).incidents().outside_changes, unseen);
    }
}
