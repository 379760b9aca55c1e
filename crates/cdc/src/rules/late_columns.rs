//! Finds the tested columns that a table got after some of its rows.
//!
//! A row passes a test while its table lacks the column. Once the column exists, the row's updates
//! and its delete may fail the test, so a reader's copy would keep the row.

use std::collections::BTreeSet;

use super::filter::{Filter, Rules, existing};
use super::lineage::{Aliases, DescribedTable};
use super::warning::Warning;
use crate::decode::ChangeEvent;
use crate::schema::SchemaAction;

struct LateColumn<'a> {
    number: usize,
    filter: &'a Filter,
    table: &'a DescribedTable,
    name: &'a str,
}

impl LateColumn<'_> {
    fn id(&self) -> String {
        let table = self.table.description.identity.id.as_deref().unwrap_or_default();
        format!("{table}/{}", self.name)
    }
}

impl Rules {
    fn late<'a>(&'a self, tables: &'a [DescribedTable]) -> Vec<LateColumn<'a>> {
        let mut late = Vec::new();
        for table in existing(tables).into_iter().filter(|table| self.may_deliver(table)) {
            let DescribedTable { description, aliases } = table;
            let was_missing = |name: &&String| {
                tables.iter().any(|old| {
                    old.description.identity.id == description.identity.id
                        && !old.description.columns.is_empty()
                        && old.aliases.is_added_later(aliases.current_name(name))
                })
            };
            for (number, filter) in self.filters_of(&description.table, aliases) {
                let names = filter.value_columns().filter(was_missing);
                late.extend(names.map(|name| LateColumn { number, filter, table, name }));
            }
        }
        late
    }

    /// Returns the ids of the tested columns that were added to their tables. They do no harm to
    /// rules that are written now.
    pub fn added_columns(&self, tables: &[DescribedTable]) -> BTreeSet<String> {
        self.late(tables).iter().map(LateColumn::id).collect()
    }

    /// Warns about the columns without which rows may have passed. `known` is the result of
    /// [`Self::added_columns`] from when the rules were written.
    pub fn late_columns(
        &self,
        tables: &[DescribedTable],
        known: &BTreeSet<String>,
    ) -> Vec<Warning> {
        let mut late = self.late(tables);
        late.retain(|it| !it.filter.has_exact_names() || !known.contains(&it.id()));
        let warning = |LateColumn { number, table, name, .. }: &LateColumn<'_>| {
            let table = &table.description.table;
            let what = format!(
                "rule {number} tests {name}, which was added to {table}, so consumers may keep \
                 earlier rows whose changes it now drops; create the stream again with only exact \
                 names in that rule's objectNames, and start its consumers over"
            );
            Warning::new(Warning::UNDECIDABLE, what)
        };
        late.iter().map(warning).collect()
    }

    /// Returns true if a rule cannot test this row, because its table lacks a column.
    pub fn lacks_column(&self, change: &ChangeEvent<'_>, aliases: &Aliases) -> bool {
        let Some(table) = change.qualified_table() else { return false };
        self.filters_of(table, aliases).any(|(_, filter)| {
            filter.value_columns().map(|name| aliases.current_name(name)).any(|name| {
                aliases.column(name).is_none()
                    && !(aliases.is_added_later(name) && filter.assumes_null(change))
            })
        })
    }

    /// Returns a tested column that this record adds to its table.
    pub fn added_by(&self, change: &ChangeEvent<'_>, aliases: &Aliases) -> Option<String> {
        let table = change.qualified_table()?;
        let tested = || self.filters_of(table, aliases).flat_map(|(_, it)| it.value_columns());
        change.schema_change().ok()??.actions.into_iter().find_map(|action| match action {
            SchemaAction::ColumnAdded { name, .. } if tested().any(|it| *it == name) => Some(name),
            _ => None,
        })
    }
}
