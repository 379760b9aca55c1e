//! A partition column whose text becomes a number.

use std::sync::Arc;

use serde_json::json;

use super::lake::{Fault, Lake, commit, row, schema, sorted};
use crate::data::{Row, Value};
use crate::format::{Design, Field, PartitionField, Properties, Successors, Transform, Type};
use crate::table::{Conversion, TableWriter};

fn partitioned(name: &str, transform: Transform) -> (Arc<Lake>, TableWriter) {
    let field = PartitionField { source_id: 2, field_id: 1000, name: name.to_owned(), transform };
    let design = Design { partition: vec![field], sort: Vec::new() };
    let lake = Lake::designed(&schema(&[Type::Long, Type::String], &[1]), &design);
    let writer = lake.write([row(1, "a"), row(2, "bb"), row(3, "c")]);
    (lake, writer)
}

/// Gives the second column the field `id`. Returns false if the partitions cannot follow.
fn retype(writer: &mut TableWriter, id: i32, kind: Type, convert: fn(Value) -> Value) -> bool {
    let mut next = writer.schema().clone();
    next.fields.truncate(2);
    let from = std::mem::replace(&mut next.fields[1], Field::new(id, "c2", kind, false));
    let spec = writer.plan_spec(&mut next, &Successors::from([(from.id, id)])).unwrap().unwrap();
    if writer.unfit_partition(&next, Some(&spec)).unwrap().is_some() {
        return false;
    }

    let conversion = Conversion { from, to: id, convert: Box::new(convert) };
    writer.repartition(next, vec![1], vec![conversion], spec).unwrap();
    true
}

fn length(value: Value) -> Value {
    match value {
        Value::Bytes(text) => Value::Integer(text.len() as i64),
        other => other,
    }
}

fn retyped_rows(rows: &[(i64, i64)]) -> Vec<Row> {
    let widen = |&(id, number)| vec![Value::Integer(id), Value::Integer(number), Value::Null];
    sorted(rows.iter().map(widen).collect())
}

#[test]
fn the_spec_is_published_once_with_its_rows() {
    for fault in [Fault::None, Fault::RequestLost, Fault::AnswerLost, Fault::Delayed] {
        let (lake, mut writer) = partitioned("c2_bucket", Transform::Bucket(4));
        let first = lake.table().metadata.current_snapshot_id.unwrap();
        assert!(retype(&mut writer, 3, Type::Long, length));
        writer.commit_draft(Properties::new()).unwrap();
        assert_eq!(lake.table().metadata.partition_specs.len(), 1);
        assert_eq!(lake.rows(), [row(1, "a"), row(2, "bb"), row(3, "c")]);

        let mut writer = lake.open(lake.options()).unwrap();
        writer.delete(retyped_rows(&[(3, 1)]).remove(0)).unwrap();
        lake.faults.lock().push_back(fault);
        commit(&mut writer);
        writer.insert(retyped_rows(&[(4, 9)]).remove(0)).unwrap();
        commit(&mut writer);

        let metadata = lake.table().metadata;
        assert_eq!((metadata.partition_specs.len(), metadata.default_spec_id), (2, 1), "{fault:?}");
        assert!(metadata.snapshot(first).is_some());
        assert!(writer.contents.files.data.values().all(|file| file.partition.spec_id == 1));
        assert_eq!(lake.rows(), retyped_rows(&[(1, 1), (2, 2), (4, 9)]));
    }
}

#[test]
fn a_second_retype_in_a_draft_moves_the_rows_again() {
    let (lake, mut writer) = partitioned("region", Transform::Identity);
    assert!(retype(&mut writer, 3, Type::Long, length));
    writer.commit_draft(Properties::new()).unwrap();
    assert!(retype(&mut writer, 4, Type::Date, |_| Value::Integer(7)));
    commit(&mut writer);

    assert_eq!(lake.rows(), retyped_rows(&[(1, 7), (2, 7), (3, 7)]));
    assert_eq!(lake.summary("total-data-files"), 1);
    assert_eq!(lake.table().metadata.partition_specs.len(), 2);
}

#[test]
fn a_type_that_the_transform_rejects_is_not_followed() {
    let (_lake, mut writer) = partitioned("c2_bucket", Transform::Bucket(4));
    assert!(!retype(&mut writer, 3, Type::Double, length));
}

#[test]
fn a_name_that_the_catalog_cannot_free_is_not_followed() {
    let (_lake, mut writer) = partitioned("c2", Transform::Identity);
    assert!(!retype(&mut writer, 3, Type::Long, length));
}

#[test]
fn another_engines_spec_voids_the_draft() {
    let (lake, mut writer) = partitioned("c2_bucket", Transform::Bucket(4));
    assert!(retype(&mut writer, 3, Type::Long, length));
    writer.commit_draft(Properties::new()).unwrap();
    lake.edit_metadata(|metadata| {
        let specs = metadata["partition-specs"].as_array_mut().unwrap();
        specs.push(json!({"spec-id": 1, "fields": []}));
    });

    assert!(writer.commit(Properties::new()).is_err());
    assert_eq!(lake.open(lake.options()).unwrap().incidents().lost_drafts, 1);
    assert_eq!(lake.rows(), [row(1, "a"), row(2, "bb"), row(3, "c")]);
}
