//! Decides from DDL statements whether an object that no longer exists can have belonged to a captured table.
//!
//! LogMiner's online catalog has no name for the rows of a dropped object. An object leaves a captured table
//! only through a DDL statement, which follows its rows in the redo. If the redo up to the last dictionary
//! lookup has no such statement, the rows belong to a table that is not captured.
//!
//! The exception is `DBMS_REDEFINITION`, which swaps the names of two tables without such a statement. Any sign of
//! a swap therefore leaves the question open.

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
    /// Containers in which an object that is now captured was created under the name of an
    /// uncaptured table.
    swapped: BTreeSet<u32>,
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
            swapped: BTreeSet::new(),
            unexplained: BTreeMap::new(),
        }
    }

    /// Records a scanned DDL row. `is_held` is true if the row's object now belongs to a captured
    /// table.
    pub(super) fn add(&mut self, ddl: &RedoRow, is_held: bool, filter: &TableFilter) {
        let sql = ddl.sql_redo.as_deref().unwrap_or_default();
        let (class, table) = (classify(sql), named_table(ddl));
        let is_captured = |table| filter.captures(table);
        if let Some(table) = &table {
            if self.unexplained.get(table).is_some_and(|range| *range.start() <= ddl.at.scn) {
                self.unexplained.remove(table);
            }
            if is_held && class == DdlClass::Create && !is_captured(table) {
                self.swapped.insert(ddl.object.container);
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
        }
        if concerns_captured || class == DdlClass::Drop {
            *self.named.entry(ddl.object).or_default() |= concerns_captured;
        }
    }

    /// Returns true if the scanned statements show that a row's object was not part of a captured table.
    pub(super) fn is_foreign(&self, row: &RedoRow) -> bool {
        let is_later = |(table, range): (&TableName, &RangeInclusive<Scn>)| {
            table.pdb == row.pdb && *range.end() >= row.at.scn
        };
        if self.swapped.contains(&row.object.container) || self.unexplained.iter().any(is_later) {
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

/// Returns true if a partition DDL may change object numbers. Adding or truncating a partition
/// keeps them all.
fn replaces_partitions(sql: &str) -> bool {
    words(sql)
        .any(|word| word.is_any(&["DROP", "MERGE", "SPLIT", "EXCHANGE", "COALESCE", "MODIFY"]))
}
