//! The state table, which has no rows and stores the ledger.

use std::sync::Arc;

use highwater_sink_task::waits::waiting_tables;
use uuid::Uuid;

use super::checkpoint::Stored as _;
use super::errors::{Result, interrupted, other_cluster};
use super::ledger::Ledger;
use super::publication::Publication;
use crate::catalog::Catalog;
use crate::error::Error;
use crate::format::{Design, Field, Properties, Schema, Type, now_ms};
use crate::settings::Settings;
use crate::table::TableWriter;

pub(super) struct StateTable {
    pub(super) ledger: Ledger,
    /// The ledger as of its last commit.
    stored: Ledger,
    writer: TableWriter,
}

impl StateTable {
    /// Loads or creates the table. The first [`Self::commit`] makes this task its owner.
    pub(super) fn open(catalog: &Arc<dyn Catalog>, settings: &Settings) -> Result<Self> {
        let mut options = settings.table_options.clone();
        options.retention.max_count = Some(5);
        std::fs::create_dir_all(&options.scratch).map_err(|error| {
            Error::Unavailable(format!("cannot create {}: {error}", options.scratch.display()))
        })?;
        let name = settings.state_table();
        let table = match catalog.load(&name)? {
            Some(table) => table,
            None => {
                let fields = vec![Field::new(1, "unused", Type::String, false)];
                let schema = Schema { schema_id: 0, fields, identifier_field_ids: Vec::new() };
                catalog.create(&name, &schema, &Design::default(), &Properties::new())?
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
        Ok(Self {
            stored: ledger.clone(),
            ledger,
            writer: TableWriter::open(Arc::clone(catalog), table, options)?,
        })
    }

    /// Fails unless the stored ledger is the one that this task last committed.
    pub(super) fn confirm(&self, catalog: &dyn Catalog, settings: &Settings) -> Result<()> {
        let is_own = |stored: Ledger| {
            stored.owner == self.ledger.owner && stored.next_offset == self.stored.next_offset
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
        self.stored.clone_from(&self.ledger);
        self.store()
    }

    /// Tells readers at once that a table is about to lose its rows.
    pub(super) fn mark_incomplete(&mut self, table: &str) -> Result<()> {
        self.stored.entry(table).pending_since_ms.get_or_insert_with(now_ms);
        self.store()
    }

    /// Returns true if a barrier has ended the direct copies, and readers do not know that yet.
    pub(super) fn is_outdated(&self) -> bool {
        self.stored.last_direct_copy.is_some() && self.ledger.last_direct_copy.is_none()
    }

    /// Commits the stored ledger. Idle tables get no commits, so the state table's completeness
    /// properties describe all selected tables.
    fn store(&mut self) -> Result<()> {
        let mut entries = self.stored.tables.values();
        let is_complete = self.stored.next_offset.is_some()
            && self.stored.last_direct_copy.is_none()
            && waiting_tables(&self.stored.notes()).is_empty()
            && entries.all(|entry| {
                entry.defect().is_none()
                    && entry.pending_since_ms.is_none()
                    && (entry.is_removed || entry.snapshot_from.is_none())
            });
        let marks = if is_complete { Publication::Complete } else { Publication::Incomplete };
        let mut properties = self.stored.properties()?;
        properties.extend(marks.properties(self.stored.source_time_us));
        self.writer.commit(properties)?;
        Ok(self.writer.maintain()?)
    }
}
