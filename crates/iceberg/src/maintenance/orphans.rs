//! Finds the files of a writer that nothing refers to.

use std::collections::{HashMap, HashSet};

use twox_hash::XxHash3_128;

use super::FileNames;
use crate::error::Result;
use crate::format::{ManifestFile, Status, TableMetadata, decode_manifest, decode_manifest_list};
use crate::storage::{Listed, Storage};

/// Ignores the folder, which engines spell in different ways.
fn name_hash(path: &str) -> u64 {
    XxHash3_128::oneshot(path.rsplit('/').next().unwrap_or(path).as_bytes()) as u64
}

/// A cache of the files that each retained manifest list and manifest names, by name hash.
#[derive(Default)]
pub(crate) struct References {
    children: HashMap<u64, Vec<u64>>,
}

impl References {
    /// Returns the listed files up to this epoch that are in no snapshot and not in `in_use`.
    ///
    /// The caller must have committed in its epoch and have no uncommitted files. Then no writer can
    /// still commit one of these files, even if the caller has been replaced since.
    pub(crate) fn find_orphans<'a>(
        &mut self,
        storage: &Storage,
        metadata: &TableMetadata,
        names: &FileNames,
        listed: Vec<Listed>,
        in_use: impl Iterator<Item = &'a str>,
    ) -> Result<Vec<String>> {
        let mut unvisited: Vec<_> = in_use.map(name_hash).collect();
        for snapshot in &metadata.snapshots {
            unvisited.push(self.read_list(storage, &snapshot.manifest_list)?);
        }
        let mut reachable = HashSet::new();
        while let Some(file) = unvisited.pop() {
            if reachable.insert(file) {
                unvisited.extend(self.children.get(&file).into_iter().flatten());
            }
        }
        self.children.retain(|file, _| reachable.contains(file));

        let mut orphans = Vec::new();
        for file in listed {
            let is_own = names.epoch_of(&file.name).is_some_and(|epoch| epoch <= names.epoch);
            if is_own && !reachable.contains(&name_hash(&file.name)) {
                orphans.push(file.location);
            }
        }
        Ok(orphans)
    }

    fn read_list(&mut self, storage: &Storage, path: &str) -> Result<u64> {
        let hash = name_hash(path);
        if self.children.contains_key(&hash) {
            return Ok(hash);
        }
        let manifests =
            decode_manifest_list(&storage.read(path)?).map_err(|error| error.context(path))?;
        let children = manifests
            .iter()
            .map(|manifest| self.read_manifest(storage, manifest))
            .collect::<Result<_>>()?;
        self.children.insert(hash, children);
        Ok(hash)
    }

    fn read_manifest(&mut self, storage: &Storage, manifest: &ManifestFile) -> Result<u64> {
        let hash = name_hash(&manifest.manifest_path);
        if self.children.contains_key(&hash) {
            return Ok(hash);
        }
        let entries = decode_manifest(&storage.read(&manifest.manifest_path)?, manifest)?;
        let live = entries.iter().filter(|entry| entry.status != Status::Deleted);
        self.children
            .insert(hash, live.map(|entry| name_hash(&entry.data_file.file_path)).collect());
        Ok(hash)
    }
}
