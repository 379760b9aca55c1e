//! Names a writer's files, and finds those that nothing refers to.

use std::collections::{HashMap, HashSet};

use twox_hash::XxHash3_128;
use uuid::Uuid;

use crate::error::Result;
use crate::format::{ManifestFile, Status, TableMetadata, decode_manifest, decode_manifest_list};
use crate::storage::Storage;

/// File names of the form `hw-TABLE-EPOCH-RANDOM.EXTENSION`, which show who wrote a file.
#[derive(Clone)]
pub(crate) struct FileNames {
    data_folder: String,
    metadata_folder: String,
    /// Derived from the table's UUID, because two tables can share a folder.
    prefix: String,
    pub(crate) epoch: u64,
}

impl FileNames {
    pub(crate) fn new(metadata: &TableMetadata, epoch: u64) -> Self {
        let table = XxHash3_128::oneshot(metadata.table_uuid.as_bytes()) as u64;
        Self {
            data_folder: metadata.path("data"),
            metadata_folder: metadata.path("metadata"),
            prefix: format!("hw-{table:016x}-"),
            epoch,
        }
    }

    /// Returns a new path in the data folder.
    pub(crate) fn data(&self, extension: &str) -> String {
        self.new_path(&self.data_folder, extension)
    }

    /// Returns a new path in the metadata folder.
    pub(crate) fn metadata(&self, extension: &str) -> String {
        self.new_path(&self.metadata_folder, extension)
    }

    fn new_path(&self, folder: &str, extension: &str) -> String {
        format!("{folder}/{}{}-{}.{extension}", self.prefix, self.epoch, Uuid::new_v4().simple())
    }

    fn epoch_of(&self, name: &str) -> Option<u64> {
        let (epoch, _) = name.strip_prefix(&self.prefix)?.split_once('-')?;
        epoch.parse().ok()
    }
}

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
    /// Returns the files of this epoch and older ones that are in no snapshot and not in `in_use`.
    ///
    /// The caller must have committed in its epoch and have no uncommitted files. Then no writer can
    /// still commit one of these files, even if the caller has been replaced since.
    pub(crate) fn find_orphans<'a>(
        &mut self,
        storage: &Storage,
        metadata: &TableMetadata,
        names: &FileNames,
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
        for folder in [&names.data_folder, &names.metadata_folder] {
            for file in storage.list(folder)? {
                let is_own = names.epoch_of(&file.name).is_some_and(|epoch| epoch <= names.epoch);
                if is_own && !reachable.contains(&name_hash(&file.name)) {
                    orphans.push(file.location);
                }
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
