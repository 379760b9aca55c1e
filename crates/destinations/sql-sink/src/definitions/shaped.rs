//! Rewrites the source's definitions under a sink's `where`, `columns`, `mask` and `rename`, so that
//! they describe the rows which the sink receives. No I/O.
//!
//! These four are the *rules*, and a copy that has any is *shaped*. The terms of this module are:
//!
//! - A column is *tested* if the `where` condition reads it, and *altered* if it is masked or left out.
//! - A *hidden value* is any value of an altered column, or a value of a tested one that fails the condition.
//! - A definition *quotes* or *shows* a hidden value if it has it as a constant. The copy must not get it.
//! - A table's rules are *bound* once the source has described its columns. The table is *stopped* if the
//!   rules do not fit those columns.
//!
//! | Module | Job |
//! |---|---|
//! | `gaps` | Chooses the views, routines and triggers that fit the copy |
//! | `literals` | Lists the constants of a definition |
//! | `review` | Holds back the definitions whose constants nobody has reviewed |
//! | `hidden` | Tells which values of a column are hidden |
//! | `domains`, `enums` | Replace the types that show them |
//! | `comments` | Removes free text |
//! | `renames` | Creates views on renamed tables |
//! | `losses` | Names what the tables lose |

pub(super) mod comments;
mod domains;
mod enums;
pub(super) mod gaps;
mod hidden;
pub(super) mod literals;
mod losses;
mod renames;
pub(super) mod review;

use std::collections::BTreeMap;

use highwater_cdc::rules::shape::{MaskSpec, RowCondition, ShapeSpec, TableShape};
use highwater_cdc::sql::tokens;
use highwater_sink_task::selection::Selection;

pub(super) use self::enums::mysql_text_type;
use self::hidden::HiddenColumn;
use self::literals::{Constants, accepts_any_text, has_value};
use self::review::{Guards, Reviewed};
use super::model::{DefinedColumn, DefinedTable, DefinitionCatalog, IndexOrConstraint, ObjectKind};
use super::text::{mentions, syntax_of};
use crate::shared::record::TableName;
use crate::shared::types::Engine;

/// Returns true if a copy has other columns, values or names than its source.
pub(crate) fn alters_tables(spec: &ShapeSpec) -> bool {
    spec.has_masks() || spec.has_column_lists() || spec.has_renames()
}

/// The values that a copy has in one column.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum CopiedValues {
    Original,
    /// Hashes that are as distinct as the originals.
    Hashes,
    /// A constant or a short hash.
    Ambiguous,
    Nulls,
    Absent,
}

impl CopiedValues {
    /// Returns true if an index of this `kind` can be built on an expression over such values.
    fn fit_index(self, kind: ObjectKind) -> bool {
        match self {
            Self::Original | Self::Hashes => true,
            Self::Absent => false,
            // Such values repeat, so the index must not be unique.
            Self::Ambiguous | Self::Nulls => kind == ObjectKind::Index,
        }
    }
}

/// The effect of the rules on one table, by the names in the source's catalog.
#[derive(Default)]
struct TableRules {
    is_filtered: bool,
    /// `None` also for a table whose rules are stopped or not yet bound.
    condition: Option<RowCondition>,
    /// A column without an entry keeps its values, as a generated one over unaltered columns does.
    values: BTreeMap<String, CopiedValues>,
    /// The copy's name of each renamed column.
    names: BTreeMap<String, String>,
    /// The columns that the condition reads.
    tested: Vec<HiddenColumn>,
}

/// Returns a name as it is spelled in a catalog, which `is_folded` if it was converted to lower case.
fn catalog_name(name: &str, is_folded: bool) -> String {
    if is_folded { name.to_lowercase() } else { name.to_owned() }
}

impl TableRules {
    fn of(table: &DefinedTable, shape: &TableShape, is_folded: bool) -> Self {
        let mut rules = Self { is_filtered: shape.condition().is_some(), ..Self::default() };

        rules.condition = shape.condition().cloned();
        if let Some(condition) = shape.condition() {
            rules.tested = HiddenColumn::tested_by(condition, table);
        }

        for column in &table.columns {
            let shaped = shape
                .columns()
                .iter()
                .find(|it| catalog_name(&it.source, is_folded) == column.name);
            // The pair is the column's name in the copy, unless it is left out, and its mask.
            let values = match shaped.map(|it| (&it.target, &it.mask)) {
                None if !column.generated.is_empty() => continue,
                // A column that the sink does not know yet may be a masked one under a new name.
                None | Some((None, _)) => CopiedValues::Absent,
                Some((_, None)) => CopiedValues::Original,
                Some((_, Some(mask))) if *mask.spec() == MaskSpec::Null => CopiedValues::Nulls,
                Some((_, Some(mask))) if mask.keeps_distinct() => CopiedValues::Hashes,
                Some(_) => CopiedValues::Ambiguous,
            };
            rules.values.insert(column.name.clone(), values);

            let name =
                shaped.and_then(|it| it.target.as_ref()).map(|it| catalog_name(it, is_folded));
            rules
                .names
                .extend(name.filter(|it| *it != column.name).map(|it| (column.name.clone(), it)));
        }

        // A column that is generated from a masked or absent one is left out. As an ordinary column, it
        // would keep the values that were computed from the originals.
        for column in &table.columns {
            if !rules.values.contains_key(&column.name) && rules.is_altered_in(&column.generated) {
                rules.values.insert(column.name.clone(), CopiedValues::Absent);
            }
        }
        rules
    }

    fn values_of(&self, column: &str) -> CopiedValues {
        self.values.get(column).copied().unwrap_or(CopiedValues::Original)
    }

    fn is_altered_in(&self, expression: &str) -> bool {
        self.values
            .iter()
            .any(|(name, values)| *values != CopiedValues::Original && mentions(expression, name))
    }

    /// Returns true if a column's default is a hidden value. A constant is the original value of every
    /// row that was inserted without one.
    fn hides_default(&self, engine: Engine, column: &DefinedColumn) -> bool {
        self.values_of(&column.name) != CopiedValues::Original && has_value(engine, &column.default)
    }

    /// Returns true for a check constraint that reads masked columns, and has no text.
    /// A later mask could fail it and stop the sink, so only a promoted copy gets it.
    fn can_check_masks(&self, engine: Engine, object: &IndexOrConstraint) -> bool {
        let sql = &object.definition;
        let mut read = self.values.iter().filter(|(name, _)| mentions(sql, name));
        object.kind == ObjectKind::Check
            && Constants::of(engine, sql).texts.is_empty()
            && read.all(|(_, values)| *values != CopiedValues::Absent)
    }

    fn rename(&self, column: &mut String) {
        if let Some(name) = self.names.get(column) {
            column.clone_from(name);
        }
    }

    /// Returns true if the copy's rows fit an index that has expressions or a condition.
    fn fits_expressions(&self, engine: Engine, index: &IndexOrConstraint) -> bool {
        let mut used = self.values.iter().filter(|(name, _)| mentions(&index.definition, name));
        // The key and the condition of a partial index are checked separately.
        let mut altered = index.definition.splitn(2, " WHERE ").filter(|it| self.is_altered_in(it));
        used.all(|(_, values)| values.fit_index(index.kind))
            && altered.all(|it| accepts_any_text(engine, it))
    }

    /// Returns true if the copy cannot have the partitions of `table`.
    fn hides_bounds(&self, table: &DefinedTable) -> bool {
        let clauses = table.partitions.iter().map(|it| &it.clause).chain([&table.partitioning]);
        let mut keys = clauses.filter_map(|clause| Some(clause.split_once("PARTITION BY")?.1));
        keys.any(|key| {
            // A list has the values of rows that the condition may hide.
            self.is_filtered && key.trim_start().starts_with("LIST")
                || key.trim_start().starts_with("RANGE") && self.tests_range_key(table, key)
                || self.is_altered_in(key)
                || self.names.keys().any(|name| mentions(key, name))
        })
    }

    /// Returns true if the bounds of range partitions can be hidden values. Dates identify no row.
    fn tests_range_key(&self, table: &DefinedTable, key: &str) -> bool {
        let key = key.to_lowercase();
        let tested = self.tested.iter().filter(|it| mentions(&key, &it.name));
        let mut columns = tested.filter_map(|it| table.columns.get(it.position));
        columns.any(|it| !["date", "timestamp"].iter().any(|name| it.declared.starts_with(name)))
    }

    fn shares_condition(&self, parent: &Self) -> bool {
        self.condition.is_some() && self.condition == parent.condition
    }

    /// Returns true if the copy's rows obey an index or a constraint. An object without `columns` is
    /// defined by an expression. `parent` has the rules of the table that a foreign key references.
    fn can_keep(&self, engine: Engine, object: &IndexOrConstraint, parent: &Self) -> bool {
        use CopiedValues::{Absent, Ambiguous, Nulls};

        let mut values = object.columns.iter().map(|name| self.values_of(name));
        match object.kind {
            // An expression may reject a mask, or quote an original value.
            ObjectKind::Index | ObjectKind::Unique if object.columns.is_empty() => {
                self.fits_expressions(engine, object)
            }
            _ if object.columns.is_empty() => !self.is_altered_in(&object.definition),
            ObjectKind::ForeignKey => {
                let referred = object.parent_columns.iter().map(|name| parent.values_of(name));
                // Both sides need the same kind of distinct values.
                (!parent.is_filtered || self.shares_condition(parent))
                    && values.zip(referred).all(|(own, referred)| {
                        !matches!(referred, Absent | Ambiguous) && (own == referred || own == Nulls)
                    })
            }
            ObjectKind::Index => values.all(|it| it != Absent),
            // A unique key needs distinct values.
            _ => values.all(|it| match it {
                Nulls => !object.definition.contains("NULLS NOT DISTINCT"),
                _ => !matches!(it, Absent | Ambiguous),
            }),
        }
    }

    fn apply_to_object(&self, engine: Engine, object: &mut IndexOrConstraint, parent: &Self) {
        object.is_unkept = !self.can_keep(engine, object, parent);
        for name in &mut object.columns {
            self.rename(name);
        }
        for name in &mut object.parent_columns {
            parent.rename(name);
        }

        // The columns after `REFERENCES` get the parent's new names.
        let reference = object.definition.split_once(" REFERENCES ");
        object.definition = match reference
            .and_then(|(own, rest)| Some((own, rest.split_once(')')?)))
        {
            Some((own, (referred, actions))) if object.kind == ObjectKind::ForeignKey => format!(
                "{} REFERENCES {}){}",
                self.renamed_in(engine, own),
                parent.renamed_in(engine, referred),
                self.renamed_in(engine, actions)
            ),
            _ => self.renamed_in(engine, &object.definition),
        };
    }

    /// Removes the clauses of a column that are held, or that quote a hidden value.
    fn remove_clauses(
        &self,
        engine: Engine,
        column: &mut DefinedColumn,
        is_held: impl Fn(&str) -> bool,
    ) {
        let original = column.definition(engine);
        if self.hides_default(engine, column) {
            column.default.clear();
        }
        for clause in [&mut column.default, &mut column.generated, &mut column.other_clauses] {
            if is_held(clause) {
                clause.clear();
            }
        }

        // A MySQL table is created from its source's own lines.
        let definition = column.definition(engine);
        if definition != original {
            column.line = definition;
        }
    }

    fn apply_to_column(&self, engine: Engine, column: &mut DefinedColumn) {
        let values = self.values_of(&column.name);
        if engine == Engine::MySql && self.hides_label(column, &column.labels) {
            column.drop_mysql_labels();
        }
        if values != CopiedValues::Original {
            for clause in [
                &mut column.identity,
                &mut column.sequence,
                &mut column.generated,
                &mut column.other_clauses,
            ] {
                clause.clear();
            }
            column.is_nullable |= values == CopiedValues::Nulls;

            // The checks of a domain are about the original values too.
            if column.is_custom && !column.base.is_empty() {
                column.declared.clone_from(&column.base);
                column.is_custom = false;
            }
        }

        let mut expressions = vec![&mut column.generated];
        if engine == Engine::MySql {
            expressions.extend([&mut column.default, &mut column.other_clauses]);
        }

        // A string literal names no column.
        for expression in expressions.into_iter().filter(|it| !it.starts_with('\'')) {
            *expression = if self.is_altered_in(expression) {
                String::new()
            } else {
                self.renamed_in(engine, expression)
            };
        }
        self.rename(&mut column.name);
    }

    /// Renames the columns in a catalog's SQL. They follow its first parenthesis, before which an
    /// index can have the name of its column.
    fn renamed_in(&self, engine: Engine, sql: &str) -> String {
        let mut result = String::new();
        let mut tokens = tokens(sql, syntax_of(engine).quotes_only());
        let mut is_after_parenthesis = false;

        while let Some(token) = tokens.next().map(|it| it.text) {
            is_after_parenthesis |= token == "(";

            // PostgreSQL prints types, schemas and functions without quotes too.
            let is_column = engine == Engine::MySql
                || !result.ends_with([':', '.']) && !tokens.rest().starts_with(['(', '.']);
            match self.names.iter().find(|(old, _)| {
                is_after_parenthesis && is_column && is_name_token(engine, token, old)
            }) {
                Some((_, new)) => result += &engine.quoted(new),
                None => result += token,
            }
        }
        result
    }
}

/// Returns true if `token` is `name` as a catalog prints it. MySQL always quotes names.
fn is_name_token(engine: Engine, token: &str, name: &str) -> bool {
    engine.quoted(name) == token || engine == Engine::Postgres && name == token
}

impl DefinedTable {
    /// Returns true if this shaped table has every column that a generation expression of its
    /// `original` reads.
    fn can_generate(&self, original: &Self, sql: &str, rules: &TableRules) -> bool {
        let mut inputs = original.columns.iter().map(|it| &it.name).filter(|it| mentions(sql, it));
        inputs.all(|name| self.column(name).is_some() && !rules.names.contains_key(name))
    }
}

impl DefinitionCatalog {
    /// Lets a shaped catalog's tables compute their generated columns, including those that
    /// [`Self::apply_shape`] has removed because they read a masked column.
    pub(super) fn restore_generated(
        &mut self,
        originals: &Self,
        selection: &Selection,
        reviewed: &Reviewed,
    ) {
        // A list may have left the column out on purpose.
        let restores_masked = !selection.shape().spec().has_column_lists();
        let held = Guards::of(originals, selection).held_clauses(reviewed);
        for table in &mut self.tables {
            if restores_masked
                && let Some(original) = originals.table(&table.name)
                && let Some(Ok(shape)) = selection.shape_of(&table.name.to_string())
            {
                let rules = TableRules::of(original, &shape, false);
                for column in &original.columns {
                    if rules.values_of(&column.name) == CopiedValues::Absent
                        && rules.is_altered_in(&column.generated)
                        && !held.has(&original.name, &column.generated)
                        && table.can_generate(original, &column.generated, &rules)
                    {
                        table.columns.push(DefinedColumn { is_nullable: true, ..column.clone() });
                    }
                }
            }

            for column in &mut table.columns {
                column.is_regenerated = true;
            }
        }
    }

    /// Gives a shaped catalog's tables the check constraints on masked columns that show no value.
    pub(super) fn restore_checks(&mut self, originals: &Self, selection: &Selection) {
        for table in &mut self.tables {
            let Some(original) = originals.table(&table.name) else { continue };
            let rules = TableRules::expected(original, selection);
            for object in &mut table.objects {
                let unshaped = original.object(&object.key());
                if unshaped.is_some_and(|it| rules.can_check_masks(self.engine, it)) {
                    object.is_unkept = false;
                }
            }
        }
    }

    /// Applies a sink's rules. `is_folded` tells whether the names were converted to lower case.
    pub(super) fn apply_shape(
        &mut self,
        selection: &Selection,
        reviewed: &Reviewed,
        is_folded: bool,
    ) {
        if selection.shape().is_empty() {
            return;
        }

        let spec = selection.shape().spec();
        let hides_values = spec.has_masks() || spec.has_filters() || spec.has_column_lists();
        if hides_values && self.engine == Engine::MySql {
            self.tables.iter_mut().for_each(comments::remove_from);
        }

        let held = Guards::of(self, selection).held_clauses(reviewed);
        let domains = self.quoting_domains(&held);
        let enums = self.quoting_enums(selection);
        for function in self.prerequisites.iter_mut().filter(|it| it.kind == "function") {
            function.sql = comments::without(self.engine, &function.sql);
        }

        let rules_by_table = self.retain_running_tables(selection, is_folded);
        let no_rules = TableRules::default();
        for table in &mut self.tables {
            let rules = rules_by_table.get(&table.name).unwrap_or(&no_rules);
            table.has_hidden_bounds =
                rules.hides_bounds(table) || selection.copy_name(&table.name.to_string()).is_some();
            let source_name = table.name.clone();
            let is_held = |sql: &str| held.has(&source_name, sql);
            table.objects.retain(|object| !is_held(&object.definition));
            for object in &mut table.objects {
                let parent = rules_by_table.get(&object.parent).unwrap_or(&no_rules);
                rules.apply_to_object(self.engine, object, parent);
                // A row can pass the condition that its parent fails, so the key must accept the
                // existing rows. Before PostgreSQL 18, that of a partitioned table cannot.
                object.is_unvalidated |= object.kind == ObjectKind::ForeignKey
                    && rules.shares_condition(parent)
                    && table.partitioning.is_empty();
            }

            table.columns.retain(|column| rules.values_of(&column.name) != CopiedValues::Absent);
            // PostgreSQL sends no values for a generated column, which would be empty without its expression.
            if self.engine == Engine::Postgres {
                table.columns.retain(|column| {
                    rules.values.contains_key(&column.name) || !is_held(&column.generated)
                });
            }
            for column in &mut table.columns {
                if domains.iter().any(|domain| domain.is_domain_of(column)) {
                    column.declared.clone_from(&column.base);
                    column.is_custom = false;
                }
                rules.remove_clauses(self.engine, column, is_held);
                rules.apply_to_column(self.engine, column);
            }
            for name in &mut table.key {
                rules.rename(name);
            }
            table.key_clause = rules.renamed_in(self.engine, &table.key_clause);

            // A table can own only a sequence in its own schema.
            if selection.copy_name(&table.name.to_string()).is_some() {
                for column in &mut table.columns {
                    column.sequence.clear();
                }
            }
        }
        self.replace_enums(&enums);
        self.unconstrain_domains(&domains);
    }

    /// Removes the stopped tables, whose copies stay as they are. Returns the rules of every table,
    /// because a foreign key can reference a stopped one.
    fn retain_running_tables(
        &mut self,
        selection: &Selection,
        is_folded: bool,
    ) -> BTreeMap<TableName, TableRules> {
        let mut all = BTreeMap::new();
        self.tables.retain(|table| {
            let shape = selection.shape_of(&table.name.to_string());
            let rules = match &shape {
                // A table can be created before the source has described it.
                None => {
                    let tested = TableRules::expected(table, selection).tested;
                    TableRules { tested, ..TableRules::default() }
                }
                Some(Ok(shape)) => TableRules::of(table, shape, is_folded),
                // The copy of a stopped table may lack rows, as a filtered one does.
                Some(Err(_)) => TableRules { is_filtered: true, ..TableRules::default() },
            };
            all.insert(table.name.clone(), rules);
            !matches!(shape, Some(Err(_)))
        });
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn filtered(condition: RowCondition) -> TableRules {
        TableRules { is_filtered: true, condition: Some(condition), ..TableRules::default() }
    }

    #[test]
    fn a_key_to_a_filtered_parent_is_kept_only_under_the_same_condition() {
        let key = IndexOrConstraint {
            kind: ObjectKind::ForeignKey,
            columns: vec!["buyer".into()],
            parent_columns: vec!["id".into()],
            ..IndexOrConstraint::default()
        };
        let shared = filtered(RowCondition::And(Vec::new()));
        let other = filtered(RowCondition::And(vec![RowCondition::And(Vec::new())]));
        let whole = TableRules::default();
        let stopped = TableRules { is_filtered: true, ..TableRules::default() };

        for (child, parent, is_kept) in [
            (&shared, &shared, true),
            (&shared, &whole, true),
            (&other, &shared, false),
            (&whole, &shared, false),
            (&whole, &stopped, false),
        ] {
            assert_eq!(child.can_keep(Engine::Postgres, &key, parent), is_kept);
        }
    }

    #[test]
    fn only_columns_are_renamed_in_a_definition() {
        let names =
            [("date", "day"), ("a", "b"), ("b", "a")].map(|(old, new)| (old.into(), new.into()));
        let rules = TableRules { names: names.into(), ..TableRules::default() };

        for (engine, sql, expected) in [
            (Engine::Postgres, "USING btree (a, b) WHERE a", r#"USING btree ("b", "a") WHERE "b""#),
            (
                Engine::Postgres,
                "CHECK (date(date) > 'it''s a'::date)",
                r#"CHECK (date("day") > 'it''s a'::date)"#,
            ),
            (Engine::MySql, "KEY `a` (`a`(10),`a``b`)", "KEY `a` (`b`(10),`a``b`)"),
            (Engine::MySql, r"CHECK ('\'`a`' <> `a`)", r"CHECK ('\'`a`' <> `b`)"),
        ] {
            assert_eq!(rules.renamed_in(engine, sql), expected);
        }
    }
}
