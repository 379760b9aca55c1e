//! Decides whether the DDL after a redo row has left its columns where they were.

use std::collections::{BTreeMap, BTreeSet};

use crate::mining::objects::named_table;
use crate::schema::ddl_words::words;
use crate::schema::{DdlClass, classify};
use crate::{ObjectId, RedoRow, Scn, TableName};

/// The effect of a statement on the positions, names and types of a table's columns.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum PositionEffect {
    Keeps,
    Appends,
    MayChange,
}

fn effect(sql: &str) -> PositionEffect {
    let has = |any: &[&str]| words(sql).any(|word| word.is_any(any));

    match classify(sql) {
        // Dropping unused columns moves the others, although no visible column changes.
        _ if has(&["UNUSED", "EXCHANGE", "ARCHIVAL", "CONTINUE"]) => PositionEffect::MayChange,
        DdlClass::Columns if has(&["ADD"]) && !has(&["DROP", "MODIFY", "RENAME"]) => {
            PositionEffect::Appends
        }
        DdlClass::NoChange | DdlClass::Truncate | DdlClass::Index { .. } => PositionEffect::Keeps,
        DdlClass::Constraints | DdlClass::Logging | DdlClass::Partition
            if !has(&["DROP", "MODIFY"]) =>
        {
            PositionEffect::Keeps
        }
        _ => PositionEffect::MayChange,
    }
}

/// The statements that were found ahead of the cursor.
#[derive(Debug, Default)]
pub(super) struct LaterDdl {
    appended: BTreeSet<TableName>,
    /// The last statement that may have changed positions, by the name that it uses.
    changed_names: BTreeMap<TableName, Scn>,
    /// The same by object, because a table may have had another name.
    changed_objects: BTreeMap<ObjectId, Scn>,
}

impl LaterDdl {
    pub(super) fn add(&mut self, ddl: &RedoRow) {
        let raise = |last: &mut Scn| *last = ddl.at.scn.max(*last);

        match effect(ddl.sql_redo.as_deref().unwrap_or_default()) {
            PositionEffect::Keeps => {}
            PositionEffect::Appends => self.appended.extend(named_table(ddl)),
            PositionEffect::MayChange => {
                raise(self.changed_objects.entry(ddl.object).or_default());
                if let Some(table) = named_table(ddl) {
                    raise(self.changed_names.entry(table).or_default());
                }
            }
        }
    }

    /// Returns true if a table has gained columns, and nothing else has changed them since `scn`.
    pub(super) fn only_adds_after(
        &self,
        scn: Scn,
        table: &TableName,
        objects: &BTreeSet<ObjectId>,
    ) -> bool {
        let of_objects = objects.iter().filter_map(|id| self.changed_objects.get(id));
        let mut changes = of_objects.chain(self.changed_names.get(table));

        self.appended.contains(table) && changes.all(|last| *last < scn)
    }
}

#[cfg(test)]
mod tests {
    use super::PositionEffect::{Appends, Keeps, MayChange};
    use super::*;

    #[test]
    fn only_a_plain_addition_keeps_the_positions_of_a_new_definition() {
        for (clause, expected) in [
            ("ADD (C NUMBER, D DATE)", Appends),
            ("add c varchar2(9) default 'drop'", Appends),
            ("ADD CONSTRAINT K UNIQUE (C)", Keeps),
            ("ADD (C NUMBER) MODIFY (B INVISIBLE)", MayChange),
            ("DROP UNUSED COLUMNS", MayChange),
            ("SET UNUSED (B)", MayChange),
            ("DROP COLUMN B", MayChange),
            ("RENAME COLUMN B TO C", MayChange),
            ("NO ROW ARCHIVAL", MayChange),
        ] {
            assert_eq!(effect(&format!("ALTER TABLE HR.T {clause}")), expected, "{clause}");
        }
    }
}
