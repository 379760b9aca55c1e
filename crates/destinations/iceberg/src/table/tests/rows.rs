//! Cases that the model's small tables do not reach.

use super::lake::{Lake, code, commit, row, schema, sorted};
use crate::catalog::Catalog;
use crate::data::{RowReader, Value};
use crate::format::{Design, PartitionField, SortField, Transform, Type};
use crate::table::{TableOptions, scan};

#[test]
fn unchanged_values_are_read_across_pages_and_row_groups() {
    let text = |id: i64| format!("{id:08}").repeat(4000);
    let lake = Lake::with_key(&[1]);
    lake.write((0..1200).map(|id| row(id, &text(id))));
    let mut writer = lake.open(lake.options()).unwrap();
    let moves = |id: &i64| id % 97 == 1 || *id > 600;
    for id in (0..1200).rev().filter(moves) {
        writer.update(Some(row(id, "")), vec![Value::Integer(-id), Value::Unchanged]).unwrap();
    }

    commit(&mut writer);
    let mut count = 0;
    for found in scan(lake.storage(), writer.metadata()).unwrap().map(Result::unwrap) {
        let Value::Integer(id) = found[0] else { panic!("not a key") };
        assert!(found == row(id, &text(id.abs())) && (id < 0) == moves(&id.abs()), "row {id}");
        count += 1;
    }
    assert_eq!(count, 1200);
}

#[test]
fn a_large_transaction_finds_equal_rows_in_an_index_on_disk() {
    let lake = Lake::with_key(&[]);
    let mut writer = lake.open(TableOptions { buffer_bytes: 100_000, ..lake.options() }).unwrap();
    let rows = || (0..6000).flat_map(|id| [row(id, "single"), row(id % 3, "repeated")]);
    writer.delete(row(0, "absent")).unwrap();
    for row in rows() {
        writer.insert(row).unwrap();
        assert!(writer.buffered_bytes() < 2 << 20);
    }
    rows().skip(10).for_each(|row| writer.delete(row).unwrap());
    assert!(lake.rows().is_empty());
    commit(&mut writer);
    assert_eq!(lake.rows(), sorted(rows().take(10).collect()));
    assert_eq!(writer.take_counts().rows_not_found, 1);
}

#[test]
fn a_partial_old_row_matches_only_if_the_candidates_are_equal() {
    let lake = Lake::with_key(&[]);
    let mut writer = lake.write([row(1, "a"), row(1, "a"), row(2, "a"), row(2, "b")]);
    assert!(writer.contents.index.is_none(), "appends need no index");
    let partial = |id| vec![Value::Integer(id), Value::Unchanged];
    writer.update(Some(partial(1)), partial(3)).unwrap();
    writer.delete(partial(2)).unwrap();
    commit(&mut writer);
    assert_eq!(lake.rows(), [row(1, "a"), row(2, "a"), row(2, "b"), row(3, "a")]);
    assert_eq!(writer.take_counts().rows_not_found, 1);
}

#[test]
fn an_unchanged_value_without_an_old_row_is_counted() {
    let lake = Lake::with_key(&[1]);
    let mut writer = lake.write([vec![Value::Integer(1), Value::Unchanged]]);
    assert_eq!(lake.rows(), [[Value::Integer(1), Value::Null]]);
    assert_eq!(writer.take_counts().rows_incomplete, 1);
}

#[test]
fn a_row_that_does_not_fit_is_an_error() {
    let lake = Lake::with_key(&[1]);
    for row in [vec![], vec![Value::Null; 2], vec![Value::Unchanged; 2], vec![Value::Integer(1); 2]]
    {
        let mut writer = lake.open(lake.options()).unwrap();
        assert_eq!(code(writer.insert(row).and_then(|()| writer.flush())), "ICEBERG_TABLE_INVALID");
    }
}

#[test]
fn partial_old_rows_need_neither_a_scan_nor_a_file_each() {
    let lake = Lake::with_key(&[]);
    lake.write([row(0, "unrelated")]);
    let unrelated = lake.paths("data").remove(0);
    let content = lake.storage().read(&unrelated).unwrap();
    let mut writer = lake.write((1..=20).map(|id| row(id, "a")));
    let partial = |id| vec![Value::Integer(id), Value::Unchanged];
    writer.delete(partial(20)).unwrap();
    writer.flush().unwrap();
    lake.overwrite(&unrelated, Vec::new());
    (1..20).for_each(|id| writer.update(Some(partial(id)), partial(-id)).unwrap());
    commit(&mut writer);
    assert_eq!(lake.summary("added-data-files"), 1);

    lake.overwrite(&unrelated, content.into());
    lake.compact_outside();
    writer.refresh().unwrap();
    writer.delete(partial(0)).unwrap();
    commit(&mut writer);
    assert_eq!(lake.rows(), sorted((1..20).map(|id| row(-id, "a")).collect()));
}

#[test]
fn a_damaged_data_file_is_named_and_not_retried() {
    let lake = Lake::with_key(&[1]);
    let writer = lake.write((0..20).map(|id| row(id, ["a", "b", "c"][id as usize % 3])));
    let path = lake.paths("data").remove(0);
    let content = lake.storage().read(&path).unwrap();
    for position in 0..content.len() {
        for mask in [1, 0x10, 0xff] {
            let mut damaged = content.to_vec();
            damaged[position] ^= mask;
            std::fs::write(path.trim_start_matches("file://"), damaged).unwrap();
            let read = RowReader::open(lake.storage(), &path, &writer.schema().fields)
                .and_then(|mut reader| reader.read(3).map(drop));
            if let Err(error) = read {
                assert!(error.to_string().contains(&path), "{error}");
                assert_eq!(code::<()>(Err(error)), "ICEBERG_TABLE_INVALID");
            }
        }
    }
}

#[test]
fn the_widest_postgres_table_can_be_reopened() {
    let lake = Lake::new(&schema(&vec![Type::Long; 1600], &[1]));
    let rows = [1, 2].map(|number| vec![Value::Integer(number); 1600]);
    rows.iter().for_each(|row| drop(lake.write([row.clone()])));
    assert_eq!(lake.rows(), rows);
}

#[test]
fn a_saved_index_is_used_unless_it_is_damaged() {
    let lake = Lake::with_key(&[1]);
    lake.write((0..9).map(|id| row(id, "a")));
    let path = lake.paths("data").remove(0);
    let content = lake.storage().read(&path).unwrap();
    lake.overwrite(&path, Vec::new());
    lake.write([row(0, "b")]);
    lake.overwrite(&path, content.into());
    let list = |folder| std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path());
    for file in list(lake.options().index_folder.unwrap()).flat_map(list) {
        if file.extension().unwrap() == "run" {
            std::fs::write(file, [0; 24]).unwrap();
        }
    }

    lake.write([row(1, "b")]);
    assert_eq!(
        lake.rows(),
        Vec::from_iter((0..9).map(|id| row(id, if id < 2 { "b" } else { "a" })))
    );
}

#[test]
fn rows_move_between_partitions_and_each_file_stays_sorted() {
    let field = PartitionField {
        source_id: 2,
        field_id: 1000,
        name: "c 2".into(),
        transform: Transform::Identity,
    };
    let design = Design { partition: vec![field], sort: vec![SortField::new(1, true)] };
    let lake = Lake::designed(&schema(&[Type::Long, Type::String], &[1]), &design);
    let mut expected = std::collections::BTreeMap::new();
    for round in 0..12 {
        let rows = (0..20)
            .map(|n| (n * 7 + round) % 50)
            .map(|id| (id, row(id, ["a", "b", "c"][(id + round) as usize % 3])));
        expected.extend(rows.clone());
        let mut writer = lake.write(rows.map(|(_, row)| row));
        writer.maintain().unwrap();
        let arrangement = &writer.contents.arrangement;
        for file in writer.contents.files.data.values() {
            let mut reader = file.open(lake.storage(), &writer.schema().fields).unwrap();
            let rows: Vec<_> = (0..file.rows).map(|at| reader.read(at).unwrap().to_vec()).collect();
            assert!(rows.iter().all(|row| arrangement.partition_of(row) == file.partition));
            assert!(rows.is_sorted_by(
                |a, b| matches!((&a[0], &b[0]), (Value::Integer(a), Value::Integer(b)) if a > b)
            ));
        }
        assert!((3..=12).contains(&lake.summary("total-data-files")));
    }
    assert_eq!(lake.rows(), sorted(expected.into_values().collect()));
}

#[test]
fn a_search_by_foreign_key_reports_texts_that_a_collation_may_find_equal() {
    for (other, is_partial) in [("f", false), ("E", true), ("e ", true), ("é", true)] {
        let lake = Lake::with_key(&[1]);
        let mut writer = lake.write([row(1, "e"), row(2, other)]);
        let found = writer.find_referring(&[2], &[row(0, "x"), row(0, "e")], &[]).unwrap();
        assert_eq!((found.rows, found.is_partial), (vec![(1, row(1, "e"))], is_partial), "{other}");
    }
}

#[test]
fn a_load_keeps_its_rows_and_file_size_while_another_thread_encodes() {
    // Sixteen of these rows fill a row group.
    let rows: Vec<_> = (10..50).map(|id| row(id, &id.to_string().repeat(1 << 19))).collect();

    for (target_file_bytes, files) in [(128 << 20, 1), (100, 3)] {
        let lake = Lake::with_key(&[1]);
        let options = TableOptions { target_file_bytes, buffer_bytes: 32 << 20, ..lake.options() };
        let mut writer = lake.open(options).unwrap();
        writer.begin_load();
        assert!(writer.contents.overlaps_row_groups);
        for loaded in &rows {
            writer.load_row(loaded).unwrap();
        }
        assert!(writer.end_load().unwrap());
        commit(&mut writer);

        assert_eq!(lake.summary("total-data-files"), files);
        let found: Vec<_> =
            scan(lake.storage(), writer.metadata()).unwrap().map(Result::unwrap).collect();
        assert_eq!(found.len(), rows.len());
        assert!(rows.iter().all(|loaded| found.contains(loaded)));
    }
}
