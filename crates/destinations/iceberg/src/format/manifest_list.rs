//! Manifest lists, which name the manifests of one snapshot.

use highwater_connect_data::Value;

use super::avro::{self, Record, list, optional, record, required};
use super::datum::Datum as _;
use super::partition::FieldSummary;
use super::snapshot::Snapshot;
use crate::error::Result;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(crate) enum ManifestContent {
    #[default]
    Data = 0,
    Deletes = 1,
}

/// An entry of a manifest list.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct ManifestFile {
    pub(crate) manifest_path: String,
    pub(crate) manifest_length: i64,
    pub(crate) partition_spec_id: i32,
    pub(crate) content: ManifestContent,
    pub(crate) sequence_number: i64,
    pub(crate) min_sequence_number: i64,
    pub(crate) added_snapshot_id: i64,
    pub(crate) added_files_count: i32,
    pub(crate) existing_files_count: i32,
    pub(crate) deleted_files_count: i32,
    pub(crate) added_rows_count: i64,
    pub(crate) existing_rows_count: i64,
    pub(crate) deleted_rows_count: i64,
    pub(crate) partitions: Option<Vec<FieldSummary>>,
}

pub(crate) fn encode_manifest_list(
    snapshot: &Snapshot,
    manifests: &[ManifestFile],
) -> Result<Vec<u8>> {
    let parent = snapshot.parent_snapshot_id.map_or("null".to_owned(), |id| id.to_string());
    let header = [
        ("format-version", "2".to_owned()),
        ("snapshot-id", snapshot.snapshot_id.to_string()),
        ("parent-snapshot-id", parent),
        ("sequence-number", snapshot.sequence_number.to_string()),
    ];
    avro::write(&avro_schema(), &header, manifests, to_value)
}

pub(crate) fn decode_manifest_list(bytes: &[u8]) -> Result<Vec<ManifestFile>> {
    avro::read(bytes, from_record)
}

/// Returns the schema of a manifest list's entry. The numbers are the field ids from Iceberg's specification.
fn avro_schema() -> serde_json::Value {
    let partition_summary = [
        required(509, "contains_null", "boolean"),
        optional(518, "contains_nan", "boolean"),
        optional(510, "lower_bound", "bytes"),
        optional(511, "upper_bound", "bytes"),
    ];
    let fields = [
        required(500, "manifest_path", "string"),
        required(501, "manifest_length", "long"),
        required(502, "partition_spec_id", "int"),
        required(517, "content", "int"),
        required(515, "sequence_number", "long"),
        required(516, "min_sequence_number", "long"),
        required(503, "added_snapshot_id", "long"),
        required(504, "added_files_count", "int"),
        required(505, "existing_files_count", "int"),
        required(506, "deleted_files_count", "int"),
        required(512, "added_rows_count", "long"),
        required(513, "existing_rows_count", "long"),
        required(514, "deleted_rows_count", "long"),
        optional(507, "partitions", list(508, record("r508", &partition_summary))),
    ];
    record("manifest_file", &fields)
}

/// Lists an entry's values in the order of the fields in [`avro_schema`].
fn to_value(file: &ManifestFile) -> Value {
    let summary = |field: &FieldSummary| {
        let contains_nan = Value::Boolean(false);
        Value::array(vec![
            Value::Boolean(field.contains_null),
            contains_nan,
            field.lower_bound.to_value(),
            field.upper_bound.to_value(),
        ])
    };
    let partitions = file.partitions.as_ref();
    let partitions =
        partitions.map_or(Value::Null, |all| Value::array(all.iter().map(summary).collect()));
    Value::array(vec![
        file.manifest_path.to_value(),
        file.manifest_length.to_value(),
        file.partition_spec_id.to_value(),
        Value::Int32(file.content as i32),
        file.sequence_number.to_value(),
        file.min_sequence_number.to_value(),
        file.added_snapshot_id.to_value(),
        file.added_files_count.to_value(),
        file.existing_files_count.to_value(),
        file.deleted_files_count.to_value(),
        file.added_rows_count.to_value(),
        file.existing_rows_count.to_value(),
        file.deleted_rows_count.to_value(),
        partitions,
    ])
}

fn from_record(file: Record<'_>) -> Result<ManifestFile> {
    // Older releases of the Java library use the second name.
    let count = |status: &str| {
        let current = file.get::<i32>(&format!("{status}_files_count"));
        current.or_else(|_| file.get(&format!("{status}_data_files_count")))
    };
    Ok(ManifestFile {
        manifest_path: file.get("manifest_path")?,
        manifest_length: file.get("manifest_length")?,
        partition_spec_id: file.get("partition_spec_id")?,
        content: match file.get_or("content", 0)? {
            0 => ManifestContent::Data,
            1 => ManifestContent::Deletes,
            other => return Err(avro::invalid(format!("unknown manifest content {other}"))),
        },
        sequence_number: file.get_or("sequence_number", 0)?,
        min_sequence_number: file.get_or("min_sequence_number", 0)?,
        added_snapshot_id: file.get("added_snapshot_id")?,
        added_files_count: count("added")?,
        existing_files_count: count("existing")?,
        deleted_files_count: count("deleted")?,
        added_rows_count: file.get("added_rows_count")?,
        existing_rows_count: file.get("existing_rows_count")?,
        deleted_rows_count: file.get("deleted_rows_count")?,
        partitions: match file.value("partitions") {
            Value::Array(all) => {
                Some(all.iter().map(Record).map(read_summary).collect::<Result<_>>()?)
            }
            _ => None,
        },
    })
}

fn read_summary(field: Record<'_>) -> Result<FieldSummary> {
    Ok(FieldSummary {
        contains_null: *field.value("contains_null") != Value::Boolean(false),
        lower_bound: field.get("lower_bound")?,
        upper_bound: field.get("upper_bound")?,
    })
}
