//! Snapshots, and the branches and tags that refer to them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use uuid::Uuid;

pub(crate) const MAIN_BRANCH: &str = "main";

pub(crate) type Properties = BTreeMap<String, String>;

#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Snapshot {
    pub(crate) snapshot_id: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parent_snapshot_id: Option<i64>,
    #[serde(default)]
    pub(crate) sequence_number: i64,
    pub(crate) timestamp_ms: i64,
    pub(crate) manifest_list: String,
    #[serde(default)]
    pub(crate) summary: Properties,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) schema_id: Option<i32>,
    #[serde(flatten)]
    pub(crate) other: Map<String, Value>,
}

impl Snapshot {
    fn has_nonzero_count(&self, name: &str) -> bool {
        self.summary.get(name).is_some_and(|count| count != "0")
    }

    pub(crate) fn removes_data_files(&self) -> bool {
        self.has_nonzero_count("deleted-data-files")
    }

    /// Returns false for a compaction, and for a commit that reports its totals but no change.
    pub(crate) fn changes_rows(&self) -> bool {
        let changes = [
            "added-data-files",
            "added-records",
            "deleted-data-files",
            "deleted-records",
            "added-delete-files",
            "removed-delete-files",
        ];
        self.summary.get("operation").is_none_or(|operation| operation != "replace")
            && (changes.iter().any(|name| self.has_nonzero_count(name))
                || !self.summary.contains_key("total-records"))
    }

    /// Returns a random positive id.
    pub(crate) fn new_id() -> i64 {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        ((high ^ low) >> 1).cast_signed().max(1)
    }
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct SnapshotRef {
    pub(crate) snapshot_id: i64,
    /// `branch` or `tag`.
    #[serde(rename = "type")]
    pub(crate) kind: String,
    /// Retention settings.
    #[serde(flatten)]
    pub(crate) other: Map<String, Value>,
}

pub(crate) fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}
