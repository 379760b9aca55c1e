//! Checks the columns that rules test, and separates mistakes from other warnings.

use std::collections::BTreeSet;

use highwater_connector::{Column, nearest};

use super::condition::ListedValues;
use super::filter::{RuleFilter, Rules};
use super::masks::{DELIVERED_SO_FAR, Masks, list_first_names};
use crate::encode::ValueModes;
use crate::rules::agreement::{OperandTest, check_listed, is_user_defined, needs_catalog};
use crate::rules::catalog::SourceCatalog;
use crate::rules::lineage::{DescribedTable, present};
use crate::rules::names::is_topic_of;
use crate::rules::warning::Warning;
use crate::schema::described_types::DescribedType;

/// Checks rules and masks against all described table versions.
pub fn warnings(rules: &Rules, masks: &Masks, tables: &[DescribedTable]) -> Vec<Warning> {
    Review::of(rules, masks, tables, &SourceCatalog::default()).warnings
}

/// The result of checking rules and masks against tables.
#[derive(Clone, Debug, Default)]
pub struct Review {
    /// Everything that an operator should know.
    pub warnings: Vec<Warning>,
    /// The tests that cannot work as written. Pipeline files and the console reject them.
    pub(super) mistakes: Vec<(RuleFilter, String)>,
}

impl Review {
    /// Checks rules and masks against all described table versions. `catalog` may be empty.
    pub fn of(
        rules: &Rules,
        masks: &Masks,
        tables: &[DescribedTable],
        catalog: &SourceCatalog,
    ) -> Self {
        let mut review = Self::default();
        let rule_warnings =
            rules.unmatched(tables).into_iter().map(|what| format!("{what} {DELIVERED_SO_FAR}"));
        for what in
            masks.unmatched(tables).into_iter().chain(rule_warnings).chain(rules.outdated(tables))
        {
            review.warn(Warning::UNMATCHED, what);
        }

        for what in rules.ambiguous(tables) {
            review.warn(Warning::AMBIGUOUS, what);
        }

        for tested in rules.tested(tables) {
            review
                .mistakes
                .extend(tested.unknown_column().map(|what| (tested.filter.clone(), what)));
            for (table, column) in tested.columns() {
                review.check_mask(tested.number, masks, table, column);
                review.check_operands(&tested, catalog, table, column);
            }
        }
        review
    }

    /// Checks rules against the columns that a source's value modes encode.
    pub fn of_encodings(rules: &Rules, tables: &[DescribedTable], modes: &ValueModes) -> Self {
        let mut review = Self::default();
        for (filter, warning) in rules.encoded_tests(tables, modes) {
            review.reject(&filter, warning.what);
        }
        review
    }

    /// Adds the results of another check.
    pub fn add(&mut self, other: Self) {
        self.warnings.extend(other.warnings);
        self.mistakes.extend(other.mistakes);
    }

    /// Returns the first mistakes as one text, if there are any. Those of a rule that is already
    /// `stored` do not count, so that they block no edit of another rule.
    pub fn rejection(&self, stored: &Rules) -> Option<String> {
        let new = self.mistakes.iter().filter(|(own, _)| stored.filters().all(|(_, it)| it != own));
        let first: Vec<_> = new.take(3).map(|(_, what)| what.as_str()).collect();
        if first.is_empty() { None } else { Some(first.join("; ")) }
    }

    fn reject(&mut self, filter: &RuleFilter, what: String) {
        self.mistakes.push((filter.clone(), what.clone()));
        self.warn(Warning::UNDECIDABLE, what);
    }

    fn warn(&mut self, code: &'static str, what: String) {
        self.warnings.push(Warning::new(code, what));
    }

    fn check_mask(
        &mut self,
        number: usize,
        masks: &Masks,
        table: &DescribedTable,
        column: &Column,
    ) {
        let name = &table.description.table;
        if masks.find(Some(name), Some(&table.aliases), &column.name).is_some() {
            let what = format!(
                "rule {number} tests the masked column {} of {name}, so readers can infer its \
                 result from the rows that they receive",
                column.name
            );
            self.warn(Warning::REVEALS_VALUE, what);
        }
    }

    fn check_operands(
        &mut self,
        TestedName { number, filter, name, .. }: &TestedName<'_>,
        catalog: &SourceCatalog,
        DescribedTable { description, .. }: &DescribedTable,
        column: &Column,
    ) {
        let subject = format!("column {} of {}", column.name, description.table);
        let facts = catalog.column(&description.table, &column.name);
        let mut hidden = description.identity.hidden.iter().filter(|it| it.position.is_some());
        let hidden = hidden.find(|hidden| hidden.name == column.name);

        // Only `where` is rejected for a masked column. `columnValues` and `changedColumns` can test a hash,
        // because they take values as they appear in rows.
        let is_altered = hidden.is_some() || facts.is_some_and(|facts| facts.is_masked);
        if hidden.is_some_and(|it| it.is_excluded)
            || facts.is_some_and(|facts| facts.is_excluded)
            || is_altered && filter.conditions.contains_key(*name)
        {
            let what = format!(
                "rule {number} tests {subject}, whose values the source leaves out or masks; test \
                 another column"
            );
            return self.reject(filter, what);
        }

        let operands = filter.conditions.get(*name).into_iter().flat_map(|tests| tests.operands());
        let listed = if is_altered { None } else { filter.column_values.get(*name) };
        let listed = listed.into_iter().flat_map(ListedValues::values);
        let described = &DescribedType::unresolved(description, column);
        let results =
            operands.map(|operand| OperandTest { column, described, facts, operand }.check());
        let results =
            results.chain(listed.map(|value| check_listed(column, described, facts, value)));
        let worst = results.filter_map(Result::err).max_by_key(|doubt| doubt.is_mistake());
        let Some(doubt) = worst else { return };

        let what = format!(
            "rule {number} cannot compare its operand with {subject}, whose type is {:.60}, as the \
             database does: {}",
            column.source_type,
            doubt.explanation()
        );
        if doubt.is_mistake() {
            self.reject(filter, what)
        } else {
            self.warn(Warning::UNDECIDABLE, what)
        }
    }
}

/// A column that one rule names, with the present tables to which the rule applies.
struct TestedName<'a> {
    number: usize,
    filter: &'a RuleFilter,
    name: &'a str,
    tables: Vec<&'a DescribedTable>,
}

impl<'a> TestedName<'a> {
    fn column_of(&self, DescribedTable { aliases, .. }: &'a DescribedTable) -> Option<&'a Column> {
        aliases.column(aliases.current_name(self.name))
    }

    fn columns(&self) -> impl Iterator<Item = (&'a DescribedTable, &'a Column)> {
        self.tables.iter().filter_map(|table| Some((*table, self.column_of(table)?)))
    }

    fn unknown_column(&self) -> Option<String> {
        let Self { number, name, tables, .. } = self;
        if tables.is_empty() || self.columns().next().is_some() {
            return None;
        }

        let known = tables.iter().flat_map(|table| &table.description.columns);
        let near = nearest(name, known.map(|column| column.name.as_str()));
        let hint = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
        Some(format!("{name} in rule {number} matches no column, so every row would pass{hint}"))
    }
}

impl Rules {
    fn tested<'a>(&'a self, tables: &'a [DescribedTable]) -> Vec<TestedName<'a>> {
        let mut present = present(tables);
        // A partition that is published under its root's name is described without columns.
        present.retain(|table| !table.description.columns.is_empty() && self.may_deliver(table));
        let mut tested = Vec::new();
        for (number, filter) in self.filters() {
            for name in BTreeSet::from_iter(filter.columns()) {
                let tables = present.iter().copied().filter(|it| filter.applies_to(it)).collect();
                tested.push(TestedName { number, filter, name, tables });
            }
        }
        tested
    }

    /// Returns true if a [`Review`] of these rules is complete only with the source's catalog.
    pub fn needs_catalog(&self, tables: &[DescribedTable]) -> bool {
        self.tested(tables).iter().any(|tested| {
            let compares =
                tested.filter.conditions.get(tested.name).is_some_and(|it| it.compares());
            let has_listed_values = tested.filter.column_values.contains_key(tested.name);
            tested.columns().any(|(table, column)| {
                let described = DescribedType::unresolved(&table.description, column);
                compares && needs_catalog(column, &described)
                    || has_listed_values && is_user_defined(column)
            })
        })
    }

    /// Returns true if a rule tests a column outside its table's key.
    pub fn tests_beyond_keys(&self, tables: &[DescribedTable]) -> bool {
        self.tested(tables).iter().flat_map(TestedName::columns).any(|(_, column)| !column.key)
    }

    /// Warns about the tables whose rows all pass a test, because they lack its column. If the
    /// reader's `topics` are all named after tables, only those tables count.
    pub fn passing_tables(&self, tables: &[DescribedTable], topics: &[&str]) -> Vec<Warning> {
        let is_own = |topic: &str, it: &DescribedTable| is_topic_of(topic, &it.description.table);
        let has_topic = |table: &DescribedTable| topics.iter().any(|it| is_own(it, table));
        let has_table = |topic: &&str| tables.iter().any(|it| is_own(topic, it));
        let reads_all = topics.is_empty() || !topics.iter().all(has_table);

        let warning = |tested: &TestedName<'_>| {
            let TestedName { number, filter, name, .. } = tested;
            // A column that never existed has its own warning.
            tables.iter().find(|it| filter.applies_to(it) && it.aliases.column(name).is_some())?;
            let tables_read = tested.tables.iter().filter(|table| reads_all || has_topic(table));
            let lacking = tables_read.filter(|table| tested.column_of(table).is_none());
            let lacking = list_first_names(lacking.map(|table| table.description.table.as_str()))?;
            let what = format!(
                "rule {number} tests {name}, so all rows of the tables without that column pass \
                 the test: {lacking}; in objectNames, name only tables that have it"
            );
            Some(Warning::new(Warning::UNDECIDABLE, what))
        };
        self.tested(tables).iter().filter_map(warning).collect()
    }

    /// Returns the reason why a webhook cannot keep a copy of the rows that these rules select:
    /// without the old row, it cannot complete a row that enters them.
    pub fn copy_problem(&self, catalog: &SourceCatalog) -> Option<String> {
        let tables = catalog.described();
        let mut fixes = BTreeSet::new();
        for tested in self.tested(&tables) {
            for (table, _) in tested.columns().filter(|(_, column)| !column.key) {
                let mut partial = catalog.old_values.iter();
                let found = partial.find(|partial| partial.table == table.description.table);
                fixes.extend(found.map(|partial| partial.sql.as_deref()));
            }
        }

        // The result is `None` if any table has no statement that fixes it.
        let remedy = match fixes.into_iter().collect::<Option<Vec<_>>>() {
            Some(fixes) if fixes.is_empty() => return None,
            Some(fixes) => format!("run in the source database: {}", fixes.join("; ")),
            None => "test only key columns, or publish all columns".to_owned(),
        };
        Some(format!(
            "tests columns whose old values the source does not log, which a copy needs; {remedy}"
        ))
    }
}
