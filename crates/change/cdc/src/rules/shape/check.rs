//! Checks rules against a source's catalog, before any table is described.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use highwater_connector::{Dialect, HiddenColumn, Parent, TableDescription, name_parts, nearest};

use super::binding::unknown_column;
use super::error::{ShapeError, ShapeRule};
use super::spec::{DestinationShape, ShapeEntry};
use super::table::TableShape;
use crate::generated::Inputs;
use crate::rules::catalog::describe_columns;
use crate::rules::names::is_same_name;
use crate::rules::reviewed::EVERY_TABLE;
use crate::rules::{Lineage, Masks, OldValues, Rules, SourceCatalog, SourceColumn};
use crate::schema::described_types::{DescribedType, DescribedTypes};

/// The remedy for a condition on a column whose old values the source cannot supply.
pub const OTHER_KEYS_REMEDY: &str = "test only key columns, or give the destination other_keys: send \
                                     if its readers may see the keys of the other rows";

/// A mistake in a rule, or something that its author should know.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ShapeFinding {
    /// The rule, the cause and the remedy.
    pub error: ShapeError,
    /// Whether the rule works nevertheless.
    pub is_warning: bool,
    /// The statements that fix the problem in the source database.
    pub sql: Option<String>,
}

impl From<ShapeError> for ShapeFinding {
    fn from(error: ShapeError) -> Self {
        Self { error, is_warning: false, sql: None }
    }
}

impl DestinationShape {
    /// Returns a warning for each table name that matches no described table.
    pub fn unmatched(&self, lineage: &Lineage) -> Vec<String> {
        if self.entries.is_empty() {
            return Vec::new();
        }

        // Every status calls this, so a rule is compared only with the names that end like its own.
        let mut by_last_part = BTreeMap::<String, Vec<&String>>::new();
        for name in lineage.names() {
            by_last_part.entry(folded_last_part(name)).or_default().push(name);
        }

        let unmatched = self.entries.iter().filter(|entry| {
            let mut alike = by_last_part.get(&folded_last_part(&entry.table)).into_iter().flatten();
            !alike.any(|name| entry.matches_table(name))
        });
        let what = "the source has delivered no such table so far";
        unmatched.map(|entry| entry.first_rule().error(&entry.table, what, "").what).collect()
    }

    /// Returns the result of [`Self::unmatched`], and the problems of each existing table in `selection`.
    pub fn warnings(&self, lineage: &Lineage, selection: &Rules, masks: &Masks) -> Vec<String> {
        let mut warnings = BTreeSet::from_iter(self.unmatched(lineage));
        for table in selected_tables(lineage, selection) {
            match self.bind_without_removed(lineage, table, masks) {
                Ok(shape) => warnings.extend(shape.into_iter().flat_map(|shape| shape.warnings)),
                Err(error) => warnings.extend([error.to_string()]),
            }
        }
        Vec::from_iter(warnings)
    }

    /// Returns a warning for each table in `selection` whose condition needs old rows that it does not log.
    /// No plan has checked a later table that the condition for every table has released.
    pub fn unlogged_tables(
        &self,
        lineage: &Lineage,
        selection: &Rules,
        unlogged: &[OldValues],
    ) -> Vec<String> {
        let mut warnings = Vec::new();
        for table in selected_tables(lineage, selection) {
            let partial = unlogged.iter().find(|it| it.table == table.table);
            let Some(sql) = partial.and_then(|it| it.sql.as_ref()) else { continue };
            let Ok(Some(shape)) = self.bind(lineage, table, &[]) else { continue };

            // A backup that has only its original's rules is rarely updated.
            let has_own_rule = shape
                .entries
                .iter()
                .any(|entry| entry.table == EVERY_TABLE || entry.matches_table(&table.table));
            if has_own_rule && shape.tests_other_than_key() {
                warnings.push(format!(
                    "the source does not log the old rows of {}, so a delete, or a change of a row that \
                     fails `where`, is replaced by a gap; run in the source database: {sql}",
                    table.table
                ));
            }
        }
        warnings
    }

    /// Binds a table for its warnings, which do not concern the columns that `masks` leave out.
    fn bind_without_removed(
        &self,
        lineage: &Lineage,
        table: &TableDescription,
        masks: &Masks,
    ) -> Result<Option<TableShape>, ShapeError> {
        // Records are shaped before `masks` apply, so a removed column can still stop its table.
        let whole = self.bind(lineage, table, &[])?;

        let aliases = lineage.aliases(&table.key());
        let mut removed: Vec<_> = table.columns.iter().map(|column| column.name.as_str()).collect();
        removed.retain(|name| masks.removes(Some(table.table.as_str()), aliases.as_ref(), name));
        if removed.is_empty() { Ok(whole) } else { self.bind(lineage, table, &removed) }
    }

    /// Does what [`Self::bind`] does, for a table of a catalog.
    ///
    /// # Errors
    /// If a rule does not fit the table.
    pub fn bind_catalog(
        &self,
        catalog: &SourceCatalog,
        table: &str,
    ) -> Result<Option<TableShape>, ShapeError> {
        let Some(columns) = catalog.tables.get(table) else { return Ok(None) };
        let shape =
            self.bind_alone(&Lineage::default(), &describe(catalog, table, columns), &[], columns)?;
        if shape.entries.is_empty() { Ok(None) } else { Ok(Some(shape)) }
    }

    /// Checks the rules' names, types, keys and collations, and that the source logs old rows.
    pub fn check(&self, catalog: &SourceCatalog) -> Vec<ShapeFinding> {
        self.check_selected(catalog, &Vec::from_iter(catalog.tables.keys()))
    }

    /// Does what [`Self::check`] does. A table that no rule names is checked only if it is `selected`.
    pub fn check_selected(
        &self,
        catalog: &SourceCatalog,
        selected: &[&String],
    ) -> Vec<ShapeFinding> {
        let mut lineage = Lineage::default();
        for (table, columns) in &catalog.tables {
            lineage.add(Arc::new(describe(catalog, table, columns)));
        }

        let mut findings = Vec::new();
        for entry in &self.entries {
            let named = match only_table(entry, catalog) {
                Ok(named) => named,
                Err(error) => {
                    findings.push(error.into());
                    continue;
                }
            };

            for (name, facts) in &catalog.tables {
                if name == named || catalog.parents.get(name).is_some_and(|it| it.contains(named)) {
                    let checked = self.check_entry(entry, catalog, &lineage, name, facts);
                    findings.extend(checked.unwrap_or_else(|error| vec![error.into()]));
                }
            }
        }

        findings.extend(self.check_general_condition(catalog, &lineage, selected));
        findings.extend(self.check_relatives(catalog, &lineage, selected));
        findings.dedup();
        findings
    }

    /// Checks the condition for every table. The tables that lack its columns have one finding together.
    fn check_general_condition(
        &self,
        catalog: &SourceCatalog,
        lineage: &Lineage,
        selected: &[&String],
    ) -> Vec<ShapeFinding> {
        let Some(general) = &self.every_table else { return Vec::new() };
        let mut findings = Vec::new();
        let mut lacking = BTreeSet::new();

        for (name, facts) in selected.iter().filter_map(|it| catalog.tables.get_key_value(*it)) {
            let table = describe(catalog, name, facts);
            let entries = self.entries_of(&table, &lineage.ancestry(&table));
            if entries.iter().all(|entry| entry.table != EVERY_TABLE) {
                continue;
            }

            if general.lacking_column(&table).is_some() {
                let root = catalog.parents.get(name).and_then(|parents| parents.last());
                lacking.insert(root.unwrap_or(name).as_str());
                continue;
            }

            let checked = self.check_entry(general, catalog, lineage, name, facts);
            for mut finding in checked.unwrap_or_else(|error| vec![error.into()]) {
                finding.error.what = format!("{}, in {name}", finding.error.what);
                findings.push(finding);
            }
        }

        if !lacking.is_empty() {
            let tables = Vec::from_iter(lacking).join(", ");
            let what = format!("these tables lack a column that it tests: {tables}");
            let remedy = "give each a condition of its own, such as true, or leave it out";
            findings.insert(0, ShapeRule::Where.error(EVERY_TABLE, what, remedy).into());
        }
        findings
    }

    /// Checks the tables that have no rule of their own, but are covered by those of their originals.
    fn check_relatives(
        &self,
        catalog: &SourceCatalog,
        lineage: &Lineage,
        selected: &[&String],
    ) -> Vec<ShapeFinding> {
        let mut findings = Vec::new();
        for (name, facts) in selected.iter().filter_map(|it| catalog.tables.get_key_value(*it)) {
            let table = describe(catalog, name, facts);
            let ancestry = lineage.ancestry(&table);
            let mut entries = self.entries_of(&table, &ancestry);
            entries.retain(|entry| entry.table != EVERY_TABLE);
            if entries.is_empty() || entries.iter().any(|entry| entry.names(&ancestry)) {
                continue;
            }

            let mut finding = match self.bind_alone(lineage, &table, &[], facts) {
                Ok(shape) => shape.check_old_rows(catalog, facts),
                Err(error) => Some(error.into()),
            };
            if let Some(ShapeFinding { error, is_warning, sql }) = &mut finding {
                error.what = format!("{}, in {name}, which this rule covers too", error.what);
                error.remedy = format!("{}; or leave out {name}", error.remedy);
                // A backup is rarely updated, so it may never need its old rows.
                *is_warning |= sql.is_some() && !catalog.inherited.contains_key(name);
            }
            findings.extend(finding);
        }
        findings
    }

    fn check_entry(
        &self,
        entry: &ShapeEntry,
        catalog: &SourceCatalog,
        lineage: &Lineage,
        name: &str,
        facts: &[SourceColumn],
    ) -> Result<Vec<ShapeFinding>, ShapeError> {
        let table = describe(catalog, name, facts);

        let listed = entry.spec.columns.iter().flatten().map(|name| (ShapeRule::Columns, name));
        let masked = entry.spec.mask.keys().map(|name| (ShapeRule::Mask, name));
        let renamed = entry.spec.rename.keys().map(|name| (ShapeRule::Rename, name));
        for (rule, name) in listed.chain(masked).chain(renamed) {
            if !table.columns.iter().any(|column| is_same_name(&column.name, name)) {
                return Err(unknown_column(rule, entry, &table, name));
            }
        }

        let shape = self.bind_alone(lineage, &table, &[], facts)?;
        self.check_target_name(lineage, &table)?;
        if let Some(written) = &entry.condition {
            shape.check_tested_names(written)?;
        }

        let mut findings = Vec::from_iter(shape.check_old_rows(catalog, facts));
        if let Some(condition) = shape.condition() {
            shape.find_differences(condition, facts, &mut findings);
        }
        Ok(findings)
    }
}

/// Returns a table's unqualified name, in the case in which rules compare it.
fn folded_last_part(name: &str) -> String {
    name_parts(name).pop().unwrap_or_default().to_uppercase()
}

fn selected_tables<'a>(lineage: &'a Lineage, selection: &Rules) -> Vec<&'a TableDescription> {
    let selected = lineage.existing().filter(|table| {
        selection.selects_table(&table.table, lineage.aliases(&table.key()).as_ref())
    });
    selected.collect()
}

/// Returns the table or partitioned table that an entry names. Fails unless there is exactly one.
fn only_table<'a>(
    entry: &ShapeEntry,
    catalog: &'a SourceCatalog,
) -> Result<&'a String, ShapeError> {
    let error = |what: String, remedy| entry.first_rule().error(&entry.table, what, remedy);
    let all: BTreeSet<_> =
        catalog.tables.keys().chain(catalog.parents.values().flatten()).collect();
    let mut named = all.into_iter().filter(|table| entry.matches_table(table));

    match (named.next(), named.next()) {
        (Some(only), None) => Ok(only),
        (Some(one), Some(other)) => Err(error(
            format!("the name matches {one} and {other}"),
            "add the schema, or leave one out",
        )),
        (None, _) => {
            let near = nearest(&entry.table, catalog.tables.keys().map(String::as_str));
            let hint = near.map(|near| format!(" (did you mean {near}?)")).unwrap_or_default();
            Err(error(
                format!("the source sends no such table{hint}"),
                "correct or remove the rule",
            ))
        }
    }
}

impl SourceCatalog {
    /// Returns a table as its source would describe it, without the columns that the source excludes.
    pub fn description(&self, name: &str) -> Option<TableDescription> {
        let mut table = describe(self, name, self.tables.get(name)?);
        let hidden = &table.identity.hidden;
        table
            .columns
            .retain(|column| !hidden.iter().any(|it| it.is_excluded && it.name == column.name));
        Some(table)
    }
}

/// Returns a table as its source would describe it.
fn describe(catalog: &SourceCatalog, name: &str, columns: &[SourceColumn]) -> TableDescription {
    let mut table = describe_columns(name, columns);
    if let Some(inherited) = catalog.inherited.get(name) {
        let types = DescribedTypes::of(&table);
        let mut inputs = Inputs::default();
        inputs.inherit_from(inherited.iter().cloned());
        table.notes = inputs.notes();
        types.store_in(&mut table);
    }

    for parent in catalog.parents.get(name).into_iter().flatten() {
        table.identity.parents.push(Parent { table: parent.clone(), ..Parent::default() });
    }

    for (at, column) in columns.iter().enumerate() {
        if column.is_excluded || column.is_masked {
            table.identity.hidden.push(HiddenColumn {
                name: column.described.name.clone(),
                position: Some(at),
                is_excluded: column.is_excluded,
                ..HiddenColumn::default()
            });
        }
    }
    table
}

impl TableShape {
    /// Fails if readers must not get the key of a row that may never have matched.
    pub(super) fn check_undecided_key(&self) -> Result<(), ShapeError> {
        if !self.must_hide_other_keys {
            return Ok(());
        }

        let table = &self.source.table;
        let first = self.source.columns.first();
        let remedy = match first.and_then(|it| DescribedType::of(&self.source, it).database) {
            Some(Dialect::Postgres) => {
                let parts: Vec<_> =
                    name_parts(table).iter().map(|it| Dialect::Postgres.quote(it)).collect();
                let name = parts.join(".");
                format!("run in the source database: ALTER TABLE {name} REPLICA IDENTITY FULL")
            }
            Some(Dialect::MySql) => {
                "run in the source database: SET GLOBAL binlog_row_image = FULL".to_owned()
            }
            // No statement makes the other sources log the missing value.
            _ => OTHER_KEYS_REMEDY.to_owned(),
        };
        let what = format!(
            "the source does not log the old rows of {table}, so a change could show the key of a row \
             that fails the condition"
        );
        Err(self.error(what, &remedy))
    }

    fn tests_other_than_key(&self) -> bool {
        let mut tested = self.filter.iter().flat_map(|filter| &filter.tested);
        tested.any(|at| !self.source.columns[*at].key)
    }

    /// Reports a condition that needs old rows which the source does not log.
    fn check_old_rows(
        &self,
        catalog: &SourceCatalog,
        facts: &[SourceColumn],
    ) -> Option<ShapeFinding> {
        let filter = self.filter.as_ref()?;
        let partial = catalog.old_values.iter().find(|it| it.table == self.source.table)?;
        let remedy = match &partial.sql {
            Some(sql) => format!("run in the source database: {sql}"),
            None => "test only key columns, or publish all columns".to_owned(),
        };

        let tests_only_keys = filter.tested.iter().all(|at| self.source.columns[*at].key);
        let what = if !tests_only_keys {
            "the source does not log the old rows, which show whether a row matched before"
        } else if facts.iter().any(|column| column.may_be_omitted && !column.described.key) {
            "the source does not log the old rows, so the table stops if a new key makes a row with \
             a large value match"
        } else {
            return None;
        };
        let error = self.error(what, &remedy);
        Some(ShapeFinding { error, is_warning: tests_only_keys, sql: partial.sql.clone() })
    }
}
