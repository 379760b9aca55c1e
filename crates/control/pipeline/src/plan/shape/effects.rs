//! Describes what a change of `where`, `columns`, `mask` or `rename` hides and reveals.

use std::collections::BTreeSet;

use highwater_api::lifecycle::{Effect, PlanStep};
use highwater_cdc::rules::shape::{RowCondition, ShapeSpec, TableShapeSpec};
use highwater_cdc::rules::{EVERY_TABLE, NewNames};
use highwater_pipeline_traits::kind::Settings;

use super::settings::{has_other_mask_key, stored_shape};
use crate::model::listed;
use crate::plan::changes::Change;
use crate::plan::effects::step;

/// The difference between a part's stored rules and its next ones, as lists of names.
#[derive(Default)]
pub(crate) struct ShapeDifference {
    /// The tables with a new or changed condition.
    filtered: Vec<String>,
    /// The tables whose stored condition no longer applies.
    unfiltered: Vec<String>,
    hidden: Vec<String>,
    revealed: Vec<String>,
    masked: Vec<String>,
    remasked: Vec<String>,
    unmasked: Vec<String>,
    renamed: Vec<String>,
    /// The kinds of later data that now wait for a review.
    held: Vec<String>,
    /// The kinds of later data that no longer wait.
    unheld: Vec<String>,
    /// The rows whose keys `other_keys` begins to send.
    other_keys: Vec<String>,
}

impl ShapeDifference {
    pub(crate) fn of(change: &Change) -> Self {
        let before = change.before.as_ref();
        let is_rekeyed = before.is_some_and(|it| has_other_mask_key(it, &change.after));
        let before = before.map(stored_shape).unwrap_or_default();

        Self::between(&before, &stored_shape(&change.after), is_rekeyed)
    }

    pub(crate) fn between(before: &ShapeSpec, after: &ShapeSpec, is_rekeyed: bool) -> Self {
        let mut difference = Self::default();
        let no_rules = TableShapeSpec::default();

        for table in before.0.keys().chain(after.0.keys()).collect::<BTreeSet<_>>() {
            let [old, new] = [before, after].map(|it| it.0.get(table).unwrap_or(&no_rules));
            difference.compare_conditions(table, before, after);
            difference.compare_columns(table, old, new);
            difference.compare_masks(table, old, new, is_rekeyed);
            difference.compare_names(table, old, new);
        }
        difference.compare_reviews(before, after);
        // A destination that had no condition has had these keys already.
        if before.has_filters() && !before.sends_other_keys() && after.sends_other_keys() {
            difference.other_keys.push("the rows that fail a condition".to_owned());
        }
        difference
    }

    fn compare_reviews(&mut self, before: &ShapeSpec, after: &ShapeSpec) {
        let later = "later tables and columns".to_owned();
        match (before.new_names(), after.new_names()) {
            (old, new) if old == new || before.holds_new() && after.holds_new() => {}
            (_, Some(NewNames::Hold)) => self.held.push(later),
            (Some(NewNames::Hold), _) => self.unheld.push(later),
            (None, _) if before.has_masks() || before.has_filters() => self.unheld.push(later),
            _ => {}
        }
    }

    /// Returns true if the stored rules send a column's values that the next ones hide.
    pub(crate) const fn hides_values(&self) -> bool {
        !self.hidden.is_empty() || !self.masked.is_empty()
    }

    /// Returns true if the next rules hide values or rows that the stored ones send.
    pub(crate) const fn hides_anything(&self) -> bool {
        self.hides_values() || !self.filtered.is_empty()
    }

    fn compare_conditions(&mut self, table: &str, before: &ShapeSpec, after: &ShapeSpec) {
        let [old, new] = [before, after].map(|it| it.condition_of(table).map(RowCondition::parse));
        let name = if table == EVERY_TABLE { "every table" } else { table };
        if old != new {
            self.unfiltered.extend(old.map(|_| name.to_owned()));
            self.filtered.extend(new.map(|_| name.to_owned()));
        }
    }

    fn compare_columns(&mut self, table: &str, old: &TableShapeSpec, new: &TableShapeSpec) {
        let only_in = |rules: &TableShapeSpec, other: &TableShapeSpec| -> Vec<String> {
            match (&rules.columns, &other.columns) {
                (_, None) => Vec::new(),
                (None, Some(_)) => vec![format!("the unlisted columns of {table}")],
                (Some(list), Some(_)) => {
                    let extra = list.iter().filter(|column| !includes_column(other, column));
                    extra.map(|column| format!("{table}.{column}")).collect()
                }
            }
        };

        self.revealed.extend(only_in(new, old));
        self.hidden.extend(only_in(old, new));
    }

    fn compare_masks(
        &mut self,
        table: &str,
        old: &TableShapeSpec,
        new: &TableShapeSpec,
        is_rekeyed: bool,
    ) {
        for column in old.mask.keys().chain(new.mask.keys()).collect::<BTreeSet<_>>() {
            let list = match (old.mask.get(column), new.mask.get(column)) {
                _ if !includes_column(new, column) => continue,
                (None, _) => &mut self.masked,
                (_, None) => &mut self.unmasked,
                (_, Some(mask)) if is_rekeyed && mask.needs_key() => &mut self.remasked,
                (old, new) if old != new => &mut self.remasked,
                _ => continue,
            };
            list.push(format!("{table}.{column}"));
        }
    }

    fn compare_names(&mut self, table: &str, old: &TableShapeSpec, new: &TableShapeSpec) {
        if old.name != new.name {
            self.renamed.push(format!("{table} as {}", new.name.as_deref().unwrap_or(table)));
        }

        for column in old.rename.keys().chain(new.rename.keys()).collect::<BTreeSet<_>>() {
            let name = new.rename.get(column);
            if old.rename.get(column) != name {
                self.renamed.push(format!("{table}.{column} as {}", name.unwrap_or(column)));
            }
        }
    }

    /// Returns the lines of the plan. They quote no condition, because users who may not see rows
    /// can see a held plan.
    pub(crate) fn steps(&self, part: &str, readers: &str) -> Vec<PlanStep> {
        let kinds = [
            (Effect::Hide, &self.filtered, "Send only the matching rows of", "to"),
            (Effect::Reveal, &self.unfiltered, "Lift the earlier condition on", "for"),
            (Effect::Hide, &self.hidden, "Leave out", "in"),
            (Effect::Reveal, &self.revealed, "Send", "to"),
            (Effect::Hide, &self.masked, "Mask", "in"),
            (Effect::Reveal, &self.remasked, "Change the mask or its key for", "in"),
            (Effect::Reveal, &self.unmasked, "Send the original values of", "to"),
            (Effect::Hide, &self.held, "Hold", "for a review in"),
            (Effect::Reveal, &self.unheld, "Send unreviewed", "to"),
            (Effect::Reveal, &self.other_keys, "Send the keys of", "to"),
            (Effect::Change, &self.renamed, "Write", "in"),
        ];

        let mut steps = Vec::new();
        for (effect, names, verb, preposition) in kinds {
            if !names.is_empty() {
                let sentence = format!("{verb} {} {preposition} {readers}.", listed(names));
                steps.push(step(effect, part, names.clone(), sentence));
            }
        }
        steps
    }
}

/// Describes a part's stored rules, in the words of the plan that adds them.
pub(crate) fn shape_sentences(config: &Settings, readers: &str) -> Vec<String> {
    let difference = ShapeDifference::between(&ShapeSpec::default(), &stored_shape(config), false);
    difference.steps("", readers).into_iter().map(|step| step.sentence).collect()
}

fn includes_column(rules: &TableShapeSpec, column: &str) -> bool {
    rules.columns.as_ref().is_none_or(|list| list.iter().any(|it| it == column))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::WrittenShape;

    #[test]
    fn every_wider_rule_reveals_and_no_narrower_one_does() {
        use Effect::{Hide, Reveal};

        let effects = |before, after, is_rekeyed| -> Vec<_> {
            let [before, after] = [before, after].map(|it| WrittenShape::parse(it).unwrap().spec);
            let steps = ShapeDifference::between(&before, &after, is_rekeyed).steps("sink", "copy");
            steps.into_iter().map(|step| step.effect).collect()
        };

        for (wide, narrow) in [
            ("", "where: {t: a = 1}"),
            ("", "columns: {t: [a]}"),
            ("columns: {t: [a, b]}", "columns: {t: [a]}"),
            ("", "mask: {t.a: null}"),
        ] {
            assert_eq!(effects(wide, narrow, false), [Hide], "{narrow}");
            assert_eq!(effects(narrow, wide, false), [Reveal], "{narrow}");
            assert!(effects(narrow, narrow, true).is_empty(), "{narrow}");
        }

        assert!(effects("where: {t: a = 1}", "where: {t: a=1}", false).is_empty());
        assert_eq!(effects("where: {t: a = 1}", "where: {t: a = 2}", false), [Hide, Reveal]);
        let with_keys = "{where: {t: a = 1}, other_keys: send}";
        assert_eq!(effects("where: {t: a = 1}", with_keys, false), [Reveal]);
        assert_eq!(effects("mask: {t.a: null}", "mask: {t.a: hash}", false), [Reveal]);
        assert_eq!(effects("mask: {t.a: hash}", "mask: {t.a: hash}", true), [Reveal]);
    }
}
