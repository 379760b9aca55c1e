//! Manifests, which list the data files or the delete files of a table.

use std::collections::BTreeMap;

use highwater_connect_data::Value;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::avro::{self, Record, list, optional, record, required};
use super::datum::Datum as _;
use super::manifest_list::{ManifestContent, ManifestFile};
use super::partition::{FieldSummary, Partition, PartitionSpec};
use super::schema::Schema;
use crate::error::Result;

/// The field id of `file_path` in a position delete file.
pub(crate) const DELETE_FILE_PATH_ID: i32 = 2_147_483_546;
/// The field id of `pos` in a position delete file.
pub(crate) const DELETE_POS_ID: i32 = 2_147_483_545;

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) enum Content {
    #[default]
    Data = 0,
    PositionDeletes = 1,
    EqualityDeletes = 2,
}

/// A data file or a delete file. The statistics are keyed by field id.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(crate) struct DataFile {
    pub(crate) content: Content,
    pub(crate) file_path: String,
    pub(crate) file_format: String,
    pub(crate) partition: Partition,
    pub(crate) record_count: i64,
    pub(crate) file_size_in_bytes: i64,
    pub(crate) column_sizes: BTreeMap<i32, i64>,
    pub(crate) value_counts: BTreeMap<i32, i64>,
    pub(crate) null_value_counts: BTreeMap<i32, i64>,
    pub(crate) nan_value_counts: BTreeMap<i32, i64>,
    pub(crate) lower_bounds: BTreeMap<i32, Vec<u8>>,
    pub(crate) upper_bounds: BTreeMap<i32, Vec<u8>>,
    pub(crate) split_offsets: Vec<i64>,
    pub(crate) equality_ids: Vec<i32>,
    pub(crate) sort_order_id: Option<i32>,
    pub(crate) referenced_data_file: Option<String>,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Status {
    Existing = 0,
    Added = 1,
    Deleted = 2,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct ManifestEntry {
    pub(crate) status: Status,
    pub(crate) snapshot_id: i64,
    /// Decides which deletes apply. A compaction may keep it below `file_sequence_number`.
    pub(crate) sequence_number: i64,
    pub(crate) file_sequence_number: i64,
    pub(crate) data_file: DataFile,
}

/// Describes a manifest and the snapshot that adds it.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewManifest<'a> {
    pub(crate) path: &'a str,
    pub(crate) schema: &'a Schema,
    pub(crate) spec: &'a PartitionSpec,
    pub(crate) content: ManifestContent,
    pub(crate) snapshot_id: i64,
    pub(crate) sequence_number: i64,
}

pub(crate) struct EncodedManifest {
    pub(crate) bytes: Vec<u8>,
    /// The manifest's entry for the manifest list.
    pub(crate) file: ManifestFile,
}

pub(crate) fn encode_manifest(
    manifest: &NewManifest<'_>,
    entries: &[ManifestEntry],
) -> Result<EncodedManifest> {
    let spec = manifest.spec;
    let content = match manifest.content {
        ManifestContent::Data => "data",
        ManifestContent::Deletes => "deletes",
    };
    let header = [
        ("format-version", "2".to_owned()),
        ("content", content.to_owned()),
        ("schema", serde_json::to_string(manifest.schema)?),
        ("schema-id", manifest.schema.schema_id.to_string()),
        ("partition-spec", serde_json::to_string(&spec.fields)?),
        ("partition-spec-id", spec.id.to_string()),
    ];
    let bytes = avro::write(&avro_schema(spec), &header, entries, |entry| to_value(entry, spec))?;

    let summaries = spec.kinds.iter().enumerate().map(|(at, kind)| {
        FieldSummary::of(
            entries.iter().filter_map(|it| it.data_file.partition.values.get(at)),
            kind,
        )
    });
    let mut file = ManifestFile {
        manifest_path: manifest.path.to_owned(),
        manifest_length: bytes.len() as i64,
        partition_spec_id: spec.id,
        content: manifest.content,
        sequence_number: manifest.sequence_number,
        min_sequence_number: manifest.sequence_number,
        added_snapshot_id: manifest.snapshot_id,
        partitions: Some(summaries.collect()),
        ..ManifestFile::default()
    };

    for entry in entries {
        let (files, rows) = match entry.status {
            Status::Existing => (&mut file.existing_files_count, &mut file.existing_rows_count),
            Status::Added => (&mut file.added_files_count, &mut file.added_rows_count),
            Status::Deleted => (&mut file.deleted_files_count, &mut file.deleted_rows_count),
        };
        *files += 1;
        *rows = rows.saturating_add(entry.data_file.record_count);
        if entry.status != Status::Deleted {
            file.min_sequence_number = file.min_sequence_number.min(entry.sequence_number);
        }
    }
    Ok(EncodedManifest { bytes, file })
}

/// Decodes all entries, including deleted ones. Absent ids and numbers are those of `manifest`.
pub(crate) fn decode_manifest(bytes: &[u8], manifest: &ManifestFile) -> Result<Vec<ManifestEntry>> {
    // A file that is truncated between two blocks is still valid Avro.
    let entries = if (bytes.len() as i64) < manifest.manifest_length {
        Err(avro::invalid("it is truncated"))
    } else {
        avro::read(bytes, |entry| read_entry(entry, manifest))
    };
    entries.map_err(|error| error.context(&manifest.manifest_path))
}

/// Returns the schema of a manifest entry. The numbers are the field ids from Iceberg's specification.
fn avro_schema(spec: &PartitionSpec) -> serde_json::Value {
    let map = |key_id: i32, value_id: i32, kind: &str| {
        let fields = [required(key_id, "key", "int"), required(value_id, "value", kind)];
        let entry = record(&format!("k{key_id}_v{value_id}"), &fields);
        json!({"type": "array", "logicalType": "map", "items": entry})
    };
    let data_file = [
        required(134, "content", "int"),
        required(100, "file_path", "string"),
        required(101, "file_format", "string"),
        required(102, "partition", record("r102", &spec.avro_fields())),
        required(103, "record_count", "long"),
        required(104, "file_size_in_bytes", "long"),
        optional(108, "column_sizes", map(117, 118, "long")),
        optional(109, "value_counts", map(119, 120, "long")),
        optional(110, "null_value_counts", map(121, 122, "long")),
        optional(137, "nan_value_counts", map(138, 139, "long")),
        optional(125, "lower_bounds", map(126, 127, "bytes")),
        optional(128, "upper_bounds", map(129, 130, "bytes")),
        optional(132, "split_offsets", list(133, "long")),
        optional(135, "equality_ids", list(136, "int")),
        optional(140, "sort_order_id", "int"),
        optional(143, "referenced_data_file", "string"),
    ];
    let entry = [
        required(0, "status", "int"),
        optional(1, "snapshot_id", "long"),
        optional(3, "sequence_number", "long"),
        optional(4, "file_sequence_number", "long"),
        required(2, "data_file", record("r2", &data_file)),
    ];
    record("manifest_entry", &entry)
}

/// Lists an entry's values in the order of the fields in [`avro_schema`].
fn to_value(entry: &ManifestEntry, spec: &PartitionSpec) -> Value {
    let file = &entry.data_file;
    let partition = spec.encode(&file.partition);
    let data_file = Value::array(vec![
        Value::Int32(file.content as i32),
        file.file_path.to_value(),
        file.file_format.to_value(),
        partition,
        file.record_count.to_value(),
        file.file_size_in_bytes.to_value(),
        file.column_sizes.to_value(),
        file.value_counts.to_value(),
        file.null_value_counts.to_value(),
        file.nan_value_counts.to_value(),
        file.lower_bounds.to_value(),
        file.upper_bounds.to_value(),
        file.split_offsets.to_value(),
        file.equality_ids.to_value(),
        file.sort_order_id.to_value(),
        file.referenced_data_file.to_value(),
    ]);
    Value::array(vec![
        Value::Int32(entry.status as i32),
        entry.snapshot_id.to_value(),
        entry.sequence_number.to_value(),
        entry.file_sequence_number.to_value(),
        data_file,
    ])
}

fn read_entry(entry: Record<'_>, manifest: &ManifestFile) -> Result<ManifestEntry> {
    Ok(ManifestEntry {
        status: match entry.get::<i32>("status")? {
            0 => Status::Existing,
            1 => Status::Added,
            2 => Status::Deleted,
            other => return Err(avro::invalid(format!("unknown status {other}"))),
        },
        snapshot_id: entry.get_or("snapshot_id", manifest.added_snapshot_id)?,
        sequence_number: entry.get_or("sequence_number", manifest.sequence_number)?,
        file_sequence_number: entry.get_or("file_sequence_number", manifest.sequence_number)?,
        data_file: read_data_file(Record(entry.value("data_file")), manifest.partition_spec_id)?,
    })
}

fn read_data_file(file: Record<'_>, spec_id: i32) -> Result<DataFile> {
    Ok(DataFile {
        content: match file.get_or("content", 0)? {
            0 => Content::Data,
            1 => Content::PositionDeletes,
            2 => Content::EqualityDeletes,
            other => return Err(avro::invalid(format!("unknown file content {other}"))),
        },
        file_path: file.get("file_path")?,
        file_format: file.get("file_format")?,
        partition: Partition::decode(spec_id, file.value("partition"))?,
        record_count: file.get("record_count")?,
        file_size_in_bytes: file.get("file_size_in_bytes")?,
        column_sizes: file.get("column_sizes")?,
        value_counts: file.get("value_counts")?,
        null_value_counts: file.get("null_value_counts")?,
        nan_value_counts: file.get("nan_value_counts")?,
        lower_bounds: file.get("lower_bounds")?,
        upper_bounds: file.get("upper_bounds")?,
        split_offsets: file.get("split_offsets")?,
        equality_ids: file.get("equality_ids")?,
        sort_order_id: file.get("sort_order_id")?,
        referenced_data_file: file.get("referenced_data_file")?,
    })
}
