//! Sorts a batch's row changes into a few stages, although the sink must replay foreign key actions
//! between them, which MySQL does not log.
//!
//! A stage has either plain changes, or similar changes of parent rows, whose actions are replayed
//! together. A change joins an earlier stage only if it is independent of the changes that it passes.
//! `ancestry` finds out which rows depend on each other.
//!
//! The target may reject a stage, and the remaining changes then follow in the source's order. So
//! no change may take a unique value, or remove a referenced row, that a passed change still needs.

mod ancestry;
mod link;

use foldhash::{HashMap, HashMapExt as _, HashSet};

pub(crate) use ancestry::{Ancestry, Footprint};
pub(crate) use link::{ReplayedKey, TableColumns};

use super::{Binding, Coupling};
use crate::shared::record::{Action, TableName};

/// A row change, in the order of the source.
pub(crate) struct OrderedChange<'a> {
    pub(crate) binding: &'a Binding,
    pub(crate) action: &'a Action,
    pub(crate) parent: Option<ParentEffect>,
}

/// The foreign key actions that a delete or update of a parent row has triggered.
pub(crate) struct ParentEffect {
    /// A number that changes have in common if they can be written together.
    pub(crate) group: usize,
    pub(crate) is_update: bool,
    /// The index of each acting link, with the row's old values in the columns that it references.
    pub(crate) old_values: Vec<(usize, Vec<Option<String>>)>,
}

/// Something whose changes must keep their order.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum OrderedResource<'a> {
    /// A row, by its number in the footprints.
    Row(usize),
    /// All tables that actions concern, if the dependencies of their rows are unknown.
    Family,
    Table(&'a TableName),
    /// All tables that the target's own foreign keys connect.
    TargetKeys,
}

/// The resources by which one change is ordered.
#[derive(Default)]
struct OrderingClaims<'a> {
    /// Conflicts with every other use.
    written: Vec<OrderedResource<'a>>,
    /// Conflicts with writes.
    read: Vec<OrderedResource<'a>>,
    /// Keeps the order of the statements, which can share a stage.
    sequences: Vec<OrderedResource<'a>>,
}

impl<'a> OrderingClaims<'a> {
    fn of(change: &OrderedChange<'a>, is_in_family: bool, footprint: Option<&Footprint>) -> Self {
        let mut claims = Self::default();
        if let Some(footprint) = footprint {
            claims.written.extend(footprint.own.iter().copied().map(OrderedResource::Row));
            claims.read.extend(footprint.ancestors.iter().copied().map(OrderedResource::Row));
        } else if is_in_family {
            claims.written.push(OrderedResource::Family);
        }

        let binding = change.binding;
        if !change.deletes_parent() {
            if !is_in_family || binding.table.unique_count > 1 {
                claims.sequences.push(OrderedResource::Table(&binding.table.name));
            }
            if binding.table.reordering.coupling > Coupling::None {
                claims.sequences.push(OrderedResource::TargetKeys);
            }
        }
        claims
    }
}

impl OrderedChange<'_> {
    fn deletes_parent(&self) -> bool {
        self.parent.as_ref().is_some_and(|parent| !parent.is_update)
    }

    fn updates_parent(&self) -> bool {
        self.parent.as_ref().is_some_and(|parent| parent.is_update)
    }

    /// Returns true if the target reacts to the change in a way that the source's keys do not show.
    pub(crate) fn has_unknown_effects(&self) -> bool {
        match self.binding.table.reordering.coupling {
            Coupling::None | Coupling::Checks => false,
            Coupling::Actions => self.parent.is_none() && !matches!(self.action, Action::Upsert(_)),
            Coupling::Triggers => true,
        }
    }
}

/// Returns the stages in the order of writing, each as ascending indexes into `changes`.
///
/// `family` has the tables that trigger or receive an action. Without `footprints`, the changes of
/// those tables keep their order.
pub(crate) fn stages(
    changes: &[OrderedChange<'_>],
    family: &HashSet<TableName>,
    footprints: Option<&[Footprint]>,
) -> Vec<Vec<usize>> {
    let mut stages = Vec::<Vec<usize>>::new();
    let mut stages_of_group = HashMap::<Option<usize>, Vec<usize>>::new();
    let mut last_write = HashMap::<OrderedResource<'_>, usize>::new();
    let mut last_read = HashMap::<OrderedResource<'_>, usize>::new();
    for (index, change) in changes.iter().enumerate() {
        let is_in_family = family.contains(&change.binding.table.name);
        let claims =
            OrderingClaims::of(change, is_in_family, footprints.and_then(|all| all.get(index)));

        let writers = claims.written.iter().chain(&claims.read).filter_map(|it| last_write.get(it));
        let readers = claims.written.iter().filter_map(|it| last_read.get(it));
        // A stage's actions are planned before it is written, so a parent's update needs a later stage
        // than the changes that it conflicts with. Other changes can share that stage.
        let gap = usize::from(change.updates_parent());
        let conflict = writers.chain(readers).max().map(|stage| stage + gap);

        let mut preceding = claims.sequences.iter().filter_map(|it| last_write.get(it)).max();
        // Later changes may pass a delete, but an earlier one may still need its rows.
        if change.deletes_parent() {
            preceding = preceding.max(last_write.get(&OrderedResource::TargetKeys));
        }
        let earliest = conflict.max(preceding.copied()).unwrap_or(0);

        // Join the first stage of the same group that is not too early, or else begin one.
        let group = change.parent.as_ref().map(|parent| parent.group);
        let candidates = stages_of_group.entry(group).or_default();
        let first = candidates.partition_point(|stage| *stage < earliest);
        if first == candidates.len() {
            candidates.push(stages.len());
            stages.push(Vec::new());
        }

        let stage = candidates[first];
        stages[stage].push(index);

        for resource in claims.written.into_iter().chain(claims.sequences) {
            last_write.insert(resource, stage);
        }
        for resource in claims.read {
            let last = last_read.entry(resource).or_default();
            *last = stage.max(*last);
        }
    }
    stages
}

#[cfg(test)]
mod tests;
