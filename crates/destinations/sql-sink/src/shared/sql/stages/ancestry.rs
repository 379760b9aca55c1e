//! Finds the ancestors of each changed row: the rows whose foreign key actions can reach it.
//!
//! A row refers to the parents of its stored version, and to those of each version in the batch.
//! The graph has all of these references, so it holds in every order of the changes. The caller
//! reads the stored ones, which are few because the search goes upwards from the changed rows.
//!
//! A link is a foreign key whose actions the sink replays ([`ReplayedKey`]). Every function returns `None`
//! if the dependencies cannot be decided.

use std::collections::{BTreeMap, BTreeSet};

use foldhash::{HashMap, HashSet};

use super::link::changes_identities;
use super::{OrderedChange, ReplayedKey, TableColumns};
use crate::shared::record::{Action, Row};
use crate::shared::sql::net::is_canonical;
use crate::shared::sql::{Binding, CharacterKinds, Column, KeyValues};
use crate::shared::types::SqlType;

/// The limit on the ancestors of all changes together, which a deep tree multiplies.
const MAX_ANCESTORS: usize = 500_000;

/// The rows that one change concerns, as numbers that all footprints of a batch share.
pub(crate) struct Footprint {
    /// The changed row, under each of its keys and referenced values.
    pub(super) own: Vec<usize>,
    pub(super) ancestors: Vec<usize>,
}

/// A request for the stored parents of some rows.
pub(crate) struct ParentLookup {
    /// The columns in which the rows have `values`.
    pub(crate) by: TableColumns,
    pub(crate) values: Vec<KeyValues>,
    /// The index of the link whose child columns are wanted.
    pub(crate) link: usize,
}

/// The references between the rows of a batch and their ancestors.
#[derive(Default)]
pub(crate) struct Ancestry<'a> {
    links: &'a [ReplayedKey],
    /// The lists of columns that identify rows: keys, and the columns that links reference.
    identities: Vec<TableColumns>,
    /// The number of each row, by the index of an identity and the folded values.
    numbers: HashMap<(usize, KeyValues), usize>,
    /// The parents of each row, by its number.
    parents: Vec<BTreeSet<usize>>,
    /// The values that have been seen, in their original spelling.
    seen: HashSet<(usize, KeyValues)>,
    /// The values whose stored rows have not been requested, by identity.
    unread: BTreeMap<usize, Vec<KeyValues>>,
    /// The numbers of each change's own row.
    own: Vec<Vec<usize>>,
}

impl<'a> Ancestry<'a> {
    /// Collects the references that `changes` show.
    pub(crate) fn new(links: &'a [ReplayedKey], changes: &[OrderedChange<'_>]) -> Option<Self> {
        if !links.iter().all(has_equal_types) || changes_identities(links, changes) {
            return None;
        }

        let mut ancestry = Self { links, ..Self::default() };
        for change in changes {
            let table = &change.binding.table;
            let is_linked = links.iter().any(|it| it.child.is_in(table) || it.parent.is_in(table));
            let own = if is_linked { ancestry.add_change(change)? } else { Vec::new() };
            ancestry.own.push(own);
        }
        Some(ancestry)
    }

    /// Returns the numbers of the changed row.
    fn add_change(&mut self, change: &OrderedChange<'_>) -> Option<Vec<usize>> {
        let links = self.links;
        let binding = change.binding;
        let key = record_key(binding)?;
        let (old, new) = match change.action {
            Action::Upsert(row) => (None, Some(row)),
            Action::Update { before, after, .. } => (before.as_ref(), Some(after)),
            Action::Delete(row) => (Some(row), None),
            _ => return None,
        };

        let mut own = Vec::new();
        if let Some(old) = old {
            own.push(self.number(&key, values(binding, old, &key)?)?);
        }
        if let Some(new) = new {
            own.extend(self.add_version(binding, new, &key)?);
        }

        for (at, old_values) in change.parent.iter().flat_map(|parent| &parent.old_values) {
            let referenced = &links[*at].parent;
            let before = self.referenced_number(referenced, old_values.clone())?;
            own.extend_from_slice(&before);

            // An update hands the children of the old values over to the new ones.
            if let Some(new) = new {
                let after =
                    self.referenced_number(referenced, values(binding, new, referenced)?)?;
                for number in before {
                    self.parents[number].extend(&after);
                }
            }
        }
        Some(own)
    }

    /// Adds the references of a new row version, and returns the row's numbers.
    fn add_version(
        &mut self,
        binding: &Binding,
        row: &Row,
        key: &TableColumns,
    ) -> Option<Vec<usize>> {
        let mut own = vec![self.number(key, values(binding, row, key)?)?];
        let mut parents = Vec::new();
        for link in self.links {
            if link.parent.is_in(&binding.table) {
                let referenced = values(binding, row, &link.parent)?;
                own.extend(self.referenced_number(&link.parent, referenced)?);
            }
            if link.child.is_in(&binding.table) {
                let referring = values(binding, row, &link.child)?;
                parents.extend(self.referenced_number(&link.parent, referring)?);
            }
        }

        for number in &own {
            self.parents[*number].extend(&parents);
        }
        Some(own)
    }

    /// Like [`Self::number`], but returns no number if a value is NULL, which refers to nothing.
    fn referenced_number(
        &mut self,
        columns: &TableColumns,
        values: Vec<Option<String>>,
    ) -> Option<Vec<usize>> {
        if values.contains(&None) {
            return Some(Vec::new());
        }
        Some(vec![self.number(columns, values)?])
    }

    /// Returns the number of the row that has `values` in `columns`.
    fn number(&mut self, columns: &TableColumns, values: Vec<Option<String>>) -> Option<usize> {
        let values: KeyValues = values.into_iter().collect::<Option<_>>()?;
        let pairs = columns.columns.iter().zip(&values);
        let folded: KeyValues =
            pairs.map(|(column, text)| fold(column, text)).collect::<Option<_>>()?;

        let known = self.identities.iter().position(|identity| identity == columns);
        let identity = known.unwrap_or(self.identities.len());
        if known.is_none() {
            self.identities.push(columns.clone());
        }

        if self.seen.insert((identity, values.clone())) {
            self.unread.entry(identity).or_default().push(values);
        }

        let next = self.parents.len();
        let number = *self.numbers.entry((identity, folded)).or_insert(next);
        if number == next {
            self.parents.push(BTreeSet::new());
        }
        Some(number)
    }

    /// Returns the requests for the next level of ancestors. The graph is complete if there are none.
    pub(crate) fn take_lookups(&mut self) -> Vec<ParentLookup> {
        let mut lookups = Vec::new();
        for (identity, values) in std::mem::take(&mut self.unread) {
            let by = &self.identities[identity];
            for (at, link) in self.links.iter().enumerate() {
                if link.child.is_in(&by.table) {
                    lookups.push(ParentLookup { by: by.clone(), values: values.clone(), link: at });
                }
            }
        }
        lookups
    }

    /// Adds a row that `lookup` has found. It has the values of `by`, and then those of the link.
    pub(crate) fn add_stored(&mut self, lookup: &ParentLookup, row: Vec<String>) -> Option<()> {
        let links = self.links;
        let mut own: Vec<_> = row.into_iter().map(Some).collect();
        if own.len() <= lookup.by.columns.len() {
            return None;
        }

        let referring = own.split_off(lookup.by.columns.len());
        let child = self.number(&lookup.by, own)?;
        let parent = self.number(&links[lookup.link].parent, referring)?;
        self.parents[child].insert(parent);
        Some(())
    }

    /// Returns the footprint of each change.
    pub(crate) fn footprints(self) -> Option<Vec<Footprint>> {
        let mut footprints = Vec::new();
        let mut room = MAX_ANCESTORS;
        for own in self.own {
            let mut ancestors = BTreeSet::new();
            let mut unvisited = own.clone();
            while let Some(number) = unvisited.pop() {
                for parent in &self.parents[number] {
                    room = room.checked_sub(1)?;
                    if ancestors.insert(*parent) {
                        unvisited.push(*parent);
                    }
                }
            }
            footprints.push(Footprint { own, ancestors: ancestors.into_iter().collect() });
        }
        Some(footprints)
    }
}

/// Returns true if the child's values can be looked up in the parent's columns.
fn has_equal_types(link: &ReplayedKey) -> bool {
    let is_equal = |(child, parent): (&Column, &Column)| match (child.kind, parent.kind) {
        (SqlType::Text(_), SqlType::Text(_)) => true,
        _ => child.kind == parent.kind,
    };
    link.child.columns.iter().zip(&link.parent.columns).all(is_equal)
}

/// Returns the table's first key, if the records find their rows by it.
fn record_key(binding: &Binding) -> Option<TableColumns> {
    let key = TableColumns::key_of(&binding.table)?;
    let own = &binding.shape.key;
    let is_own = |column: &Column| own.iter().any(|at| binding.column(*at) == Some(column));
    let is_same = own.len() == key.columns.len() && key.columns.iter().all(is_own);
    if is_same { Some(key) } else { None }
}

/// Returns the values of `columns` in a record's row, with `None` for NULL.
fn values(binding: &Binding, row: &Row, columns: &TableColumns) -> Option<Vec<Option<String>>> {
    let value = |column: &Column| {
        let is_column = |at: &usize| binding.column(*at).is_some_and(|it| it.name == column.name);
        let cell = row.get(binding.written().find(is_column)?)?;
        if cell.is_missing() { None } else { Some(cell.text().map(str::to_owned)) }
    };
    columns.columns.iter().map(value).collect()
}

/// Returns a normalized text, which is the same for all values that the source or the target may treat as
/// equal.
fn fold(column: &Column, text: &str) -> Option<String> {
    let folded = text.to_ascii_lowercase();
    let is_decidable = match column.kind {
        SqlType::Integer(_) | SqlType::Decimal(_) | SqlType::Uuid | SqlType::Binary(_) => {
            is_canonical(column, &folded)
        }
        SqlType::Text(_) => !CharacterKinds::of(text).has_other,
        _ => false,
    };
    if is_decidable { Some(folded) } else { None }
}
