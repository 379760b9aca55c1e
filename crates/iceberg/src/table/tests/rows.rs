//! Cases that the model's small tables do not reach.

use super::lake::{Lake, code, commit, row, sorted};
use crate::catalog::Catalog;
use crate::data::Value;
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
