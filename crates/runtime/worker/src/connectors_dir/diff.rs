//! Computes the changes that make the connectors match a folder of connector files. Performs no
//! I/O.
//!
//! When a connector is created or updated from a file, the worker stores a record (`FileMark`) in the
//! log. The record names the file and says whether the file created the connector. Removing a file
//! deletes its connector only if the file created it.

use super::Declaration;
use super::files::{FileState, FolderScan};
use crate::config::debezium;
use crate::storage::{ConfigState, FileMark};

/// One change to a connector that follows from the folder's files.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Change {
    /// Create or update a connector.
    Put(Declaration, FileMark),
    /// Delete a connector whose file was removed.
    Delete(String),
    /// Stop treating this connector as managed by a file, without deleting the connector.
    ///
    /// Applies when no file defines the connector any more, and the connector was not created from
    /// a file or is already deleted.
    Release(String),
}

/// Returns the changes that make the connectors match the connector files. Deletions come first, so
/// that new connectors can reuse the freed topics and resources.
///
/// A file counts as removed once two scans have not found it. No file counts as removed while the
/// folder is empty, because the folder may be an unmounted volume.
///
/// If a connector is already deleted, the record that links it to its file is removed immediately.
pub(crate) fn changes(
    configs: &ConfigState,
    before: Option<&FolderScan>,
    now: &FolderScan,
) -> Vec<Change> {
    let wanted = now.wanted().connectors;
    let removals = configs
        .marks()
        .iter()
        .filter(|(name, mark)| {
            !wanted.contains_key(name.as_str())
                && (configs.properties(name).is_none() || is_gone(mark, name, before, now))
        })
        .map(|(name, mark)| match configs.properties(name) {
            // A pipeline file adopts the connector of the file that it has replaced.
            Some(_) if now.pipelines().any(|(file, _)| file == mark.file) => {
                Change::Release(name.clone())
            }
            Some(_) if mark.is_created_from_file => Change::Delete(name.clone()),
            _ => Change::Release(name.clone()),
        });
    let put = wanted.iter().filter_map(|(name, (file, declaration))| {
        let stored = configs.properties(name);
        let mark = configs.mark(name);
        let is_created_from_file = mark.map_or(stored.is_none(), |mark| mark.is_created_from_file);
        let new = FileMark { file: (*file).to_owned(), is_created_from_file };
        let is_unchanged = stored.map(debezium::as_given).as_ref() == Some(&declaration.properties)
            && mark == Some(&new);
        (!is_unchanged).then(|| Change::Put((*declaration).clone(), new))
    });
    removals.chain(put).collect()
}

/// Returns true if the file that defined a connector was removed or now defines another connector.
fn is_gone(mark: &FileMark, name: &str, before: Option<&FolderScan>, now: &FolderScan) -> bool {
    match now.files.get(&mark.file) {
        Some((_, FileState::Read(Ok(declaration)))) => declaration.name != name,
        Some((_, FileState::Pipeline(_))) => true,
        // An invalid or half-written file may still define the connector.
        Some((_, FileState::Read(Err(_)) | FileState::Unsettled)) => false,
        None => {
            let was_in_previous_scan =
                before.is_none_or(|before| before.files.contains_key(&mark.file));
            !was_in_previous_scan && !now.files.is_empty()
        }
    }
}

#[cfg(test)]
mod tests;
