//! Reads what the target knows about many of a batch's tables at once, so that the number of round
//! trips does not grow with the number of tables.

use std::collections::{BTreeSet, HashSet};

use super::Entry;
use super::apply::Applier;
use super::tables::check_names;
use crate::error::Result;
use crate::record::{Action, Shape};
use crate::sql::{Binding, SNAPSHOT_KEYS};
use crate::target::Wanted;

/// The maximum number of tables that one query asks about.
const TABLES: usize = 500;

/// The maximum number of snapshot marks whose states are read together. Many statements discard
/// what was read ahead, so a larger number could be read again for each mark.
const MARKS: usize = 100;

fn marked_table(entry: &Entry) -> Option<&Shape> {
    let change = entry.change.as_ref()?;
    matches!(change.action, Action::SnapshotBegin | Action::SnapshotEnd).then_some(&*change.shape)
}

impl Applier {
    /// Reads the definitions and bookkeeping rows that are needed to find the tables of the first
    /// `entries`. Returns the number of entries that this covers.
    pub(super) async fn read_tables(&mut self, entries: &[Entry], is_open: bool) -> Result<usize> {
        let mut wanted = Wanted::default();
        let mut seen = HashSet::new();
        let mut covered = 0;
        let mut last_bound = None;
        for entry in entries {
            covered += 1;
            let Some(change) = &entry.change else { continue };
            if last_bound == Some(change.shape.id) {
                continue;
            }

            let is_alter = change.action == Action::Alter;
            last_bound = self.tables.binding(change).map(|_| change.shape.id);
            if is_alter && entry.is_evolved || last_bound.is_some() {
                continue;
            }

            let root = change.shape.identity.as_ref().and_then(|it| it.root.as_ref());
            for shape in [&change.shape].into_iter().chain(root) {
                if seen.insert(shape.id) && check_names(self.settings.engine(), shape).is_ok() {
                    let id = shape.identity.as_ref().map(|identity| &identity.table_id);
                    let mapping = id.and_then(|id| self.mappings.get(id));
                    wanted.mappings.extend(id.cloned());
                    wanted.states.insert(shape.copy_name().table);
                    wanted.tables.insert(mapping.map_or(&shape.table, |own| &own.table).clone());
                }
            }

            // The batch usually ends at a schema change.
            if is_alter || wanted.tables.len() >= TABLES {
                break;
            }
        }

        if !wanted.tables.is_empty() {
            self.target.prefetch(&wanted, is_open).await?;
        }
        Ok(covered)
    }

    /// Reads the states of the next tables whose snapshots begin or end, if the first of `entries`
    /// is such a mark.
    pub(super) async fn read_states(&mut self, entries: &[Entry]) -> Result<()> {
        let first = entries.first().and_then(marked_table);
        if first.is_none_or(|shape| self.target.knows_state(&shape.copy_name().table)) {
            return Ok(());
        }
        let marked = entries.iter().filter_map(marked_table).take(MARKS);
        let states = marked.map(|shape| shape.copy_name().table).collect();
        self.target.prefetch(&Wanted { states, ..Wanted::default() }, true).await
    }

    /// Finds out which of the tables of `batch` have a running snapshot, unless that is known.
    pub(super) async fn read_running_snapshots(&mut self, batch: &[Entry]) -> Result<()> {
        let mut seen = foldhash::HashSet::default();
        let bindings = batch.iter().filter_map(|entry| entry.binding.as_deref());
        let distinct = bindings.filter(|binding: &&Binding| seen.insert(binding.shape.id));
        let ids = distinct.filter_map(|binding| Some(self.snapshot_keys(binding)?.table_id));
        let unknown: BTreeSet<_> = ids.filter(|id| !self.snapshots.contains_key(id)).collect();
        for ids in Vec::from_iter(unknown).chunks(TABLES) {
            let query = |id: &i64| {
                format!("(SELECT table_id FROM {SNAPSHOT_KEYS} WHERE table_id = {id} LIMIT 1)")
            };
            let sql = ids.iter().map(query).collect::<Vec<_>>().join(" UNION ALL ");
            let running = self.target.query(&sql).await?.concat();
            self.snapshots.extend(ids.iter().map(|id| (*id, running.contains(&id.to_string()))));
        }
        Ok(())
    }
}
