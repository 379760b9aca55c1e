//! Decides whether redo rows of a dropped database object may belong to a captured table.
//!
//! LogMiner gives no table name for such rows. However, removing an object from a captured table
//! takes a DDL statement, which appears later in the redo than the object's rows. This module
//! examines the DDL statements up to the last dictionary lookup. If none of them removes an object
//! from a captured table, the rows can be ignored.
//!
//! `DBMS_REDEFINITION` is an exception, because it swaps the names of two tables without such a
//! statement. After any sign of a swap, the rows are treated as possibly captured.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::objects::named_table;
use super::table_filter::TableFilter;
use crate::model::row::{ObjectId, RedoRow};
use crate::schema::ddl_words::words;
use crate::schema::{DdlClass, classify};
use crate::{Scn, TableName};

/// The result of scanning the redo ahead of the cursor for DDL statements that remove objects. It
/// helps to decide whether rows of an object that no longer exists belong to a captured table.
#[derive(Clone, Debug, Default)]
pub(super) struct DroppedObjects {
    /// The first SCN that was not scanned.
    pub(super) scanned: Scn,
    /// For each container, the SCN of the last DDL statement that may have removed an object from a
    /// captured table.
    last_captured: BTreeMap<u32, Scn>,
    /// The objects that the scanned DDL statements name. The value is true if any statement on the
    /// object concerns a captured table.
    named: BTreeMap<ObjectId, bool>,
    /// For each captured table, the last DDL statement that may have removed one of its objects.
    last_of_table: BTreeMap<TableName, Scn>,
    /// The name that each object had until a statement renamed or dropped it at an SCN. `None`
    /// stands for a name that is not captured.
    former_names: BTreeMap<(ObjectId, Scn), Option<TableName>>,
    /// The captured tables that may have swapped names with another, by container. The sign of a
    /// swap is that a captured table's object was created under the name of an uncaptured table.
    swapped: BTreeMap<u32, BTreeSet<TableName>>,
    /// Captured tables that the data dictionary shows as altered, although no scanned DDL statement
    /// names them. The value is the SCN range in which the table was altered.
    pub(super) unexplained: BTreeMap<TableName, RangeInclusive<Scn>>,
}

impl DroppedObjects {
    pub(super) const fn new() -> Self {
        Self {
            scanned: Scn(0),
            last_captured: BTreeMap::new(),
            named: BTreeMap::new(),
            last_of_table: BTreeMap::new(),
            former_names: BTreeMap::new(),
            swapped: BTreeMap::new(),
            unexplained: BTreeMap::new(),
        }
    }

    /// Records a scanned DDL row. `holder` is the captured table to which the row's object now
    /// belongs.
    pub(super) fn add(&mut self, ddl: &RedoRow, holder: Option<&TableName>, filter: &TableFilter) {
        let sql = ddl.sql_redo.as_deref().unwrap_or_default();
        let class = classify(sql);
        let table = named_table(ddl);
        let is_captured = |table| filter.captures(table);
        if let Some(table) = &table {
            // This statement explains why the dictionary shows the table as altered, unless it
            // precedes the range. The range's end is not checked.
            if self.unexplained.get(table).is_some_and(|range| *range.start() <= ddl.at.scn) {
                self.unexplained.remove(table);
            }
            if let Some(holder) =
                holder.filter(|_| class == DdlClass::Create && !is_captured(table))
            {
                self.swapped.entry(ddl.object.container).or_default().insert(holder.clone());
            }
        }

        let concerns_captured = match &class {
            // The statement does not list the tables that it drops.
            DdlClass::NoChange if drops_tables(sql) => true,
            DdlClass::Partition if !replaces_partitions(sql) => return,
            DdlClass::Drop | DdlClass::Rename { .. } | DdlClass::Partition | DdlClass::Unknown => {
                table.as_ref().is_none_or(is_captured)
            }
            _ => return,
        };
        if concerns_captured {
            let last = self.last_captured.entry(ddl.object.container).or_default();
            *last = ddl.at.scn.max(*last);
            if let Some(table) = table.clone().filter(|table| filter.captures(table)) {
                self.last_of_table.insert(table, ddl.at.scn);
            }
        }

        if matches!(class, DdlClass::Drop | DdlClass::Rename { .. }) && table.is_some() {
            let name = table.clone().filter(|_| concerns_captured);
            self.former_names.insert((ddl.object, ddl.at.scn), name);
        }
        // Only a drop proves that an object was not captured. After a rename or an exchange of
        // partitions, the object still exists and may pass to a captured table.
        if concerns_captured || class == DdlClass::Drop {
            *self.named.entry(ddl.object).or_default() |= concerns_captured;
        }
    }

    /// Returns the captured tables that the scanned statements do not rule out as the owner of a
    /// redo row's dropped object. If there is none, the engine skips the row and reads no table
    /// again. An empty set is not the proof that `is_foreign` gives.
    pub(super) fn suspects(&self, row: &RedoRow) -> BTreeSet<TableName> {
        // The object's name at the time of the row is the one before its next rename or drop.
        let mut names = self.former_names.range((row.object, row.at.scn)..=(row.object, Scn::MAX));
        let former = names.next().map(|(_, name)| name);
        if let Some(Some(table)) = former {
            return BTreeSet::from([table.clone()]);
        }
        // An object with an uncaptured name can have been a captured table only through a swap.
        let named = self.last_of_table.iter().filter(|_| former.is_none());
        let named = named.map(|(table, last)| (table, *last));
        let altered = self.unexplained.iter().map(|(table, range)| (table, *range.end()));
        let later =
            named.chain(altered).filter(|(it, last)| it.pdb == row.pdb && *last >= row.at.scn);
        let swapped = self.swapped.get(&row.object.container).into_iter().flatten();
        later.map(|(table, _)| table).chain(swapped).cloned().collect()
    }

    /// Returns true if the DDL statements scanned so far prove that a redo row's dropped object did
    /// not belong to a captured table.
    pub(super) fn is_foreign(&self, row: &RedoRow) -> bool {
        let is_later = |(table, range): (&TableName, &RangeInclusive<Scn>)| {
            table.pdb == row.pdb && *range.end() >= row.at.scn
        };
        if self.swapped.contains_key(&row.object.container) || self.unexplained.iter().any(is_later)
        {
            return false;
        }
        match self.named.get(&row.object) {
            Some(is_captured) => !is_captured,
            None => {
                self.last_captured.get(&row.object.container).is_none_or(|last| *last < row.at.scn)
            }
        }
    }
}

fn drops_tables(sql: &str) -> bool {
    let mut rest = words(sql);
    rest.next().is_some_and(|verb| verb.is("DROP"))
        && rest.next().is_some_and(|kind| kind.is_any(&["USER", "TABLESPACE", "CLUSTER"]))
}

/// Returns true if a DDL statement on partitions may replace or remove existing object IDs. Adding
/// or truncating a partition does not.
fn replaces_partitions(sql: &str) -> bool {
    words(sql)
        .any(|word| word.is_any(&["DROP", "MERGE", "SPLIT", "EXCHANGE", "COALESCE", "MODIFY"]))
}
