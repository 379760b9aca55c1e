//! The file. One rename commits its tables together with their checkpoint.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{ErrorKind, Result, Write as _};
use std::path::Path;

use highwater_destination::StoredCheckpoint;
use serde::{Deserialize, Serialize};

use crate::table::Table;

pub(crate) const FILE_NAME: &str = "tables.json";

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Contents {
    /// The connector and the partition to which the file belongs.
    pub(crate) owner: Option<String>,
    /// The number of claims. Only the task with the latest claim may commit.
    pub(crate) epoch: u64,
    pub(crate) checkpoint: StoredCheckpoint,
    pub(crate) tables: BTreeMap<String, Table>,
}

pub(crate) fn read(path: &Path) -> Result<Contents> {
    match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Contents::default()),
        bytes => Ok(serde_json::from_slice(&bytes?)?),
    }
}

/// Stores and returns the result of `edit`, unless that is `None`.
pub(crate) async fn update(
    path: &Path,
    edit: impl FnOnce(Contents) -> Option<Contents> + Send + 'static,
) -> Result<Option<Contents>> {
    let path = path.to_owned();
    let work = move || {
        // The rename replaces the file, so the lock must be on its folder.
        let folder = File::open(path.with_file_name("."))?;
        folder.lock()?;
        let Some(contents) = edit(read(&path)?) else { return Ok(None) };
        let temporary = path.with_extension("new");
        let mut file = File::create(&temporary)?;
        file.write_all(&serde_json::to_vec(&contents)?)?;
        file.sync_all()?;
        fs::rename(temporary, path)?;
        folder.sync_all().map(|()| Some(contents))
    };
    tokio::task::spawn_blocking(work).await?
}
