//! Follows hidden columns by object number (rule R10).
//!
//! Rows are attributed to the name that the dictionary gives their object, which may result from
//! renames that are unread, were skipped, or were read before a restart.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::versions::{LayoutVersion, Layouts};
use crate::TableName;

/// An object number with its PDB, in which it is unique.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct ObjectKey {
    pdb: Option<String>,
    number: u64,
}

impl ObjectKey {
    fn new(table: &TableName, number: u64) -> Self {
        Self { pdb: table.pdb.clone(), number }
    }
}

/// The Oracle object number of each captured table name, and the newest layout version of each
/// object.
#[derive(Clone, Default)]
pub(super) struct ObjectHistory {
    numbers: BTreeMap<Arc<TableName>, u64>,
    newest: BTreeMap<ObjectKey, Arc<LayoutVersion>>,
}

impl ObjectHistory {
    /// Records a stored version, unless a newer one of its object is known.
    pub(super) fn restore(&mut self, version: &LayoutVersion) {
        let Some(number) = version.identity.object else { return };
        let known = self.newest.get(&ObjectKey::new(&version.table, number));
        let is_newer = known.is_none_or(|known| {
            if known.table == version.table {
                known.number < version.number
            } else {
                known.from <= version.from
            }
        });
        if is_newer {
            self.record(&Arc::new(version.clone()));
        }
    }

    fn record(&mut self, version: &Arc<LayoutVersion>) {
        if let Some(number) = version.identity.object {
            self.newest.insert(ObjectKey::new(&version.table, number), Arc::clone(version));
        }
    }

    /// Returns the newest version of the object that now has the name `table`. Returns `None` if
    /// that version has the same table name and `current` already belongs to the object.
    fn other_version(
        &self,
        table: &TableName,
        current: Option<&Arc<LayoutVersion>>,
    ) -> Option<&Arc<LayoutVersion>> {
        let number = *self.numbers.get(table)?;
        let has_object = current.is_some_and(|current| current.identity.object == Some(number));
        let newest = self.newest.get(&ObjectKey::new(table, number));
        newest.filter(|newest| !has_object || newest.table != *table)
    }
}

impl Layouts {
    /// Makes a new version current. Columns that were excluded or masked while the same Oracle
    /// object had another table name stay hidden.
    pub(super) fn push(&mut self, mut version: LayoutVersion) -> Arc<LayoutVersion> {
        let versions = self.tables.entry(version.table.clone()).or_default();
        version.identity.object = self.objects.numbers.get(&version.table).copied();
        if let Some(other) = self.objects.other_version(&version.table, versions.current()) {
            version.replace(other, &self.is_excluded);
        }
        let version = versions.push(version);
        self.objects.record(&version);
        version
    }

    /// Records the object number of each captured table. Returns the current versions that must now
    /// hide more columns, because their table name has passed to another object.
    ///
    /// They are amended in memory only: the rename creates the next version, and each start repeats
    /// this call.
    pub(crate) fn follow_objects(
        &mut self,
        numbers: BTreeMap<Arc<TableName>, u64>,
    ) -> Vec<Arc<LayoutVersion>> {
        self.objects.numbers.clone_from(&numbers);
        let mut changed = Vec::new();
        for (table, number) in numbers {
            let Some(versions) = self.tables.get_mut(&*table) else { continue };
            let Some(current) = versions.current() else { continue };
            let other = self.objects.other_version(&table, Some(current));
            let lacks_number = current.identity.object.is_none();
            if other.is_none() && !lacks_number {
                continue;
            }
            let mut amended = LayoutVersion::clone(current);
            amended.identity.object.get_or_insert(number);
            if let Some(other) = other {
                amended.hide_namesakes(other, &self.is_excluded);
            }
            let amended = Arc::new(amended);
            if amended.identity.columns != current.identity.columns {
                changed.push(Arc::clone(&amended));
            }
            versions.amend(&amended);
            if lacks_number {
                self.objects.record(&amended);
            }
        }
        changed
    }
}
