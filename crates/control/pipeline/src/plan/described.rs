//! Confirms a file's new names against the tables that a source's connector lists. No I/O.
//!
//! `names` does the same for a source that can be queried. A name that a connector already has is
//! not checked, because it still hides a table or column that was renamed since.

use highwater_cdc::rules::{Masks, Rules};
use highwater_connector::definitions::{Column, Table};
use highwater_connector::{nearest, patterns};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use serde_json::Value;

use super::changes::Changes;
use super::names::compiled;
use crate::file::{PipelineSpec, Selection, Text};
use crate::model::pipeline::Kind;
use crate::model::selection::{
    Lists, STREAM_KEYS, list_keys, missing_from, to_lists, to_rules, unconfirmed,
};
use crate::source::spelling::{Spelling, is_optional, split_column, with_optional_hint};

#[derive(Clone, Copy, PartialEq, Eq)]
enum ListKind {
    Tables,
    ExcludedTables,
    ExcludedColumns,
}

/// One entry of a list.
pub(crate) struct ListEntry<'a> {
    text: &'a Text,
    list: ListKind,
    /// Whether it becomes a rule or a mask, which match otherwise than a connector's patterns.
    is_rule: bool,
}

/// The reason why a name would not have its effect.
#[derive(PartialEq, Debug)]
struct Mismatch {
    cause: String,
    suggestion: String,
}

fn entries(selection: &Selection, is_rule: bool) -> impl Iterator<Item = ListEntry<'_>> {
    let lists = [
        (ListKind::Tables, &selection.tables),
        (ListKind::ExcludedTables, &selection.exclude_tables),
        (ListKind::ExcludedColumns, &selection.exclude_columns),
    ];
    lists.into_iter().flat_map(move |(list, texts)| {
        texts.iter().map(move |text| ListEntry { text, list, is_rule })
    })
}

/// Returns the tables that the source newly excludes. Its own checks confirm its other names.
pub(crate) fn of_source<'a>(
    spec: &'a PipelineSpec,
    spelling: &Spelling,
    changes: &Changes<'_>,
) -> Vec<ListEntry<'a>> {
    let earlier = changes.source.before.as_ref().map(|config| Lists::of(config, changes.form));
    let earlier = earlier.unwrap_or_default();
    entries(&spec.source.selection, false)
        .filter(|name| name.list == ListKind::ExcludedTables && !name.is_in(&earlier, spelling))
        .collect()
}

/// Returns the names that the destinations do not have yet.
pub(crate) fn of_destinations<'a>(
    spelling: &Spelling,
    changes: &'a Changes<'_>,
) -> Vec<ListEntry<'a>> {
    let mut names = Vec::new();
    for destination in &changes.destinations {
        let earlier = destination.change.before.as_ref().map(|config| Lists::of(config, None));
        let earlier = earlier.unwrap_or_default();
        let wanted = destination.wanted;
        let entries_in_file = entries(&wanted.spec.part.selection, wanted.kind != Kind::Copy);
        names.extend(entries_in_file.filter(|name| !name.is_in(&earlier, spelling)));
    }
    names
}

impl ListEntry<'_> {
    /// Returns true if a mistake in the name would send what it was meant to hide.
    pub(crate) fn hides(&self) -> bool {
        self.list != ListKind::Tables
    }

    /// Returns a selection that has only this name, in `list`.
    fn alone(&self, list: ListKind) -> Selection {
        let list_for = |other| Vec::from_iter((list == other).then(|| self.text.clone()));
        Selection {
            tables: list_for(ListKind::Tables),
            exclude_tables: list_for(ListKind::ExcludedTables),
            exclude_columns: list_for(ListKind::ExcludedColumns),
        }
    }

    fn is_in(&self, earlier: &Lists, spelling: &Spelling) -> bool {
        let alone = self.alone(self.list);
        let settings: Settings = match self.is_rule {
            true => {
                let texts = to_rules(spelling, &alone).map(|list| Value::from(list).to_string());
                STREAM_KEYS.map(str::to_owned).into_iter().zip(texts).collect()
            }
            false => {
                let keys = list_keys(None).map(str::to_owned);
                keys.into_iter().zip(to_lists(spelling, &alone)).collect()
            }
        };
        let entry_lists = Lists::of(&settings, None);
        missing_from(&earlier.tables, &entry_lists.tables).is_empty()
            && missing_from(&earlier.exclude_tables, &entry_lists.exclude_tables).is_empty()
            && unconfirmed(&earlier.columns, &entry_lists.columns).is_empty()
    }

    /// Fails unless the name applies to some of `tables`, and to all that it seems to name.
    pub(crate) fn confirm(
        &self,
        spec: &PipelineSpec,
        spelling: &Spelling,
        tables: &[Table],
    ) -> Result<(), CommandError> {
        self.mismatch(spelling, tables).map_or(Ok(()), |Mismatch { cause, suggestion }| {
            Err(spec.mistake(self.text.line, cause, suggestion))
        })
    }

    fn mismatch(&self, spelling: &Spelling, tables: &[Table]) -> Option<Mismatch> {
        match self.list {
            ListKind::ExcludedColumns => self.column_mismatch(spelling, tables),
            ListKind::Tables | ListKind::ExcludedTables => self.table_mismatch(spelling, tables),
        }
    }

    fn table_mismatch(&self, spelling: &Spelling, tables: &[Table]) -> Option<Mismatch> {
        let pattern = compiled(&patterns(&spelling.table(&self.text.value)));
        let named: Vec<_> = tables.iter().filter(|it| pattern.matches(&it.name.dotted())).collect();
        if named.is_empty() {
            let is_qualified = self.text.value.contains('.');
            let spell = |Table { name, .. }: &Table| match is_qualified {
                true => format!("{}.{}", name.schema, name.name),
                false => name.name.clone(),
            };
            return Some(self.unknown("table", tables.iter().map(spell).collect()));
        } else if !self.is_rule {
            return None;
        }

        let [rules, _] = to_rules(spelling, &self.alone(ListKind::Tables));
        let rules = Rules::from_json(&rules.into());
        let is_missed =
            |name: &String| !rules.as_ref().is_ok_and(|rules| rules.selects_table(name, None));
        named.iter().map(|it| it.name.qualified()).find(is_missed).map(|it| self.missed(&it))
    }

    fn column_mismatch(&self, spelling: &Spelling, tables: &[Table]) -> Option<Mismatch> {
        let pattern = compiled(&Vec::from_iter(spelling.column(&self.text.value)));
        let full_name =
            |table: &Table, column: &Column| format!("{}.{}", table.name.dotted(), column.name);
        let columns = || tables.iter().flat_map(|it| it.columns.iter().map(move |own| (it, own)));
        let named: Vec<_> = columns()
            .filter(|(table, column)| pattern.matches(&full_name(table, column)))
            .collect();
        // An optional column need not exist, but its table must.
        if named.is_empty() && is_optional(&self.text.value) {
            let table = Text::from(split_column(&self.text.value).0?);
            return ListEntry { text: &table, ..*self }.table_mismatch(spelling, tables);
        } else if named.is_empty() {
            let is_qualified = split_column(&self.text.value).0.is_some();
            let spell = |(table, column): (&Table, &Column)| match is_qualified {
                true => format!("{}.{}", table.name.name, column.name),
                false => column.name.clone(),
            };
            let mut unknown = self.unknown("column", columns().map(spell).collect());
            unknown.suggestion = with_optional_hint(&unknown.suggestion, &self.text.value);
            return Some(unknown);
        }

        if let Some((table, key)) = named.iter().find(|(table, it)| table.key.contains(&it.name)) {
            let key = full_name(table, key);
            return Some(Mismatch {
                cause: format!("{key} is part of its table's key, which identifies the rows"),
                suggestion: "keep the column, or leave out the table".to_owned(),
            });
        } else if !self.is_rule {
            return None;
        }

        let [_, masks] = to_rules(spelling, &self.alone(ListKind::ExcludedColumns));
        let masks = Masks::from_json(&masks.into()).unwrap_or_default();
        let is_missed = |(table, column): &&(&Table, &Column)| {
            masks.find(Some(&table.name.qualified()), None, &column.name).is_none()
        };
        named.iter().find(is_missed).map(|(table, column)| self.missed(&full_name(table, column)))
    }

    fn unknown(&self, noun: &str, mut known: Vec<String>) -> Mismatch {
        // Connectors ignore case.
        let written = self.text.value.to_lowercase();
        known.iter_mut().for_each(|name| *name = name.to_lowercase());
        known.retain(|name| *name != written);
        let suggestion = match nearest(&written, known.iter().map(String::as_str)) {
            Some(near) => format!("did you mean {near}?"),
            None => "correct the name, and check that the source captures its table".to_owned(),
        };
        Mismatch { cause: format!("the pipeline has no {noun} {}", self.text.value), suggestion }
    }

    fn missed(&self, name: &str) -> Mismatch {
        Mismatch {
            cause: format!("in a webhook or a stream, {} would not match {name}", self.text.value),
            suggestion: "write * around the table's own name, and for each dot or quote in it"
                .to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use highwater_connector::definitions::Name as TableName;
    use highwater_connector::{UrlForm, UrlSettings, wildcard_pattern};

    use super::*;
    use crate::source::plan::TABLES;

    /// A source whose names may begin with a container, as Oracle's do.
    struct Contained;

    impl UrlForm for Contained {
        fn schemes(&self) -> &'static [&'static str] {
            &["contained"]
        }

        fn syntax(&self) -> &'static str {
            ""
        }

        fn password_variable(&self) -> &'static str {
            ""
        }

        fn database_key(&self) -> &'static str {
            ""
        }

        fn retention_note(&self) -> &'static str {
            ""
        }

        fn settings(
            &self,
            _: &str,
            _: &dyn Fn(&str) -> Option<String>,
        ) -> Result<UrlSettings, String> {
            Err(String::new())
        }

        fn table_settings(&self, _: &str, tables: &[String]) -> BTreeMap<String, String> {
            let pattern = format!(r"([^.]*\.)?{}", wildcard_pattern(&tables.concat()));
            [(TABLES.to_owned(), pattern)].into()
        }
    }

    #[test]
    fn a_name_must_apply_to_everything_that_it_seems_to_name() {
        let table = |container: Option<&str>, name: &str| {
            let column = |name: &str| Column { name: name.to_owned(), ..Default::default() };
            let mut table = Table {
                name: TableName::new(container.map(str::to_owned), "HR", name),
                ..Default::default()
            };
            (table.columns, table.key) = (["ID", "PAY"].map(column).into(), vec!["ID".to_owned()]);
            table
        };
        let tables = [table(Some("PDB"), "EMP"), table(None, "DEPT"), table(None, "A.B")];
        let spelling = Spelling { form: &Contained, database: String::new(), endpoint: None };
        for (list, written, is_rule, expected) in [
            (ListKind::ExcludedTables, "hr.emp", true, ""),
            (ListKind::ExcludedTables, "hr.dept", true, ""),
            (ListKind::ExcludedTables, "hr.empp", false, "did you mean hr.emp?"),
            (ListKind::ExcludedTables, "hr.a.b", false, ""),
            (ListKind::ExcludedTables, "hr.a.b", true, "would not match"),
            (ListKind::ExcludedTables, "hr.*a*b*", true, ""),
            (ListKind::ExcludedColumns, "hr.emp.pay", true, ""),
            (ListKind::ExcludedColumns, "pay", true, ""),
            (ListKind::ExcludedColumns, "hr.a.b.pay", true, "would not match"),
            (ListKind::ExcludedColumns, "hr.emp.id", false, "key"),
            (ListKind::ExcludedColumns, "pays", false, "has no column pays"),
            (ListKind::ExcludedColumns, "hr.emp.bonus", false, "question mark: hr.emp.bonus?"),
            (ListKind::ExcludedColumns, "hr.emp.bonus?", true, ""),
            (ListKind::ExcludedColumns, "hr.empp.bonus?", true, "has no table hr.empp"),
            (ListKind::ExcludedColumns, "hr.a.b.bonus?", true, "would not match"),
            (ListKind::ExcludedColumns, "hr.emp.id?", false, "key"),
        ] {
            let text = Text::from(written);
            let found = ListEntry { text: &text, list, is_rule }.mismatch(&spelling, &tables);
            let found = found.map(|it| format!("{}; {}", it.cause, it.suggestion));
            assert_eq!(found.is_none(), expected.is_empty(), "{written}: {found:?}");
            assert!(found.unwrap_or_default().contains(expected), "{written}");
        }
    }
}
