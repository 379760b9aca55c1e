//! Remembers the tables whose rows DDL has changed without redo rows, until a whole snapshot repairs
//! them (rule R7).

use std::collections::BTreeMap;

use highwater_connector::StaleTable;

use super::Engine;
use super::output::RecordOutput;
use super::snapshot_reader::Chunk;
use crate::TableName;
use crate::schema::ddl_class::exchanges_with;
use crate::schema::{Ddl, Effect, LayoutVersion, silent_change};

/// The reason that the status gives for every stale table. The log has the details, because the
/// offset must stay small.
const REASON: &str = "a DDL statement has changed or removed rows without change records";

/// The names of the stale tables. The value is true once a whole snapshot of the table has begun.
/// Its JSON is a stored format.
type Marks = BTreeMap<String, bool>;

impl<O: RecordOutput> Engine<O> {
    /// Updates the stale tables after a DDL statement. `before` is the table's version before it.
    pub(super) fn follow_staleness(
        &mut self,
        ddl: &Ddl<'_>,
        before: Option<&LayoutVersion>,
        effect: &Effect,
    ) {
        let name = ddl.table.to_string();
        match effect {
            Effect::Truncated => self.change_marks(|marks| {
                marks.remove(&name);
            }),
            Effect::Forgotten { renamed_to } => {
                let new = renamed_to.as_ref().filter(|to| self.settings.tables.captures(to));
                self.change_marks(|marks| {
                    let moved = marks.remove(&name).and(new);
                    marks.extend(moved.map(|new| (new.to_string(), false)));
                });
            }
            _ => {
                let versions = before.zip(self.layouts.current(ddl.table));
                let cause = versions.and_then(|(before, after)| {
                    silent_change(ddl, before, after, |name| !self.layouts.withholds(after, name))
                });
                if let Some(cause) = cause {
                    tracing::warn!("{name} is stale: {cause}");
                    self.mark_stale(ddl.table);
                }
            }
        }
    }

    /// Marks a captured table as stale if a statement exchanged it with a partition of `altered`.
    pub(super) fn mark_exchanged(&mut self, altered: &TableName, sql: &str) {
        let captured = self.captured().map(|version| version.table.clone());
        let exchanged: Vec<_> =
            captured.filter(|table| exchanges_with(sql, altered, table)).collect();
        for table in exchanged {
            tracing::warn!("{table} is stale: it was exchanged with a partition of {altered}");
            self.mark_stale(&table);
        }
    }

    pub(super) fn mark_stale(&mut self, table: &TableName) {
        self.change_marks(|marks| {
            marks.insert(table.to_string(), false);
        });
    }

    /// Clears a table's mark at the last chunk of an unfiltered snapshot that began after the mark.
    pub(super) fn repair_with(&mut self, chunk: &Chunk) {
        self.change_marks(|marks| {
            let Some(has_begun) = marks.get_mut(&chunk.table) else { return };
            *has_begun = chunk.condition.is_none() && (*has_begun || chunk.after.is_none());
            if *has_begun && chunk.is_last {
                marks.remove(&chunk.table);
            }
        });
    }

    /// Returns the captured stale tables for which no snapshot is waiting or running.
    pub(super) fn stale_tables(&self) -> Vec<StaleTable> {
        let marks = self.marks();
        if marks.is_empty() {
            return Vec::new();
        }
        let waiting = self.pending().0;
        let names = self.captured().map(|version| version.table.to_string());
        names
            .filter(|name| marks.contains_key(name))
            .filter(|name| !waiting.contains(name) && !self.snapshots.progress.wants(name))
            .map(|table| StaleTable { table, reason: REASON.to_owned() })
            .collect()
    }

    fn marks(&self) -> Marks {
        let stored = self.progress.position().base.stale_tables.as_deref();
        stored.and_then(|text| serde_json::from_str(text).ok()).unwrap_or_default()
    }

    fn change_marks(&mut self, change: impl FnOnce(&mut Marks)) {
        let before = self.marks();
        let mut marks = before.clone();
        change(&mut marks);
        if marks != before {
            self.progress.base().stale_tables =
                serde_json::to_string(&marks).ok().filter(|_| !marks.is_empty());
        }
    }
}
