//! The row filter of a `V$LOGMNR_CONTENTS` query.

use std::collections::BTreeSet;

use highwater_oracle::transaction::row_id::object_number;
use highwater_oracle::{ObjectId, Operation, RedoRow, RowMark, RowQuery};

use crate::logminer::render::NO_ROW;

/// The Oracle-maintained schemas, whose DDL is filtered out.
const ORACLE_OWNERS: &[&str] = &[
    "SYS",
    "SYSTEM",
    "AUDSYS",
    "XDB",
    "OUTLN",
    "DBSNMP",
    "MDSYS",
    "CTXSYS",
    "ORDSYS",
    "WMSYS",
    "LBACSYS",
    "OJVMSYS",
    "GSMADMIN_INTERNAL",
    "DVSYS",
    "APPQOSSYS",
    "DBSFWUSER",
    "GGSYS",
    "ANONYMOUS",
    "REMOTE_SCHEDULER_AGENT",
    "SYS$UMF",
    "DIP",
    "ORACLE_OCM",
    "XS$NULL",
    "ORDDATA",
    "OLAPSYS",
    "DVF",
    "GGSHAREDCAP",
    "VECSYS",
    "PDBADMIN",
];

/// The WHERE clause of a query.
#[derive(Clone, Debug)]
pub(crate) struct RowFilter {
    query: RowQuery,
    objects: BTreeSet<ObjectId>,
}

impl RowFilter {
    pub(crate) fn new(query: &RowQuery) -> Self {
        Self { query: query.clone(), objects: query.objects.iter().copied().collect() }
    }

    pub(crate) fn wants(&self, row: &RedoRow) -> bool {
        row.at.scn < self.query.until && self.is_above(row) && self.is_of_interest(row)
    }

    /// Returns true if the row is after its thread's mark. Without a mark or an address, the SCN
    /// decides.
    fn is_above(&self, row: &RedoRow) -> bool {
        let is_of_thread =
            |mark: &&RowMark| mark.thread.is_none_or(|thread| thread == row.at.thread);
        let mark = self.query.marks.iter().find(is_of_thread);
        match (mark, row.at.address) {
            (Some(mark), Some(address)) if mark.is_inclusive => address >= mark.address,
            (Some(mark), Some(address)) => address > mark.address,
            _ => row.at.scn >= self.query.from,
        }
    }

    fn is_of_interest(&self, row: &RedoRow) -> bool {
        use Operation::{Commit, Ddl, Internal, MissingScn, Other, Rollback, Start};
        let is_captured = || self.objects.contains(&row.object) || self.is_named(row);
        match row.operation {
            Start | Commit | Rollback => !self.is_excluded(row),
            Ddl => row.owner.as_deref().is_none_or(|owner| !ORACLE_OWNERS.contains(&owner)),
            MissingScn => true,
            Other(_) => false,
            Internal => {
                let object =
                    object_number(&row.row_id).map(|number| ObjectId { number, ..row.object });
                let has_captured_id = object.is_some_and(|object| self.objects.contains(&object));
                row.row_id != NO_ROW && (is_captured() || has_captured_id) && !self.is_excluded(row)
            }
            _ => (is_captured() || self.is_unnamed(row)) && !self.is_excluded(row),
        }
    }

    fn is_named(&self, row: &RedoRow) -> bool {
        let name = (&row.pdb, row.owner.as_ref(), row.table.as_ref());
        self.query.tables.iter().any(|it| name == (&it.pdb, Some(&it.owner), Some(&it.table)))
    }

    fn is_unnamed(&self, row: &RedoRow) -> bool {
        row.owner.is_none() && row.at.scn < self.query.unnamed_until
    }

    /// Returns true if the row's user is excluded. A row with an unknown user is not.
    fn is_excluded(&self, row: &RedoRow) -> bool {
        let excluded = &self.query.excluded_users;
        row.user.as_ref().is_some_and(|user| excluded.contains(user))
    }
}
