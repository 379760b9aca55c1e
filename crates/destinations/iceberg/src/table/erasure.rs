//! Bounds the time for which deleted rows and dropped columns stay in a table's current files.

use std::collections::HashSet;

use super::TableWriter;
use super::contents::Contents;
use crate::format::{DataFile, TableMetadata, Transform, now_ms};
use crate::maintenance::keeps_removed_files;

/// An erasure that may take several passes. It ignores later files, so it ends while deletes continue.
#[derive(Clone, Copy)]
pub(super) struct Erasure {
    began_ms: i64,
    last_file: u32,
}

/// Returns true if other engines may leave columns out of a file's statistics.
fn limits_statistics(metadata: &TableMetadata) -> bool {
    const DESCRIBED_BY_DEFAULT: i32 = 100;
    metadata.last_column_id > DESCRIBED_BY_DEFAULT
        || metadata.properties.iter().any(|(name, value)| {
            name.starts_with("write.metadata.metrics.")
                && (value.eq_ignore_ascii_case("none") || name.ends_with("column-defaults"))
        })
}

impl Contents {
    /// Returns the ids of the files with a deleted row or a dropped column, in ascending order.
    fn erasable_files(&self, metadata: &TableMetadata) -> impl Iterator<Item = u32> {
        let fields: HashSet<_> = self.schema.fields.iter().map(|field| field.id).collect();
        let may_hide_dropped = limits_statistics(metadata)
            && (1..=metadata.last_column_id).any(|id| !fields.contains(&id));
        let has_dropped = |file: &&DataFile| {
            file.column_sizes.keys().chain(file.value_counts.keys()).any(|id| !fields.contains(id))
                || may_hide_dropped && self.names.is_foreign(&file.file_path)
        };
        let committed =
            self.files.manifests.iter().flat_map(|it| &it.entries).map(|it| &it.data_file);
        let added = self.files.data.values().filter_map(|file| file.added.as_ref());
        let with_dropped_columns: HashSet<_> =
            committed.chain(added).filter(has_dropped).map(|it| &it.file_path).collect();
        let kept = self.files.data.iter().filter(|(_, file)| !file.is_empty());
        kept.filter(move |(_, it)| {
            !it.deleted.is_empty() || with_dropped_columns.contains(&it.path)
        })
        .map(|(id, _)| *id)
    }
}

impl TableWriter {
    /// Updates the time of the oldest deleted value. Values without a time get `default_ms`.
    pub(super) fn date_erasable(&mut self, default_ms: i64) {
        let first = self
            .contents
            .options
            .erasure_age
            .and_then(|_| self.contents.erasable_files(self.metadata()).next());
        let ended = self.erasure.take_if(|erasure| first.is_none_or(|id| id > erasure.last_file));
        let since = ended.map(|erasure| erasure.began_ms).or(self.erasable_since_ms);
        self.erasable_since_ms = first.map(|_| since.unwrap_or(default_ms));
    }

    /// Returns true after three quarters of the maximum age, which leaves time for the erasure's passes.
    pub(super) fn is_erasure_due(&self) -> bool {
        self.contents.options.erasure_age.zip(self.erasable_since_ms).is_some_and(|(age, since)| {
            now_ms().saturating_sub(since) >= (age * 3 / 4).as_millis() as i64
        })
    }

    /// Returns true if the manifest entries of removed files still expose column values as partition
    /// values. Any commit drops these entries.
    pub(super) fn shows_removed_partitions(&self) -> bool {
        let has_values = |id| {
            let spec = self.metadata().spec(id, self.schema()).unwrap_or_default();
            spec.fields.iter().any(|field| field.transform == Transform::Identity)
        };
        let mut manifests = self.contents.files.manifests.iter().map(|manifest| &manifest.file);
        self.contents.options.erasure_age.is_some()
            && manifests.any(|it| it.deleted_files_count > 0 && has_values(it.partition_spec_id))
    }

    /// Returns the files of the erasure's next pass.
    pub(super) fn files_to_erase(&mut self) -> Vec<u32> {
        let last_file = self.contents.files.ids().pop().unwrap_or(0);
        let erasure = *self.erasure.get_or_insert(Erasure { began_ms: now_ms(), last_file });
        let due =
            self.contents.erasable_files(self.metadata()).take_while(|id| *id <= erasure.last_file);
        self.contents.one_pass(due.map(|id| vec![id]))
    }

    /// Returns the reason why deleted values stay in the storage for longer than the operator wants.
    pub(crate) fn erasure_obstacle(&self) -> Option<String> {
        let age = self.contents.options.erasure_age?;
        if !self.state.has_deleted {
            None
        } else if !self.may_delete() {
            Some("its property gc.enabled is false".to_owned())
        } else if self.maintenance.is_cleanup_failing() {
            Some("the storage does not let the sink list or delete files".to_owned())
        } else if self.maintenance.references.has_left_files {
            Some(
                "another writer added files outside its location, which the server's log names"
                    .to_owned(),
            )
        } else if let Some(file) = self.maintenance.stray_file(age) {
            Some(format!(
                "another writer left files in its folder, such as {file:?}, which are unused \
                 unless another table shares that folder"
            ))
        } else if keeps_removed_files(self.metadata(), age, now_ms())
            && self.snapshots_to_expire().is_empty()
        {
            Some("its snapshots, tags or branches are retained for longer".to_owned())
        } else {
            None
        }
    }
}
