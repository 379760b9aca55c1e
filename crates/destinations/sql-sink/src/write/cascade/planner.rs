//! Finds the child rows that a group of parent changes affects, and plans the statements that change
//! them.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use super::children::{changed_parent, find_child, is_parent};
use super::effects::{KeyEffect, first_effects, next_effects, next_keys};
use super::near_matches::NearMatchSearch;
use crate::error::Result;
use crate::shared::record::ParentChange;
use crate::shared::sql::{ChildRows, Column, KeyValues, MAX_KEYS};
use crate::write::Entry;
use crate::write::migration::needs_wider_type;
use crate::write::rows::must_split;
use crate::write::session::WriteSession;
use crate::write::tables::TargetTables;
use crate::write::waiting::WaitingRows;

/// The maximum number of child row keys that are kept in memory while following multi-level foreign
/// key cascades for one group of changes.
const MAX_FOLLOWED_ROWS: usize = 1_000_000;

/// The most lists of parent rows whose children one query finds.
const LISTS_PER_QUERY: usize = 50;

/// The statements that replay the foreign key actions of a group of changes, and the foreign keys
/// that cannot be replayed.
#[derive(Default)]
pub(super) struct CascadePlan {
    /// The statements that delete or update child rows. A statement precedes those for the next
    /// level of the cascade.
    pub(super) statements: Vec<String>,
    /// The indexes of the foreign keys whose actions cannot be replayed in the target.
    pub(super) failed: HashSet<usize>,
    /// The number of child rows that have been read to find the next level.
    followed_rows: usize,
}

/// An effect with as many of its parent rows as one statement can name.
#[derive(Clone, Copy)]
struct EffectPart<'a> {
    effect: &'a KeyEffect,
    parents: &'a [KeyValues],
}

/// Plans the actions of one group of changes.
pub(super) struct CascadePlanner<'a> {
    pub(super) session: &'a mut WriteSession,
    pub(super) tables: &'a mut TargetTables,
    pub(super) waiting: Option<&'a WaitingRows>,
    pub(super) group: &'a [&'a Entry],
    /// The first change of `group`. The others trigger the same foreign keys.
    pub(super) first: &'a ParentChange,
}

impl CascadePlanner<'_> {
    /// Plans the statements for every level of the cascade.
    pub(super) async fn plan(&mut self) -> Result<CascadePlan> {
        let mut plan = CascadePlan::default();
        let mut effects =
            first_effects(&self.session.settings, self.group, self.first, &mut plan.failed);

        // Rows can refer to each other in a cycle.
        let mut seen = HashMap::<_, HashSet<_>>::new();
        while !effects.is_empty() {
            let mut level = std::mem::take(&mut effects);
            for effect in &mut level {
                let seen = seen.entry((effect.key, effect.values.clone())).or_default();
                effect.parents.retain(|values| seen.insert(values.clone()));
            }
            level.retain(|effect| !effect.parents.is_empty());

            let runs: Vec<_> = level.chunk_by(KeyEffect::is_similar).collect();
            for similar in runs {
                effects.extend(self.plan_effects(&mut plan, similar).await?);
            }
        }
        Ok(plan)
    }

    /// Plans the statements for similar `effects`, and returns the effects that they trigger.
    async fn plan_effects(
        &mut self,
        plan: &mut CascadePlan,
        effects: &[KeyEffect],
    ) -> Result<Vec<KeyEffect>> {
        let Some(leading) = effects.first() else { return Ok(Vec::new()) };
        let settings = Arc::clone(&self.session.settings);
        let first = self.first;
        let cascades = &*first.cascades;
        let key = &cascades.keys[leading.key];

        let child = find_child(self.session, self.tables, key, true).await?;
        let child = child.as_ref().filter(|child| !child.is_shared);
        let rows = child.and_then(|child| child.rows(&settings, key));
        let Some((child, rows)) = child.zip(rows) else {
            plan.failed.insert(leading.key);
            return Ok(Vec::new());
        };

        // PostgreSQL would round such a value, or cut its trailing spaces.
        let too_narrow =
            effects.iter().find_map(|it| child.too_narrow_column(&rows, it.values.as_deref()?));
        if let Some(column) = too_narrow {
            let mappings = &self.tables.mappings;
            return Err(needs_wider_type(self.session, mappings, &child.table.name, &column).await?);
        }

        // Only the search for near matches needs the parent of a deeper level.
        let parent = match cascades.keys.iter().find(|other| is_parent(other, key)) {
            Some(other) if !rows.text_columns().is_empty() => {
                find_child(self.session, self.tables, other, true).await?
            }
            _ => None,
        };

        let parts = split_effects(effects);
        for &EffectPart { effect, parents } in &parts {
            let values = effect.values.as_deref();
            plan.statements.push(match values {
                Some(values) => rows.set(parents, values),
                None => rows.delete(parents),
            });

            let referenced = match &parent {
                Some(parent) => parent.referenced(&settings, key),
                None => self.group.first().and_then(|entry| changed_parent(entry, key)),
            };
            let search = NearMatchSearch { rows: &rows, referenced, parents, values };
            let has_near_match =
                search.run(&mut self.session.target, &mut self.tables.spellings).await?;

            // No statement reaches a row that waits outside its table.
            let is_waiting = self.waiting.is_some_and(|all| all.may_refer(&rows, parents));
            if has_near_match || is_waiting {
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
                triggered.extend(self.follow(plan, &rows, parts, next, &wanted).await?);
            }
        }
        Ok(triggered)
    }

    /// Reads the columns `wanted` of the rows that `parts` change, and returns the effects of the
    /// foreign key `next`, which references those columns.
    async fn follow(
        &mut self,
        plan: &mut CascadePlan,
        rows: &ChildRows<'_>,
        parts: &[EffectPart<'_>],
        next: usize,
        wanted: &[&Column],
    ) -> Result<Vec<KeyEffect>> {
        let lists: Vec<_> = parts.iter().map(|part| part.parents).collect();
        let rows_left = MAX_FOLLOWED_ROWS - plan.followed_rows;
        let found = self.session.target.query(&rows.select_each(&lists, wanted, rows_left)).await?;

        if found.len() >= rows_left {
            // A smaller group may stay within the limit.
            if self.group.len() > 1 {
                return Err(must_split());
            }
            plan.failed.insert(next);
            return Ok(Vec::new());
        }
        plan.followed_rows += found.len();

        let mut triggered = Vec::new();
        for (part, found) in parts.iter().zip(rows_by_list(found, parts.len())) {
            triggered.extend(next_effects(&self.first.cascades, part.effect, next, found));
        }
        Ok(triggered)
    }
}

fn split_effects(effects: &[KeyEffect]) -> Vec<EffectPart<'_>> {
    let mut parts = Vec::new();
    for effect in effects {
        parts.extend(effect.parents.chunks(MAX_KEYS).map(|parents| EffectPart { effect, parents }));
    }
    parts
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
