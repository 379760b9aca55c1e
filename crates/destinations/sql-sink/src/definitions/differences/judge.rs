//! Decides how much each difference (gap) between two databases' definitions matters, without I/O.

use std::collections::BTreeSet;

use highwater_pipeline_traits::kind::{Difference, Impact};

use super::compare::DefinitionGap;
use super::item::{DefinitionItem, ItemClass};
use super::repair::RepairPlanner;
use super::{DefinitionSurvey, filtered};
use crate::definitions::Reason;
use crate::definitions::shaped::comments;
use crate::definitions::text::mentions;
use crate::shared::record::DELETED;
use crate::shared::settings::CopyLevel;
use crate::shared::types::Engine;

const HIDDEN: &str = "is missing in the target, because it involves a table, a column or a value that the pipeline hides";

/// Returns the name by which other definitions use an item, if they can.
fn used_name(item: &DefinitionItem) -> Option<&str> {
    match (item.class(), &item.relation) {
        (ItemClass::Table | ItemClass::View, Some(relation)) => Some(&relation.table),
        (ItemClass::View | ItemClass::Routine | ItemClass::Type | ItemClass::Sequence, _) => {
            item.name.split('(').next()
        }
        _ => None,
    }
}

impl DefinitionSurvey {
    /// Describes the gaps. If `is_finished` is true, no cut-over will remove any of them.
    pub(super) fn differences(&self, is_finished: bool) -> Vec<Difference> {
        let mut gaps = self.gaps();
        if self.extent.is_filtered {
            filtered::remove_intended(self.engine, &mut gaps);
        }
        gaps.retain(|gap| !self.lacks_only_comments(gap));
        gaps.sort_by_cached_key(|gap| gap.item().key());

        // The operator runs the statements in this order, so none may need what is still lacking then.
        let missing = gaps.iter().filter(|gap| matches!(gap, DefinitionGap::Missing(_)));
        let mut lacking: BTreeSet<_> = missing.filter_map(|gap| used_name(gap.item())).collect();

        let planner = RepairPlanner::new(self);
        let renamed = self.renamed(&gaps);
        let mut differences = Vec::new();
        for gap in gaps.iter().filter(|gap| self.is_listed(gap)) {
            let key = gap.item().key();
            if renamed.contains(&key) {
                continue;
            }

            let state = match gap {
                _ if gap.item().is_unreadable => "cannot be read by the user",
                DefinitionGap::Missing(_) => "is missing in the target",
                DefinitionGap::Surplus(item)
                    if self.source.hidden_kinds.contains(&item.kind.as_str()) =>
                {
                    "exists only in the target, or is hidden from the source's user"
                }
                DefinitionGap::Surplus(_) => "exists only in the target",
                DefinitionGap::Changed { .. } => "differs from the source's",
            };

            let is_missing = matches!(gap, DefinitionGap::Missing(_));
            let reason = self.omitted.get(&key.replace('"', "")).filter(|_| is_missing);
            let is_pending = || {
                reason == Some(&Reason::AtCutover)
                    || self.is_created_later(gap)
                    || !planner.plan(gap).attempts.is_empty()
            };
            let impact = if self.is_essential(gap) { Impact::Essential } else { Impact::Minor };
            differences.push(if reason == Some(&Reason::Hidden) {
                Difference::new(&key, HIDDEN, impact)
            } else if !is_finished && is_pending() {
                Difference::new(&key, format!("{state} until the cut-over"), Impact::Pending)
            } else if is_missing && self.needs_excluded(gap.item()) {
                Difference::new(&key, HIDDEN, impact)
            } else if self.is_left_out(gap) {
                let what = format!("{state}, because the full schema is not copied");
                Difference::new(&key, what, impact)
                    .with_sql(self.runnable_remedy(gap, &mut lacking))
            } else {
                Difference::new(&key, state, impact)
                    .with_sql(self.runnable_remedy(gap, &mut lacking))
            });
        }

        differences.extend(self.on_vendor_tables.iter().filter_map(|it| self.on_vendor_table(it)));
        differences.sort_by(|first, second| first.name.cmp(&second.name));
        differences
    }

    /// Returns true for a routine or a trigger that a cut-over has copied without its comments, because
    /// they could quote a hidden value.
    fn lacks_only_comments(&self, gap: &DefinitionGap<'_>) -> bool {
        let DefinitionGap::Changed { source, target } = gap else { return false };
        self.extent.level.is_some()
            && !self.ledger.copies_all
            && comments::without(self.engine, &source.creation) != source.creation
            && filtered::has_same_code(self.engine, source, target)
    }

    /// Reports a customer's trigger or policy on a vendor's table that is not copied, if the target lacks it.
    fn on_vendor_table(&self, item: &DefinitionItem) -> Option<Difference> {
        let key = item.key();
        let copy = self.target.items.iter().find(|it| it.root == item.root && it.key() == key);
        if copy.is_some_and(|copy| self.is_equal(item, copy)) {
            return None;
        }

        let has_table = self.target.items.iter().any(|it| it.root == item.root);
        let is_move = self.extent.level == Some(CopyLevel::Full);
        let state = "is not copied, because its table belongs to the service and is not selected";
        if !has_table || !is_move {
            return Some(Difference::new(&key, state, Impact::Minor));
        }

        let removal = copy.map(|copy| &copy.removal);
        let statements = removal.into_iter().chain([&item.creation]).map(|sql| format!("{sql};"));
        let mut statements: Vec<_> = statements.collect();
        // A line break would be printed as an escape.
        if item.creation.contains(char::is_control) {
            statements.clear();
        }
        Some(Difference::new(&key, state, Impact::Essential).with_sql(statements))
    }

    /// Returns the keys of the indexes and constraints that differ only in their names.
    fn renamed(&self, gaps: &[DefinitionGap<'_>]) -> BTreeSet<String> {
        let mut keys = BTreeSet::new();
        for gap in gaps {
            let DefinitionGap::Surplus(target) = gap else { continue };
            let is_same_but_for_name = |gap: &&DefinitionGap<'_>| {
                matches!(gap, DefinitionGap::Missing(source) if source.kind == target.kind
                    && source.relation == target.relation
                    && self.is_equal(source, target))
            };
            if matches!(
                target.class(),
                ItemClass::Index | ItemClass::Unique | ItemClass::Constraint
            ) && let Some(missing) = gaps.iter().find(is_same_but_for_name)
            {
                keys.extend([target.key(), missing.item().key()]);
            }
        }
        keys
    }

    /// Returns true if the gap is reported at all.
    fn is_listed(&self, gap: &DefinitionGap<'_>) -> bool {
        let item = gap.item();
        match (gap, item.class()) {
            // The sink's marker in a table's comment matters only if it displaces the source's comment.
            (DefinitionGap::Changed { target, .. }, _) if target.is_marker => {
                !item.content.is_empty()
            }
            (_, ItemClass::Name) => self.ledger.copies_all && self.is_managed(item),
            (_, ItemClass::Container) if self.is_relocated() => item.kind != "schema",
            // The sink adds this column for soft deletes.
            (DefinitionGap::Surplus(_), ItemClass::Column) => item.name != DELETED,
            (DefinitionGap::Missing(_), _) if item.root.is_none() => {
                self.extent.is_whole || self.extent.level.is_some()
            }
            _ => true,
        }
    }

    /// Returns true if the copier creates a missing item by itself.
    fn is_created_later(&self, gap: &DefinitionGap<'_>) -> bool {
        let DefinitionGap::Missing(item) = gap else { return false };
        let is_dumped = self.copies_all() && self.engine == Engine::Postgres;
        // A filtered copy gets these when its sink has stopped.
        let is_postponed = self.extent.is_filtered
            && self.extent.level == Some(CopyLevel::Full)
            && match item.class() {
                ItemClass::Action => true,
                ItemClass::Partitioning => self.engine == Engine::MySql,
                _ => item.kind == "materialized view",
            };
        let is_created = match item.class() {
            _ if is_postponed => true,
            ItemClass::Index | ItemClass::Unique | ItemClass::Constraint | ItemClass::Identity => {
                is_dumped || self.extent.level == Some(CopyLevel::Full) && self.is_managed(item)
            }
            ItemClass::Action | ItemClass::View | ItemClass::Routine | ItemClass::Sequence => {
                is_dumped || self.copies_all() && !item.creation.is_empty()
            }
            ItemClass::Table => item.is_unlogged,
            ItemClass::Type | ItemClass::Container | ItemClass::Other => is_dumped,
            _ => false,
        };
        is_created && !self.needs_excluded(item)
    }

    pub(super) fn copies_all(&self) -> bool {
        self.ledger.copies_all && self.extent.level == Some(CopyLevel::Full)
    }

    /// Returns true if the sink's level causes the difference on purpose.
    fn is_left_out(&self, gap: &DefinitionGap<'_>) -> bool {
        let item = gap.item();
        match (self.extent.level, gap, item.class()) {
            // A full copy, or an unknown sink, leaves nothing out. The level `none` creates only columns and
            // keys, and `tables` also indexes, NOT NULL and generated columns.
            (None | Some(CopyLevel::Full), ..) | (.., ItemClass::Local) => false,
            (Some(CopyLevel::None), DefinitionGap::Missing(_), _) => true,
            (
                _,
                DefinitionGap::Missing(_),
                ItemClass::Column | ItemClass::ColumnRule | ItemClass::Unique,
            ) => false,
            (_, DefinitionGap::Missing(_), ItemClass::Index) => false,
            (_, DefinitionGap::Surplus(_), ItemClass::Column) => false,
            (_, _, ItemClass::PrimaryKey | ItemClass::Column) => self.is_managed(item),
            _ => matches!(gap, DefinitionGap::Missing(_)),
        }
    }

    /// Returns true if the item refers to a table or a column that the pipeline excludes.
    fn needs_excluded(&self, item: &DefinitionItem) -> bool {
        let is_needed = |other: &DefinitionItem| match (other.class(), &other.relation) {
            (ItemClass::Table, Some(name)) => mentions(&item.content, &name.table),
            (ItemClass::Column, Some(name)) => {
                mentions(&item.content, &other.name)
                    && (item.relation == other.relation || mentions(&item.content, &name.table))
            }
            _ => false,
        };
        matches!(
            item.class(),
            ItemClass::Index | ItemClass::Unique | ItemClass::Constraint | ItemClass::View
        ) && self.excluded.iter().any(is_needed)
    }

    /// Returns true if the gap can change what applications read or write.
    fn is_essential(&self, gap: &DefinitionGap<'_>) -> bool {
        let item = gap.item();
        match (gap, item.class()) {
            // A crash would empty the table.
            (DefinitionGap::Surplus(_), ItemClass::Local) => item.kind == "persistence",
            (_, ItemClass::Index | ItemClass::Detail | ItemClass::Name | ItemClass::Local) => false,
            (_, ItemClass::Partitioning) => self.is_managed(item),
            // An INSERT without a list of columns would fill the wrong ones.
            (_, ItemClass::ColumnOrder) => {
                self.extent.level == Some(CopyLevel::Full) || !self.is_managed(item)
            }
            (
                DefinitionGap::Surplus(_),
                ItemClass::Table | ItemClass::Column | ItemClass::Sequence,
            ) => false,
            (DefinitionGap::Surplus(_), ItemClass::Property | ItemClass::Action) => true,
            (DefinitionGap::Surplus(_), ItemClass::View | ItemClass::Routine) => self.owns(item),
            // The applications do not know the other objects of a shared database.
            (DefinitionGap::Surplus(_), _) => item.root.is_some(),
            (DefinitionGap::Missing(_), _) => true,
            (DefinitionGap::Changed { .. }, _) => !item.is_unreadable,
        }
    }

    /// Returns the [`Self::remedy`], unless it needs one of the `lacking` objects. Removes from those the
    /// object that the remedy creates.
    fn runnable_remedy(
        &self,
        gap: &DefinitionGap<'_>,
        lacking: &mut BTreeSet<&str>,
    ) -> Vec<String> {
        let statements = self.remedy(gap);
        if statements.is_empty() || matches!(gap, DefinitionGap::Surplus(_)) {
            return statements;
        }

        let own = used_name(gap.item());
        let mut others = lacking.iter().filter(|name| Some(**name) != own);
        if others.any(|name| statements.iter().any(|sql| mentions(sql, name))) {
            return Vec::new();
        }
        lacking.retain(|name| Some(*name) != own);
        statements
    }

    /// Returns the statements with which the operator can remove the difference.
    fn remedy(&self, gap: &DefinitionGap<'_>) -> Vec<String> {
        let statements = match gap {
            DefinitionGap::Surplus(target) if self.source.hidden_kinds.contains(&&*target.kind) => {
                Vec::new()
            }
            DefinitionGap::Surplus(target) => vec![target.removal.clone()],
            // A MySQL trigger would act on the sink's writes, and needs its own sql_mode.
            _ if self.is_relocated() || gap.item().sql_mode.is_some() => Vec::new(),
            DefinitionGap::Missing(source) if source.class() == ItemClass::Column => Vec::new(),
            DefinitionGap::Missing(source) => vec![source.creation.clone()],
            DefinitionGap::Changed { source, target } if source.alteration.is_empty() => {
                vec![target.removal.clone(), source.creation.clone()]
            }
            DefinitionGap::Changed { source, target } => {
                vec![target.subject.clone() + &source.alteration]
            }
        };

        // A line break would be printed as an escape.
        if statements.iter().any(|sql| sql.is_empty() || sql.contains(char::is_control)) {
            return Vec::new();
        }
        statements.into_iter().map(|sql| sql + ";").collect()
    }
}
