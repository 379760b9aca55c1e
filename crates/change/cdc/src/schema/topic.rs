//! Reads the records of a schema topic (rule R4).
//!
//! A record's key is a [`TableKey`] and its value a [`TableDescription`], both as JSON. Use
//! [`read`] to follow the topic, and [`History`] to load all of it before a source task starts.

use std::collections::BTreeMap;

use highwater_connector::{TableDescription, TableKey};
use serde_json::{Error, from_slice};

/// Parses one record into its key and its description, which is `None` for a tombstone. Returns
/// `Ok(None)` if the key is not a table key.
///
/// # Errors
/// If the key is a table key and the value is not a description.
pub fn read(
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Result<Option<(TableKey, Option<TableDescription>)>, Error> {
    let Some(key) = key.and_then(|key| from_slice(key).ok()) else { return Ok(None) };
    Ok(Some((key, value.map(from_slice).transpose()?)))
}

/// Collects every table version in a schema topic. Record keys and tombstones are ignored.
#[derive(Debug, Default)]
pub struct History {
    versions: BTreeMap<TableKey, TableDescription>,
    unreadable: Option<(i64, Error)>,
}

impl History {
    /// Adds the next record. It replaces an earlier description of the same table and version.
    pub fn add(&mut self, offset: i64, value: Option<&[u8]>) {
        match value.map(from_slice::<TableDescription>) {
            Some(Ok(table)) => drop(self.versions.insert(table.key(), table)),
            Some(Err(error)) => self.unreadable = Some((offset, error)),
            None => {}
        }
    }

    /// Returns the table descriptions, ordered by table and version.
    ///
    /// # Errors
    /// If a record could not be parsed. The error has the offset and the parse error of the last
    /// such record.
    pub fn finish(self) -> Result<Vec<TableDescription>, (i64, Error)> {
        self.unreadable.map_or_else(|| Ok(self.versions.into_values().collect()), Err)
    }
}
