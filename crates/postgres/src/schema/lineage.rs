//! The parents and former parents whose exclusions and masks apply to a table (rule R10).

use std::collections::{BTreeMap, BTreeSet, HashSet};

use serde::{Deserialize, Serialize};

use crate::name::TableName;

/// The parent and related tables whose exclusions and column rules apply to a table.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Lineage {
    /// The OIDs of the table and of its `ancestors`, as far as they are known.
    pub(crate) oids: Vec<u32>,
    /// The partitioned tables above it, nearest first. All their rules apply.
    pub(crate) ancestors: Vec<TableName>,
    /// The tables that it inherits from, by OID. Only their exclusions and masks apply.
    pub(crate) inherited: BTreeMap<u32, TableName>,
    /// Further tables whose column exclusions and masks apply: its former parents, and its
    /// partitions if they are published under its name.
    pub(crate) related: BTreeSet<TableName>,
}

/// A parent table that an exclusion or a mask names, with the tables that are or were below it.
///
/// The catalog forgets the parent of a detached or dropped partition, whose rows must stay hidden.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Family {
    pub(crate) columns: Vec<String>,
    /// Whether the publication has covered the parent, and so its new partitions.
    pub(crate) is_published: bool,
    /// The OIDs of its current and former children. An excluded table is also its own member, so that
    /// it stays excluded under another name.
    pub(crate) members: BTreeSet<u32>,
}

impl Family {
    /// Returns true if a table with these columns may have been a child of this parent. The match
    /// is approximate, because an inheriting table has further columns and the parent's columns may
    /// have changed since.
    pub(crate) fn fits(&self, columns: &HashSet<&String>) -> bool {
        let shared = self.columns.iter().filter(|name| columns.contains(name)).count();
        shared > 0 && shared == self.columns.len()
            || 2 * shared > self.columns.len().max(columns.len())
    }
}

/// The parent tables that an exclusion or a mask names, each with its current and former children,
/// keyed by the parent's name.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(crate) struct Families(pub(crate) BTreeMap<TableName, Family>);

impl Families {
    /// Returns the parents that a table has or had.
    pub(crate) fn parents_of(&self, oid: u32) -> impl Iterator<Item = &TableName> {
        self.0.iter().filter(move |(_, family)| family.members.contains(&oid)).map(|(name, _)| name)
    }
}
