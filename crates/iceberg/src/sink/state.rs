//! The state table, which has no rows and stores the ledger.

use std::sync::Arc;

use uuid::Uuid;

use super::checkpoint::Stored as _;
use super::errors::{Result, interrupted, other_cluster};
use super::ledger::Ledger;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::format::{Field, Properties, Schema, Type};
use crate::settings::Settings;
use crate::table::{TableOptions, TableWriter};

pub(super) struct State {
    pub(super) ledger: Ledger,
    writer: TableWriter,
}

impl State {
    /// Loads or creates the table. The first [`Self::commit`] makes this task its owner.
    pub(super) fn open(catalog: &Arc<dyn Catalog>, settings: &Settings) -> Result<Self> {
        let options = TableOptions { max_snapshots: 5, ..settings.table_options.clone() };
        std::fs::create_dir_all(&options.scratch).map_err(|error| {
            Error::Unavailable(format!("cannot create {}: {error}", options.scratch.display()))
        })?;
        let name = settings.state_table();
        let table = match catalog.load(&name)? {
            Some(table) => table,
            None => {
                let fields = vec![Field::new(1, "unused", Type::String, false)];
                let schema = Schema { schema_id: 0, fields, identifier_field_ids: Vec::new() };
                catalog.create(&name, &schema, &Properties::new())?
            }
        };
        let mut ledger = Ledger::read(&table)?.unwrap_or_default();
        if let Some(lookup) = &settings.cluster {
            let own = lookup().map_err(interrupted)?;
            if let Some(other) = ledger.clusters.last().filter(|other| **other != own) {
                if settings.replaced_cluster.as_ref() != Some(other) {
                    return Err(other_cluster(&name, &own, other));
                }
                ledger.move_to(None);
                ledger.tables.clear();
            }
            ledger.clusters.retain(|cluster| *cluster != own);
            ledger.clusters.push(own);
        }
        if ledger.pass.is_empty() {
            ledger.begin_pass();
        }
        ledger.owner = Uuid::new_v4().simple().to_string();
        Ok(Self { ledger, writer: TableWriter::open(Arc::clone(catalog), table, options)? })
    }

    /// Fails unless the stored ledger is the one that this task last committed.
    pub(super) fn confirm(&self, catalog: &dyn Catalog, settings: &Settings) -> Result<()> {
        let is_own = |stored: Ledger| {
            stored.owner == self.ledger.owner && stored.next_offset == self.ledger.next_offset
        };
        if Ledger::load(catalog, settings)?.is_some_and(is_own) {
            return Ok(());
        }
        let name = settings.state_table();
        Err(interrupted(format!(
            "another task has taken over table {name}, or the table was dropped or restored"
        )))
    }

    pub(super) fn commit(&mut self) -> Result<()> {
        self.writer.commit(self.ledger.properties()?)?;
        Ok(self.writer.maintain()?)
    }
}
