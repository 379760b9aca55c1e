//! Opens, creates and commits the tables of one connector.

use std::collections::BTreeMap;
use std::sync::Arc;

use highwater_cdc::apply::Applied;
use highwater_connector::Parent;
use highwater_connector::remedy::{Action, RESTART};

use super::checkpoint::{Checkpoint, Defect, Stored as _};
use super::errors::{Result, TAKEN, other_cluster, stop};
use super::evolve::{Mapping, Planner};
use super::layout::Layout;
use super::ledger::Entry;
use super::mirror::Mirror;
use super::state::State;
use super::status::Counts;
use crate::catalog::{Catalog, LoadedTable};
use crate::settings::{NAMESPACE, SOURCE_SCHEMA, Settings};
use crate::table::TableWriter;

/// The number of tables that one call of [`Lake::check`] loads.
const CHECKED_AT_ONCE: usize = 10;

pub(super) struct Lake {
    pub(super) settings: Arc<Settings>,
    pub(super) state: State,
    /// The open tables, by their qualified names in the source.
    pub(super) mirrors: BTreeMap<String, Mirror>,
    pub(super) counts: Counts,
    catalog: Arc<dyn Catalog>,
    /// The index of the next table to check.
    next_check: usize,
}

impl Lake {
    pub(super) fn connect(settings: Arc<Settings>) -> Result<Self> {
        let catalog = settings.target.connect()?;
        let state = State::open(&catalog, &settings)?;
        Ok(Self {
            settings,
            state,
            mirrors: BTreeMap::new(),
            counts: Counts::default(),
            catalog,
            next_check: 0,
        })
    }

    /// Opens the ledger's tables, which reveals those that are gone, and fences the previous task.
    pub(super) fn claim(&mut self) -> Result<()> {
        self.state.commit()?;
        let tables = self.state.ledger.tables.iter().filter(|(_, entry)| !entry.is_removed);
        for source in tables.map(|(source, _)| source.clone()).collect::<Vec<_>>() {
            self.open(&source, None)?;
        }
        let has_defects = self.state.ledger.tables.values().any(|entry| entry.defect().is_some());
        if has_defects { self.state.commit() } else { Ok(()) }
    }

    /// Adds a table to [`Self::mirrors`]. A missing table is created if there is a layout for it.
    pub(super) fn open(&mut self, source: &str, layout: Option<&Layout>) -> Result<()> {
        if self.mirrors.contains_key(source) {
            return Ok(());
        }
        let table = match (self.catalog.load(&self.settings.table_name(source))?, layout) {
            (None, Some(layout)) => Some(self.create(source, layout)?),
            (table, _) => table,
        };
        let checkpoint = table.as_ref().map(|table| self.own_checkpoint(source, table));
        let mut checkpoint = checkpoint.transpose()?.unwrap_or_default();
        let ledger = &mut self.state.ledger;
        checkpoint.cluster = ledger.clusters.last().cloned();
        if checkpoint.pass != ledger.pass {
            checkpoint.pass.clone_from(&ledger.pass);
            checkpoint.next_offset = 0;
            checkpoint.defects.values_mut().for_each(|offset| *offset = -1);
            // The state table was lost or is outdated, so the table may receive its changes a second time.
            if checkpoint.has_rows && ledger.entry(source).commits < checkpoint.commits {
                checkpoint.defects.insert(Defect::Repeated, -1);
            }
        }
        let last_offset = ledger.next_offset.unwrap_or(0) - 1;
        let entry = ledger.entry(source);
        // A copy in a namespace that is used again can have any number of commits.
        let copy_id = table.as_ref().map(|table| table.metadata.table_uuid.clone());
        let is_other = entry.commits > 0 && entry.copy_id.is_some() && entry.copy_id != copy_id;
        entry.copy_id = copy_id;
        if is_other || checkpoint.commits < entry.commits {
            tracing::warn!(table = source, "the Iceberg table was dropped or replaced");
            entry.note(Defect::Lost, last_offset);
        } else if checkpoint.commits > entry.commits {
            checkpoint.defects.iter().for_each(|(defect, offset)| entry.note(*defect, *offset));
        }
        entry.commits = checkpoint.commits;
        let Some(table) = table else { return Ok(()) };
        let writer = TableWriter::open(
            Arc::clone(&self.catalog),
            table,
            self.settings.table_options.clone(),
        )?;
        self.mirrors
            .insert(source.to_owned(), Mirror::new(writer, checkpoint, Arc::clone(&self.settings)));
        Ok(())
    }

    fn create(&self, source: &str, layout: &Layout) -> Result<LoadedTable> {
        let Settings { connector, string_columns, is_history, .. } = &*self.settings;
        let plan = Planner {
            layout,
            fields: &[],
            mapping: &Mapping::default(),
            string_columns,
            is_history: *is_history,
        }
        .plan();
        let checkpoint = Checkpoint {
            connector: connector.clone(),
            cluster: self.state.ledger.clusters.last().cloned(),
            source: source.to_owned(),
            is_history: *is_history,
            mapping: plan.mapping,
            ..Checkpoint::default()
        };
        Ok(self.catalog.create(
            &self.settings.table_name(source),
            &plan.schema,
            &checkpoint.properties()?,
        )?)
    }

    /// Reads a table's checkpoint. Fails unless this connector created the table for `source`.
    fn own_checkpoint(&self, source: &str, table: &LoadedTable) -> Result<Checkpoint> {
        let clusters = &self.state.ledger.clusters;
        let reason = match Checkpoint::read(table)? {
            None => "Highwater did not create it".to_owned(),
            Some(other) if other.connector != self.settings.connector => {
                format!("connector {} writes it", other.connector)
            }
            Some(other) if other.source != source => format!("it is the copy of {}", other.source),
            Some(other) if other.is_history != self.settings.is_history => {
                "it was created with another write.mode".to_owned()
            }
            Some(Checkpoint { cluster: Some(other), .. })
                if !clusters.contains(&other)
                    && self.settings.replaced_cluster.as_ref() != Some(&other) =>
            {
                let own = clusters.last().map_or("", String::as_str);
                return Err(other_cluster(&table.name, own, &other));
            }
            Some(own) => return Ok(own),
        };
        let remedy = format!(
            "use other namespaces: {}; or drop that table, and run {RESTART}",
            Action::set(NAMESPACE, format!("{}_{SOURCE_SCHEMA}", self.settings.state_table().name))
        );
        Err(stop(
            TAKEN,
            format!("table {} cannot be the copy of {source}, because {reason}", table.name),
            remedy,
        ))
    }

    /// Records that the partitions of `root` have their own tables. Drops a table that was created
    /// for `root` before that was known, because it would stay empty.
    pub(super) fn split(&mut self, root: &Parent) -> Result<()> {
        if let Some(Mirror { checkpoint, .. }) = self.mirrors.get(&root.table) {
            if checkpoint.has_rows || checkpoint.mapping.table_id != root.id {
                return Ok(());
            }
            self.state.confirm(&*self.catalog, &self.settings)?;
            self.catalog.drop_table(&self.settings.table_name(&root.table))?;
            self.mirrors.remove(&root.table);
        }
        *self.state.ledger.entry(&root.table) = Entry {
            table_id: root.id.clone(),
            is_removed: true,
            is_split: true,
            ..Entry::default()
        };
        Ok(())
    }

    /// Writes the largest buffers to files until the rest fits into the memory budget.
    pub(super) fn limit_memory(&mut self) -> Result<()> {
        let mut total: usize =
            self.mirrors.values().map(|mirror| mirror.writer.buffered_bytes()).sum();
        while total > self.settings.memory_bytes {
            let writers = self.mirrors.values_mut().map(|mirror| &mut mirror.writer);
            let Some(largest) = writers.max_by_key(|writer| writer.buffered_bytes()) else { break };
            total = total.saturating_sub(largest.buffered_bytes());
            largest.flush()?;
        }
        Ok(())
    }

    /// Commits each changed table, and then the ledger. Calls `step` after each table.
    pub(super) fn commit(
        &mut self,
        applied: &Applied,
        newest_timestamp: i64,
        step: impl Fn() -> Result<()>,
    ) -> Result<()> {
        // All tables were loaded before this check, so a later owner's commit causes a conflict.
        self.state.confirm(&*self.catalog, &self.settings)?;
        let next_offset = applied.next_offset.unwrap_or(0);
        for (source, mirror) in self.mirrors.iter_mut().filter(|(_, mirror)| mirror.is_changed) {
            let entry = self.state.ledger.entry(source);
            mirror.settle(entry, next_offset - 1, &mut self.counts)?;
            mirror.commit(entry, next_offset, newest_timestamp)?;
            step()?;
        }
        self.state.ledger.set_applied(applied);
        self.state.commit()
    }

    /// Compacts and cleans up between two rounds. Calls `step` before each table.
    pub(super) fn maintain(&mut self, step: impl Fn() -> Result<()>) -> Result<()> {
        for mirror in self.mirrors.values_mut() {
            step()?;
            mirror.writer.maintain()?;
            self.counts.add(&mirror.writer.take_counts());
        }
        Ok(())
    }

    /// Checks that the target is reachable, and that the next few tables still have their commits.
    pub(super) fn check(&mut self) -> Result<()> {
        self.state.confirm(&*self.catalog, &self.settings)?;
        if self.next_check >= self.mirrors.len() {
            self.next_check = 0;
        }
        for mirror in self.mirrors.values_mut().skip(self.next_check).take(CHECKED_AT_ONCE) {
            mirror.writer.refresh()?;
        }
        self.next_check += CHECKED_AT_ONCE;
        Ok(())
    }

    /// Returns an entry of `iceberg.string.columns` that matches no column so far.
    pub(super) fn unmatched_string_column(&self) -> Option<&String> {
        let matches = |entry: &String| {
            let mut columns =
                self.mirrors.values().flat_map(|mirror| &mirror.checkpoint.mapping.columns);
            columns.any(|column| column.string_entry.as_ref() == Some(entry))
        };
        self.settings
            .string_columns
            .iter()
            .find(|entry| !self.mirrors.is_empty() && !matches(entry))
    }
}
