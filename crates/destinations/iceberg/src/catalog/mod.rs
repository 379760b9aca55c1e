//! Catalogs, which map a table's name to its metadata and commit changes atomically.

mod files;
mod login;
mod name;
mod rest;
mod rest_client;
mod s3_login;
mod target;
#[cfg(test)]
mod tests;
mod url;
mod vended;

pub(crate) use name::{TableName, plain_name};
pub use target::Allowed;
pub(crate) use target::{HEADERS, ROLE_KEYS, SECRET_HEADERS, SIGV4_SERVICE, Target, keys};
#[cfg(test)]
pub(crate) use tests::in_folder;
pub(crate) use url::TargetUrl;

use crate::error::{Error, Result};
use crate::format::{Design, Properties, Requirement, Schema, TableMetadata, Update};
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
        design: &Design,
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

    /// Returns true if loading a table before a commit would only repeat the commit's own requests.
    fn loads_in_commit(&self) -> bool {
        false
    }

    /// Returns true if the commit of a partition spec also renames the fields of earlier specs whose
    /// names columns have taken. The REST protocol cannot express that.
    fn renames_partition_fields(&self) -> bool {
        false
    }

    /// Deletes a table's earlier metadata files, which frees space without writing anything.
    fn trim(&self, _name: &TableName) -> Result<()> {
        Ok(())
    }

    /// Loads a table that must exist.
    fn load_existing(&self, name: &TableName) -> Result<LoadedTable> {
        self.load(name)?.ok_or_else(|| Error::NotFound(format!("table {name} does not exist")))
    }
}
