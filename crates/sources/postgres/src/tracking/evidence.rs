//! Determines the stable ids of the columns in a Relation message.
//!
//! A column id is based on the column's number (`attnum`), but the message has only column names.
//! The possible numbers are narrowed down using the last catalog check, the table's previous schema
//! version and the current catalog.
//!
//! See rule R9 in `internals/invariants.md`.

use highwater_cdc::columns::ColumnName;
use highwater_cdc::schema::At;
use highwater_connector::TableDescription;

use super::numbering::{Presence, Slot, candidates};
use super::state::TableState;
use crate::pgoutput::Relation;
use crate::schema::identity::{RETURNED, column_id, ids, number_in, unproven_id};
use crate::schema::relation::{RelationFacts, has_key_flags};
use crate::schema::table_schema::CatalogColumn;

/// The ids of a Relation message's columns.
#[derive(Debug)]
pub(crate) struct Identified {
    pub(crate) columns: Vec<ColumnName>,
    /// The numbers (`attnum`) of the columns that are known to be dropped. For a partition, these
    /// are the numbers in the topmost partitioned table.
    pub(crate) dropped: Vec<i16>,
    /// The name of the first column that could not be matched with certainty to a catalog column.
    pub(crate) unproven: Option<String>,
}

/// The inputs for matching the columns of a Relation message, which has only names, to the
/// catalog's column numbers.
pub(crate) struct Evidence<'a> {
    pub(crate) relation: &'a Relation,
    /// The table's current catalog data, which may be newer than the Relation message.
    pub(crate) facts: &'a RelationFacts,
    /// The OID of the topmost partitioned table above this table, or the table's own OID if it is
    /// not a partition.
    pub(crate) root: u32,
    /// The table's state at the last catalog check, which is older than the Relation message.
    pub(crate) checked: Option<&'a TableState>,
    /// The table's schema version that consumers last received.
    pub(crate) previous: Option<&'a TableDescription>,
    /// Whether every column id in `previous` is certain rather than guessed.
    pub(crate) is_previous_proved: bool,
    /// Whether the table's key is its replica identity and has not changed since the last catalog
    /// check.
    pub(crate) is_key_settled: bool,
    /// Whether the message may have stored generated columns.
    pub(crate) publishes_generated: bool,
    pub(crate) has_column_rules: bool,
    pub(crate) at: At<'a>,
}

/// An assumption that is made when matching a Relation message's columns to catalog columns. The
/// variants are tried in order, from the strictest to the loosest.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Assumption {
    /// The set of published columns has not changed, except for columns that were added to or
    /// dropped from the table.
    SamePublication,
    /// Any column may have joined or left the publication.
    AnyPublication,
    /// The last catalog check may be newer than the change, so the table state from that check is
    /// not used.
    AnyTime,
}

impl Evidence<'_> {
    /// Returns the column ids under the strictest assumption that allows a match.
    pub(crate) fn identify(&self) -> Identified {
        let assumptions =
            [Assumption::SamePublication, Assumption::AnyPublication, Assumption::AnyTime];
        let matches = assumptions.into_iter().find_map(|assumption| self.candidates(assumption));
        let Some(matches) = matches.filter(|_| !self.catalog().is_empty()) else {
            return self.without_catalog();
        };

        let mut columns = Vec::new();
        let mut unproven = None;
        let mut highest = 0;
        for (column, slots) in self.relation.columns.iter().zip(matches) {
            let possible: Vec<&CatalogColumn> =
                slots.into_iter().map(|slot| &self.catalog()[slot]).collect();
            let numbers = possible.iter().filter_map(|possible| self.root_number(possible));
            highest = numbers.clone().fold(highest, i16::max);
            let proved = numbers.clone().next().filter(|_| possible.len() == 1);
            let mut may_be = Vec::new();
            if proved.is_none() {
                unproven.get_or_insert_with(|| column.name.clone());
                // Keys are written to the log, so withholding one would stop the task.
                let numbers = numbers.filter(|_| !self.is_key(&column.name));
                may_be.extend(numbers.map(|number| column_id(self.root, number)));
            }

            let id = match proved {
                Some(number) => self.proved_id(number),
                None => self.guessed_id(&column.name, &possible),
            };
            let renamed = possible.iter().filter(|now| !now.is_dropped && now.name != column.name);
            let later_names = renamed.map(|now| now.name.clone());
            let computed_from = if self.may_have_lost_expression(&column.name, &possible) {
                self.catalog().iter().filter_map(|input| self.id_of(input)).collect()
            } else {
                possible.iter().flat_map(|possible| self.sources(possible)).collect()
            };
            columns.push(ColumnName {
                id: Some(id),
                name: column.name.clone(),
                may_be,
                computed_from,
                later_names: later_names.collect(),
            });
        }

        // A higher number may have been added after the change, and then appears in a later one.
        let known = self.previous.into_iter().flat_map(ids);
        highest = known.filter_map(|id| number_in(self.root, id)).fold(highest, i16::max);
        let dropped = self.facts.table.dropped.iter().filter(|number| **number <= highest);
        Identified { columns, dropped: dropped.copied().collect(), unproven }
    }

    fn catalog(&self) -> &[CatalogColumn] {
        &self.facts.table.attributes
    }

    fn is_key(&self, name: &str) -> bool {
        let is_flagged = self.relation.columns.iter().any(|it| it.key && it.name == name);
        match has_key_flags(self.relation) {
            true => is_flagged,
            false => self.facts.key.iter().any(|key| key == name),
        }
    }

    /// Returns the number (`attnum`) that a column has in the topmost partitioned table above its
    /// table, if known.
    fn root_number(&self, column: &CatalogColumn) -> Option<i16> {
        let checked = self.checked.filter(|state| state.root(self.relation.oid) == self.root);
        let stored = || checked?.column(column.number).map(|stored| stored.number_in_root());
        column.root_number.or_else(stored)
    }

    /// Returns the ids of the columns that a generated column reads.
    fn sources(&self, column: &CatalogColumn) -> Vec<String> {
        let stored = self.checked.and_then(|state| state.column(column.number));
        let is_read = |source: &&CatalogColumn| {
            column.computed_from.contains(&source.number)
                || stored.is_some_and(|stored| stored.computed_from.contains(&source.number))
        };
        self.catalog().iter().filter(is_read).filter_map(|source| self.id_of(source)).collect()
    }

    fn id_of(&self, column: &CatalogColumn) -> Option<String> {
        Some(column_id(self.root, self.root_number(column)?))
    }

    /// Returns true if the message's column `name` may be a generated one that was dropped before the
    /// source saw it. The catalog keeps no expression of a dropped column, so it may have read any other.
    fn may_have_lost_expression(&self, name: &str, possible: &[&CatalogColumn]) -> bool {
        let was_checked = |column: &CatalogColumn| {
            self.checked.is_some_and(|state| state.column(column.number).is_some())
        };
        self.may_be_generated(name)
            && possible.iter().any(|it| it.is_dropped && !was_checked(it))
            && !possible.iter().any(|it| !it.is_dropped && it.name == name)
    }

    /// Returns false for a key column, because withholding one would stop the task.
    fn may_be_generated(&self, name: &str) -> bool {
        self.publishes_generated && !self.is_key(name)
    }

    /// Returns, for each column of the message, the indexes of the catalog columns that it may be. Returns
    /// `None` if there is no match under `assumption`.
    fn candidates(&self, assumption: Assumption) -> Option<Vec<Vec<usize>>> {
        let checked = self.checked.filter(|_| assumption != Assumption::AnyTime);
        let previous = self.previous.filter(|_| self.is_previous_proved);
        let described: Vec<i16> = previous
            .and_then(|previous| {
                let columns = previous.columns.iter();
                columns.map(|column| number_in(self.root, column.id.as_ref()?)).collect()
            })
            .unwrap_or_default();
        let is_described = |column: &CatalogColumn| {
            self.root_number(column).map(|number| described.contains(&number))
        };
        let last_number = |is_known: &dyn Fn(&CatalogColumn) -> bool| {
            self.catalog().iter().rfind(|column| is_known(column)).map_or(0, |last| last.number)
        };
        let last_described = last_number(&|column| is_described(column) == Some(true));
        let last_checked = checked.map_or(0, |state| state.last_column);

        let slots = self.catalog().iter().map(|column| {
            let stored = checked.and_then(|state| state.column(column.number));
            // The column's number was already taken, yet the last check or the last description lacks it.
            let was_absent = stored.is_none() && column.number <= last_checked
                || is_described(column) == Some(false) && column.number < last_described;
            let is_unchanged = stored.is_some_and(|stored| stored.version == column.version)
                || column.is_original && assumption != Assumption::AnyTime;
            let may_be_unpublished = was_absent || column.is_generated;
            let presence = match assumption {
                Assumption::SamePublication if column.is_dropped && was_absent => Presence::Never,
                Assumption::SamePublication if !column.is_dropped && !may_be_unpublished => {
                    Presence::Certain
                }
                _ => Presence::Possible,
            };
            let has_name = !column.is_dropped && is_unchanged;
            Slot {
                name: has_name.then_some(&*column.name),
                is_key: self.is_key_settled
                    && checked.is_some_and(|state| state.key.contains(&column.number)),
                presence,
            }
        });

        // The columns up to this number are known to be older than the message.
        let added = last_number(&|column| column.is_original).max(last_described).max(last_checked);
        let slots: Vec<Slot<'_>> = slots.collect();
        candidates(&self.relation.columns, &slots, usize::from(added.unsigned_abs()))
    }

    /// Returns the id for a known column number. The id of a column reported as dropped is not reused.
    fn proved_id(&self, number: i16) -> String {
        let id = column_id(self.root, number);
        match self.previous.is_some_and(|it| it.identity.dropped_columns.contains(&id)) {
            true => format!("{id}{RETURNED}"),
            false => id,
        }
    }

    /// Chooses an id for the column `name` of a Relation message when its number is uncertain.
    /// `possible` lists the catalog columns that it could be.
    fn guessed_id(&self, name: &str, possible: &[&CatalogColumn]) -> String {
        let previous = self.previous.iter().flat_map(|previous| &previous.columns);
        let earlier = previous.filter(|column| column.name == name).find_map(|it| it.id.clone());
        // After a drop and an addition, the added column's own id saves a second change. A wrong
        // guess could separate a hidden column from its rule.
        let live: Vec<_> = possible.iter().filter(|column| !column.is_dropped).collect();
        if let [added] = live[..]
            && let Some(number) = self.root_number(added).filter(|_| added.name == name)
            && !self.has_column_rules
        {
            let id = column_id(self.root, number);
            let is_used = self.previous.into_iter().flat_map(ids).any(|used| *used == id);
            if !is_used || earlier.as_ref() == Some(&id) && !self.is_previous_proved {
                return id;
            }
        }
        // Only a temporary id contains `?`.
        let repeated = earlier.filter(|id| id.contains('?') && !self.has_column_rules);
        repeated.unwrap_or_else(|| unproven_id(self.root, name, self.at))
    }

    /// Assigns column ids from the table's previous schema version. Used when the Relation message
    /// cannot be matched to the current catalog.
    ///
    /// The table was then dropped, or will get a new snapshot, so a wrong guess does no lasting
    /// harm. Each uncertain column lists all its possible ids, so that exclusions and masks still
    /// apply.
    fn without_catalog(&self) -> Identified {
        let before = self.previous.map_or(&[][..], |previous| &previous.columns);
        let now = &self.relation.columns;
        let common_prefix =
            before.iter().zip(now).take_while(|(old, new)| old.name == new.name).count();
        let changed: Vec<String> =
            before[common_prefix..].iter().filter_map(|it| it.id.clone()).collect();
        // Drops move a hidden column to the left, and a rename can give it the name of a dropped one.
        let hidden = self.previous.iter().flat_map(|previous| &previous.identity.hidden);
        let last_moved =
            hidden.filter_map(|it| it.position).filter(|at| *at >= common_prefix).max();

        let column = |(index, name): (usize, &String)| {
            let may_be_hidden = last_moved.is_some_and(|last| index <= last) && !self.is_key(name);
            let earlier = match before.len() == now.len() {
                true => before.get(index),
                false => before.iter().find(|old| old.name == *name),
            };
            let earlier = earlier.filter(|_| !may_be_hidden);
            let id = match (earlier.and_then(|old| old.id.clone()), i16::try_from(index + 1)) {
                (Some(id), _) => id,
                (None, Ok(number)) if before.is_empty() && !self.has_column_rules => {
                    column_id(self.root, number)
                }
                (None, _) => unproven_id(self.root, name, self.at),
            };
            let is_certain = index < common_prefix && !may_be_hidden || self.is_key(name);
            ColumnName {
                id: Some(id),
                name: name.clone(),
                may_be: if is_certain { Vec::new() } else { changed.clone() },
                computed_from: Vec::new(),
                later_names: Vec::new(),
            }
        };
        let mut columns: Vec<ColumnName> =
            now.iter().map(|it| &it.name).enumerate().map(column).collect();

        // The expressions of a dropped table are gone, so a new column may have read any other.
        if !self.facts.exists {
            let all: Vec<String> = columns.iter().filter_map(|it| it.id.clone()).collect();
            for column in &mut columns[common_prefix..] {
                if self.may_be_generated(&column.name) {
                    column.computed_from.clone_from(&all);
                }
            }
        }

        let is_unproven = self.facts.is_being_altered || self.facts.exists;
        // A dropped partition takes no column of its root with it.
        let are_dropped = !is_unproven && self.root == self.relation.oid;
        let first_changed =
            now.get(common_prefix).or(now.last().filter(|_| before.len() > common_prefix));
        Identified {
            columns,
            dropped: changed
                .iter()
                .filter_map(|id| number_in(self.root, id).filter(|_| are_dropped))
                .collect(),
            unproven: first_changed.filter(|_| is_unproven).map(|column| column.name.clone()),
        }
    }
}
