//! The part of a table's checkpoint that matters to a reader.

use std::collections::BTreeMap;

use super::checkpoint::{Checkpoint, Stored as _};
use crate::catalog::LoadedTable;
use crate::error::Result;

pub(crate) struct Origin {
    pub(crate) connector: String,
    pub(crate) source: String,
    /// The source's names of the table's fields, by their ids.
    pub(crate) columns: BTreeMap<i32, String>,
}

impl Origin {
    /// Returns `None` if no sink created the table.
    pub(crate) fn of(table: &LoadedTable) -> Result<Option<Self>> {
        Ok(Checkpoint::read(table)?.map(|checkpoint| Self {
            connector: checkpoint.connector,
            source: checkpoint.source,
            columns: checkpoint.mapping.columns.into_iter().map(|it| (it.field, it.name)).collect(),
        }))
    }
}
