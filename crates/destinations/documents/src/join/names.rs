//! Follows the tables and join columns of an outline through renames in the source. No I/O.
//!
//! The *outline* is the setting `documents`, with the names that the user wrote. Such a name refers to the
//! table or column that has it now, so a replacement that a migration swaps in takes over. If none has it, the
//! name refers to the one that had it last. That one is found by its id in the source, which a rename keeps.
//!
//! The columns to which a member's `by` refers are not in the outline. They are remembered here, and followed
//! in the same way.

use std::collections::{BTreeMap, BTreeSet};

use highwater_connector::TableDescription;
use highwater_keyed_sink::keyed::layer::{CopiedTable, SavedState};
use highwater_pipeline_traits::kind::{DocumentOutline, OutlineMember};
use serde::{Deserialize, Serialize};

/// The source's ids, by the names in the outline. Its JSON is a stored format.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct KnownIds(BTreeMap<String, KnownTable>);

#[derive(Clone, Default, Serialize, Deserialize)]
struct KnownTable {
    id: Option<String>,
    /// The id of each join column, by its name in the outline.
    columns: BTreeMap<String, String>,
    /// The joins in which this table refers to another, once the source has been asked about them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    references: Vec<KnownReference>,
}

#[derive(Clone, Serialize, Deserialize)]
struct KnownReference {
    by: Vec<String>,
    /// The table to which `by` refers, by its name in the outline.
    table: String,
    /// The columns that a foreign key has named. Empty if `by` has never had one.
    to: Vec<String>,
}

impl KnownIds {
    /// Returns the outline with today's names, and remembers their ids.
    pub(crate) fn follow(
        &mut self,
        written: &DocumentOutline,
        state: &SavedState,
    ) -> DocumentOutline {
        let mut roots = BTreeMap::new();
        for (root, members) in &written.roots {
            roots.insert(self.table_name(root, state), self.follow_members(root, members, state));
        }
        DocumentOutline { roots }
    }

    /// `outer` is the name that the outline has for the table whose members these are.
    fn follow_members(
        &mut self,
        outer: &str,
        written: &[OutlineMember],
        state: &SavedState,
    ) -> Vec<OutlineMember> {
        let mut members = Vec::new();
        for member in written {
            let (referring, referred) = member.sides(outer);
            let by = member.by.iter().map(|it| self.column_name(referring, it, state)).collect();
            let to = self.referenced(outer, member).unwrap_or_default().to_vec();
            members.push(OutlineMember {
                name: member.name.clone(),
                is_many: member.is_many,
                table: self.table_name(&member.table, state),
                by,
                to: to.iter().map(|it| self.column_name(referred, it, state)).collect(),
                members: self.follow_members(&member.table, &member.members, state),
            });
        }
        members
    }

    /// Returns the columns to which a member of the written outline refers, or `None` if that is not known
    /// yet. An empty list stands for the key.
    pub(crate) fn referenced(&self, outer: &str, member: &OutlineMember) -> Option<&[String]> {
        let (referring, referred) = member.sides(outer);
        let mut references = self.0.get(referring)?.references.iter();
        references.find(|it| it.table == referred && it.by == member.by).map(|it| it.to.as_slice())
    }

    /// Sets the result of [`Self::referenced`].
    pub(crate) fn set_referenced(
        &mut self,
        outer: &str,
        member: &OutlineMember,
        to: Option<Vec<String>>,
    ) {
        let (referring, referred) = member.sides(outer);
        let references = &mut self.0.entry(referring.to_owned()).or_default().references;
        references.retain(|it| it.table != referred || it.by != member.by);
        references.extend(to.map(|to| KnownReference {
            by: member.by.clone(),
            table: referred.to_owned(),
            to,
        }));
    }

    /// Takes the id of a table from the source's descriptions, because a rename can precede the table's first
    /// record. Returns true if the id is new. A name that several tables have had identifies none of them.
    pub(crate) fn learn_id(&mut self, name: &str, descriptions: &[TableDescription]) -> bool {
        let known = self.0.entry(name.to_owned()).or_default();
        if known.id.is_some() {
            return false;
        }

        let named = descriptions.iter().filter(|it| it.table == name);
        let ids: BTreeSet<_> = named.filter_map(|it| it.identity.id.as_ref()).collect();
        if ids.len() == 1 {
            known.id = ids.into_iter().next().cloned();
        }
        known.id.is_some()
    }

    /// Returns the table that has `name`, or else the one that had it last. If another table has
    /// taken the name, the ids of the earlier one's columns are forgotten.
    pub(crate) fn find<'a>(
        &mut self,
        name: &str,
        state: &'a SavedState,
    ) -> Option<&'a CopiedTable> {
        let known = self.0.entry(name.to_owned()).or_default();
        let Some(table) = state.tables.values().find(|table| table.source == name) else {
            return state.tables.values().find(|table| table.id.is_some() && table.id == known.id);
        };
        if table.id.is_some() && table.id != known.id {
            *known = KnownTable { id: table.id.clone(), ..KnownTable::default() };
        }
        Some(table)
    }

    /// Returns the present name of a table, or `name` itself if no such table is known.
    fn table_name(&mut self, name: &str, state: &SavedState) -> String {
        self.find(name, state).map_or(name, |table| table.source.as_str()).to_owned()
    }

    /// Returns the present name of a column. While it still has `name`, its id is remembered.
    pub(crate) fn column_name(&mut self, table: &str, name: &str, state: &SavedState) -> String {
        let columns = self.find(table, state).map_or(&[][..], |found| found.columns.as_slice());
        let ids = &mut self.0.entry(table.to_owned()).or_default().columns;
        if let Some(column) = columns.iter().find(|column| column.name == name) {
            if let Some(id) = &column.id {
                ids.insert(name.to_owned(), id.clone());
            }
            return name.to_owned();
        }

        let renamed = columns.iter().find(|it| it.id.is_some() && it.id.as_ref() == ids.get(name));
        renamed.map_or(name, |column| column.name.as_str()).to_owned()
    }
}
