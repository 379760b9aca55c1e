//! Types that record a table's current and former parents, because a parent's exclusions and column
//! masks also apply to its children.
//!
//! See rule R10 in `internals/invariants.md`.

use std::collections::{BTreeMap, BTreeSet, HashSet};

use highwater_cdc::TableRenames;
use serde::{Deserialize, Serialize};

use crate::name::TableName;

/// The other tables whose exclusions and column masks also apply to a given table, such as its
/// parents.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Lineage {
    /// The OIDs of the table and of its `ancestors`, as far as they are known.
    pub(crate) oids: Vec<u32>,
    /// The partitioned tables that contain this table, nearest first. Every column setting that
    /// names one of them also applies to this table.
    pub(crate) ancestors: Vec<TableName>,
    /// The tables from which this table inherits, by OID. Their exclusions and column masks apply
    /// to this table, but their other settings do not.
    pub(crate) inherited: BTreeMap<u32, TableName>,
    /// Other tables whose column exclusions and masks apply to this table: its former parents, and
    /// any partitions published under its name.
    pub(crate) related: BTreeSet<TableName>,
}

/// Returns the names by which the include list has the renamed table `name`. The column rules of
/// the same configuration use them too.
pub(crate) fn listed_names(renames: &TableRenames, name: &TableName) -> Vec<TableName> {
    let plain = name.plain();
    let names = renames.other_names(&plain).filter_map(|listed| listed.split_once('.'));

    names.map(|(schema, table)| TableName::new(schema, table)).collect()
}

/// The current and former children of a parent table that is excluded, or that has excluded or
/// masked columns.
///
/// The connector remembers the children because the catalog does not record the former parent of a
/// detached or dropped partition. The parent's exclusions and masks must still apply to that
/// partition's changes.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Family {
    pub(crate) columns: Vec<String>,
    /// Whether the parent table has ever been in the publication. If so, PostgreSQL may also have
    /// published partitions that the connector never saw in the catalog.
    pub(crate) is_published: bool,
    /// The OIDs of the parent's current and former child tables. If the parent is excluded by name,
    /// its own OID is included too, so that it stays excluded after a rename.
    pub(crate) members: BTreeSet<u32>,
}

impl Family {
    /// Returns true if a table with these column names may have been a child of this parent table.
    ///
    /// An exact match is not required. An inheriting table can have extra columns, and the parent's
    /// columns may have changed.
    pub(crate) fn fits(&self, columns: &HashSet<&String>) -> bool {
        let shared = self.columns.iter().filter(|name| columns.contains(name)).count();
        // The table has all of the parent's columns, or they share more than half of the longer list.
        shared > 0 && shared == self.columns.len()
            || 2 * shared > self.columns.len().max(columns.len())
    }
}

/// The current and former children of each parent table that is excluded or has excluded or masked
/// columns, keyed by the parent's name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Families(pub(crate) BTreeMap<TableName, Family>);

impl Families {
    /// Returns the names of the remembered current and former parents of the table `oid`.
    pub(crate) fn parents_of(&self, oid: u32) -> impl Iterator<Item = &TableName> {
        self.0.iter().filter(move |(_, family)| family.members.contains(&oid)).map(|(name, _)| name)
    }
}
