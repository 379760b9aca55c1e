//! Handlers for the requests that describe the cluster. The Metadata handler uses the `topics`
//! module to create topics automatically.

pub(super) mod api_versions;
pub(super) mod describe_cluster;
pub(super) mod describe_log_dirs;
pub(super) mod find_coordinator;
pub(super) mod list_partition_reassignments;
pub(super) mod metadata;
