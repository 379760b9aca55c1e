//! Version 2 of the Iceberg table format: metadata, manifests and manifest lists. No I/O.

mod avro;
mod datum;
mod evolution;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod manifest;
mod manifest_list;
mod metadata;
mod partition;
mod schema;
mod snapshot;
mod sort;
#[cfg(test)]
mod tests;
mod update;

pub(crate) use evolution::{NewSpec, Successors};
pub(crate) use manifest::{
    Content, DELETE_FILE_PATH_ID, DELETE_POS_ID, DataFile, ManifestEntry, NewManifest, Status,
    decode_manifest, encode_manifest,
};
pub(crate) use manifest_list::{
    ManifestContent, ManifestFile, decode_manifest_list, encode_manifest_list,
};
pub(crate) use metadata::{PREVIOUS_VERSIONS, TableMetadata};
pub(crate) use partition::{
    FIRST_PARTITION_ID, Partition, PartitionField, PartitionSpec, PartitionValue, Transform,
};
pub(crate) use schema::{Field, Schema, Type};
pub(crate) use snapshot::{MAIN_BRANCH, Properties, Snapshot, SnapshotRef, now_ms};
pub(crate) use sort::{Design, SortField, SortOrder};
pub(crate) use update::{Requirement, Update};
