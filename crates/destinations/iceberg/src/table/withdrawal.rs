//! Drops fields from the published version of a table whose rows must not change, or cannot.

use super::TableWriter;
use super::state::WriterState;
use crate::catalog::{Catalog, Commit, LoadedTable};
use crate::error::{Error, Result};
use crate::format::{Properties, Update};

/// Commits a schema without `fields`, and reads no file. Returns `None` if the key or the partitions
/// need one of them.
pub(crate) fn withdraw_fields(
    catalog: &dyn Catalog,
    table: &LoadedTable,
    fields: &[i32],
    properties: Properties,
) -> Result<Option<LoadedTable>> {
    let metadata = &table.metadata;
    let mut schema = metadata.schema().clone();
    let partition = metadata.spec(metadata.default_spec_id, &schema)?.fields;
    let mut needed =
        partition.iter().map(|field| field.source_id).chain(WriterState::read(table)?.key);
    if needed.any(|id| fields.contains(&id)) {
        return Ok(None);
    }

    schema.fields.retain(|field| !fields.contains(&field.id));
    let order = metadata.sort_order_for(&schema).map(Update::SetSortOrder);
    let mut updates = vec![Update::SetSchema(schema)];
    updates.extend(order);
    updates.extend((!properties.is_empty()).then_some(Update::SetProperties(properties)));
    match catalog.commit(table, &metadata.requirements_of_version(), &updates)? {
        Commit::Committed(new)
            if new.metadata.current_snapshot_id == metadata.current_snapshot_id =>
        {
            Ok(Some(*new))
        }
        Commit::Unknown(error) => Err(error),
        _ => Err(Error::Unavailable(format!("another writer changed table {}", table.name))),
    }
}

impl TableWriter {
    /// Withdraws fields that the draft has already dropped. Returns false if that is impossible.
    pub(crate) fn withdraw(&mut self, fields: &[i32]) -> Result<bool> {
        self.refresh()?;
        let table = withdraw_fields(&*self.catalog, &self.table, fields, Properties::new())?;
        let Some(table) = table else { return Ok(false) };
        self.table = table;
        self.contents.follow_settings(&self.table.metadata).map(|()| true)
    }
}
