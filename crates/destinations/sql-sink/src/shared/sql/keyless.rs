//! Groups the changes of a table without a key, so that one scan finds all their rows.
//!
//! Such a table is a multiset: the result of its changes does not depend on their order, provided
//! that every old row is found. So the changes are reduced to their net effect, and are applied as
//! deletes, then updates, then inserts. If an old row is not found, the caller must use the
//! source's order instead.

use std::collections::HashMap;

use super::batch::present;
use super::{BatchStep, Binding, Verb};
use crate::shared::record::{Action, Row};
use crate::shared::types::Engine;

/// The net effect of changes on one row. An insert has no old row, and a delete has no new row.
struct NetEffect<'a> {
    old: Option<&'a Row>,
    new: Option<&'a Row>,
}

/// Reduces the changes to a table without a key to their net effect, and groups them into
/// statements.
///
/// Returns `None` if the table has a key, if the changes have different column layouts, or if an
/// old row lacks a value.
pub(crate) fn net_steps<'a>(
    engine: Engine,
    changes: &[(&'a Binding, &'a Action)],
) -> Option<Vec<BatchStep<'a>>> {
    let (binding, _) = *changes.first()?;
    let has_same_layout = |(other, _): &(&Binding, _)| other.shape.id == binding.shape.id;
    let finds_rows = |(_, action): &(_, &Action)| !matches!(action, Action::Insert(_));
    if !binding.shape.key.is_empty()
        || binding.needs_no_values()
        || !changes.iter().all(has_same_layout)
        || changes.iter().copied().filter(finds_rows).count() < 2
    {
        return None;
    }

    let written = binding.written().count();
    let is_whole = |row: &Row| present(row).count() == written;
    let mut effects = Vec::<NetEffect<'a>>::new();
    let mut by_new_row = HashMap::<_, Vec<_>>::new();
    for (_, action) in changes {
        let (old, new) = match *action {
            Action::Insert(new) => (None, Some(new)),
            Action::Update { before: Some(old), after, .. } => (Some(old), Some(after)),
            Action::Delete(old) => (Some(old), None),
            _ => return None,
        };
        if !old.is_none_or(is_whole) {
            return None;
        }

        // If an earlier change produced this old row, the two merge. A partial new row cannot replace it.
        let replaced = if new.is_none_or(is_whole) { old } else { None };
        let at = replaced.and_then(|old| by_new_row.get_mut(old)?.pop()).unwrap_or(effects.len());
        match effects.get_mut(at) {
            Some(earlier) => earlier.new = new,
            None => effects.push(NetEffect { old, new }),
        }

        if let Some(new) = new {
            by_new_row.entry(new).or_default().push(at);
        }
    }

    // MySQL has no row address, so it cannot update many rows to different values in one scan.
    let deletes_and_inserts = engine == Engine::MySql && !binding.has_own_columns();
    let mut steps = Vec::new();
    for NetEffect { old, new } in effects {
        let mut add = |verb, old, new| add_to_step(&mut steps, binding, verb, old, new);
        match (old, new) {
            (Some(old), Some(new)) if deletes_and_inserts && is_whole(new) => {
                add(Verb::DeleteOne, old, old);
                add(Verb::Insert, new, new);
            }
            (Some(old), Some(new)) if binding.changes_identity(old, new) => return None,
            (Some(old), Some(new)) => add(Verb::UpdateOne, old, new),
            (Some(old), None) => add(Verb::DeleteOne, old, old),
            (None, Some(new)) => add(Verb::Insert, new, new),
            (None, None) => {}
        }
    }

    // Deletes, then updates, then inserts.
    steps.sort_by_key(|step| (step.verb != Verb::DeleteOne, step.verb == Verb::Insert));
    Some(steps)
}

/// Merges consecutive deletes into one step, for a keyless table that has foreign keys or triggers.
/// If `merges_updates` is true, consecutive updates are merged too.
///
/// Nothing is reordered, and each change still fires its own row triggers.
///
/// The returned flag is true if updates were merged. The caller must then check that every old row
/// is found, because an update can depend on the result of an earlier update.
pub(crate) fn merge_runs(
    steps: Vec<BatchStep<'_>>,
    merges_updates: bool,
) -> (Vec<BatchStep<'_>>, bool) {
    let can_merge = |step: &BatchStep<'_>| {
        let keeps_identity = |(old, new): &(&Row, &Row)| !step.binding.changes_identity(old, new);
        (step.verb == Verb::DeleteOne || step.verb == Verb::UpdateOne && merges_updates)
            && !step.columns.is_empty()
            && step.unmatched().is_empty()
            && step.rows.first().is_some_and(keeps_identity)
    };

    let mut merged = Vec::<BatchStep<'_>>::new();
    let mut last_linked = None;
    let mut has_updates = false;
    for step in steps {
        if !step.binding.table.is_linked {
            merged.push(step);
            continue;
        }

        let continues = |run: &&mut BatchStep<'_>| {
            run.binding.shape.id == step.binding.shape.id
                && run.verb == step.verb
                && run.columns == step.columns
                && can_merge(run)
                && can_merge(&step)
        };
        if let Some(run) = last_linked.and_then(|at: usize| merged.get_mut(at)).filter(continues) {
            has_updates |= step.verb == Verb::UpdateOne;
            run.rows.extend(step.rows);
        } else {
            last_linked = Some(merged.len());
            merged.push(step);
        }
    }
    (merged, has_updates)
}

fn add_to_step<'a>(
    steps: &mut Vec<BatchStep<'a>>,
    binding: &'a Binding,
    verb: Verb,
    old: &'a Row,
    new: &'a Row,
) {
    let fits = |step: &&mut BatchStep<'_>| {
        step.verb == verb && present(new).eq(step.columns.iter().copied())
    };
    match steps.iter_mut().find(fits) {
        Some(step) => step.rows.push((old, new)),
        None => steps.push(BatchStep {
            binding,
            verb,
            columns: present(new).collect(),
            rows: vec![(old, new)],
        }),
    }
}
