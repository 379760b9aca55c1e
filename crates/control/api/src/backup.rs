//! Backups and restores of the embedded log.

use std::path::PathBuf;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::json::open_enum;
use crate::problem::ErrorObject;

/// A request for a backup.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BackupRequest {
    /// A folder under `backup.dir`. A relative path starts there.
    pub dir: PathBuf,
}

/// A request to restore one topic.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RestoreRequest {
    /// A backup under `backup.dir`, or `archive.dir`.
    pub dir: PathBuf,
    /// The topic's name or ID in the backup.
    pub topic: String,
    /// The name of the restored topic, if it differs.
    #[serde(rename = "as")]
    pub name: Option<String>,
}

open_enum! {
    /// The state of a backup or restore.
    JobState {
        /// No job has run since the server started.
        None = "none",
        /// The job is copying.
        Running = "running",
        /// The job has succeeded.
        Done = "done",
        /// The job has ended with an error.
        Failed = "failed",
    }
}

/// The latest backup or restore.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "{T}Job")]
pub struct CopyJob<T> {
    /// The backup's folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dir: Option<PathBuf>,
    /// The bytes copied so far.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_done: Option<String>,
    /// The bytes to copy.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub bytes_total: Option<String>,
    /// The job's state.
    pub state: JobState,
    /// The result. Null while the job runs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<Option<T>>,
    /// The cause of a failure.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<ErrorObject>,
}

/// A finished backup.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupResult {
    /// Its folder.
    pub dir: PathBuf,
    /// The number of topics.
    pub topics: usize,
    /// The number of partitions.
    pub partitions: usize,
    /// Its size.
    pub bytes: String,
    /// The bytes that the previous backup did not have.
    pub bytes_copied: String,
    /// The time of the backup.
    pub made_at: String,
}

/// A finished restore.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct RestoreResult {
    /// The restored topics.
    pub topics: Vec<String>,
    /// Their size.
    pub bytes: String,
    /// The topic's new ID, if another topic has the original one.
    pub new_id: Option<String>,
}
