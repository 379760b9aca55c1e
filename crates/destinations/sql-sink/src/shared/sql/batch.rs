//! Groups row changes into steps. A step is one kind of statement applied to several rows.
//!
//! A change may join an earlier step, which moves it ahead of other changes. This is allowed only
//! if those changes cannot depend on it.
//!
//! Changes to tables with foreign keys or triggers are never reordered. A change to any other table
//! may move ahead of changes to other tables. If the table's rows are independent of each other,
//! the change may also move ahead of changes to other rows of that table. A step never has the same
//! key twice.

use std::hash::BuildHasher as _;

use foldhash::fast::RandomState;
use foldhash::{HashMap, HashMapExt as _};

use super::Binding;
use crate::shared::record::{Action, Cell, Row, TableName};

/// The maximum number of existing steps that are searched for one that a row change can join. If none
/// fits, the change starts a new step.
const CANDIDATES: usize = 8;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Verb {
    Insert,
    Upsert,
    /// Updates a row that is found by its key. `moves` is true if the update changes the key.
    /// `inserts` is true if the row is inserted when it does not exist.
    Update {
        moves: bool,
        inserts: bool,
    },
    Delete,
    /// Updates one target row whose values equal the change's old row. Used for a table without a
    /// key.
    UpdateOne,
    DeleteOne,
}

/// A group of row changes that can share a statement, because they have the same table, operation
/// and columns.
#[derive(Debug)]
pub(crate) struct BatchStep<'a> {
    pub(crate) binding: &'a Binding,
    pub(crate) verb: Verb,
    /// The indexes of the columns for which the new rows have values.
    pub(crate) columns: Vec<usize>,
    /// The old and the new row of each change. For a change with only one row image, such as an
    /// insert, both references point to that image.
    pub(crate) rows: Vec<(&'a Row, &'a Row)>,
}

impl BatchStep<'_> {
    /// Returns true if the step can remove or change a value to which a foreign key may refer.
    pub(crate) fn may_cascade(&self) -> bool {
        match self.verb {
            Verb::Insert => false,
            // The key stays, but a foreign key can also refer to another unique index.
            Verb::Upsert | Verb::Update { moves: false, .. } => self.binding.table.unique_count > 1,
            _ => true,
        }
    }

    /// Returns the indexes of the columns that are compared to find the target row to update or
    /// delete.
    pub(super) fn matched(&self) -> Vec<usize> {
        match (self.verb, self.rows.first()) {
            (Verb::UpdateOne | Verb::DeleteOne, Some((old, _))) => present(old).collect(),
            _ => self.binding.shape.key.clone(),
        }
    }

    /// Returns the quoted names of the columns whose values are missing from the old row image.
    /// These columns cannot be used to find the target row.
    ///
    /// If several target rows match the old row but differ in these columns, the change is
    /// ambiguous and no row is changed.
    pub(super) fn unmatched(&self) -> Vec<&str> {
        let matched = self.matched();
        let lacking = (0..self.binding.shape.columns.len()).filter(|at| !matched.contains(at));
        lacking.map(|at| self.binding.quoted(at)).filter(|name| !name.is_empty()).collect()
    }

    /// Returns the indexes of the columns that an `INSERT` lists. A generated key column is
    /// omitted, because the target computes it.
    pub(super) fn inserted(&self) -> Vec<usize> {
        let is_stored = |at: &usize| self.binding.column(*at).is_none_or(|it| !it.is_generated);
        self.columns.iter().copied().filter(is_stored).collect()
    }

    /// Returns the indexes of the columns that an update may change. Key columns are included only
    /// if the update changes the row's key.
    pub(super) fn changed(&self) -> Vec<usize> {
        let moves = matches!(self.verb, Verb::Update { moves: true, .. });
        let may_change = |at: &usize| moves || !self.binding.shape.key.contains(at);
        self.inserted().into_iter().filter(may_change).collect()
    }

    /// Returns the indexes of the columns in an update's `SET` clause. Identity columns are
    /// omitted, because they reject any assignment.
    pub(super) fn assigned(&self) -> Vec<usize> {
        self.changed().into_iter().filter(|at| !self.binding.is_identity(*at)).collect()
    }

    /// Returns true if the step's new rows lack a value for at least one column that the sink
    /// writes.
    pub(super) fn is_partial(&self) -> bool {
        self.binding.written().count() > self.columns.len()
    }
}

/// Returns the indexes of the cells that the row has, including NULLs.
pub(super) fn present(row: &Row) -> impl Iterator<Item = usize> {
    row.iter().enumerate().filter(|(_, cell)| **cell != Cell::Missing).map(|(at, _)| at)
}

fn verb_and_rows<'a>(binding: &Binding, action: &'a Action) -> Option<(Verb, &'a Row, &'a Row)> {
    let has_key = !binding.shape.key.is_empty();
    Some(match action {
        Action::Insert(row) => (Verb::Insert, row, row),
        Action::Upsert(row) if binding.has_unique_key => (Verb::Upsert, row, row),
        Action::Upsert(row) => (Verb::Update { moves: false, inserts: true }, row, row),
        Action::Update { before, after, inserts } => {
            let keyed = Verb::Update { moves: before.is_some(), inserts: *inserts };
            (if has_key { keyed } else { Verb::UpdateOne }, before.as_ref().unwrap_or(after), after)
        }
        Action::Delete(row) => (if has_key { Verb::Delete } else { Verb::DeleteOne }, row, row),
        _ => return None,
    })
}

#[derive(Default)]
struct TableOrder {
    shape: Option<u64>,
    /// The indexes, in ascending order, of the steps that use this table's
    /// current column layout.
    steps: Vec<usize>,
}

/// Groups row changes into steps, each of which can be applied with one kind of statement.
/// Table-wide actions, such as a truncate, are ignored.
pub(crate) fn steps<'a>(
    changes: impl Iterator<Item = (&'a Binding, &'a Action)>,
) -> Vec<BatchStep<'a>> {
    let mut steps = Vec::<BatchStep<'a>>::new();
    let hasher = RandomState::default();
    let mut tables = HashMap::<(&TableName, Option<&str>), TableOrder>::new();
    // The last step of any table with foreign keys or triggers.
    let mut last_linked = 0;

    // The last step that wrote each key of a table, by the key's hash. A collision only adds an
    // unnecessary ordering constraint.
    let mut written = HashMap::<&TableName, HashMap<u64, usize>>::new();

    // Most changes have the table of the one before, so each run of them shares its lookups.
    let mut changes = changes
        .filter_map(|(binding, action)| Some((binding, verb_and_rows(binding, action)?)))
        .peekable();
    while let Some(&(binding, _)) = changes.peek() {
        // Rows of different partitions can conflict only by key, so each partition has an order of its
        // own, unless another index is unique.
        let partition = if binding.table.unique_count <= 1 {
            binding.shape.partition().map(|partition| partition.id.as_str())
        } else {
            None
        };
        let order = tables.entry((&binding.table.name, partition)).or_default();
        let written = written.entry(&binding.table.name).or_default();
        if order.shape.replace(binding.shape.id) != Some(binding.shape.id) {
            order.steps.clear();
        }

        // A sum, because two partitions can have their columns in different orders.
        let hash = |row: &Row| {
            binding
                .shape
                .key
                .iter()
                .fold(0, |hash: u64, at| hash.wrapping_add(hasher.hash_one(&row[*at])))
        };
        let is_independent = binding.has_independent_rows();

        while let Some((_, (verb, old, new))) =
            changes.next_if(|next| std::ptr::eq(next.0, binding))
        {
            let new_key = if binding.shape.key.is_empty() { None } else { Some(hash(new)) };
            let old_key = if std::ptr::eq(old, new) { None } else { Some(hash(old)) };
            let keys = [new_key, old_key];
            let after_keys = keys.iter().flatten().filter_map(|key| written.get(key)).max();

            // The change must follow the last writes of its keys. It may join, but not precede, the last
            // step that it may depend on.
            let after_table = if binding.table.is_linked {
                last_linked
            } else if is_independent {
                0
            } else {
                order.steps.last().copied().unwrap_or_default()
            };
            let earliest = after_keys.map_or(0, |step| step + 1).max(after_table);

            let needs_own_step = matches!(verb, Verb::UpdateOne | Verb::DeleteOne)
                || matches!(verb, Verb::Update { moves: true, .. }) && !is_independent;
            let first = order.steps.partition_point(|step| *step < earliest);
            let fits = |step: &usize| {
                let step = &steps[*step];
                !needs_own_step
                    && step.verb == verb
                    && present(new).eq(step.columns.iter().copied())
            };
            let index = order.steps[first..]
                .iter()
                .copied()
                .take(CANDIDATES)
                .find(fits)
                .unwrap_or(steps.len());
            if index == steps.len() {
                steps.push(BatchStep {
                    binding,
                    verb,
                    columns: present(new).collect(),
                    rows: Vec::new(),
                });
                order.steps.push(index);
            }

            steps[index].rows.push((old, new));
            written.extend(keys.into_iter().flatten().map(|key| (key, index)));
            if binding.table.is_linked {
                last_linked = index;
            }
        }
    }
    steps
}

#[cfg(test)]
mod tests;
