//! The inputs of generated columns, which a table description carries in its notes.
//!
//! A generated column can hold a copy of its inputs, so the masks and exclusions of its readers cover it.
//! The same holds for a table that inherits from another.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::{Column, TableDescription};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

const NOTES_MEMBER: &str = "computed_from";
const INHERITED_MEMBER: &str = "inherits";

/// The ids of the columns that each generated column reads or has read, by its own id.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Inputs {
    columns: BTreeMap<String, BTreeSet<String>>,
    /// The qualified names of the tables from which the table inherits or has inherited.
    inherited: BTreeSet<String>,
}

impl Inputs {
    /// Notes that the column with the id `column` reads `inputs`.
    pub fn add(&mut self, column: Option<&String>, inputs: &[String]) {
        if let Some(column) = column
            && !inputs.is_empty()
        {
            self.columns.entry(column.clone()).or_default().extend(inputs.iter().cloned());
        }
    }

    /// Notes that the table inherits from the tables with these qualified names.
    pub fn inherit_from(&mut self, tables: impl IntoIterator<Item = String>) {
        self.inherited.extend(tables);
    }

    pub(crate) const fn inherited(&self) -> &BTreeSet<String> {
        &self.inherited
    }

    pub(crate) fn of(table: &TableDescription) -> Self {
        Self { columns: noted(table, NOTES_MEMBER), inherited: noted(table, INHERITED_MEMBER) }
    }

    /// Returns the ids of all columns that `column` of `table` reads.
    pub fn of_column(table: &TableDescription, column: &Column) -> Vec<String> {
        let Some(id) = &column.id else { return Vec::new() };
        Self::of(table).read_by(id).into_iter().cloned().collect()
    }

    /// Adds the inputs of another version, because values outlive the expression that computed them.
    pub(crate) fn with(mut self, other: &TableDescription) -> Self {
        let other = Self::of(other);
        for (column, inputs) in other.columns {
            self.columns.entry(column).or_default().extend(inputs);
        }
        self.inherited.extend(other.inherited);
        self
    }

    /// Replaces the ids of the inputs that a description has.
    pub(crate) fn replace_ids(table: &mut TableDescription, replace: &mut impl FnMut(&mut String)) {
        let mut replaced = Self::default();
        for (mut column, inputs) in Self::of(table).columns {
            let mut inputs = Vec::from_iter(inputs);
            inputs.iter_mut().chain([&mut column]).for_each(&mut *replace);
            replaced.add(Some(&column), &inputs);
        }

        if let Some(member) = table.notes.as_mut().and_then(|notes| notes.get_mut(NOTES_MEMBER)) {
            *member = json!(replaced.columns);
        }
    }

    /// Returns true if the description already has all these inputs.
    pub(crate) fn are_in(&self, table: &TableDescription) -> bool {
        *self == Self::default() || self.clone().with(table) == Self::of(table)
    }

    /// Returns the columns that `column` reads, also through other generated columns.
    pub(crate) fn read_by<'a>(&'a self, column: &'a String) -> BTreeSet<&'a String> {
        let mut found = BTreeSet::new();
        let mut waiting = vec![column];
        while let Some(next) = waiting.pop() {
            // `insert` returns false for a column that was already found, so each is visited once.
            waiting.extend(
                self.columns.get(next).into_iter().flatten().filter(|id| found.insert(*id)),
            );
        }
        found
    }

    /// Returns the JSON for a description's notes, or `None` if there are no inputs.
    pub(crate) fn notes(&self) -> Option<Value> {
        let mut notes = Map::new();
        if !self.columns.is_empty() {
            notes.insert(NOTES_MEMBER.to_owned(), json!(self.columns));
        }
        if !self.inherited.is_empty() {
            notes.insert(INHERITED_MEMBER.to_owned(), json!(self.inherited));
        }
        if notes.is_empty() { None } else { Some(notes.into()) }
    }
}

fn noted<T: DeserializeOwned + Default>(table: &TableDescription, member: &str) -> T {
    let value = table.notes.as_ref().and_then(|notes| notes.get(member));
    value.and_then(|it| T::deserialize(it).ok()).unwrap_or_default()
}
