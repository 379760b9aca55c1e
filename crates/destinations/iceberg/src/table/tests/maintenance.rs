//! The bounds that maintenance keeps, and the files that it must not touch.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use serde_json::json;
use twox_hash::XxHash3_128;

use super::lake::{Fault, Lake, code, commit, row, schema};
use crate::catalog::Catalog;
use crate::format::{Design, PartitionField, Transform, Type, encode_manifest_list};
use crate::maintenance::{Retention, plan_expiry};
use crate::table::{ProgressHook, TableOptions};

fn aged(age: Duration) -> Retention {
    Retention { max_age: Some(age), ..Retention::default() }
}

/// Runs 1,000 rounds at the scale of `make test-full`.
#[test]
fn repeated_updates_keep_the_files_and_their_size_bounded() {
    let version = |id: i64, round: i64| {
        row(id, &XxHash3_128::oneshot(&(id << 32 | round).to_le_bytes()).to_string())
    };
    let lake = Lake::with_key(&[1]);
    let mut expected: Vec<_> = (0..5000).map(|id| version(id, 0)).collect();
    lake.write(expected.clone());
    let fresh_bytes = lake.summary("total-files-size");
    let mut writer = lake.open(lake.keeping(10)).unwrap();
    for round in 1..=highwater_testkit::cases(highwater_testkit::sample(200)).into() {
        for id in (0..10).chain((0..30).map(|step| (round * 30 + step) * 7919 % 5000)) {
            expected[id as usize] = version(id, round);
            writer.update(None, version(id, round)).unwrap();
        }
        commit(&mut writer);
        writer.maintain().unwrap();
        assert!(lake.summary("total-files-size") <= 2 * fresh_bytes);
        assert!(lake.summary("total-data-files") <= 6);
        assert!(writer.metadata().snapshots.len() <= 10);
    }

    assert_eq!(lake.rows(), super::lake::sorted(expected));
    assert!(lake.paths("data").len() <= 60);
    assert!(lake.paths("metadata").iter().filter(|path| path.ends_with(".avro")).count() <= 50);
}

#[test]
fn only_own_unreferenced_files_are_deleted() {
    let lake = Lake::with_key(&[1]);
    let mut crashed = lake.write([row(1, "tagged")]);
    lake.edit_metadata(|metadata| {
        metadata["refs"]["audit"] =
            json!({"type": "tag", "snapshot-id": metadata["current-snapshot-id"]});
    });
    lake.compact_outside();
    let other_table = crashed.metadata().path(&format!("data/hw-1-{}.parquet", uuid::Uuid::nil()));
    lake.storage().write(&other_table, vec![0]).unwrap();
    let mut kept = lake.paths("data");
    crashed.insert(row(2, "orphan")).unwrap();
    crashed.flush().unwrap();

    for is_enabled in [false, true] {
        lake.edit_metadata(|metadata| {
            metadata["properties"]["gc.enabled"] = is_enabled.to_string().into()
        });
        assert_eq!(lake.paths("data").len(), kept.len() + 1);
        let mut writer = lake.open(lake.keeping(1)).unwrap();
        writer.truncate().unwrap();
        commit(&mut writer);
        writer.maintain().unwrap();
    }

    let mut remaining = lake.paths("data");
    remaining.sort();
    kept.sort();
    assert_eq!(remaining, kept);
    assert_eq!(lake.table().metadata.snapshots.len(), 2);
}

#[test]
fn a_snapshot_ages_from_the_commit_that_replaced_it() {
    let lake = Lake::with_key(&[1]);
    commit(&mut lake.write([]));
    let mut metadata = lake.table().metadata;
    metadata.snapshots[0].timestamp_ms = 0;
    metadata.snapshots[1].timestamp_ms = 10_000;
    let expired = |now_ms| plan_expiry(&metadata, aged(Duration::from_secs(1)), now_ms);
    assert!(expired(10_999).is_empty());
    assert_eq!(expired(11_100), [metadata.snapshots[0].snapshot_id]);
}

#[test]
fn old_rows_are_removed_from_a_table_that_is_idle_since_a_restart() {
    let lake = Lake::with_key(&[1]);
    lake.write([row(1, "old")]);
    lake.write([row(1, "new")]);
    let restart = |age| {
        let mut writer =
            lake.open(TableOptions { retention: aged(age), ..lake.options() }).unwrap();
        writer.maintain().unwrap();
        writer.metadata().last_sequence_number
    };
    assert_eq!(restart(Duration::MAX), 2);
    assert_eq!(restart(Duration::ZERO), 3);
    assert_eq!(lake.paths("data").len(), 1);
    assert_eq!(lake.rows(), [row(1, "new")]);
    lake.write([]);
    assert_eq!(restart(Duration::ZERO), 4, "nothing is left to free");
}

#[test]
fn a_lost_file_stops_the_writer_until_it_is_restored() {
    let lake = Lake::with_key(&[]);
    lake.write([row(1, "a")]);
    let path = lake.paths("data").remove(0);
    let content = lake.storage().read(&path).unwrap();
    lake.storage().delete(&path).unwrap();
    assert_eq!(code(lake.write([row(2, "b")]).maintain()), "ICEBERG_TABLE_INVALID");
    lake.storage().write(&path, content).unwrap();
    lake.write([]).maintain().unwrap();
    assert_eq!(lake.rows().len(), 2);
}

#[test]
fn a_manifest_list_that_ends_after_its_header_is_not_an_empty_table() {
    let lake = Lake::with_key(&[1]);
    let writer = lake.write([row(1, "a")]);
    let snapshot = writer.metadata().current_snapshot().unwrap();
    lake.overwrite(&snapshot.manifest_list, encode_manifest_list(snapshot, &[]).unwrap());
    assert_eq!(code(lake.open(lake.options())), "ICEBERG_TABLE_INVALID");
}

#[test]
fn erasure_waits_for_its_age_across_restarts_and_then_leaves_no_value() {
    for drops_column in [false, true] {
        let lake = Lake::with_key(&[1]);
        lake.write([row(1, "kept"), row(2, "secret")]);
        let open = |hours| {
            let erasure_age = Some(Duration::from_hours(hours));
            lake.open(TableOptions { erasure_age, ..lake.keeping(1) }).unwrap()
        };
        // A file's statistics have the value without compression.
        let has_secret = || {
            lake.paths("data").iter().any(|path| {
                lake.storage().read(path).unwrap().windows(6).any(|bytes| bytes == b"secret")
            })
        };
        let mut writer = open(1);
        let mut schema = writer.schema().clone();
        schema.fields.pop();
        if drops_column { writer.alter(schema, vec![1], &[]) } else { writer.delete(row(2, "")) }
            .unwrap();
        commit(&mut writer);
        let rows = lake.rows();
        open(1).maintain().unwrap();
        assert!(has_secret());
        let set_gc =
            |value: &str| lake.edit_metadata(|it| it["properties"]["gc.enabled"] = value.into());
        set_gc("false");
        assert!(open(1).erasure_obstacle().is_some());
        set_gc("true");
        open(0).maintain().unwrap();
        assert!(!has_secret());
        assert_eq!((lake.rows(), open(0).erasure_obstacle()), (rows, None));
    }
}

fn erasing(lake: &Lake) -> TableOptions {
    TableOptions { erasure_age: Some(Duration::ZERO), ..lake.keeping(1) }
}

#[test]
fn erasure_removes_the_expired_files_of_other_writers_despite_a_crash() {
    for fault in [Fault::None, Fault::CrashBefore, Fault::CrashAfter, Fault::RequestLost] {
        let lake = Lake::with_key(&[1]);
        lake.write([row(1, "secret")]);
        lake.compact_outside();
        lake.compact_outside();
        let uncommitted = lake.table().metadata.path("data/uncommitted.parquet");
        lake.storage().write(&uncommitted, vec![0]).unwrap();
        let mut writer = lake.open(erasing(&lake)).unwrap();
        writer.delete(row(1, "")).unwrap();
        commit(&mut writer);
        lake.faults.lock().push_back(fault);
        let _ = writer.maintain();
        let is_retained = lake.table().metadata.snapshots.len() > 1;
        assert!(!is_retained || lake.paths("data").len() == 4, "{fault:?}");

        lake.open(erasing(&lake)).unwrap().maintain().unwrap();
        assert_eq!(lake.paths("data"), [uncommitted], "{fault:?}");
        let is_left = |path: &String| path.contains("outside-") || path.ends_with(".stats");
        assert!(!lake.paths("metadata").iter().any(is_left), "{fault:?}");
    }
}

#[test]
fn erasure_removes_the_files_that_another_engine_expires_without_deleting() {
    let lake = Lake::with_key(&[1]);
    let options = || TableOptions { erasure_age: Some(Duration::ZERO), ..lake.keeping(100) };
    lake.write([row(1, "secret")]);
    lake.compact_outside();
    let mut writer = lake.open(options()).unwrap();
    writer.delete(row(1, "")).unwrap();
    commit(&mut writer);
    writer.maintain().unwrap();
    assert_eq!(lake.paths("data").len(), 2);

    lake.edit_metadata(|metadata| {
        let current = metadata["current-snapshot-id"].clone();
        metadata["snapshots"].as_array_mut().unwrap().retain(|it| it["snapshot-id"] == current);
    });
    lake.open(options()).unwrap().maintain().unwrap();
    assert_eq!(lake.paths("data"), [""; 0]);
}

#[test]
fn erasure_reports_the_files_that_another_engine_expired_while_the_sink_was_stopped() {
    let lake = Lake::with_key(&[1]);
    lake.write([row(1, "secret")]);
    lake.compact_outside();
    lake.compact_outside();
    lake.edit_metadata(|metadata| {
        let current = metadata["current-snapshot-id"].clone();
        metadata["snapshots"].as_array_mut().unwrap().retain(|it| it["snapshot-id"] == current);
    });
    let nested = lake.table().metadata.path("data/day=1/other.parquet");
    lake.storage().write(&nested, vec![0]).unwrap();
    let mut writer = lake.open(erasing(&lake)).unwrap();
    writer.delete(row(1, "")).unwrap();
    commit(&mut writer);
    let obstacle = |seconds| {
        let erasure_age = Some(Duration::from_secs(seconds));
        let mut writer = lake.open(TableOptions { erasure_age, ..lake.keeping(1) }).unwrap();
        writer.maintain().unwrap();
        writer.erasure_obstacle()
    };
    assert_eq!(obstacle(86_400), None);
    let mut reported = Vec::new();
    while let Some(cause) = obstacle(0) {
        let path = cause.split('"').nth(1).unwrap();
        lake.storage().delete(path).unwrap();
        reported.push(path.to_owned());
    }
    assert!(reported.contains(&nested), "{reported:?}");
    assert_eq!((lake.paths("data").len(), lake.rows().len()), (0, 0));
}

/// Returns the obstacle after each of two deletes by a new writer.
fn obstacles_after_deletes(lake: &Arc<Lake>) -> [Option<String>; 2] {
    lake.write([row(1, "secret"), row(2, "secret")]);
    let mut writer = lake.open(erasing(lake)).unwrap();
    [1, 2].map(|id| {
        writer.delete(row(id, "")).unwrap();
        commit(&mut writer);
        writer.maintain().unwrap();
        writer.erasure_obstacle()
    })
}

#[test]
fn erasure_reports_other_engines_files_but_not_a_sibling_tables() {
    let lake = Lake::with_key(&[1]);
    let own = lake.table().metadata.location;
    let shared = format!("{own}2");
    let sibling = uuid::Uuid::nil();
    lake.edit_metadata(|it| it["properties"]["write.data.path"] = shared.clone().into());
    for path in
        [format!("{shared}/hw-1-{sibling}.parquet"), format!("{own}/metadata/{sibling}-m1.avro")]
    {
        lake.storage().write(&path, vec![0]).unwrap();
    }

    assert_eq!(obstacles_after_deletes(&lake), [None, None]);
    for stray in [format!("{shared}/day=1/a.parquet"), format!("{own}/metadata/a-m0.avro")] {
        lake.storage().write(&stray, vec![0]).unwrap();
        for obstacle in obstacles_after_deletes(&lake) {
            assert!(obstacle.unwrap().contains(&stray));
        }
        lake.storage().delete(&stray).unwrap();
    }
}

#[test]
fn erasure_reports_a_subfolder_that_cannot_be_listed() {
    let lake = Lake::with_key(&[1]);
    let data = lake.table().metadata.path("data");
    let data = std::path::Path::new(data.trim_start_matches("file://"));
    // Permissions do not stop root, but a path beyond PATH_MAX does.
    let nested = data.join("nested");
    let parent = data.join("parent");
    std::fs::create_dir_all(&nested).unwrap();
    for _ in 0..20 {
        std::fs::create_dir(&parent).unwrap();
        std::fs::rename(&nested, parent.join("a".repeat(250))).unwrap();
        std::fs::rename(&parent, &nested).unwrap();
    }

    for obstacle in obstacles_after_deletes(&lake) {
        assert!(obstacle.unwrap().contains("list or delete"));
    }
    assert_eq!(lake.paths("data").len(), 0);
}

#[test]
fn erasure_reports_a_file_outside_the_table_until_it_is_deleted() {
    let lake = Lake::with_key(&[1]);
    let shared = format!("{}2", lake.table().metadata.location);
    lake.edit_metadata(|it| it["properties"]["write.data.path"] = shared.clone().into());
    lake.write([row(1, "secret")]);
    // The names of the existing files now belong to another table.
    lake.edit_metadata(|it| it["table-uuid"] = uuid::Uuid::nil().to_string().into());
    let mut writer = lake.open(erasing(&lake)).unwrap();
    writer.truncate().unwrap();
    commit(&mut writer);
    let warns = || {
        let mut writer = lake.open(erasing(&lake)).unwrap();
        writer.maintain().unwrap();
        writer.erasure_obstacle().is_some()
    };
    assert_eq!([warns(), warns()], [true; 2]);
    lake.storage().delete(&lake.storage().list(&shared).unwrap()[0].location).unwrap();
    assert!(!warns());
}

#[test]
fn a_removed_tag_frees_its_files_in_a_table_that_is_idle_since_a_restart() {
    let lake = Lake::with_key(&[1]);
    lake.write([row(1, "tagged")]);
    lake.edit_metadata(|it| {
        it["refs"]["audit"] = json!({"type": "tag", "snapshot-id": it["current-snapshot-id"]});
    });
    lake.write([row(1, "new")]);
    let restart = || {
        lake.open(lake.keeping(1)).unwrap().maintain().unwrap();
        lake.paths("data").len()
    };
    assert_eq!(restart(), 2);
    lake.edit_metadata(|it| it["refs"] = json!({}));
    assert_eq!(restart(), 1);
}

#[test]
fn erasure_reaches_an_earlier_data_folder() {
    let lake = Lake::with_key(&[1]);
    let mut writer = lake.open(erasing(&lake)).unwrap();
    for folder in ["first", "second"] {
        let path = writer.metadata().path(folder);
        lake.edit_metadata(|it| it["properties"]["write.data.path"] = path.into());
        writer.refresh().unwrap();
        writer.insert(row(1, folder)).unwrap();
        commit(&mut writer);
        writer.maintain().unwrap();
    }
    assert_eq!(["first", "second"].map(|folder| lake.paths(folder).len()), [0, 1]);
}

fn partitioned_by_text() -> Arc<Lake> {
    let field = PartitionField {
        source_id: 2,
        field_id: 1000,
        name: "c2".into(),
        transform: Transform::Identity,
    };
    let design = Design { partition: vec![field], ..Design::default() };
    Lake::designed(&schema(&[Type::Long, Type::String], &[1]), &design)
}

#[test]
fn a_restarted_writer_leaves_one_file_in_each_quiet_partition() {
    let lake = partitioned_by_text();
    let rows = |ids: std::ops::Range<i64>| ids.map(|id| row(id, &(id % 5).to_string()));
    lake.write(rows(0..10));
    let mut writer = lake.write(rows(10..20));
    writer.delete(row(0, "")).unwrap();
    commit(&mut writer);
    writer.maintain().unwrap();
    assert_eq!(lake.summary("total-data-files"), 10);

    let options = TableOptions { quiet_time: Duration::ZERO, ..lake.options() };
    let mut writer = lake.open(options).unwrap();
    writer.maintain().unwrap();
    // The budget for copying grows with each second.
    std::thread::sleep(Duration::from_secs(1));
    writer.maintain().unwrap();
    assert_eq!(lake.summary("total-data-files"), 5);
    assert_eq!(lake.summary("total-delete-files"), 0);
    assert_eq!(lake.rows(), super::lake::sorted(rows(1..20).collect()));
}

#[test]
fn erasure_leaves_no_partition_value_in_the_manifests() {
    let lake = partitioned_by_text();
    let mut writer = lake.write((0..6).map(|id| row(id, &id.to_string())));
    writer.delete(row(3, "")).unwrap();
    commit(&mut writer);
    let mut writer = lake.open(erasing(&lake)).unwrap();
    assert!(writer.shows_removed_partitions());
    writer.maintain().unwrap();
    assert!(!writer.shows_removed_partitions());
    assert_eq!((lake.rows().len(), writer.metadata().snapshots.len()), (5, 1));
}

#[test]
fn indexing_and_compaction_report_their_progress() {
    let lake = Lake::with_key(&[1]);
    lake.write((0..5000).map(|id| row(id, "a")));
    let reports = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&reports);
    let progress = ProgressHook::new(move || {
        counted.fetch_add(1, Ordering::Relaxed);
    });
    let options = TableOptions { progress, index_folder: None, ..lake.options() };
    let mut writer = lake.open(options).unwrap();

    for id in 0..2000 {
        writer.delete(row(id, "a")).unwrap();
    }
    commit(&mut writer);
    assert!(reports.swap(0, Ordering::Relaxed) >= 5);

    writer.maintain().unwrap();
    assert_eq!(writer.take_counts().files_compacted, 1);
    assert!(reports.load(Ordering::Relaxed) >= 3);
}
