//! Unsorted rows that exceed the memory, in a table with many partitions.

use std::sync::Arc;

use super::lake::{Lake, commit, row, schema, sorted};
use crate::catalog::Catalog;
use crate::data::{Row, Value};
use crate::format::{Design, PartitionField, SortField, Transform, Type};
use crate::table::{TableOptions, TableWriter};

const PARTITIONS: usize = 30;
const ROWS: i64 = 3000;
const BUFFER_BYTES: usize = 10_000;

/// Creates a table that is partitioned by its text, and sorted by descending id.
fn partitioned(key: &[i32]) -> Arc<Lake> {
    let field = PartitionField {
        source_id: 2,
        field_id: 1000,
        name: "c2".into(),
        transform: Transform::Identity,
    };
    let design = Design { partition: vec![field], sort: vec![SortField::new(1, true)] };
    Lake::designed(&schema(&[Type::Long, Type::String], key), &design)
}

fn open(lake: &Arc<Lake>) -> TableWriter {
    lake.open(TableOptions { buffer_bytes: BUFFER_BYTES, ..lake.options() }).unwrap()
}

fn scattered_row(id: i64) -> Row {
    row(id, &(id % PARTITIONS as i64).to_string())
}

fn scattered_rows() -> impl Iterator<Item = Row> {
    (0..ROWS).map(scattered_row)
}

/// Also fails for a file that was written and then replaced, because that file is still in the folder.
fn assert_one_sorted_file_each(lake: &Lake, writer: &TableWriter) {
    assert_eq!(lake.paths("data").len(), PARTITIONS);
    assert_eq!(lake.summary("total-data-files"), PARTITIONS);
    for file in writer.contents.files.data.values() {
        let mut reader = file.open(lake.storage(), &writer.schema().fields).unwrap();
        let ids: Vec<_> = (0..file.rows).map(|at| reader.read(at).unwrap()[0].clone()).collect();
        assert!(ids.is_sorted_by(
            |a, b| matches!((a, b), (Value::Integer(a), Value::Integer(b)) if a >= b)
        ));
    }
}

#[test]
fn a_load_writes_each_partition_once_within_its_memory() {
    for key in [&[1][..], &[]] {
        let lake = partitioned(key);
        let mut writer = open(&lake);
        writer.begin_load();
        for row in scattered_rows() {
            writer.load_row(&row).unwrap();
            assert!(writer.buffered_bytes() < BUFFER_BYTES);
        }
        assert!(writer.end_load().unwrap());
        commit(&mut writer);

        assert_one_sorted_file_each(&lake, &writer);
        assert_eq!(lake.rows(), sorted(scattered_rows().collect()));
        assert!(writer.take_counts().bytes_spilled > 10 * BUFFER_BYTES as u64);
    }
}

#[test]
fn a_load_notices_a_key_that_is_in_two_partitions() {
    let mut writer = open(&partitioned(&[1]));
    writer.begin_load();
    for row in scattered_rows().chain([row(0, "other")]) {
        writer.load_row(&row).unwrap();
    }
    assert!(!writer.end_load().unwrap());
}

#[test]
fn changes_to_spilled_rows_add_no_file() {
    let lake = partitioned(&[1]);
    let mut writer = open(&lake);
    for row in scattered_rows() {
        writer.insert(row).unwrap();
    }
    for id in 0..10 {
        writer.release_memory().unwrap();
        assert_eq!(writer.buffered_bytes(), 0);
        writer.update(None, row(0, &id.to_string())).unwrap();
        writer.delete(scattered_row(id + 1)).unwrap();
    }
    commit(&mut writer);

    assert_one_sorted_file_each(&lake, &writer);
    assert_eq!(lake.rows(), sorted(scattered_rows().skip(11).chain([row(0, "9")]).collect()));
}

#[test]
fn a_spilled_row_supplies_its_unchanged_value() {
    let lake = partitioned(&[1]);
    let mut writer = open(&lake);
    writer.insert(row(1, "kept")).unwrap();
    writer.release_memory().unwrap();
    writer.update(Some(row(1, "")), vec![Value::Integer(2), Value::Unchanged]).unwrap();
    commit(&mut writer);

    assert_eq!(lake.rows(), [row(2, "kept")]);
}

#[test]
fn a_spill_at_its_limit_is_written_to_data_files() {
    let lake = partitioned(&[]);
    let mut writer = open(&lake);
    for row in scattered_rows().take(1500) {
        writer.insert(row).unwrap();
        writer.release_memory().unwrap();
    }
    commit(&mut writer);

    assert_eq!(lake.summary("total-data-files"), 2 * PARTITIONS);
    assert_eq!(lake.rows(), sorted(scattered_rows().take(1500).collect()));
}

#[test]
fn a_truncate_discards_spilled_rows_without_writing_them() {
    let lake = partitioned(&[1]);
    let mut writer = open(&lake);
    for row in scattered_rows() {
        writer.insert(row).unwrap();
    }
    assert!(writer.has_spilled() && writer.has_rows());
    writer.truncate().unwrap();
    commit(&mut writer);

    assert!(lake.paths("data").is_empty());
}
