//! Writes the delete files, the manifests and the manifest list of a new snapshot.

use std::collections::{BTreeSet, HashMap, HashSet};

use super::contents::Contents;
use super::files::{Files, Manifest};
use crate::data::write_deletes;
use crate::error::Result;
use crate::format::{
    Content, DataFile, ManifestContent, ManifestEntry, NewManifest, Properties, Snapshot, Status,
    TableMetadata, encode_manifest, encode_manifest_list, now_ms,
};

/// Every commit merges the manifests that have fewer than half as many entries.
const MANIFEST_ENTRIES: usize = if cfg!(test) { 6 } else { 256 };

/// The reason for a commit.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Purpose {
    Changes,
    /// The files change, but the rows do not.
    Compaction,
    /// The snapshot repeats its parent, and the changes go into a draft.
    Draft,
}

/// A snapshot whose files are durable, and that only needs to be committed.
pub(super) struct Staged {
    pub(super) snapshot: Snapshot,
    /// The paths of the data and delete files that leave the table.
    removed: HashSet<String>,
    /// The paths of the manifests that `written` replaces.
    merged: HashSet<String>,
    written: Vec<Manifest>,
    delete_targets: HashMap<String, Vec<u32>>,
}

impl Staged {
    pub(super) fn write(
        contents: &Contents,
        metadata: &TableMetadata,
        purpose: Purpose,
    ) -> Result<Self> {
        let snapshot_id = Snapshot::new_id();
        let snapshot = Snapshot {
            snapshot_id,
            parent_snapshot_id: metadata.current_snapshot().map(|parent| parent.snapshot_id),
            sequence_number: metadata.last_sequence_number + 1,
            // Readers reject a history that runs backwards, as it would after a clock correction.
            timestamp_ms: now_ms().max(metadata.last_updated_ms),
            manifest_list: contents.names.manifest_list(snapshot_id),
            summary: Properties::new(),
            schema_id: Some(match purpose {
                Purpose::Draft => metadata.current_schema_id,
                _ => contents.schema.schema_id,
            }),
            other: Default::default(),
        };
        let mut staged = Self {
            snapshot,
            removed: HashSet::new(),
            merged: HashSet::new(),
            written: Vec::new(),
            delete_targets: HashMap::new(),
        };
        if purpose != Purpose::Draft {
            staged.write_changes(contents, metadata)?;
        }

        let kept = contents
            .files
            .manifests
            .iter()
            .filter(|old| !staged.merged.contains(&old.file.manifest_path));
        let manifests = staged.written.iter().chain(kept);
        let entries = manifests.clone().flat_map(|manifest| &manifest.entries);
        staged.snapshot.summary = summarize(entries, staged.snapshot.snapshot_id, purpose);
        // Readers subtract these totals, which would count the deletes that a compaction has left.
        if purpose == Purpose::Draft && contents.files.has_stray_deletes() {
            for name in ["total-records", "total-position-deletes", "total-equality-deletes"] {
                staged.snapshot.summary.remove(name);
            }
        }

        let list: Vec<_> = manifests.map(|manifest| manifest.file.clone()).collect();
        contents.storage.write(
            &staged.snapshot.manifest_list,
            encode_manifest_list(&staged.snapshot, &list)?,
        )?;
        Ok(staged)
    }

    fn write_changes(&mut self, contents: &Contents, metadata: &TableMetadata) -> Result<()> {
        let mut added = Vec::new();
        for file in contents.files.data.values() {
            if file.is_empty() {
                self.removed.insert(file.path.clone());
            } else {
                added.extend(file.added.clone());
            }
        }
        let deletes = self.replace_deletes(contents)?;
        self.write_manifests(contents, metadata, ManifestContent::Data, added)?;
        self.write_manifests(contents, metadata, ManifestContent::Deletes, deletes)
    }

    /// Gives each changed data file one new delete file, and splits those that data files share.
    fn replace_deletes(&mut self, contents: &Contents) -> Result<Vec<DataFile>> {
        let Files { data, delete_targets, .. } = &contents.files;
        let mut changed: BTreeSet<_> =
            data.iter().filter(|(_, file)| !file.pending.is_empty()).map(|(id, _)| id).collect();
        changed.extend(delete_targets.values().filter(|targets| targets.len() > 1).flatten());
        let by_value = contents.files.entries(Content::EqualityDeletes);
        changed.extend(
            by_value.filter_map(|it| delete_targets.get(&it.data_file.file_path)).flatten(),
        );
        let remaining = |id: &u32| data.get(id).filter(|file| !file.is_empty());
        for (path, targets) in delete_targets {
            if targets.iter().all(|id| changed.contains(id) || remaining(id).is_none()) {
                self.removed.insert(path.clone());
            }
        }

        let mut written = Vec::new();
        for id in changed {
            if let Some(file) = remaining(id).filter(|file| !file.deleted.is_empty()) {
                let path = contents.names.data("deletes.parquet");
                self.delete_targets.insert(path.clone(), vec![*id]);
                let deletes = write_deletes(&contents.storage, path, &file.path, &file.deleted)?;
                written.push(DataFile { partition: file.partition.clone(), ..deletes });
            }
        }
        Ok(written)
    }

    fn write_manifests(
        &mut self,
        contents: &Contents,
        metadata: &TableMetadata,
        content: ManifestContent,
        added: Vec<DataFile>,
    ) -> Result<()> {
        let Snapshot { snapshot_id, sequence_number, .. } = self.snapshot;
        let is_removed = |entry: &ManifestEntry| self.removed.contains(&entry.data_file.file_path);
        let mut entries = Vec::new();
        for old in contents.files.manifests.iter().filter(|old| old.file.content == content) {
            // The entry of a removed file has its partition's values, which an erasure must not keep.
            let is_clean =
                old.file.deleted_files_count == 0 || contents.options.erasure_age.is_none();
            if is_clean
                && old.entries.len() >= MANIFEST_ENTRIES / 2
                && !old.entries.iter().any(is_removed)
            {
                continue;
            }

            self.merged.insert(old.file.manifest_path.clone());
            entries.extend(old.entries.iter().cloned().map(|mut entry| {
                if is_removed(&entry) {
                    // Bounds are values too, which an erasure must not leave in the current manifest.
                    if content == ManifestContent::Data {
                        entry.data_file.lower_bounds.clear();
                        entry.data_file.upper_bounds.clear();
                    }
                    ManifestEntry { status: Status::Deleted, snapshot_id, ..entry }
                } else {
                    ManifestEntry { status: Status::Existing, ..entry }
                }
            }));
        }

        entries.extend(added.into_iter().map(|data_file| ManifestEntry {
            status: Status::Added,
            snapshot_id,
            sequence_number,
            file_sequence_number: sequence_number,
            data_file,
        }));
        // A manifest has one spec, and readers skip it by its range of partitions.
        entries.sort_by(|a, b| a.data_file.partition.cmp(&b.data_file.partition));
        let spec_id = |entry: &ManifestEntry| entry.data_file.partition.spec_id;
        let specs = entries.chunk_by(|a, b| spec_id(a) == spec_id(b));
        for entries in specs.flat_map(|entries| entries.chunks(MANIFEST_ENTRIES)) {
            let path = contents.names.manifest();
            let header = NewManifest {
                path: &path,
                schema: &contents.schema,
                spec: &contents.spec(metadata, spec_id(&entries[0]))?,
                content,
                snapshot_id,
                sequence_number,
            };
            let encoded = encode_manifest(&header, entries)?;
            contents.storage.write(&path, encoded.bytes)?;
            self.written.push(Manifest { file: encoded.file, entries: entries.to_vec() });
        }
        Ok(())
    }

    /// Records in `files` that the snapshot was committed.
    pub(super) fn adopt(self, files: &mut Files) {
        files.data.retain(|_, file| !file.is_empty());
        for file in files.data.values_mut() {
            file.added = None;
            file.pending.clear();
        }
        files.delete_targets.retain(|path, _| !self.removed.contains(path));
        files.delete_targets.extend(self.delete_targets);
        files.manifests.retain(|old| !self.merged.contains(&old.file.manifest_path));
        for mut manifest in self.written {
            manifest.entries.retain(|entry| entry.status != Status::Deleted);
            files.manifests.push(manifest);
        }
    }
}

#[derive(Default)]
struct Totals {
    data_files: i64,
    records: i64,
    delete_files: i64,
    position_deletes: i64,
    bytes: i64,
}

impl Totals {
    fn add(&mut self, file: &DataFile) {
        self.bytes += file.file_size_in_bytes;
        if file.content == Content::Data {
            self.data_files += 1;
            self.records += file.record_count;
        } else {
            self.delete_files += 1;
            self.position_deletes += file.record_count;
        }
    }
}

/// Counts the entries instead of trusting the parent's totals, from which readers answer `count(*)`.
fn summarize<'a>(
    entries: impl Iterator<Item = &'a ManifestEntry>,
    snapshot_id: i64,
    purpose: Purpose,
) -> Properties {
    let [mut total, mut added, mut removed] = <[Totals; 3]>::default();
    for entry in entries {
        if entry.status == Status::Deleted {
            removed.add(&entry.data_file);
            continue;
        }
        total.add(&entry.data_file);
        if entry.snapshot_id == snapshot_id {
            added.add(&entry.data_file);
        }
    }

    let operation = if purpose == Purpose::Compaction {
        "replace"
    } else if removed.data_files + removed.delete_files + added.delete_files == 0 {
        "append"
    } else if added.data_files == 0 {
        "delete"
    } else {
        "overwrite"
    };
    let counts = [
        ("added-data-files", added.data_files),
        ("added-records", added.records),
        ("added-delete-files", added.delete_files),
        ("added-position-deletes", added.position_deletes),
        ("added-files-size", added.bytes),
        ("deleted-data-files", removed.data_files),
        ("deleted-records", removed.records),
        ("removed-delete-files", removed.delete_files),
        ("removed-position-deletes", removed.position_deletes),
        ("removed-files-size", removed.bytes),
        ("total-data-files", total.data_files),
        ("total-records", total.records),
        ("total-delete-files", total.delete_files),
        ("total-position-deletes", total.position_deletes),
        ("total-equality-deletes", 0),
        ("total-files-size", total.bytes),
    ];
    let mut summary =
        Properties::from(counts.map(|(name, count)| (name.into(), count.to_string())));
    summary.insert("operation".into(), operation.into());
    summary
}
