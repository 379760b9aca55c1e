//! Fuzz entry points (rule T5) for the files that other writers produce.

use super::{ManifestFile, Snapshot, TableMetadata, Update};

/// A parser's name, and the function that feeds it arbitrary bytes.
pub type FuzzEntry = (&'static str, fn(&[u8]));

/// The fuzz targets, by name.
pub const ENTRIES: &[FuzzEntry] = &[("iceberg-metadata", metadata), ("iceberg-manifest", manifest)];

/// Checks that metadata that can be read is still readable after a commit.
fn metadata(input: &[u8]) {
    let Ok(metadata) = TableMetadata::parse(input) else { return };
    let _ = metadata.check_writable();
    let updates = [
        Update::RemoveSnapshots(metadata.current_snapshot_id.into_iter().collect()),
        Update::SetSchema(metadata.schema().renumbered()),
        Update::AddSnapshot(Snapshot::default()),
    ];
    let written = serde_json::to_vec(&metadata.updated("v1", &updates)).unwrap_or_default();
    assert!(TableMetadata::parse(&written).is_ok());
}

fn manifest(input: &[u8]) {
    let _ = super::decode_manifest(input, &ManifestFile::default());
    let _ = super::decode_manifest_list(input);
}
