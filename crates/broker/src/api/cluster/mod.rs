pub(crate) mod api_versions;
pub(crate) mod describe_cluster;
pub(crate) mod describe_log_dirs;
pub(crate) mod find_coordinator;
pub(crate) mod list_partition_reassignments;
pub(crate) mod metadata;
