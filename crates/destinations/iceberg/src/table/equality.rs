//! Finds the rows that another engine's equality deletes remove. The next commit stores their positions.

use std::collections::HashSet;

use super::files::TrackedFile;
use crate::data::RowReader;
use crate::error::{Error, Result};
use crate::format::{ManifestEntry, TableMetadata};
use crate::index::Identity;
use crate::storage::Storage;

/// The number of rows in one file up to which their hashes are kept in memory.
const MAX_ROWS: u32 = 3_000_000;

/// The contents of one equality delete file.
pub(super) struct EqualityDeletes<'a> {
    entry: &'a ManifestEntry,
    identity: Identity,
    hashes: HashSet<u128>,
}

impl<'a> EqualityDeletes<'a> {
    pub(super) fn read(
        storage: &Storage,
        metadata: &TableMetadata,
        entry: &'a ManifestEntry,
    ) -> Result<Self> {
        let path = &entry.data_file.file_path;
        let ids = &entry.data_file.equality_ids;
        // The file also applies if one of its columns has been dropped since.
        let identity = metadata.schemas.iter().rev().find_map(|it| Identity::new(it, ids).ok());
        let mut identity = identity
            .filter(|identity| identity.is_key)
            .ok_or_else(|| Error::Invalid(format!("{path} deletes rows by unknown columns")))?;
        let mut reader = RowReader::open(storage, path, &identity.fields)?;
        if reader.rows() > MAX_ROWS {
            return Err(Error::Invalid(format!(
                "{path} has more than {MAX_ROWS} equality deletes"
            )));
        }
        let hashes = (0..reader.rows()).map(|row| Ok(identity.hash_values(reader.read(row)?)));
        Ok(Self { entry, hashes: hashes.collect::<Result<_>>()?, identity })
    }

    /// Marks the matching rows of `file`, whose entry is `data`. Returns true if it has any.
    pub(super) fn apply(
        &mut self,
        storage: &Storage,
        data: &ManifestEntry,
        file: &mut TrackedFile,
    ) -> Result<bool> {
        // The specification's section "Scan Planning" defines this scope.
        let partition = &self.entry.data_file.partition;
        if data.sequence_number >= self.entry.sequence_number
            || !partition.values.is_empty() && *partition != file.partition
        {
            return Ok(false);
        }

        let mut reader = file.open(storage, &self.identity.fields)?;
        let mut has_match = false;
        for row in 0..file.rows {
            if self.hashes.contains(&self.identity.hash_values(reader.read(row)?)) {
                file.deleted.insert(row);
                has_match = true;
            }
        }
        Ok(has_match)
    }
}
