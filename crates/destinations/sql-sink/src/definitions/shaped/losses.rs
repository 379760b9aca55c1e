//! Names the parts of tables' definitions that a sink's `where`, `columns`, `mask` and `rename` remove.
//! No I/O.
//!
//! These rules are *bound* to a table's columns once the source has described the table. A plan comes
//! earlier, so it uses the rules as they are *written* in the configuration, and matches them by name.
//!
//! [`DefinitionCatalog::losses`] only predicts. Its conditions must agree with those of
//! [`DefinitionCatalog::apply_shape`], which removes the parts. Both follow one rule: a copy gets
//! no part that shows a hidden value, or that the shaped rows could violate.

use highwater_cdc::rules::shape::{MaskSpec, RowCondition, ShapeSpec, TableShapeSpec};
use highwater_connector::name_parts;
use highwater_sink_task::selection::Selection;

use super::hidden::HiddenColumn;
use super::review::{Guards, Reviewed};
use super::{CopiedValues, TableRules};
use crate::definitions::changes::DdlChange;
use crate::definitions::model::{DefinedTable, DefinitionCatalog, ObjectKind, Omission, Reason};

impl TableRules {
    /// Returns a table's bound rules, or else those that are written for its name or for `*`.
    pub(super) fn expected(table: &DefinedTable, selection: &Selection) -> Self {
        if let Some(Ok(shape)) = selection.shape_of(&table.name.to_string()) {
            // The table's names are taken as the source spells them, not converted to lower case.
            let is_folded = false;
            return Self::of(table, &shape, is_folded);
        }

        let mut rules = Self::default();
        for written in written_for(selection.shape().spec(), &table.name.to_string()) {
            rules.add_written(table, written);
        }
        rules
    }

    /// Adds the rules that are written for one name. Later ones take precedence.
    fn add_written(&mut self, table: &DefinedTable, written: &TableShapeSpec) {
        // A table's own condition follows that of `*`, and replaces it.
        if let Some(Ok(condition)) = written.condition.as_deref().map(RowCondition::parse) {
            // The tested columns are those that the condition reads. It hides the values that fail.
            self.tested = HiddenColumn::tested_by(&condition, table);
            let read = condition.columns();
            // The condition of `*` filters only the tables that have one of its columns.
            let mut own = table.columns.iter().map(|it| it.name.to_lowercase());
            self.is_filtered = own.any(|name| read.iter().any(|it| it.to_lowercase() == name));
        }

        for column in table.columns.iter().map(|it| &it.name) {
            if let Some(values) = written_values(written, column) {
                self.values.insert(column.clone(), values);
            }

            let renamed = written.rename.iter().find(|(old, _)| old.eq_ignore_ascii_case(column));
            self.names.extend(renamed.map(|(_, new)| (column.clone(), new.clone())));
        }
    }
}

/// Returns the rules of `*`, followed by those of each name that fits the qualified name `table`.
fn written_for<'a>(spec: &'a ShapeSpec, table: &str) -> Vec<&'a TableShapeSpec> {
    let table_parts = name_parts(&table.to_lowercase());
    // The map's own order would put a quoted name before `*`.
    let mut rules = Vec::from_iter(spec.0.get("*"));
    for (name, written) in &spec.0 {
        if table_parts.ends_with(&name_parts(&name.to_lowercase())) {
            rules.push(written);
        }
    }
    rules
}

/// Returns the values of a column that the rules mask or leave out.
fn written_values(written: &TableShapeSpec, column: &str) -> Option<CopiedValues> {
    if let Some(list) = &written.columns
        && !list.iter().any(|name| name.eq_ignore_ascii_case(column))
    {
        return Some(CopiedValues::Absent);
    }

    Some(match written.mask.iter().find(|(name, _)| name.eq_ignore_ascii_case(column))?.1 {
        MaskSpec::Null => CopiedValues::Nulls,
        mask if mask.needs_key() => CopiedValues::Hashes,
        // A constant or a short hash, which can make different values equal.
        _ => CopiedValues::Ambiguous,
    })
}

impl DefinitionCatalog {
    /// Lists the defaults, types, indexes, checks and partitions of an unshaped catalog that a copy does not get.
    pub(in crate::definitions) fn losses(
        &self,
        selection: &Selection,
        reviewed: &Reviewed,
    ) -> Vec<Omission> {
        let held = Guards::of(self, selection).held_clauses(reviewed);
        let domains = self.quoting_domains(&held);
        let enums = self.quoting_enums(selection);
        let mut lost = Vec::new();
        for table in &self.tables {
            let name = &table.name;
            let rules = TableRules::expected(table, selection);

            for column in &table.columns {
                let values = rules.values_of(&column.name);
                let is_masked = !matches!(values, CopiedValues::Original | CopiedValues::Absent);
                if values != CopiedValues::Absent
                    && (rules.hides_default(self.engine, column) || held.has(name, &column.default))
                {
                    lost.push(("default", format!("{name}.{}", column.name)));
                }
                if held.has(name, &column.generated) {
                    lost.push(("generation expression", format!("{name}.{}", column.name)));
                }
                // These are MySQL's other clauses of a column, which can include a check.
                if is_masked && column.other_clauses.contains("CHECK (")
                    || held.has(name, &column.other_clauses)
                {
                    lost.push(("column clause", format!("{name}.{}", column.name)));
                }
                // A custom type with a `base` is a domain. The copy's column gets that base type.
                if is_masked && column.is_custom && !column.base.is_empty()
                    || domains.iter().any(|domain| domain.is_named_in(&column.declared))
                {
                    lost.push(("domain", format!("{name}.{}", column.name)));
                }
                if rules.hides_label(column, &column.labels)
                    || enums.iter().any(|it| it.is_enum_of(column))
                {
                    lost.push(("enum", format!("{name}.{}", column.name)));
                }
            }

            for object in table.objects.iter().filter(|it| it.kind != ObjectKind::ForeignKey) {
                // A check that reads masked columns but quotes no value is not lost: the copy gets
                // it when it is promoted.
                // The last argument matters only for a foreign key, as its parent's rules.
                if !rules.can_keep(self.engine, object, &rules)
                    && !rules.can_check_masks(self.engine, object)
                    || held.has(name, &object.definition)
                {
                    lost.push((object.kind.noun(), format!("{} of {name}", object.name)));
                }
            }

            let is_renamed = selection.copy_name(&name.to_string()).is_some();
            if !table.partitioning.is_empty() && (is_renamed || rules.hides_bounds(table)) {
                lost.push(("partitioning", name.to_string()));
            }
        }

        lost.into_iter()
            .map(|(kind, name)| DdlChange::new(kind, &name, String::new()))
            .map(|change| change.omitted(Reason::Unsupported))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rules_of_a_quoted_name_follow_those_for_every_table() {
        let json = r#"{"*": {"where": "a = 1"}, "\"Order\"": {"where": "b = 2"}, "other": {}}"#;
        let spec = ShapeSpec::parse(json).unwrap();

        let rules = written_for(&spec, "public.Order");
        let conditions: Vec<_> = rules.iter().map(|it| it.condition.as_deref()).collect();
        assert_eq!(conditions, [Some("a = 1"), Some("b = 2")]);
    }
}
