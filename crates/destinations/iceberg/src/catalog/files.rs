//! A catalog that consists only of files, in the layout of Iceberg's Hadoop catalog.
//!
//! The highest `metadata/vN.metadata.json` is a table's current version. A commit creates the next
//! one with an operation that fails if it exists. `version-hint.text` is only for other readers.

use std::fs::File;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use uuid::Uuid;

use super::{Catalog, Commit, LoadedTable, TableName};
use crate::error::{Error, Result};
use crate::format::{
    Design, PREVIOUS_VERSIONS, Properties, Requirement, Schema, TableMetadata, Update,
};
use crate::storage::{Location, Storage, if_found};

pub(super) const LOCK_FILE: &str = ".highwater.lock";
const MAX_HINT_ATTEMPTS: usize = 5;
/// A commit that is faster than this is unlikely to have been overtaken by another writer.
const QUICK_COMMIT: Duration = Duration::from_secs(2);

pub(super) struct FileCatalog {
    pub(super) storage: Storage,
    pub(super) warehouse: String,
    /// Whether the server is known to support conditional writes.
    pub(super) is_probed: AtomicBool,
}

/// A table as of one numbered metadata file.
struct TableVersion {
    number: usize,
    table: LoadedTable,
}

impl FileCatalog {
    fn lock(&self) -> Result<Option<File>> {
        self.storage.lock(&format!("{}/{LOCK_FILE}", self.warehouse))
    }

    fn metadata_folder(&self, name: &TableName) -> String {
        name.folder(&self.warehouse) + "/metadata"
    }

    fn version_file(&self, name: &TableName, number: usize) -> String {
        format!("{}/v{number}.metadata.json", self.metadata_folder(name))
    }

    fn hint_file(&self, name: &TableName) -> String {
        self.metadata_folder(name) + "/version-hint.text"
    }

    /// Lists a table's versions in ascending order.
    fn versions(&self, name: &TableName) -> Result<Vec<usize>> {
        let mut numbers = Vec::new();
        for file in self.storage.list(&self.metadata_folder(name))? {
            let Some(stem) = file.name.strip_suffix(".metadata.json") else { continue };
            match stem.strip_prefix('v').map(str::parse::<u32>) {
                Some(Ok(number)) => numbers.push(number as usize),
                // Spark stages a version under a random name.
                _ if Uuid::try_parse(stem).is_ok() || stem.starts_with('.') => {}
                _ => {
                    let what = "the table is also written through another catalog, or with compressed metadata";
                    return Err(Error::Invalid(format!("{}: {what}", file.location)));
                }
            }
        }
        numbers.sort_unstable();
        Ok(numbers)
    }

    fn current(&self, name: &TableName) -> Result<Option<TableVersion>> {
        let Some(number) = self.versions(name)?.pop() else { return Ok(None) };
        let metadata_location = self.version_file(name, number);
        let json = if_found(self.storage.read(&metadata_location))?
            .ok_or_else(|| concurrent_change_error(name))?;
        let metadata =
            TableMetadata::parse(&json).map_err(|error| error.context(&metadata_location))?;
        let folder = name.folder(&self.warehouse);
        // Maintenance of a copy would delete the files of the original.
        if !Location::same(&metadata.location, &folder) {
            return Err(Error::Invalid(format!(
                "the table in {folder} was moved or copied from {}, and still refers to the files there",
                metadata.location
            )));
        }
        let table = LoadedTable { name: name.clone(), metadata, metadata_location };
        Ok(Some(TableVersion { number, table }))
    }

    /// Stores a version. Returns `None` if another writer took its number.
    fn publish(
        &self,
        name: &TableName,
        number: usize,
        metadata: TableMetadata,
    ) -> Result<Option<LoadedTable>> {
        let metadata_location = self.version_file(name, number);
        let began = Instant::now();
        if !self.storage.publish(&metadata_location, serde_json::to_vec(&metadata)?.into())? {
            return Ok(None);
        }

        // Unless this writer has stalled, its version is the newest, which saves one listing.
        let was_quick = number > 1 && began.elapsed() < QUICK_COMMIT;
        if was_quick {
            self.storage.replace(&self.hint_file(name), number.to_string().into())?;
        }

        let versions = self.update_hint(name, was_quick.then_some(number))?;
        // S3 has no lock, so a stalled writer can recreate a version that was already removed.
        if versions.last().is_none_or(|newest| *newest > number + PREVIOUS_VERSIONS) {
            return Err(concurrent_change_error(name));
        }

        for old in versions.into_iter().filter(|old| old + PREVIOUS_VERSIONS < number) {
            if let Err(error) = self.storage.delete(&self.version_file(name, old)) {
                tracing::warn!("an old metadata file could not be removed: {error}");
                break;
            }
        }
        Ok(Some(LoadedTable { name: name.clone(), metadata, metadata_location }))
    }

    /// Points the hint at the newest version, and returns all versions.
    fn update_hint(&self, name: &TableName, mut written: Option<usize>) -> Result<Vec<usize>> {
        // On S3, a slow write can replace a newer writer's hint, so each write is checked.
        for _ in 0..MAX_HINT_ATTEMPTS {
            let versions = self.versions(name)?;
            let Some(&newest) = versions.last().filter(|newest| written != Some(**newest)) else {
                return Ok(versions);
            };
            // Several readers reject a hint that ends with a line break.
            self.storage.replace(&self.hint_file(name), newest.to_string().into())?;
            written = Some(newest);
        }
        Err(concurrent_change_error(name))
    }

    /// Rejects an S3 server that ignores `If-None-Match`, on which commits could be lost.
    fn check_conditional_writes(&self) -> Result<()> {
        let probe = format!("{}/.highwater-probe-{}", self.warehouse, Uuid::new_v4());
        self.storage.write(&probe, "first")?;
        let overwritten = self.storage.publish(&probe, "second".into());
        if let Err(error) = self.storage.delete(&probe) {
            tracing::warn!("a test file could not be removed: {error}");
        }
        if overwritten? {
            let what = "the server ignores If-None-Match, so it is safe only with a REST catalog";
            return Err(Error::Rejected(format!("{}: {what}", self.warehouse)));
        }
        Ok(())
    }
}

fn concurrent_change_error(name: &TableName) -> Error {
    Error::Unavailable(format!("another writer changed table {name} at the same time"))
}

impl Catalog for FileCatalog {
    fn storage(&self) -> &Storage {
        &self.storage
    }

    fn peek(&self, name: &TableName) -> Result<Option<LoadedTable>> {
        Ok(self.current(name)?.map(|current| current.table))
    }

    fn load(&self, name: &TableName) -> Result<Option<LoadedTable>> {
        let Some(current) = self.current(name)? else { return Ok(None) };
        // After a crash between a commit and its hint, most readers would see old rows.
        let hint = if_found(self.storage.read(&self.hint_file(name)))?;
        if hint.is_none_or(|hint| hint != current.number.to_string()) {
            let _lock = self.lock()?;
            self.update_hint(name, None)?;
        }
        Ok(Some(current.table))
    }

    fn create(
        &self,
        name: &TableName,
        schema: &Schema,
        design: &Design,
        properties: &Properties,
    ) -> Result<LoadedTable> {
        let lock = self.lock()?;
        if self.versions(name)?.is_empty() {
            // S3 has no lock, so it must support conditional writes. That is tested once.
            if lock.is_none() && !self.is_probed.load(Ordering::Relaxed) {
                self.check_conditional_writes()?;
                self.is_probed.store(true, Ordering::Relaxed);
            }
            let metadata = TableMetadata::new(
                name.folder(&self.warehouse),
                schema,
                design,
                properties.clone(),
            );
            self.publish(name, 1, metadata)?;
        }
        drop(lock);
        self.load_existing(name)
    }

    fn commit(
        &self,
        base: &LoadedTable,
        requirements: &[Requirement],
        updates: &[Update],
    ) -> Result<Commit> {
        let _lock = self.lock()?;
        let Some(TableVersion { number, table }) = self.current(&base.name)? else {
            return Ok(Commit::Conflict);
        };
        table.metadata.check_writable()?;
        if !table.metadata.accepts(requirements, updates) {
            return Ok(Commit::Conflict);
        }
        let metadata = table.metadata.updated(&table.metadata_location, updates);
        Ok(match self.publish(&base.name, number + 1, metadata) {
            Ok(Some(table)) => Commit::Committed(Box::new(table)),
            Ok(None) => Commit::Conflict,
            Err(error) => Commit::Unknown(error),
        })
    }

    /// Returns true only on S3. In a folder, a separate load is cheap, and keeps a commit's files out of a deleted
    /// table.
    fn loads_in_commit(&self) -> bool {
        matches!(Location::parse(&self.warehouse), Ok(Location::S3 { .. }))
    }

    fn renames_partition_fields(&self) -> bool {
        true
    }

    fn trim(&self, name: &TableName) -> Result<()> {
        let _lock = self.lock()?;
        let hint = if_found(self.storage.read(&self.hint_file(name)))?.unwrap_or_default();
        let mut earlier = self.versions(name)?;
        // Keep the newest version, and the one that the hint names.
        earlier.pop();
        earlier.retain(|number| hint != number.to_string());
        earlier
            .into_iter()
            .try_for_each(|number| self.storage.delete(&self.version_file(name, number)))
    }

    /// Deletes the current version last, so that an interruption does not revive an older one.
    fn drop_table(&self, name: &TableName) -> Result<()> {
        let _lock = self.lock()?;
        self.storage.delete(&self.hint_file(name))?;
        for number in self.versions(name)? {
            let file = self.version_file(name, number);
            self.storage.delete(&file)?;
            self.storage.sync_deletion(&file)?;
        }
        Ok(())
    }
}
