//! Decides which of a batch's changes may be reduced to the net change per key, and in which order
//! the tables are then written.
//!
//! The target still checks its constraints. If it rejects the result, the caller writes the changes
//! in the source's order. So the order chosen here must be right only if the target accepts it.

use std::borrow::Cow;

use foldhash::{HashMap, HashMapExt as _};
use highwater_sink_task::net::{Image, Net, Reducer};

use super::{Binding, Column};
use crate::shared::record::{Action, Row, TableName};
use crate::shared::types::{SqlType, Text};

/// The length of the longest chain of foreign keys that is followed. It also ends cycles.
const MAX_DEPTH: usize = 16;

/// The strongest effect beyond its own row that a write to a table has in the sink's session.
/// Suspended foreign keys and triggers do not count.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub(crate) enum Coupling {
    #[default]
    None,
    /// A foreign key can reject the write.
    Checks,
    /// A foreign key's action can change other rows.
    Actions,
    /// A trigger, a rule or system versioning observes each change, and may read any table.
    Triggers,
}

/// The facts of the target's catalog that limit how a table's changes can be reordered.
#[derive(Clone, Debug, Default)]
pub(crate) struct Reordering {
    pub(crate) coupling: Coupling,
    /// The unqualified names of the tables to which the table's foreign keys refer.
    pub(crate) parents: Vec<String>,
    /// The text columns whose values are equal only if their bytes are, apart from trailing spaces.
    pub(crate) exact_texts: Vec<String>,
    /// The keys `WITHOUT OVERLAPS`. Different values conflict in them, so no upsert can use them.
    pub(crate) temporal_keys: Vec<Vec<String>>,
}

/// The positions of a record's key cells, in an order that all records of the table share.
struct KeyPositions {
    columns: Vec<usize>,
    /// The number of leading columns whose equality is decided by their text.
    exact: usize,
}

impl KeyPositions {
    /// Returns `None` unless the records' key is the table's first unique key, and has an exact column: one
    /// whose values are equal only if their texts are.
    fn of(binding: &Binding) -> Option<Self> {
        let names = binding.table.keys.first()?;
        let record_key = &binding.shape.key;
        let position = |name: &String| {
            record_key
                .iter()
                .copied()
                .find(|at| binding.column(*at).is_some_and(|it| it.name == *name))
        };
        let mut columns: Vec<_> = names.iter().map(position).collect::<Option<_>>()?;
        let is_exact = |at: &usize| {
            binding.column(*at).is_some_and(|column| match column.kind {
                SqlType::Integer(_) | SqlType::Decimal(_) | SqlType::Uuid | SqlType::Binary(_) => {
                    true
                }
                _ => binding.table.reordering.exact_texts.contains(&column.name),
            })
        };
        columns.sort_by_key(|at| !is_exact(at));
        let exact = columns.iter().filter(|at| is_exact(at)).count();
        if columns.len() == record_key.len() && exact > 0 {
            Some(Self { columns, exact })
        } else {
            None
        }
    }

    /// Returns true if the texts of the row's exact key cells tell it apart from other rows.
    fn is_decidable(&self, binding: &Binding, row: &Row) -> bool {
        self.columns.iter().take(self.exact).all(|at| {
            binding.column(*at).zip(row[*at].text()).is_some_and(|it| is_canonical(it.0, it.1))
        })
    }
}

/// Returns true if `text` has the one spelling of its value that is accepted here. Two different
/// texts that pass are therefore different values.
pub(super) fn is_canonical(column: &Column, text: &str) -> bool {
    let is_hex = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    match column.kind {
        SqlType::Integer(_) | SqlType::Decimal(_) => {
            let digits = text.strip_prefix('-').unwrap_or(text).as_bytes();
            text == "0"
                || matches!(digits, [b'1'..=b'9', ..]) && digits.iter().all(u8::is_ascii_digit)
        }
        SqlType::Uuid => {
            let fits = |(at, byte)| match at {
                8 | 13 | 18 | 23 => byte == b'-',
                _ => is_hex(byte),
            };
            text.len() == 36 && text.bytes().enumerate().all(fits)
        }
        SqlType::Binary(length) => text.strip_prefix("\\x").is_some_and(|hex| {
            // MySQL pads a shorter value with zeros.
            let is_padded = column.declared.starts_with("binary")
                && length.is_none_or(|bytes| hex.len() != 2 * bytes as usize);
            !is_padded && hex.bytes().all(is_hex)
        }),
        _ => !text.ends_with(' '),
    }
}

/// The treatment of tables that have a unique index besides their key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum UniqueValues {
    /// Their changes are reduced, in the hope that no value has moved from one row to another.
    Stay,
    /// Their changes keep their order within each table.
    Move,
}

pub(crate) type NetChange<'a> = (&'a Binding, Cow<'a, Action>);

/// Returns the net change per key, table by table. Returns `None` if the source's order must be
/// kept, or if the result is the same.
pub(crate) fn net_changes<'a>(
    changes: &[(&'a Binding, &'a Action)],
    unique_values: UniqueValues,
) -> Option<Vec<NetChange<'a>>> {
    // Most changes have the table of the one before, so each run of them shares its lookups.
    let runs = || changes.chunk_by(|one, next| std::ptr::eq(one.0, next.0));

    let mut keys = HashMap::new();
    let mut coupling = Coupling::None;
    for run in runs() {
        let binding = run[0].0;
        keys.entry(binding.shape.id).or_insert_with(|| KeyPositions::of(binding));
        coupling = coupling.max(binding.table.reordering.coupling);
    }

    if coupling == Coupling::Triggers {
        return None;
    }

    // Each table, or the group of all linked tables (`None`), has one reducer.
    let mut tables = Vec::<(&Binding, Reducer<'_, Text>)>::new();
    let mut reducer_indexes = HashMap::<Option<&TableName>, usize>::new();
    let mut indexes = 0..changes.len();
    for run in runs() {
        let binding = run[0].0;
        // An action can reach any linked table, so all of those form one sequence.
        let is_chained = coupling == Coupling::Actions && binding.table.is_linked;
        let group = if is_chained { None } else { Some(&binding.table.name) };

        let reducer_index = *reducer_indexes.entry(group).or_insert_with(|| {
            tables.push((binding, Reducer::default()));
            tables.len() - 1
        });

        let is_ordered =
            is_chained || unique_values == UniqueValues::Move && binding.table.unique_count > 1;
        let key =
            if is_ordered { None } else { keys.get(&binding.shape.id).and_then(Option::as_ref) };

        let reducer = &mut tables[reducer_index].1;
        if key.is_some() {
            reducer.reserve(run.len());
        }
        for (change, index) in run.iter().zip(&mut indexes) {
            reduce(reducer, key, index, *change);
        }
    }

    if coupling == Coupling::Checks {
        put_parents_first(&mut tables);
    }

    // Children are deleted before their parents, and written after them.
    let mut deletes = Vec::new();
    let mut rest = Vec::new();
    for (_, reducer) in tables {
        let mut net = reducer.finish();
        if coupling == Coupling::Checks {
            let is_delete = |it: &&Net<Text>| matches!(changes[it.index].1, Action::Delete(_));
            let leading = net.iter().take_while(is_delete).count();
            // Inserting at the front reverses the order of the tables.
            deletes.splice(..0, net.drain(..leading));
        }
        rest.append(&mut net);
    }

    // From here on, `deletes` has all changes in their final order.
    deletes.append(&mut rest);
    let is_same = deletes.iter().map(|net| net.index).eq(0..changes.len());
    if is_same {
        return None;
    }

    Some(deletes.into_iter().map(|net| resolve(changes, net)).collect())
}

/// Adds the change at position `index` of its batch. Without a `key`, it keeps its place.
fn reduce<'a>(
    reducer: &mut Reducer<'a, Text>,
    key: Option<&'a KeyPositions>,
    index: usize,
    (binding, action): (&Binding, &'a Action),
) {
    let known = key.zip(action.row()).filter(|(key, row)| key.is_decidable(binding, row));
    let image = known.map(|(key, row)| {
        let image = Image::new(index, row, &key.columns);
        image.with_exact_cells(key.exact).with_layout(binding.shape.id)
    });

    match (action, image) {
        (Action::Upsert(_), Some(image)) => reducer.put(image),
        (Action::Update { before: None, inserts: true, .. }, Some(image)) => reducer.patch(image),
        (Action::Delete(_), Some(image)) => reducer.delete(image),
        _ => reducer.barrier(index),
    }
}

fn resolve<'a>(changes: &[(&'a Binding, &'a Action)], net: Net<Text>) -> NetChange<'a> {
    let (binding, action) = changes[net.index];
    let action = match (action, net.merged) {
        (_, None) => Cow::Borrowed(action),
        (Action::Upsert(_), Some(row)) => Cow::Owned(Action::Upsert(row)),
        (_, Some(after)) => Cow::Owned(Action::Update { before: None, after, inserts: true }),
    };
    (binding, action)
}

/// Sorts the tables by the length of their longest chain of foreign keys among these tables.
fn put_parents_first<T>(tables: &mut [(&Binding, T)]) {
    let mut depths = HashMap::<&str, usize>::new();
    for _ in 0..MAX_DEPTH {
        for binding in tables.iter().map(|table| table.0) {
            let own = &binding.table.name.table;
            let parents = binding.table.reordering.parents.iter().filter(|name| *name != own);
            let depth = parents.filter_map(|name| depths.get(name.as_str())).max();
            let depth = depth.map_or(0, |depth| depth + 1);
            depths.insert(own, depth);
        }
    }
    tables.sort_by_key(|(binding, _)| depths.get(binding.table.name.table.as_str()).copied());
}

#[cfg(test)]
mod tests;
