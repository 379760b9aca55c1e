//! Confirms a file's new table and column names against the source's catalog. No I/O.
//!
//! A name that a connector already has is not checked: it may have been renamed since, and still
//! hides the renamed table or column.

use std::collections::BTreeSet;

use highwater_cdc::filter::Patterns;
use highwater_connector::{nearest, patterns};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::selection::qualified;
use highwater_verify::{Listed, TableName};

use super::changes::{Change, Changes};
use super::wanted::Wanted;
use crate::file::{PipelineSpec, Selection, Text};
use crate::model::pipeline::Kind;
use crate::model::selection::{Lists, missing_from, unconfirmed};
use crate::source::spelling::{Spelling, is_optional, split_column, with_optional_hint};

/// The tables of a source database, and the columns of those that are captured.
#[derive(Default)]
pub(crate) struct Catalog {
    pub(crate) tables: Vec<Listed>,
    /// It lacks those of partitions, and all of them in a very large database.
    pub(crate) columns: Vec<Column>,
}

pub(crate) struct Column {
    /// The table's name with its schema.
    pub(crate) table: String,
    pub(crate) name: String,
    pub(crate) is_key: bool,
}

impl Column {
    pub(crate) fn full_name(&self) -> String {
        format!("{}.{}", self.table, self.name)
    }
}

/// Compiles patterns that Highwater has built, or that a connector has accepted.
pub(crate) fn compiled(list: &[String]) -> Patterns {
    Patterns::new(list, false).unwrap_or_default()
}

/// Returns the entries of a list of tables that match none of `tables`.
pub(crate) fn absent_entries(entries: &[String], tables: &[Listed]) -> Vec<String> {
    let names: Vec<_> = tables.iter().map(|table| table.name.to_string()).collect();
    let absent = entries
        .iter()
        .filter(|entry| !compiled(std::slice::from_ref(*entry)).unmatched(&names).is_empty());
    absent.cloned().collect()
}

/// Fails at the first name that selects nothing. A destination can also exclude a `dropped` table.
pub(crate) fn confirm(
    wanted: &Wanted<'_>,
    changes: &Changes<'_>,
    catalog: &Catalog,
    dropped: &[String],
) -> Result<(), CommandError> {
    let Some(spelling) = &wanted.spelling else { return Ok(()) };
    let captured = changes.captured(&changes.source.after, &catalog.tables)?;
    let before = |change: &Change, form| {
        change.before.as_ref().map(|config| Lists::of(config, form)).unwrap_or_default()
    };
    let mut scope = NameScope {
        spec: wanted.spec,
        spelling,
        catalog,
        tables: &catalog.tables,
        owner: "the source",
        has_rules: false,
    };
    let earlier = before(&changes.source, changes.form);
    scope.confirm_tables(&wanted.spec.source.selection, &earlier, &[])?;

    // All other names must be among the tables that the source captures.
    (scope.tables, scope.owner) = (&captured, "the pipeline");
    scope.confirm_columns(&wanted.spec.source.selection, &earlier)?;
    for destination in &changes.destinations {
        scope.has_rules = destination.wanted.kind != Kind::Copy;
        let selection = &destination.wanted.spec.part.selection;
        let earlier = before(&destination.change, None);
        scope.confirm_tables(selection, &earlier, dropped)?;
        scope.confirm_columns(selection, &earlier)?;
    }
    Ok(())
}

struct NameScope<'a> {
    spec: &'a PipelineSpec,
    spelling: &'a Spelling,
    catalog: &'a Catalog,
    /// The tables that a name may select.
    tables: &'a [Listed],
    owner: &'static str,
    /// Whether the names become rules, which no connector checks, and which see quoted names.
    has_rules: bool,
}

impl NameScope<'_> {
    fn spelled(&self, table: &TableName) -> String {
        if self.has_rules { qualified(table) } else { table.to_string() }
    }

    fn unknown(&self, entry: &Text, noun: &str, known: BTreeSet<String>) -> CommandError {
        let mut suggestion = match nearest(&entry.value, known.iter().map(String::as_str)) {
            Some(near) => format!("did you mean {near}?"),
            None if self.owner == "the source" => {
                "correct the name; add its schema if that is not the default".to_owned()
            }
            None => "correct the name, or add its table to those of the source".to_owned(),
        };
        if noun == "column" {
            suggestion = with_optional_hint(&suggestion, &entry.value);
        }

        self.spec.mistake(
            entry.line,
            format!("{} has no {noun} {}", self.owner, entry.value),
            suggestion,
        )
    }

    fn unknown_table(&self, entry: &Text) -> CommandError {
        let is_qualified = entry.value.contains('.');
        let spell =
            |it: &Listed| if is_qualified { it.name.to_string() } else { it.name.table.clone() };
        let others = self.tables.iter().map(spell).filter(|name| *name != entry.value);
        self.unknown(entry, "table", others.collect())
    }

    fn confirm_tables(
        &self,
        selection: &Selection,
        earlier: &Lists,
        dropped: &[String],
    ) -> Result<(), CommandError> {
        let lists = [
            (&selection.tables, &earlier.tables),
            (&selection.exclude_tables, &earlier.exclude_tables),
        ];
        let names: Vec<_> = self.tables.iter().map(|table| self.spelled(&table.name)).collect();
        for (entry, known) in
            lists.into_iter().flat_map(|(list, known)| list.iter().map(move |it| (it, known)))
        {
            let entry_patterns = patterns(&self.spelling.table(&entry.value));
            if missing_from(known, &entry_patterns).is_empty() {
                continue;
            }
            let matcher = compiled(&entry_patterns);
            if !names.iter().chain(dropped).any(|name| matcher.matches(name)) {
                return Err(self.unknown_table(entry));
            }
        }
        Ok(())
    }

    fn confirm_columns(&self, selection: &Selection, earlier: &Lists) -> Result<(), CommandError> {
        // A rule sees a name that needs quotes with those quotes, so such a table does not count for it.
        let is_spelled = |table: &&Listed| self.spelled(&table.name) == table.name.to_string();
        let tables: BTreeSet<_> =
            self.tables.iter().filter(is_spelled).map(|it| it.name.to_string()).collect();
        let columns: Vec<_> =
            self.catalog.columns.iter().filter(|it| tables.contains(&it.table)).collect();
        let listed: BTreeSet<_> = columns.iter().map(|column| &column.table).collect();
        for entry in &selection.exclude_columns {
            let pattern = Vec::from_iter(self.spelling.column(&entry.value));
            if unconfirmed(&earlier.columns, &pattern).is_empty() {
                continue;
            }

            let pattern = compiled(&pattern);
            let matched: Vec<_> =
                columns.iter().filter(|it| pattern.matches(&it.full_name())).collect();
            if let Some(key) = matched.iter().find(|column| column.is_key) {
                let cause = format!(
                    "{} is part of its table's key, which identifies the rows",
                    key.full_name()
                );
                return Err(self.spec.mistake(
                    entry.line,
                    cause,
                    "keep the column, or leave out the table",
                ));
            }

            let (table, _) = split_column(&entry.value);
            let of_table = compiled(
                &table.map_or(vec![".*".to_owned()], |it| patterns(&self.spelling.table(it))),
            );
            if is_optional(&entry.value) {
                if let Some(table) = table
                    && !tables.iter().any(|it| of_table.matches(it))
                {
                    return Err(
                        self.unknown_table(&Text { value: table.to_owned(), line: entry.line })
                    );
                }
                continue;
            }

            // The connector's own check covers a table whose columns are not listed.
            let is_unlisted = tables.iter().any(|it| of_table.matches(it) && !listed.contains(it));
            if matched.is_empty() && (self.has_rules || !is_unlisted) {
                let spell = |column: &&Column| match table {
                    Some(table) if of_table.matches(&column.table) => {
                        format!("{table}.{}", column.name)
                    }
                    Some(_) => column.full_name().split_once('.').unwrap_or_default().1.to_owned(),
                    None => column.name.clone(),
                };
                return Err(self.unknown(entry, "column", columns.iter().map(spell).collect()));
            }
        }
        Ok(())
    }
}
