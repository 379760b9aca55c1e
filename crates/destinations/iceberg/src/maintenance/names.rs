//! Names a writer's files so that each name shows the table and the writer's epoch.
//!
//! Every name contains a UUID whose first half identifies the table. Manifests and their lists are
//! otherwise named as in Iceberg's Java library, because SeaweedFS's table buckets require that.

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;
use uuid::Uuid;
use uuid::fmt::Hyphenated;

use crate::format::TableMetadata;

pub(super) const EXPIRED_SUFFIX: &str = ".expired.stats";

pub(super) fn base_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// Creates and recognises the names of one table's files. Its JSON is a stored format.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct FileNames {
    pub(crate) data_folder: String,
    pub(crate) metadata_folder: String,
    /// Derived from the table's UUID, because two tables can share a folder.
    table: u64,
    pub(crate) epoch: u64,
}

impl FileNames {
    pub(crate) fn new(metadata: &TableMetadata, epoch: u64) -> Self {
        Self {
            data_folder: metadata.folder("data"),
            metadata_folder: metadata.folder("metadata"),
            table: XxHash3_128::oneshot(metadata.table_uuid.as_bytes()) as u64,
            epoch,
        }
    }

    /// Returns a new path in the data folder.
    pub(crate) fn data(&self, extension: &str) -> String {
        format!("{}/hw-{}-{}.{extension}", self.data_folder, self.epoch, self.new_id())
    }

    pub(crate) fn manifest(&self) -> String {
        format!("{}/{}-m{}.avro", self.metadata_folder, self.new_id(), self.epoch)
    }

    pub(crate) fn manifest_list(&self, snapshot_id: i64) -> String {
        format!("{}/snap-{snapshot_id}-{}-{}.avro", self.metadata_folder, self.epoch, self.new_id())
    }

    /// Returns a new path for confirmed keys. Table buckets accept only Iceberg's extensions.
    pub(crate) fn keys(&self) -> String {
        format!("{}/hw-{}-{}.keys.stats", self.metadata_folder, self.epoch, self.new_id())
    }

    pub(crate) fn draft(&self) -> String {
        format!("{}/hw-{}-{}.draft.stats", self.metadata_folder, self.epoch, self.new_id())
    }

    /// Returns a new path for a list of other writers' files that an expiry will free.
    pub(super) fn expired(&self) -> String {
        format!("{}/hw-{}-{}{EXPIRED_SUFFIX}", self.metadata_folder, self.epoch, self.new_id())
    }

    /// Returns a UUID whose first half is the table's id, and whose second half is random.
    fn new_id(&self) -> Uuid {
        let (high, low) = Uuid::new_v4().as_u64_pair();
        Uuid::from_u64_pair(self.table, high ^ low)
    }

    /// Returns true if another engine created the file at `path`.
    pub(crate) fn is_foreign(&self, path: &str) -> bool {
        self.epoch_of(base_name(path)).is_none()
    }

    /// Returns None for any name that a writer of this table has not created, including a copy's.
    pub(super) fn epoch_of(&self, name: &str) -> Option<u64> {
        Self::table_and_epoch(name)
            .filter(|(table, _)| *table == self.table)
            .map(|(_, epoch)| epoch)
    }

    /// Parses the table's id and the epoch from a file's name. Another engine's manifest has a name of the same form,
    /// and yields a random id.
    pub(super) fn table_and_epoch(name: &str) -> Option<(u64, u64)> {
        let (epoch, id) = if let Some(rest) = name.strip_prefix("hw-") {
            let (epoch, rest) = rest.split_once('-')?;
            let (id, suffix) = rest.split_at_checked(Hyphenated::LENGTH)?;
            matches!(
                suffix,
                ".parquet" | ".deletes.parquet" | ".keys.stats" | ".draft.stats" | EXPIRED_SUFFIX
            )
            .then_some((epoch, id))?
        } else if let Some(rest) = name.strip_prefix("snap-") {
            let (_snapshot_id, rest) = rest.strip_suffix(".avro")?.split_once('-')?;
            rest.split_once('-')?
        } else {
            let (id, epoch) = name.strip_suffix(".avro")?.split_once("-m")?;
            (epoch, id)
        };
        let (table, _) = Uuid::try_parse(id).ok()?.as_u64_pair();
        Some((table, epoch.parse().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_exact_names_of_the_same_table_are_recognised() {
        let names = |table| FileNames {
            data_folder: String::new(),
            metadata_folder: String::new(),
            table,
            epoch: 7,
        };
        let own = names(1);
        let data = ["parquet", "deletes.parquet"].map(|extension| own.data(extension));
        for path in
            data.into_iter().chain([own.manifest(), own.manifest_list(9), own.keys(), own.draft()])
        {
            let name = path.trim_start_matches('/');
            assert_eq!(own.epoch_of(name), Some(7), "{name}");
            assert_eq!(names(2).epoch_of(name), None, "{name}");
            assert_eq!(own.epoch_of(&format!("{name}.backup")), None, "{name}");
        }
        assert_eq!(own.epoch_of("hw-3-00000000-0000-0001-abcd-0123456789ab.parquet"), Some(3));
    }
}
