//! Handlers that describe the cluster. Metadata creates topics through `topics`.

pub(super) mod api_versions;
pub(super) mod describe_cluster;
pub(super) mod describe_log_dirs;
pub(super) mod find_coordinator;
pub(super) mod list_partition_reassignments;
pub(super) mod metadata;
