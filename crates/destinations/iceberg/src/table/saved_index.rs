//! Keeps a copy of the key index on the server's disk, so that a new writer need not read the keys.
//!
//! Data files never change. So the copy is valid for each file that still has the same deleted rows,
//! whatever has happened to the table since.

use std::collections::HashMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use super::contents::Contents;
use super::files::{Location, TrackedFile};
use crate::error::{Error, Result};
use crate::index::{Runs, SortedRun, StoredRun};

const LIST_FILE: &str = "index-1.json";
/// The time after which the copy of an unchanged table is removed, because its sink may be gone.
const MAX_UNUSED: Duration = Duration::from_hours(7 * 24);

#[derive(Serialize, Deserialize)]
struct SavedIndex {
    /// The ids of the hashed fields.
    fields: Vec<i32>,
    /// The id that the runs use for each file, by the file's fingerprint.
    files: HashMap<String, u32>,
    runs: Vec<StoredRun>,
}

fn fingerprint(file: &TrackedFile) -> String {
    let mut hasher = XxHash3_128::new();
    hasher.write(file.path.as_bytes());
    file.deleted.iter().for_each(|row| hasher.write(&row.to_le_bytes()));
    format!("{:x}", hasher.finish_128())
}

pub(crate) fn remove_unused_indexes(folder: &Path) {
    for entry in fs::read_dir(folder).into_iter().flatten().flatten() {
        let changed = entry.metadata().and_then(|folder| folder.modified());
        if changed.is_ok_and(|time| time.elapsed().is_ok_and(|age| age > MAX_UNUSED)) {
            let _ = fs::remove_dir_all(entry.path());
        }
    }
}

impl Contents {
    fn index_folder(&self) -> Option<PathBuf> {
        let table = XxHash3_128::oneshot(self.names.metadata_folder.as_bytes());
        Some(self.options.index_folder.as_ref()?.join(format!("{table:032x}")))
    }

    fn hashed_fields(&self) -> Vec<i32> {
        self.identity.fields.iter().map(|field| field.id).collect()
    }

    /// Saves the index after a commit. A failure costs only time at the next start.
    pub(super) fn save_index(&mut self) {
        if let Some(folder) = self.index_folder()
            && let Err(error) = self.write_index(&folder)
        {
            tracing::debug!(%error, "a key index was not saved");
            let _ = fs::remove_dir_all(folder);
        }
    }

    fn write_index(&mut self, folder: &Path) -> Result<()> {
        let Some(index) = &mut self.index else { return Ok(()) };
        fs::create_dir_all(folder)?;
        let saved = SavedIndex {
            runs: index.runs.iter_mut().map(|run| run.save(folder)).collect::<Result<_>>()?,
            fields: self.hashed_fields(),
            files: self.files.data.iter().map(|(id, file)| (fingerprint(file), *id)).collect(),
        };
        // A replaced task may still be writing too, so the list is replaced atomically.
        let staged = folder.join(uuid::Uuid::new_v4().to_string());
        fs::write(&staged, serde_json::to_vec(&saved)?)?;
        fs::rename(staged, folder.join(LIST_FILE))?;
        for entry in fs::read_dir(folder)? {
            let name = entry?.file_name();
            if name != LIST_FILE && saved.runs.iter().all(|run| name != *run.path) {
                fs::remove_file(folder.join(name))?;
            }
        }
        Ok(())
    }

    /// Returns the valid part of the saved index, and the ids of the files that it lacks.
    pub(super) fn load_index(&self) -> (Runs, Vec<u32>) {
        let loaded = self.index_folder().and_then(|folder| self.read_index(&folder).ok());
        loaded.unwrap_or_else(|| (Runs::new(&self.options.scratch), self.files.ids()))
    }

    fn read_index(&self, folder: &Path) -> Result<(Runs, Vec<u32>)> {
        let saved: SavedIndex = serde_json::from_slice(&fs::read(folder.join(LIST_FILE))?)?;
        let mut new_ids = HashMap::new();
        let mut uncovered = Vec::new();
        for (id, file) in &self.files.data {
            match saved.files.get(&fingerprint(file)) {
                Some(old_id) => drop(new_ids.insert(*old_id, *id)),
                None => uncovered.push(*id),
            }
        }

        if new_ids.is_empty() || saved.fields != self.hashed_fields() {
            return Err(Error::Invalid("the index is outdated".to_owned()));
        }

        let translate = |packed| {
            let Location { file, row } = Location::unpack(packed);
            Some(Location { file: *new_ids.get(&file)?, row }.pack())
        };
        let mut index = Runs::new(&self.options.scratch);
        for run in &saved.runs {
            index.runs.push(SortedRun::load(run, folder, translate)?);
        }
        Ok((index, uncovered))
    }
}
