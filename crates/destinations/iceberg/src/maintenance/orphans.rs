//! Finds the files that nothing refers to.
//!
//! A writer's own files are known by their names. Another writer's unreferenced file may belong to a
//! commit in progress, so it counts only if an expired snapshot had it.

use std::collections::{BTreeSet, HashMap, HashSet};

use twox_hash::XxHash3_128;

use super::FileNames;
use super::names::{EXPIRED_SUFFIX, base_name};
use super::strays::oldest_stray;
use crate::error::{Error, Result};
use crate::format::{ManifestFile, Status, TableMetadata, decode_manifest, decode_manifest_list};
use crate::storage::{Listed, Location, Storage};

/// Hashes a file's name without its folder, which engines spell in different ways.
fn name_hash(path: &str) -> u64 {
    XxHash3_128::oneshot(base_name(path).as_bytes()) as u64
}

/// A cache of the files that each retained manifest list and manifest names, by name hash.
#[derive(Default)]
pub(crate) struct References {
    /// The manifests of each manifest list, and the data and delete files of each manifest.
    children: HashMap<u64, Vec<u64>>,
    /// The paths of the cached files that a listing would not find: those of other writers, and
    /// those in an earlier `write.data.path`.
    unlisted: BTreeSet<String>,
    /// The name hashes of the unlisted files that a stored list names.
    recorded: HashSet<u64>,
    /// The snapshots at the last call of [`Self::record_replaced`].
    examined: Vec<i64>,
    /// The data and metadata folders for which the cache is valid.
    folders: [String; 2],
    /// Whether the last search left an expired file, because it is outside the table's location.
    pub(crate) has_left_files: bool,
    /// The oldest unreferenced file of another writer that the last search could not remove.
    pub(crate) stray: Option<Listed>,
}

impl References {
    /// Returns true if the table is known to have [`Self::unlisted`] files.
    pub(crate) fn has_unlisted(&self, metadata: &TableMetadata, names: &FileNames) -> bool {
        !self.unlisted.is_empty()
            || metadata.snapshots.iter().any(|snapshot| names.is_foreign(&snapshot.manifest_list))
    }

    /// Stores a list of the [`Self::unlisted`] files that have left the current snapshot. Nothing
    /// else names them after an expiry, and some engines expire snapshots without deleting files.
    pub(crate) fn record_replaced(
        &mut self,
        storage: &Storage,
        metadata: &TableMetadata,
        names: &FileNames,
    ) -> Result<()> {
        let snapshots: Vec<_> = metadata.snapshots.iter().map(|it| it.snapshot_id).collect();
        if snapshots == self.examined {
            return Ok(());
        }

        let mut lists = Vec::new();
        for snapshot in &metadata.snapshots {
            match self.read_list(storage, names, &snapshot.manifest_list) {
                Ok(list) => lists.push(list),
                // A damaged snapshot must still expire, and each file is checked before its deletion.
                Err(Error::NotFound(_) | Error::Invalid(_)) => {}
                Err(error) => return Err(error),
            }
        }

        let current = metadata.current_snapshot().map(|it| name_hash(&it.manifest_list));
        let in_use = self.reachable_from(Vec::from_iter(current));
        let is_new = |hash| !in_use.contains(&hash) && !self.recorded.contains(&hash);
        let replaced: Vec<_> =
            self.unlisted.iter().filter(|path| is_new(name_hash(path))).collect();
        if !replaced.is_empty() {
            storage.write(&names.expired(), serde_json::to_vec(&replaced)?)?;
            self.recorded.extend(replaced.iter().map(|path| name_hash(path)));
        }

        // Drop the cached files that no snapshot reaches any more.
        self.retain(&self.reachable_from(lists));
        self.examined = snapshots;
        Ok(())
    }

    /// Returns the listed files up to this epoch, and the recorded ones, that are in no snapshot and
    /// not in `in_use`. They must be deleted in the returned order.
    ///
    /// Before it deletes them, the caller must have committed in its epoch and have no uncommitted
    /// files. Then no writer can still commit one of them, even if the caller has been replaced since.
    pub(crate) fn find_orphans<'a>(
        &mut self,
        storage: &Storage,
        metadata: &TableMetadata,
        names: &FileNames,
        listed: Vec<Listed>,
        in_use: impl Iterator<Item = &'a str>,
    ) -> Result<Vec<String>> {
        let mut roots: Vec<_> = in_use.map(name_hash).collect();
        for snapshot in &metadata.snapshots {
            roots.push(self.read_list(storage, names, &snapshot.manifest_list)?);
        }

        let reachable = self.reachable_from(roots);
        self.retain(&reachable);
        self.has_left_files = false;

        // These come last, so that a folder which is no longer accessible blocks no listed file.
        let mut from_lists = Vec::new();
        let mut orphans = Vec::new();
        let mut not_deletable = Vec::new();
        for file in listed.into_iter().filter(|file| !reachable.contains(&name_hash(&file.name))) {
            if names.epoch_of(&file.name).is_none_or(|epoch| epoch > names.epoch) {
                not_deletable.push(file);
                continue;
            }
            if !file.name.ends_with(EXPIRED_SUFFIX) {
                orphans.push(file.location);
                continue;
            }

            // This file is a list from `record_replaced`. If a crash truncated it, no expiry has followed, so it
            // counts as empty. The list itself is deleted once none of its files is needed.
            let paths: Vec<String> =
                serde_json::from_slice(&storage.read(&file.location)?).unwrap_or_default();
            let mut is_needed = false;
            for path in paths {
                if reachable.contains(&name_hash(&path)) {
                    self.recorded.insert(name_hash(&path));
                    is_needed = true;
                } else if !names.is_foreign(&path) || Location::is_below(&path, &metadata.location)
                {
                    from_lists.push(path);
                } else if !matches!(storage.open(&path), Err(Error::NotFound(_))) {
                    // An imported file may also belong to another table.
                    tracing::warn!(path, "an expired file outside its table's location is kept");
                    self.has_left_files = true;
                    is_needed = true;
                }
            }

            if !is_needed {
                from_lists.push(file.location);
            }
        }

        let removed: HashSet<_> = from_lists.iter().map(|path| name_hash(path)).collect();
        not_deletable.retain(|file| !removed.contains(&name_hash(&file.name)));
        self.stray = oldest_stray(not_deletable, names);
        Ok([orphans, from_lists].concat())
    }

    fn reachable_from(&self, mut unvisited: Vec<u64>) -> HashSet<u64> {
        let mut reachable = HashSet::new();
        while let Some(file) = unvisited.pop() {
            if reachable.insert(file) {
                unvisited.extend(self.children.get(&file).into_iter().flatten());
            }
        }
        reachable
    }

    fn retain(&mut self, reachable: &HashSet<u64>) {
        self.children.retain(|file, _| reachable.contains(file));
        self.recorded.retain(|file| reachable.contains(file));
        self.unlisted.retain(|path| reachable.contains(&name_hash(path)));
    }

    /// Returns a file's hash, and keeps its path if a listing would not find it.
    fn register(&mut self, names: &FileNames, path: &str) -> u64 {
        let folder = path.rsplit_once('/').unwrap_or_default().0;
        if names.is_foreign(path) || self.folders.iter().all(|listed| listed != folder) {
            self.unlisted.insert(path.to_owned());
        }
        name_hash(path)
    }

    /// Adds a manifest list and its manifests to the cache, and returns the list's hash.
    fn read_list(&mut self, storage: &Storage, names: &FileNames, path: &str) -> Result<u64> {
        let folders = [&names.data_folder, &names.metadata_folder];
        if self.folders.each_ref() != folders {
            self.folders = folders.map(String::clone);
            self.children.clear();
        }

        let hash = self.register(names, path);
        if self.children.contains_key(&hash) {
            return Ok(hash);
        }

        let manifests =
            decode_manifest_list(&storage.read(path)?).map_err(|error| error.context(path))?;
        let children = manifests
            .iter()
            .map(|manifest| self.read_manifest(storage, names, manifest))
            .collect::<Result<_>>()?;
        self.children.insert(hash, children);
        Ok(hash)
    }

    fn read_manifest(
        &mut self,
        storage: &Storage,
        names: &FileNames,
        manifest: &ManifestFile,
    ) -> Result<u64> {
        let hash = self.register(names, &manifest.manifest_path);
        if self.children.contains_key(&hash) {
            return Ok(hash);
        }
        let entries = decode_manifest(&storage.read(&manifest.manifest_path)?, manifest)?;
        let live = entries.iter().filter(|entry| entry.status != Status::Deleted);
        let files = live.map(|entry| self.register(names, &entry.data_file.file_path)).collect();
        self.children.insert(hash, files);
        Ok(hash)
    }
}
