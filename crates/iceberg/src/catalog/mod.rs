//! Catalogs, which map a table's name to its metadata and commit changes atomically.

mod files;
mod login;
mod name;
mod rest;
mod rest_client;
mod target;
#[cfg(test)]
mod tests;
mod url;

pub(crate) use name::TableName;
pub use target::Allowed;
pub(crate) use target::{Target, keys};
#[cfg(test)]
pub(crate) use tests::in_folder;
pub use url::{EnvironmentSetting, TargetUrl};

use crate::error::{Error, Result};
use crate::format::{Properties, Requirement, Schema, TableMetadata, Update};
use crate::storage::Storage;

#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct LoadedTable {
    pub(crate) name: TableName,
    pub(crate) metadata: TableMetadata,
    pub(crate) metadata_location: String,
}

/// The outcome of a commit.
#[derive(Clone, Debug)]
pub(crate) enum Commit {
    Committed(Box<LoadedTable>),
    /// The commit was not applied, because another writer changed or dropped the table.
    Conflict,
    /// The commit may have been applied, or may still be. Its files must be kept.
    Unknown(Error),
}

/// A collection of tables. Every method blocks.
pub(crate) trait Catalog: Send + Sync {
    fn storage(&self) -> &Storage;

    /// Loads a table, and finishes a commit that a crash interrupted.
    fn load(&self, name: &TableName) -> Result<Option<LoadedTable>>;

    /// Loads a table without writing anything.
    fn peek(&self, name: &TableName) -> Result<Option<LoadedTable>> {
        self.load(name)
    }

    /// Creates a table and its namespace, or returns the existing table. The fields get new ids.
    fn create(
        &self,
        name: &TableName,
        schema: &Schema,
        properties: &Properties,
    ) -> Result<LoadedTable>;

    /// Applies all updates if all requirements hold. After an error, nothing was applied.
    fn commit(
        &self,
        base: &LoadedTable,
        requirements: &[Requirement],
        updates: &[Update],
    ) -> Result<Commit>;

    /// Removes a table if it exists, but not its data files or manifests.
    fn drop_table(&self, name: &TableName) -> Result<()>;

    /// Loads a table that must exist.
    fn load_existing(&self, name: &TableName) -> Result<LoadedTable> {
        self.load(name)?.ok_or_else(|| Error::NotFound(format!("table {name} does not exist")))
    }
}
