//! Remembers the table names that a new object has taken, while mining has not reached that point.
//!
//! A *lookup* is the miner's query of the dictionary's objects. If it shows a name on another
//! object than the table's stored version has, a rename may lie between the miner's cursor and the
//! lookup. `migration::successors` searches that redo, once for each lookup.

use std::collections::BTreeMap;

use crate::{Scn, TableName};

/// Remembers, for each such name, how far the redo must be searched for its rename.
#[derive(Debug, Default)]
pub(in crate::engine) struct Successors {
    tables: BTreeMap<TableName, Successor>,
    /// The SCN of the last lookup that was compared with the versions.
    compared: Option<Scn>,
}

#[derive(Clone, Copy, Debug)]
struct Successor {
    /// An SCN after the lookup that showed the other object.
    lookup: Scn,
    /// Whether the redo up to `lookup` was searched for renames.
    is_searched: bool,
}

impl Successors {
    /// Forgets the names whose lookup mining has passed.
    pub(in crate::engine) fn forget_before(&mut self, mined_to: Scn) {
        self.tables.retain(|_, successor| successor.lookup >= mined_to);
    }

    /// Notes the `tables` that the lookup at SCN `lookup` shows on other objects, unless that
    /// lookup was already compared.
    pub(in crate::engine) fn compare<'a>(
        &mut self,
        lookup: Scn,
        tables: impl IntoIterator<Item = &'a TableName>,
    ) {
        if self.compared.replace(lookup) == Some(lookup) {
            return;
        }
        for table in tables {
            self.tables.insert(table.clone(), Successor { lookup, is_searched: false });
        }
    }

    /// Returns the SCN of the lookup that showed another object under a table's name, if any did.
    pub(in crate::engine) fn lookup_of(&self, table: &TableName) -> Option<Scn> {
        self.tables.get(table).map(|successor| successor.lookup)
    }

    /// Returns true, once for each lookup, if the redo must be searched for a table's rename.
    pub(in crate::engine) fn begin_search(&mut self, table: &TableName) -> bool {
        let Some(successor) = self.tables.get_mut(table) else { return false };
        !std::mem::replace(&mut successor.is_searched, true)
    }
}
