//! Plans the statements that remove a difference, without I/O. They never use `CASCADE`, and never
//! drop a table, a column, or anything that Highwater has not created.

use std::collections::{BTreeMap, BTreeSet};

use super::DefinitionSurvey;
use super::compare::DefinitionGap;
use super::item::{DefinitionItem, ItemClass};
use crate::definitions::partitions::mysql::adjustments;
use crate::definitions::text::mentions;
use crate::shared::settings::CopyLevel;
use crate::shared::sql::SinkDialect as _;
use crate::shared::types::Engine;

/// The earliest point at which a difference may be removed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum RepairMoment {
    /// Before the copier creates what is missing, which may need a free name.
    First,
    /// After the copier, which can make some changes more cheaply.
    Later,
    /// After the sink has stopped. Until then the source's catalog can be ahead of the target's rows.
    Stopped,
}

/// One way to remove a difference.
#[derive(Debug, Default)]
pub(super) struct RepairAttempt {
    pub(super) statements: Vec<String>,
    /// The ids of the items that the statements drop. The copier creates them again if they are wanted.
    pub(super) dropped: Vec<String>,
}

#[derive(Debug, Default)]
pub(super) struct PlannedRepairs {
    /// The ways to try until one succeeds.
    pub(super) attempts: Vec<RepairAttempt>,
    /// The key of somebody else's object that would have to be dropped.
    pub(super) obstacle: Option<String>,
}

impl PlannedRepairs {
    fn add(&mut self, sql: String) {
        self.attempts.push(RepairAttempt { statements: vec![sql], dropped: Vec::new() });
    }
}

pub(super) struct RepairPlanner<'a> {
    survey: &'a DefinitionSurvey,
    /// The target's items that can depend on others, by their addresses.
    objects: BTreeMap<&'a str, &'a DefinitionItem>,
    /// Whether the sink's level and table names allow any repair.
    is_enabled: bool,
    /// The ids of the items that have been dropped since the target was read.
    pub(super) dropped_ids: BTreeSet<String>,
    /// Whether the cut-over has yet to set the sequences.
    pub(super) may_restart: bool,
}

impl<'a> RepairPlanner<'a> {
    pub(super) fn new(survey: &'a DefinitionSurvey) -> Self {
        let mut objects = BTreeMap::new();
        for item in &survey.target.items {
            let Some(address) = item.address.as_deref() else { continue };
            match item.class() {
                ItemClass::Detail
                | ItemClass::Name
                | ItemClass::Switch
                | ItemClass::Partitioning
                | ItemClass::Local => {}
                // A property can share the address of its object.
                ItemClass::Property | ItemClass::ColumnRule | ItemClass::Uncopied => {
                    objects.entry(address).or_insert(item);
                }
                _ => {
                    objects.insert(address, item);
                }
            }
        }

        let is_enabled = matches!(survey.extent.level, Some(CopyLevel::Tables | CopyLevel::Full))
            && !survey.is_relocated();
        Self { survey, objects, is_enabled, dropped_ids: BTreeSet::new(), may_restart: false }
    }

    pub(super) fn moment(&self, gap: &DefinitionGap<'_>) -> RepairMoment {
        let item = gap.item();
        match item.class() {
            _ if self.survey.engine == Engine::MySql && item.root.is_some() => {
                RepairMoment::Stopped
            }
            _ if matches!(gap, DefinitionGap::Missing(_)) && self.is_inline_check(item) => {
                RepairMoment::Stopped
            }
            ItemClass::Column
            | ItemClass::ColumnRule
            | ItemClass::PrimaryKey
            | ItemClass::Switch => RepairMoment::Stopped,
            ItemClass::Name
            | ItemClass::View
            | ItemClass::Routine
            | ItemClass::Action
            | ItemClass::Identity => RepairMoment::First,
            _ => RepairMoment::Later,
        }
    }

    pub(super) fn plan(&self, gap: &DefinitionGap<'_>) -> PlannedRepairs {
        let mut plan = PlannedRepairs::default();
        match gap {
            _ if !self.is_enabled || gap.item().is_unreadable => {}
            // An earlier repair has dropped the item as a dependent.
            DefinitionGap::Surplus(target) | DefinitionGap::Changed { target, .. }
                if self.dropped_ids.contains(&target.id()) => {}
            DefinitionGap::Missing(source) => self.create(source, &mut plan),
            DefinitionGap::Surplus(target) => self.remove(target, &mut plan),
            DefinitionGap::Changed { source, target } => self.change(source, target, &mut plan),
        }
        plan
    }

    /// Returns true for a part of a table's own definition, which follows the source with its table.
    fn follows_table(&self, item: &DefinitionItem) -> bool {
        use ItemClass as C;
        let is_part = matches!(
            item.class(),
            C::Column
                | C::ColumnOrder
                | C::PrimaryKey
                | C::ColumnRule
                | C::Partitioning
                | C::Default
                | C::Identity
                | C::Property
                | C::Switch
                | C::Detail
                | C::Name
        );
        let is_copied =
            self.survey.copies_all() && (item.root.is_none() || self.survey.is_managed(item));
        is_part && is_copied || self.is_visible_partitioning(item)
    }

    /// Returns true for a partitioning that follows the source although some columns are left out.
    /// It must use none of them, because its bounds could reveal their values.
    fn is_visible_partitioning(&self, item: &DefinitionItem) -> bool {
        let DefinitionSurvey { ledger, delivered, source, excluded, .. } = self.survey;
        if !ledger.copies_partitions || item.class() != ItemClass::Partitioning {
            return false;
        }
        let Some(delivered) = item.root.as_ref().and_then(|root| delivered.get(root)) else {
            return false;
        };

        let clause = item.content.to_lowercase();
        let is_revealed = |column: &DefinitionItem| {
            column.class() == ItemClass::Column
                && column.relation == item.relation
                && !delivered.contains(&column.name)
                && mentions(&clause, &column.name.to_lowercase())
        };
        !source.items.iter().chain(excluded).any(is_revealed)
    }

    fn may_change(&self, target: &DefinitionItem) -> bool {
        // Below the full level, `reconcile` alone decides what a table has.
        self.survey.owns(target) && (self.survey.copies_all() || target.root.is_none())
    }

    /// Returns true for a constraint that `pg_dump` creates only together with its table.
    fn is_inline_check(&self, item: &DefinitionItem) -> bool {
        self.survey.engine == Engine::Postgres
            && self.survey.copies_all()
            && item.kind == "check constraint"
    }

    fn create(&self, source: &DefinitionItem, plan: &mut PlannedRepairs) {
        let is_due = self.follows_table(source) || self.is_inline_check(source);
        if is_due && source.class() != ItemClass::Column && !source.creation.is_empty() {
            plan.add(source.creation.clone());
        }
    }

    fn remove(&self, target: &DefinitionItem, plan: &mut PlannedRepairs) {
        let DefinitionSurvey { engine, source, .. } = self.survey;
        // A routine that the user may not see looks like one that the source has dropped.
        let may_be_hidden = source.hidden_kinds.contains(&target.kind.as_str());
        let is_own_partitioning = self.is_visible_partitioning(target) && self.survey.owns(target);
        if !(self.may_change(target) || is_own_partitioning) || may_be_hidden {
            return;
        }

        if !target.removal.is_empty() {
            self.add_attempt_after_dependents(target, &[&target.removal], plan);
        } else if *engine == Engine::MySql && target.column.is_some() {
            // MySQL removes a column's property by restating the source's whole column.
            let is_column = |own: &&DefinitionItem| {
                own.relation == target.relation && own.column == target.column
            };
            if let Some(column) = source.items.iter().find(is_column) {
                plan.add(column.alteration.clone());
            }
        }
    }

    fn change(&self, source: &DefinitionItem, target: &DefinitionItem, plan: &mut PlannedRepairs) {
        if !(self.may_change(target) || target.root.is_some() && self.follows_table(source)) {
            return;
        }

        if source.class() == ItemClass::Partitioning
            && let Some(table) = &target.relation
            && let Some(clauses) = adjustments(&target.content, &source.content)
        {
            let table = self.survey.engine.qualified(table);
            let statements = clauses.iter().map(|it| format!("ALTER TABLE {table} {it}")).collect();
            plan.attempts.push(RepairAttempt { statements, dropped: Vec::new() });
        }

        let alteration = format!("{}{}", target.subject, source.alteration);
        if !source.alteration.is_empty() {
            plan.add(alteration.clone());
        }

        // The fallback, if the alteration fails or there is none.
        match source.class() {
            // The present value can be outside the new limits.
            ItemClass::Sequence | ItemClass::Identity if self.may_restart => {
                plan.add(format!("{alteration} RESTART"));
            }
            ItemClass::Sequence
            | ItemClass::Identity
            | ItemClass::Container
            | ItemClass::Detail => {}
            ItemClass::Column if self.survey.engine == Engine::Postgres => {
                self.add_attempt_after_dependents(target, &[&alteration], plan);
            }
            ItemClass::Type
                if !target.fields.is_empty() && source.fields.starts_with(&target.fields) =>
            {
                let added = source.fields[target.fields.len()..].join(", ADD ATTRIBUTE ");
                plan.add(format!("ALTER TYPE {} ADD ATTRIBUTE {added}", target.name));
            }
            // MySQL cannot undo the removal if the creation fails.
            ItemClass::PrimaryKey | ItemClass::Partitioning
                if self.survey.engine == Engine::MySql => {}
            _ if target.removal.is_empty() => {}
            _ => self.add_attempt_after_dependents(
                target,
                &[&target.removal, &source.creation],
                plan,
            ),
        }
    }

    /// Adds the attempt that runs `statements` after removing whatever depends on `target`.
    fn add_attempt_after_dependents(
        &self,
        target: &DefinitionItem,
        statements: &[&String],
        plan: &mut PlannedRepairs,
    ) {
        let mut attempt = RepairAttempt::default();
        // A property that shares its object's address has no dependents of its own.
        let is_object =
            |address: &&str| self.objects.get(address).is_some_and(|own| own.kind == target.kind);
        if let Some(address) = target.address.as_deref().filter(is_object) {
            let mut seen = BTreeSet::from([address.to_owned()]);
            if let Err(obstacle) = self.remove_dependents(address, &mut seen, &mut attempt) {
                plan.obstacle = Some(obstacle.key());
                return;
            }
        }

        let statements: Vec<_> = statements.iter().filter(|sql| !sql.is_empty()).collect();
        if statements.last().is_some_and(|sql| ***sql == target.removal) {
            attempt.dropped.push(target.id());
        }
        attempt.statements.extend(statements.into_iter().map(|sql| (*sql).clone()));
        plan.attempts.push(attempt);
    }

    /// Adds the statements that remove the dependents of an object, the last ones first. Fails with a
    /// dependent that must stay.
    fn remove_dependents(
        &self,
        address: &str,
        seen: &mut BTreeSet<String>,
        attempt: &mut RepairAttempt,
    ) -> Result<(), &'a DefinitionItem> {
        let is_column = self.objects.get(address).is_some_and(|it| it.class() == ItemClass::Column);
        for dependent in self.survey.target.dependents.get(address).into_iter().flatten() {
            if !seen.insert(dependent.clone()) {
                continue;
            }

            let Some(&item) = self.objects.get(dependent.as_str()) else {
                // An implicit object, such as an array type, goes with its owner.
                self.remove_dependents(dependent, seen, attempt)?;
                continue;
            };

            let sql = match item.class() {
                _ if self.dropped_ids.contains(&item.id()) => continue,
                // These hold data. The server adapts them, or rejects the statement.
                ItemClass::Table
                | ItemClass::Sequence
                | ItemClass::Identity
                | ItemClass::PrimaryKey => continue,
                ItemClass::Column if is_column => continue,
                // The column of a partition, which changes with that of its table.
                ItemClass::ColumnRule => {
                    self.remove_dependents(dependent, seen, attempt)?;
                    continue;
                }
                // The values wait as text until the copier has created their type again.
                ItemClass::Column if self.is_copied_column(item) => {
                    format!("{}TYPE text", item.subject)
                }
                _ if self.survey.owns(item) && !item.removal.is_empty() => item.removal.clone(),
                _ => return Err(item),
            };

            self.remove_dependents(dependent, seen, attempt)?;
            attempt.statements.push(sql);
            attempt.dropped.push(item.id());
        }
        Ok(())
    }

    fn is_copied_column(&self, column: &DefinitionItem) -> bool {
        let is_original =
            |own: &DefinitionItem| own.column == column.column && own.relation == column.relation;
        self.survey.is_managed(column) && self.survey.source.items.iter().any(is_original)
    }
}
