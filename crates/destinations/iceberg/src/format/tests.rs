use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;

/// Reads a file that Spark 4.1 with Iceberg 1.12, or PyIceberg 0.12, wrote.
fn fixture(name: &str) -> Vec<u8> {
    let corpus = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../testing/fuzz/corpus");
    std::fs::read(format!("{corpus}/iceberg-{name}")).unwrap()
}

fn spark_table() -> TableMetadata {
    TableMetadata::parse(&fixture("metadata/spark")).unwrap()
}

#[test]
fn metadata_of_other_writers_is_written_back_unchanged() {
    let mut original: Value = serde_json::from_slice(&fixture("metadata/spark")).unwrap();
    for pointer in ["", "/snapshots/0", "/refs/main", "/schemas/0/fields/0"] {
        original.pointer_mut(pointer).unwrap()["future"] = json!([i64::MAX, 0.5, {"a": null}]);
    }
    let metadata = TableMetadata::parse(original.to_string().as_bytes()).unwrap();
    assert_eq!(metadata.schema().fields[1].kind, Type::Decimal { precision: 9, scale: 2 });
    assert_eq!(json!(metadata), original);
}

#[test]
fn expiry_spares_tags_and_leaves_no_gap_in_the_log() {
    let table = spark_table();
    let remove = |id| [Update::RemoveSnapshots(vec![id])];
    assert!(!table.accepts(&[], &remove(table.refs["first"].snapshot_id)));
    let second = remove(table.snapshots[1].snapshot_id);
    assert!(table.accepts(&table.requirements_of_version(), &second));
    assert_eq!(table.clone().updated("v", &second).snapshot_log, table.snapshot_log[2..]);
}

#[test]
fn a_dropped_column_keeps_its_id_and_an_earlier_schema_is_reused() {
    let table = spark_table();
    let mut wider = table.schema().clone();
    wider.fields.push(Field::new(50, "added", Type::Date, false));
    let updates = [Update::SetSchema(wider), Update::SetSchema(table.schema().clone())];
    let changed = table.clone().updated("v", &updates);
    assert_eq!((changed.current_schema_id, changed.last_column_id), (0, 50));
    assert!(!changed.accepts(&table.requirements_of_version(), &[]));
}

#[test]
fn only_version_2_and_known_transforms_are_writable() {
    assert!(spark_table().check_writable().is_ok());
    assert!(TableMetadata { format_version: 3, ..spark_table() }.check_writable().is_err());
    let partition_specs = vec![json!({"spec-id": 0, "fields": [{"source-id": 1}]})];
    assert!(TableMetadata { partition_specs, ..spark_table() }.check_writable().is_err());
}

#[test]
fn manifests_of_other_writers_are_read() {
    for writer in ["spark", "pyiceberg-null", "pyiceberg-snappy", "pyiceberg-zstandard"] {
        let list = decode_manifest_list(&fixture(&format!("manifest/{writer}-list"))).unwrap();
        let bytes = fixture(&format!("manifest/{writer}-data"));
        let entry = decode_manifest(&bytes, &list[0]).unwrap().remove(0);
        assert_eq!((list[0].added_rows_count, entry.data_file.record_count), (3, 3));
        assert_eq!((entry.status, entry.sequence_number), (Status::Added, 1));
        assert_eq!(entry.data_file.upper_bounds[&1], 3_i64.to_le_bytes());
        assert!(decode_manifest(&bytes[..bytes.len() - 1], &ManifestFile::default()).is_err());
    }
    let deletes = decode_manifest(&fixture("manifest/spark-deletes"), &ManifestFile::default());
    let file = deletes.unwrap().remove(0).data_file;
    assert_eq!(file.content, Content::PositionDeletes);
    assert!(file.lower_bounds[&DELETE_FILE_PATH_ID].ends_with(b".parquet"));
}

prop_compose! {
    fn entry()(
        status in prop::sample::select(vec![Status::Existing, Status::Added, Status::Deleted]),
        numbers in any::<[i64; 5]>(),
        counts in prop::array::uniform4(btree_map(1..99, any::<i64>(), 0..3)),
        bounds in prop::array::uniform2(btree_map(any::<i32>(), vec(any::<u8>(), 0..4), 0..3)),
        referenced_data_file in any::<Option<String>>(),
    ) -> ManifestEntry {
        let [snapshot_id, sequence_number, file_sequence_number, record_count, offset] = numbers;
        let [column_sizes, value_counts, null_value_counts, nan_value_counts] = counts;
        let [lower_bounds, upper_bounds] = bounds;
        let data_file = DataFile {
            record_count, column_sizes, value_counts, null_value_counts, nan_value_counts,
            lower_bounds, upper_bounds, referenced_data_file,
            split_offsets: vec![offset],
            ..DataFile::default()
        };
        ManifestEntry { status, snapshot_id, sequence_number, file_sequence_number, data_file }
    }
}

proptest! {
    #![proptest_config(highwater_testkit::config(8))]

    #[test]
    fn manifests_and_lists_survive_a_round_trip(entries in vec(entry(), 0..400)) {
        let manifest = NewManifest {
            path: "m.avro",
            schema: &Schema::default(),
            spec: &Default::default(),
            content: ManifestContent::Deletes,
            snapshot_id: 5,
            sequence_number: 6,
        };
        let encoded = encode_manifest(&manifest, &entries).unwrap();
        prop_assert_eq!(decode_manifest(&encoded.bytes, &encoded.file).unwrap(), entries);
        let list = [encoded.file];
        let bytes = encode_manifest_list(&Snapshot::default(), &list).unwrap();
        prop_assert_eq!(decode_manifest_list(&bytes).unwrap(), list);
    }
}
