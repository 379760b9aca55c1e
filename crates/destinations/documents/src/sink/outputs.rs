//! Decides at each commit which tables have documents in the target. No I/O.
//!
//! The sink keeps the source's rows in a local *file*, and builds documents from them. An *output* is a table
//! with documents of its own: a root of the *outline* (the setting `documents`), or a *plain* table, which the
//! outline does not name. An output's *copy* is its documents in the target. An output is *ready* if the file
//! has all rows of all its tables. Otherwise it is *held*, and the target keeps its earlier documents.
//!
//! A [`CopiedTable`] describes a table of the file, or a copy in the target. It has two names:
//!
//! | Name | Field | Key of |
//! |---|---|---|
//! | The qualified name in the source | `source` | `held`, `awaited` and the outline |
//! | The name of the copy | `copy.name` | `ready` and [`SavedState::tables`] |
//!
//! After a rename in the source, the file has the new names, while the target's copy still has the former ones.

use std::collections::{BTreeMap, BTreeSet};

use highwater_keyed_sink::keyed::layer::{CopiedTable, SavedState};
use highwater_pipeline_traits::kind::{DocumentOutline, OutlineMember};

use super::renames::renamed_table;
use crate::join::{Binder, Join, Obstacle};

#[derive(Default)]
pub(super) struct Outputs {
    /// The outline with the names that the source has now.
    pub(super) outline: DocumentOutline,
    /// The joins whose documents can be sent, by the names of their copies.
    pub(super) ready: BTreeMap<String, Join>,
    /// The other outputs, by their names in the source.
    pub(super) held: BTreeMap<String, Obstacle>,
    /// The tables that the source must read before some output is ready.
    pub(super) awaited: BTreeSet<String>,
}

impl Outputs {
    /// Sorts the outputs into ready and held ones. `binder` looks up the file's tables by their source names.
    pub(super) fn decide(outline: DocumentOutline, binder: &Binder<'_>) -> Self {
        let joined = outline.tables();
        // `highwater_keyed_sink::keyed` reports a stopped or uncaptured plain table itself.
        let running =
            binder.state.tables.values().filter(|it| it.stop.is_none() && !it.is_uncaptured);
        let plain: Vec<_> =
            running.map(|it| it.source.as_str()).filter(|it| !joined.contains(it)).collect();

        let mut outputs = Self::default();
        for (root, members) in &outline.roots {
            outputs.add(binder, root, members);
        }
        // A plainly copied table is a root without members.
        for source in &plain {
            outputs.add(binder, source, &[]);
        }

        // `bind` has judged whole outputs. `filled` judges one table: whether the file has had all its rows.
        // Having some proves nothing, because a table's changes can precede its snapshot.
        for source in joined.iter().chain(&plain) {
            let is_table_stopped = binder.table(source).is_some_and(|table| table.stop.is_some());
            let is_filled = binder.filled(source).is_some();
            // A snapshot would not fill a stopped table, whose records are left out.
            if !is_table_stopped && !is_filled {
                outputs.awaited.insert((*source).to_owned());
            }
        }
        Self { outline, ..outputs }
    }

    /// Returns true if a table sends no documents until a person acts: it is stopped itself, or its join is,
    /// as by a nested table that is stopped or not captured.
    pub(super) fn is_stopped(&self, table: &CopiedTable) -> bool {
        table.stop.is_some() || matches!(self.held.get(&table.source), Some(Obstacle::Stopped(_)))
    }

    /// Returns the present source name of the root whose documents are in a copy, if that root is stopped.
    /// `in_target` is the target's record of the copy, and `rows` is the file's state.
    pub(super) fn stopped_root_of_copy(
        &self,
        rows: &SavedState,
        in_target: &CopiedTable,
    ) -> Option<String> {
        let copy_name = &in_target.copy.name;
        let in_file = rows.tables.get(copy_name).or_else(|| renamed_table(rows, in_target));
        // A new file lacks a root that the source does not capture. The target's record of it then decides.
        let table = in_file.unwrap_or(in_target);
        self.is_stopped(table).then(|| table.source.clone())
    }

    /// Adds a root to the ready outputs if all its tables are whole, and otherwise to the held ones.
    fn add(&mut self, binder: &Binder<'_>, source: &str, members: &[OutlineMember]) {
        // `bind` resolves the names of a root and its members to the file's tables and columns.
        match binder.bind(source, members) {
            Ok(join) => {
                if let Some(table) = binder.table(source) {
                    self.ready.insert(table.copy.name.clone(), join);
                }
            }
            Err(obstacle) => {
                self.held.insert(source.to_owned(), obstacle);
            }
        }
    }
}
