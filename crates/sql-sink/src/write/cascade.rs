//! Replays foreign key actions, such as `ON DELETE CASCADE`, that the source ran without logging
//! them.
//!
//! The affected child rows are found before anything is written, because the target's own foreign
//! keys may change some of them too. If an action cannot be replayed, its child table is reported
//! as stale.

mod staging;

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use highwater_connector::{CascadeColumn, KeyAction, Retry};

use super::Entry;
use super::apply::Applier;
use super::near_matches::Search;
use super::rows::{Order, split};
use super::tables::check_names;
use crate::error::Result;
use crate::evolve::Mapping;
use crate::record::{Action, Cascades, Cell, DELETED, ForeignKey, ParentChange, Row, Shape};
use crate::settings::{InsertMode, KeyMode, Settings, WriteMode};
use crate::sql::{Binding, ChildRows, Column, KeyValues, MAX_KEYS, ParentRows, Table};
use crate::target::{CopyEvent, CopyName, Violation};

/// The maximum number of child row keys that are kept in memory while following multi-level foreign
/// key cascades for one group of changes.
const MAX_FOLLOWED_ROWS: usize = 1_000_000;

/// The most lists of parent rows whose children one query finds.
const LISTS_PER_QUERY: usize = 50;

/// A foreign key action to replay: the delete or update of the child rows that refer to the given
/// parent rows.
#[derive(Clone, PartialEq, Eq, Hash)]
struct Effect {
    /// The index of the foreign key in [`Cascades::keys`].
    key: usize,
    /// For each parent row, its values in the columns that the foreign key references.
    parents: Vec<KeyValues>,
    /// The new values of the child rows' foreign key columns, or `None` if the child rows are
    /// deleted.
    values: Option<Vec<Option<String>>>,
}

impl Effect {
    /// Returns the action that a foreign key takes when `parents` are deleted, or updated to the
    /// values `new`. Returns `None` if the foreign key has no action for that change.
    fn of(
        cascades: &Cascades,
        key: usize,
        parents: Vec<KeyValues>,
        new: Option<Vec<Option<String>>>,
    ) -> Option<Self> {
        let source = &cascades.keys[key].source;
        let values = match if new.is_some() { source.on_update } else { source.on_delete } {
            KeyAction::None => return None,
            KeyAction::Cascade => new,
            KeyAction::SetNull => Some(vec![None; source.columns.len()]),
        };
        Some(Self { key, parents, values })
    }

    /// Returns true if both effects delete, or both update, the child rows of one foreign key.
    fn is_similar(&self, other: &Self) -> bool {
        self.key == other.key && self.values.is_some() == other.values.is_some()
    }
}

/// The target table of a foreign key's child table.
struct Child {
    table: Arc<Table>,
    /// The child table's stored column mapping. `None` if the sink has written no record of the
    /// table since the source supplied table ids.
    mapping: Option<Mapping>,
    /// Whether the table may also have rows of another source table, which no action may change.
    is_shared: bool,
    name: CopyName,
}

impl Child {
    /// Finds the target columns that hold these source columns. Returns `None` if one is missing.
    fn columns(&self, settings: &Settings, wanted: &[CascadeColumn]) -> Option<Vec<&Column>> {
        let column = |wanted: &CascadeColumn| {
            let name = match &self.mapping {
                Some(mapping) => mapping.delivered_column(&wanted.id)?.name.clone(),
                None if settings.keeps_case => wanted.name.clone(),
                None => wanted.name.to_lowercase(),
            };
            self.table.column(settings.engine(), &name)
        };
        let columns: Vec<_> = wanted.iter().map(column).collect::<Option<_>>()?;
        (!columns.is_empty()).then_some(columns)
    }

    /// Returns this table in its role as the parent of the foreign key `key`, with the columns that
    /// `key` references.
    fn referenced(&self, settings: &Settings, key: &ForeignKey) -> Option<ParentRows<'_>> {
        let columns = self.columns(settings, &key.source.parent_columns)?;
        Some(ParentRows { table: &self.table, columns })
    }

    /// Returns the builder of SQL statements for the child rows of the foreign key `key`. Returns
    /// `None` if the target table lacks a column that the statements need.
    fn rows(&self, settings: &Settings, key: &ForeignKey) -> Option<ChildRows<'_>> {
        let columns = self.columns(settings, &key.source.columns)?;
        let is_soft = settings.write_mode == WriteMode::SoftDelete;
        if is_soft {
            self.table.column(settings.engine(), DELETED)?;
        }
        Some(ChildRows { engine: settings.engine(), table: &self.table, columns, is_soft })
    }
}

/// The statements that replay the foreign key actions of a group of changes, and the foreign keys
/// that cannot be replayed.
#[derive(Default)]
struct Plan {
    /// The statements that delete or update child rows. A statement precedes those for the next
    /// level of the cascade.
    statements: Vec<String>,
    /// The indexes of the foreign keys whose actions cannot be replayed in the target.
    failed: HashSet<usize>,
    /// The number of child rows that have been read to find the next level.
    followed_rows: usize,
}

/// Returns true if two consecutive records can be written together. Either neither triggers a
/// foreign key action, or both are deletes from the same table.
pub(super) fn are_alike(first: &Entry, second: &Entry) -> bool {
    match (&first.parent_change, &second.parent_change) {
        (Some(first), Some(second)) => {
            Arc::ptr_eq(&first.cascades, &second.cascades)
                && first.new.is_none()
                && second.new.is_none()
        }
        (first, second) => first.is_none() && second.is_none(),
    }
}

/// Returns the values of `columns` in a parent row, converted for the target. Returns `None` if one
/// is unknown.
fn referenced(
    settings: &Settings,
    binding: &Binding,
    row: &Row,
    columns: &[CascadeColumn],
) -> Option<Vec<Option<String>>> {
    let shape = &binding.shape;
    let indexes: Vec<_> =
        columns.iter().map(|column| shape.index_of(column)).collect::<Option<_>>()?;
    let mut cells = vec![Cell::Missing; row.len()];
    indexes.iter().chain(&shape.key).for_each(|at| cells[*at] = row[*at].clone());
    binding.fit(settings, &mut cells, false).ok()?;
    let value =
        |at: &usize| (cells[*at] != Cell::Missing).then(|| cells[*at].text().map(str::to_owned));
    indexes.iter().map(value).collect::<Option<Vec<_>>>().filter(|values| !values.is_empty())
}

/// Returns the foreign key actions that a group of parent row changes triggers directly. If the
/// referenced values of a foreign key are unknown, its index is added to `failed` instead.
fn first_effects(
    settings: &Settings,
    entries: &[&Entry],
    first: &ParentChange,
    failed: &mut HashSet<usize>,
) -> Vec<Effect> {
    let appends = settings.write_mode == WriteMode::History
        || settings.insert_mode == InsertMode::Insert
        || settings.key_mode == KeyMode::Kafka;
    if appends || !first.is_trail {
        failed.extend(&first.acting);
        return Vec::new();
    }

    let effect = |key: usize, entries: &[&Entry]| {
        let columns = &first.cascades.keys[key].source.parent_columns;
        let mut parents = Vec::new();
        let mut new = None;
        for entry in entries {
            let binding = entry.binding.as_deref()?;
            let change = entry.parent_change.as_deref()?;
            let old = referenced(settings, binding, &change.old, columns)?;
            // No child row refers to a NULL.
            parents.extend(old.into_iter().collect::<Option<KeyValues>>());
            if let Some(row) = &change.new {
                new = Some(referenced(settings, binding, row, columns)?);
            }
        }
        Effect::of(&first.cascades, key, parents, new)
    };

    // Each update has its own new values.
    let entries_per_effect = if first.new.is_some() { 1 } else { entries.len() };
    let mut effects = Vec::new();
    for key in &first.acting {
        for entries in entries.chunks(entries_per_effect) {
            match effect(*key, entries) {
                Some(effect) => effects.push(effect),
                None => failed.extend([*key]),
            }
        }
    }
    effects
}

impl Applier {
    /// Applies row changes and their foreign key actions. The entries must satisfy [`are_alike`], or
    /// form a stage. If a record is rejected, the transaction is left as it was before the call.
    pub(super) async fn write_with_actions(
        &mut self,
        entries: &[&Entry],
        order: Order,
    ) -> Result<()> {
        let Some(first) = entries.first().and_then(|entry| entry.parent_change.as_deref()) else {
            return self.write_in_order(entries, order).await;
        };
        let counts = self.counts;
        self.target.execute("SAVEPOINT actions").await?;
        let outcome = Box::pin(self.write_parents(entries, first, order)).await;
        match &outcome {
            Err(error) if error.retry != Retry::Never => return outcome,
            Err(_) => {
                self.counts = counts;
                self.target.execute("ROLLBACK TO SAVEPOINT actions").await?;
            }
            Ok(()) => {}
        }
        self.target.execute("RELEASE SAVEPOINT actions").await.and(outcome)
    }

    async fn write_parents(
        &mut self,
        group: &[&Entry],
        first: &ParentChange,
        order: Order,
    ) -> Result<()> {
        let mut plan = self.plan_actions(group, first).await?;
        // This order satisfies foreign keys of the target that have no actions of their own.
        if first.new.is_none() {
            plan.statements.reverse();
            self.run_actions(&mut plan, first, order).await?;
            self.write_in_order(group, order).await?;
        } else {
            self.write_in_order(group, order).await?;
            self.run_actions(&mut plan, first, order).await?;
        }
        self.report_children(first, plan.failed).await
    }

    /// Runs the statements that replay foreign key actions.
    ///
    /// If they violate a unique index in the source's order, the actions are marked as failed and no
    /// error is returned. The source accepted the same actions, so the violation shows that a child
    /// table differs from its source.
    async fn run_actions(
        &mut self,
        plan: &mut Plan,
        change: &ParentChange,
        order: Order,
    ) -> Result<()> {
        if plan.statements.is_empty() {
            return Ok(());
        }
        let Some(error) = self.try_statements(&plan.statements).await? else { return Ok(()) };
        if order != Order::Source || Violation::of(&error) != Some(Violation::Unique) {
            return Err(error);
        }

        plan.failed.extend(&change.acting);
        Ok(())
    }

    /// Finds the child rows that a group of parent row changes affects, at every cascade level, and
    /// plans the statements that change them.
    async fn plan_actions(&mut self, group: &[&Entry], first: &ParentChange) -> Result<Plan> {
        let mut plan = Plan::default();
        let mut effects = first_effects(&self.settings, group, first, &mut plan.failed);
        // Rows can refer to each other in a cycle.
        let mut seen = HashMap::<_, HashSet<_>>::new();
        while !effects.is_empty() {
            let mut level = std::mem::take(&mut effects);
            for effect in &mut level {
                let seen = seen.entry((effect.key, effect.values.clone())).or_default();
                effect.parents.retain(|values| seen.insert(values.clone()));
            }
            level.retain(|effect| !effect.parents.is_empty());

            let runs: Vec<_> = level.chunk_by(Effect::is_similar).collect();
            for similar in runs {
                effects.extend(self.plan_effects(&mut plan, similar, group, first).await?);
            }
        }
        Ok(plan)
    }

    /// Plans the statements for similar `effects`, and returns the effects that they trigger.
    async fn plan_effects(
        &mut self,
        plan: &mut Plan,
        effects: &[Effect],
        group: &[&Entry],
        first: &ParentChange,
    ) -> Result<Vec<Effect>> {
        let settings = Arc::clone(&self.settings);
        let cascades = &*first.cascades;
        let Some(leading) = effects.first() else { return Ok(Vec::new()) };
        let key = &cascades.keys[leading.key];
        let child = self.child(key, true).await?;
        let found = child.as_ref().filter(|child| !child.is_shared);
        let Some((child, rows)) =
            found.and_then(|child| Some((child, child.rows(&settings, key)?)))
        else {
            plan.failed.insert(leading.key);
            return Ok(Vec::new());
        };

        let parent = match cascades.keys.iter().find(|other| is_parent(other, key)) {
            Some(other) if !rows.text_columns().is_empty() => self.child(other, true).await?,
            _ => None,
        };
        let mut parts = Vec::<(&Effect, &[KeyValues])>::new();
        for effect in effects {
            parts.extend(effect.parents.chunks(MAX_KEYS).map(|parents| (effect, parents)));
        }

        for &(effect, parents) in &parts {
            let values = effect.values.as_deref();
            plan.statements.push(match values {
                Some(values) => rows.set(parents, values),
                None => rows.delete(parents),
            });

            // No statement reaches a row that waits outside its table.
            let is_waiting = self.waiting.as_ref().is_some_and(|all| all.may_refer(&rows, parents));
            let referenced = match &parent {
                Some(parent) => parent.referenced(&settings, key),
                None => group.first().and_then(|entry| changed_parent(entry, key)),
            };
            let search = Search { rows: &rows, referenced, parents, values };
            if self.has_near_match(&search).await? || is_waiting {
                plan.failed.insert(effect.key);
            }
        }

        let mut triggered = Vec::new();
        for next in next_keys(cascades, leading) {
            let referenced = &cascades.keys[next].source.parent_columns;
            let Some(wanted) = child.columns(&settings, referenced) else {
                plan.failed.insert(next);
                continue;
            };

            for parts in parts.chunks(LISTS_PER_QUERY) {
                let lists: Vec<_> = parts.iter().map(|(_, parents)| *parents).collect();
                let room = MAX_FOLLOWED_ROWS - plan.followed_rows;
                let found = self.target.query(&rows.select_each(&lists, &wanted, room)).await?;
                if found.len() >= room {
                    if group.len() > 1 {
                        return Err(split());
                    }
                    plan.failed.insert(next);
                    continue;
                }

                plan.followed_rows += found.len();
                for ((effect, _), found) in parts.iter().zip(rows_by_list(found, parts.len())) {
                    triggered.extend(next_effects(cascades, effect, next, found));
                }
            }
        }
        Ok(triggered)
    }

    /// Finds the target table for a foreign key's child table. Returns `None` if the target has no
    /// copy of that table.
    async fn child(&mut self, key: &ForeignKey, is_trail: bool) -> Result<Option<Child>> {
        let mapping = self.mappings.get(&key.mapping_id).cloned();
        let mut name = key.child.copy_name();
        match &mapping {
            Some(mapping) if mapping.is_dropped => return Ok(None),
            Some(mapping) => name.table.clone_from(&mapping.table),
            None if is_trail => return self.unmapped_child(&key.child).await,
            // On per-table topics, the child table's topic and therefore its name are unknown.
            None => return Ok(None),
        }

        let is_shared = mapping.as_ref().is_some_and(|own| own.is_shared);
        let table = self.cached_table(&name.table).await?;
        Ok(table.map(|table| Child { table, mapping, is_shared, name }))
    }

    /// Finds the copy of a child table by its name, as the table's first record would.
    ///
    /// A copy has rows without such a record if it was prepared for `snapshot.mode=no_data`, or is
    /// the old database of a move. A description lists only the children that the source captures
    /// and the sink selects, so no other table is found (rule R11).
    async fn unmapped_child(&mut self, shape: &Shape) -> Result<Option<Child>> {
        let name = shape.copy_name();
        if check_names(self.settings.engine(), shape).is_err() {
            return Ok(None);
        }

        let Some(table) = self.cached_table(&name.table).await? else { return Ok(None) };

        let is_other = |other: &Mapping| {
            other.table == name.table && !other.is_dropped && other.origin != shape.source
        };
        let mut is_shared = self.mappings.values().any(is_other);

        if !self.target.remembers(&name.table).await? {
            // An empty table misses no action, and may be waiting for its first snapshot.
            let any_row = format!("SELECT 1 FROM {} LIMIT 1", table.rows(self.settings.engine()));
            if self.target.query(&any_row).await?.is_empty()
                || !self.may_write(shape, &Action::Alter).await?
            {
                return Ok(None);
            }

            is_shared = is_shared || self.target.is_other_copy(&name).await?;
            if !is_shared {
                self.register(shape).await?;
            }
        }

        Ok(Some(Child { table, mapping: None, is_shared, name }))
    }

    /// Marks child tables as differing from the source, because the actions of the `failed` foreign
    /// keys could not be replayed. Tables further down the cascade are marked too.
    async fn report_children(
        &mut self,
        change: &ParentChange,
        failed: HashSet<usize>,
    ) -> Result<()> {
        let reached: HashSet<_> =
            failed.into_iter().flat_map(|key| change.cascades.reached_from(key)).collect();
        for key in reached {
            let child = self.child(&change.cascades.keys[key], change.is_trail).await?;
            // With per-table topics, foreign keys in the target are the way to repeat the actions.
            if let Some(child) = child.filter(|child| {
                change.is_trail || !(child.table.is_linked && self.settings.checks_foreign_keys)
            }) {
                self.target.note_named(child.name, CopyEvent::MissedAction).await?;
            }
        }
        Ok(())
    }
}

/// Returns true if `key` refers to the child table of `other`.
fn is_parent(other: &ForeignKey, key: &ForeignKey) -> bool {
    other.source.table_id == key.source.parent_id
}

/// Returns the target table and columns that the foreign key `key` references, if `entry` changes
/// that table.
fn changed_parent<'a>(entry: &'a Entry, key: &ForeignKey) -> Option<ParentRows<'a>> {
    let binding = entry.binding.as_deref()?;
    let change = entry.parent_change.as_deref()?;
    let column = |wanted| binding.column(binding.shape.index_of(wanted)?);
    let columns = key.source.parent_columns.iter().map(column).collect::<Option<_>>()?;
    let is_changed = change.cascades.table_id == key.source.parent_id;
    is_changed.then(|| ParentRows { table: &binding.table, columns })
}

/// Divides the result of [`ChildRows::select_each`] into the rows of each list.
fn rows_by_list(found: Vec<KeyValues>, lists: usize) -> Vec<Vec<KeyValues>> {
    let mut divided = vec![Vec::new(); lists];
    for row in found {
        let mut values = row.into_iter();
        let list = values.next().and_then(|index| index.parse::<usize>().ok());
        if let Some(rows) = list.and_then(|list| divided.get_mut(list)) {
            rows.push(values.collect::<KeyValues>());
        }
    }
    divided
}

/// Returns the indexes of the foreign keys at the next cascade level: those that `effect` triggers
/// by deleting or updating its child rows.
fn next_keys(cascades: &Cascades, effect: &Effect) -> Vec<usize> {
    let key = &cascades.keys[effect.key].source;
    let acts = |ForeignKey { source: next, .. }: &ForeignKey| match effect.values {
        None => next.on_delete != KeyAction::None,
        Some(_) => {
            next.on_update != KeyAction::None
                && next.parent_columns.iter().any(|column| key.columns.contains(column))
        }
    };
    let next = cascades.referring_to(&key.table_id).filter(|(_, next)| acts(next));
    next.map(|(index, _)| index).collect()
}

/// Returns the actions that the foreign key `next` takes at the next cascade level after `effect`.
///
/// `found` lists the rows that `effect` changes, by their values in the columns that `next`
/// references.
fn next_effects(
    cascades: &Cascades,
    effect: &Effect,
    next: usize,
    found: Vec<KeyValues>,
) -> Vec<Effect> {
    let Some(values) = &effect.values else {
        return Vec::from_iter(Effect::of(cascades, next, found, None));
    };
    let changed = &cascades.keys[effect.key].source.columns;
    let referenced = &cascades.keys[next].source.parent_columns;
    let updated = |old: KeyValues| {
        let value = |(column, old): (&CascadeColumn, &String)| {
            let index = changed.iter().position(|changed| changed == column);
            index.and_then(|index| values.get(index).cloned()).unwrap_or_else(|| Some(old.clone()))
        };
        let new: Vec<_> = referenced.iter().zip(&old).map(value).collect();
        let is_same = new.iter().zip(&old).all(|(new, old)| new.as_ref() == Some(old));
        Effect::of(cascades, next, vec![old], Some(new)).filter(|_| !is_same)
    };
    found.into_iter().filter_map(updated).collect()
}
