//! Carries uncommitted deletes over to the files that another engine has rewritten.

use serde::{Deserialize, Serialize};

use super::contents::Contents;
use super::files::{Files, Location, OutsideChanges, TrackedFile};
use crate::error::Result;
use crate::format::TableMetadata;
use crate::index::{Identity, Runs};

const BATCH_HASHES: usize = 1 << 18;

/// The way to find the moved rows that the next commit deletes. Later variants take precedence.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum MovedRows {
    ByIdentity,
    /// The key has changed, so it may not tell a deleted row from a live one.
    ByAllColumns,
    /// The table was truncated, or rewritten as a whole.
    All,
}

/// Moves `contents` to the current snapshot of `metadata`.
pub(super) fn rebase(
    contents: &mut Contents,
    metadata: &TableMetadata,
    moved: MovedRows,
) -> Result<()> {
    contents.close_output()?;
    let OutsideChanges { added, mut removed, has_revived } =
        contents.files.advance(&contents.storage, metadata)?;
    if has_revived {
        contents.index = None;
    }
    if has_revived || !added.is_empty() {
        contents.drop_secondary_indexes();
    }

    if moved == MovedRows::All {
        for id in added {
            contents.files.data.entry(id).and_modify(TrackedFile::delete_all);
        }
        return Ok(());
    }

    removed.retain(|file| !file.pending.is_empty());
    if moved == MovedRows::ByAllColumns {
        contents.index = None;
    }
    if removed.is_empty() && contents.index.is_none() {
        return Ok(());
    }

    let mut identity = match moved {
        MovedRows::ByAllColumns => Identity::new(&contents.schema, &[])?,
        _ => contents.identity.clone(),
    };
    let mut added_index = Runs::new(&contents.options.scratch);
    contents.index_files(&mut added_index, identity.clone(), &added)?;
    let mut hashes = Vec::new();
    for file in removed {
        let mut reader = file.open(&contents.storage, &identity.fields)?;
        for row in file.pending {
            hashes.push(identity.hash_values(reader.read(row)?));
            if hashes.len() == BATCH_HASHES {
                delete_one_each(std::mem::take(&mut hashes), &added_index, &mut contents.files)?;
            }
        }
    }

    delete_one_each(hashes, &added_index, &mut contents.files)?;
    if let Some(index) = &mut contents.index {
        index.runs.append(&mut added_index.runs);
    }
    Ok(())
}

fn delete_one_each(mut hashes: Vec<u128>, index: &Runs, files: &mut Files) -> Result<()> {
    hashes.sort_unstable();
    let mut remaining: Vec<_> = hashes.chunk_by(u128::eq).map(<[u128]>::len).collect();
    hashes.dedup();
    index.find(&hashes, |hash, packed| {
        if remaining[hash] > 0 && files.delete(Location::unpack(packed)) {
            remaining[hash] -= 1;
        }
    })
}
