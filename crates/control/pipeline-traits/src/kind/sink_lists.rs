//! Checks a sink's own lists against the source's catalog, before anything is created (rule U5).

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::patterns;
use highwater_sink_task::selection::{EXCLUDED_COLUMNS, Selector};
use highwater_verify::{Database, Listed, TableName};

use super::Draft;
use super::columns::{CatalogColumn, CatalogColumns, read_columns};
use crate::connector::is_set;
use crate::error::{CommandError, Exit};
use crate::operator::Operator;
use crate::selection::{Narrowing, qualified};
use crate::text::printable;

fn refused(what: &str, remedy: &str) -> CommandError {
    CommandError::unchanged(Exit::Refused, "CONFIG_INVALID", printable(what.as_bytes()))
        .remedy(remedy.to_owned())
}

fn names_of(table: &Listed) -> Vec<String> {
    [&table.name].into_iter().chain(&table.ancestors).map(qualified).collect()
}

impl Narrowing {
    /// Rejects lists that cannot work as written. `draft` must have all the captured tables.
    pub(crate) async fn check(
        &self,
        operator: &dyn Operator,
        draft: &Draft,
        source: Option<&mut Database>,
    ) -> Result<(), CommandError> {
        if !self.selection().lists_tables() && !self.selection().lists_columns() {
            return Ok(());
        }

        if source.is_none() && self.0.is_blank() {
            operator.warn(
                "the sink's lists cannot be checked before this source has described its tables; \
                 the sink's status warns of a pattern that matches nothing",
            );
            return Ok(());
        }

        let columns = match source.filter(|_| self.0.selection().lists_columns()) {
            Some(source) => read_columns(source).await?,
            None => CatalogColumns::new(),
        };
        self.refuse_unmatched(draft, &columns)?;

        // Rows that are published under their partitioned table's name cannot be selected by partition.
        let publishes_via_root = is_set(&draft.source_config, "publish.via.partition.root", "true");
        let parents = draft.tables.iter().flatten().filter(|table| table.is_partitioned);
        let parents: BTreeMap<_, _> =
            parents.map(|it| (&it.name, self.selects_listed(it))).collect();
        for table in draft.tables.iter().flatten() {
            let is_selected = self.selects_listed(table);
            let is_selected_differently =
                |parent: &TableName| parents.get(parent) == Some(&!is_selected);
            if publishes_via_root && table.ancestors.iter().any(is_selected_differently) {
                let what = format!(
                    "the sink's lists treat partition {} unlike its partitioned table, under whose name \
                     the source publishes its rows",
                    table.name
                );
                return Err(refused(&what, "list the partitioned table instead"));
            }
            if let Some(columns) = columns.get(&table.name).filter(|_| is_selected) {
                self.check_columns(operator, draft, table, columns)?;
            }
        }
        Ok(())
    }

    /// Rejects a new pattern that matches neither the catalog nor a former name.
    fn refuse_unmatched(
        &self,
        draft: &Draft,
        columns: &CatalogColumns,
    ) -> Result<(), CommandError> {
        let mut catalog = Selector::new(self.0.selection().clone());
        for table in draft.tables.iter().flatten() {
            let own = columns.get(&table.name).into_iter().flatten();
            catalog.note_names(&names_of(table), own.map(|column| column.name.as_str()));
        }

        let is_stored = |key: &str, item: &String| {
            let stored = draft.stored_sink.as_ref().and_then(|sink| sink[key].as_str());
            patterns(stored.unwrap_or_default()).contains(item)
        };
        // `catalog` knows the present names, and `self` the names in the source's table descriptions.
        let mut unmatched = catalog.unmatched().iter().filter(|it| self.0.unmatched().contains(it));
        let Some((key, item)) = unmatched.find(|(key, item)| !is_stored(key, item)) else {
            return Ok(());
        };

        let (kind, form) = match *key {
            EXCLUDED_COLUMNS => ("column", "SCHEMA.TABLE.COLUMN"),
            _ => ("table", "SCHEMA.TABLE"),
        };
        Err(refused(
            &format!("{item} in the sink's {key} matches no {kind} that the source captures"),
            &format!("correct it; a pattern must match the whole name, as {form}"),
        ))
    }

    fn check_columns(
        &self,
        operator: &dyn Operator,
        draft: &Draft,
        table: &Listed,
        columns: &[CatalogColumn],
    ) -> Result<(), CommandError> {
        let names = names_of(table);
        let hidden_names = self.hidden_columns(&qualified(&table.name));
        let (hidden, written): (Vec<_>, Vec<_>) = columns.iter().partition(|column| {
            hidden_names.contains(&column.name)
                || self.0.selection().excludes_column(&names, &column.name)
        });
        // With chosen keys, only the sink can tell which columns it needs.
        let has_chosen_keys = draft.source_config["message.key.columns"].is_string();
        if let Some(key) = hidden.iter().find(|column| column.is_key && !has_chosen_keys) {
            return Err(refused(
                &format!(
                    "the sink's {EXCLUDED_COLUMNS} hides {}.{}, which is part of the key",
                    table.name, key.name
                ),
                &format!("remove the column from {EXCLUDED_COLUMNS}, or leave out its table"),
            ));
        }

        for column in written {
            let is_separator = |letter: char| !letter.is_alphanumeric() && letter != '_';
            let words: BTreeSet<_> = column.expression.split(is_separator).collect();
            if let Some(input) = hidden.iter().find(|input| words.contains(input.name.as_str())) {
                let warning = format!(
                    "column {}.{} is computed from the excluded column {}, so it is withheld; \
                     add it to {EXCLUDED_COLUMNS} too",
                    table.name, column.name, input.name
                );
                operator.warn(&printable(warning.as_bytes()));
            }
        }
        Ok(())
    }
}
