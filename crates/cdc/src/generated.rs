//! The inputs of generated columns, which a table description carries in its notes.
//!
//! A generated column can hold a copy of its inputs, so the masks and exclusions of its readers cover it.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{Column, TableDescription};
use serde::Deserialize as _;
use serde_json::{Value, json};

const NOTES_MEMBER: &str = "computed_from";

/// The ids of the columns that each generated column reads or has read, by its own id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Inputs(BTreeMap<String, BTreeSet<String>>);

impl Inputs {
    /// Notes that the column with the id `column` reads `inputs`.
    pub fn add(&mut self, column: Option<&String>, inputs: &[String]) {
        if let Some(column) = column
            && !inputs.is_empty()
        {
            self.0.entry(column.clone()).or_default().extend(inputs.iter().cloned());
        }
    }

    pub(crate) fn of(table: &TableDescription) -> Self {
        let member = table.notes.as_ref().and_then(|notes| notes.get(NOTES_MEMBER));
        Self(member.and_then(|it| BTreeMap::deserialize(it).ok()).unwrap_or_default())
    }

    /// Returns the ids of all columns that `column` of `table` reads.
    #[doc(hidden)]
    pub fn of_column(table: &TableDescription, column: &Column) -> Vec<String> {
        let Some(id) = &column.id else { return Vec::new() };
        Self::of(table).read_by(id).into_iter().cloned().collect()
    }

    /// Adds the inputs of another version, because values outlive the expression that computed them.
    pub(crate) fn with(mut self, other: &TableDescription) -> Self {
        for (column, inputs) in Self::of(other).0 {
            self.0.entry(column).or_default().extend(inputs);
        }
        self
    }

    /// Replaces the ids of the inputs that a description has.
    pub(crate) fn replace_ids(table: &mut TableDescription, replace: &mut impl FnMut(&mut String)) {
        let mut replaced = Self::default();
        for (mut column, inputs) in Self::of(table).0 {
            let mut inputs = Vec::from_iter(inputs);
            inputs.iter_mut().chain([&mut column]).for_each(&mut *replace);
            replaced.add(Some(&column), &inputs);
        }

        if let Some(member) = table.notes.as_mut().and_then(|notes| notes.get_mut(NOTES_MEMBER)) {
            *member = json!(replaced.0);
        }
    }

    /// Returns true if the description already has all these inputs.
    pub(crate) fn are_in(&self, table: &TableDescription) -> bool {
        self.0.is_empty() || self.clone().with(table) == Self::of(table)
    }

    /// Returns the columns that `column` reads, also through other generated columns.
    pub(crate) fn read_by<'a>(&'a self, column: &'a String) -> BTreeSet<&'a String> {
        let mut found = BTreeSet::new();
        let mut waiting = vec![column];
        while let Some(next) = waiting.pop() {
            // `insert` returns false for a column that was already found, so each is visited once.
            waiting.extend(self.0.get(next).into_iter().flatten().filter(|id| found.insert(*id)));
        }
        found
    }

    /// Returns the JSON for a description's notes, or `None` if there are no inputs.
    pub(crate) fn notes(&self) -> Option<Value> {
        (!self.0.is_empty()).then(|| json!({ NOTES_MEMBER: self.0 }))
    }
}
