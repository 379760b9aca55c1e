//! The file. One rename commits its tables together with the sink's state.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{ErrorKind, Result, Write as _};
use std::path::Path;

use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;

pub(crate) const FILE_NAME: &str = "tables.json";

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Contents {
    /// The id of the latest claim. Only its task may commit.
    pub(crate) claim: String,
    pub(crate) state: Option<String>,
    pub(crate) tables: BTreeMap<String, StoredTable>,
}

/// A table's two sets of ids.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct StoredTable {
    pub(crate) rows: BTreeMap<String, Box<RawValue>>,
    pub(crate) unconfirmed: BTreeSet<String>,
}

pub(crate) fn read(path: &Path) -> Result<Contents> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Contents::default()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

/// Stores and returns the result of `edit`, unless that is `None`.
pub(crate) fn update(
    path: &Path,
    edit: impl FnOnce(Contents) -> Option<Contents>,
) -> Result<Option<Contents>> {
    // The rename replaces the file, so the lock must be on its folder.
    let folder = File::open(path.with_file_name("."))?;
    folder.lock()?;
    let Some(contents) = edit(read(path)?) else { return Ok(None) };

    let temporary = path.with_extension("new");
    let mut file = File::create(&temporary)?;
    file.write_all(&serde_json::to_vec(&contents)?)?;
    file.sync_all()?;
    fs::rename(temporary, path)?;
    folder.sync_all().map(|()| Some(contents))
}
