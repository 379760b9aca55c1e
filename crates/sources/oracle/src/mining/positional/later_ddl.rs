//! Decides whether the DDL after a redo row has left its columns where they were.

use std::collections::{BTreeMap, BTreeSet};

use super::renames::Rename;
use crate::mining::objects::named_table;
use crate::schema::ddl_class::PARTITIONS;
use crate::schema::ddl_words::{Word, has, has_pair, words};
use crate::schema::{ColumnEdit, DdlClass, classify, declared_types};
use crate::{ObjectId, RedoRow, Scn, TableName};

/// The effect of a statement on the positions, names and types of a table's stored columns.
#[derive(Clone, PartialEq, Eq, Debug)]
enum StorageEffect {
    Keeps,
    Renames {
        from: String,
        to: String,
    },
    /// A column gets a type. Only the table's definitions show whether that converts its values.
    Retypes,
    MayChange,
}

fn effect(sql: &str) -> StorageEffect {
    let all: Vec<Word> = words(sql).collect();
    match classify(sql) {
        _ if reorganizes(&all) => StorageEffect::MayChange,
        DdlClass::Create | DdlClass::Drop | DdlClass::Unknown => StorageEffect::MayChange,
        // A table in the recycle bin is dropped.
        DdlClass::Rename { to } if to.name.starts_with("BIN$") => StorageEffect::MayChange,
        DdlClass::Rename { .. }
        | DdlClass::Index { .. }
        | DdlClass::NoChange
        | DdlClass::Partition
        | DdlClass::Truncate => StorageEffect::Keeps,
        DdlClass::Columns | DdlClass::Constraints | DdlClass::Logging => {
            match ColumnEdit::read(sql) {
                ColumnEdit::Drop(_) => StorageEffect::MayChange,
                ColumnEdit::Rename { from, to } => StorageEffect::Renames { from, to },
                _ if has(&all, &["MODIFY"]) && !declared_types(sql).is_empty() => {
                    StorageEffect::Retypes
                }
                // An invisible column keeps its stored position.
                ColumnEdit::None | ColumnEdit::Reorder => StorageEffect::Keeps,
            }
        }
    }
}

/// Returns true if a statement may move or rewrite stored columns without dropping a visible one.
fn reorganizes(all: &[Word]) -> bool {
    let rebuilds = has_pair(all, &["PARTITION"], &["BY"]) || has(all, &["NONPARTITIONED"]);

    has_pair(all, &["ALTER"], &["TABLE"])
        && (has_pair(all, &["SET", "DROP"], &["UNUSED", "PERIOD", "COLUMNS"])
            || has_pair(all, &["EXCHANGE"], &PARTITIONS)
            || has_pair(all, &["ROW"], &["ARCHIVAL"])
            || has(all, &["ENCRYPT", "DECRYPT", "REKEY"])
            || has(all, &["MODIFY"]) && rebuilds)
}

/// Returns the table on which a statement creates an index. The row itself names the index.
fn indexed_table(ddl: &RedoRow, sql: &str) -> Option<TableName> {
    let mut rest = words(sql);
    if !rest.next()?.is("CREATE") || !rest.by_ref().take(2).any(|word| word.is("INDEX")) {
        return None;
    }

    rest.find(|word| word.is("ON"))?;
    let mut parts = rest.next()?.into_name()?;
    let table = parts.pop()?;
    let owner = parts.pop().or_else(|| ddl.owner.clone())?;
    Some(TableName { pdb: ddl.pdb.clone(), owner, table })
}

/// The names and objects by which a statement may refer to one table.
#[derive(Debug)]
pub(super) struct TableReferences {
    pub(super) names: [TableName; 2],
    pub(super) objects: BTreeSet<ObjectId>,
}

/// The last statement of one kind on each table.
#[derive(Debug, Default)]
struct LastStatements {
    by_name: BTreeMap<TableName, Scn>,
    /// The same by object, because a table may have had another name.
    by_object: BTreeMap<ObjectId, Scn>,
}

impl LastStatements {
    fn add(&mut self, ddl: &RedoRow, table: Option<TableName>) {
        let by_name = table.map(|table| self.by_name.entry(table).or_default());
        for last in by_name.into_iter().chain([self.by_object.entry(ddl.object).or_default()]) {
            *last = ddl.at.scn.max(*last);
        }
    }

    fn on(&self, table: &TableReferences) -> Option<Scn> {
        let by_name = table.names.iter().filter_map(|name| self.by_name.get(name));
        let by_object = table.objects.iter().filter_map(|id| self.by_object.get(id));
        by_name.chain(by_object).max().copied()
    }
}

/// A summary of one table's DDL statements that have not been mined yet.
#[derive(Debug)]
pub(super) struct TableDdl {
    /// Whether any statement explains why LogMiner cannot decode the table's rows.
    pub(super) has_any: bool,
    /// The last statement that may have moved or rewritten columns.
    pub(super) last_change: Option<Scn>,
    /// The last statement that gave a column a type.
    pub(super) last_retype: Option<Scn>,
    /// The renames of columns, in order.
    pub(super) renames: Vec<Rename>,
}

/// The DDL statements that a search has found in the redo that has not been mined yet.
#[derive(Debug, Default)]
pub(super) struct LaterDdl {
    all: LastStatements,
    changes: LastStatements,
    retypes: LastStatements,
    /// The key removes a statement that two searches have found.
    renames: BTreeMap<(Scn, ObjectId), (Option<TableName>, Rename)>,
}

impl LaterDdl {
    pub(super) fn add(&mut self, ddl: &RedoRow) {
        let sql = ddl.sql_redo.as_deref().unwrap_or_default();
        let table = indexed_table(ddl, sql).or_else(|| named_table(ddl));
        self.all.add(ddl, table.clone());

        match effect(sql) {
            // Without an object number, nothing connects the statements under the table's next name.
            StorageEffect::Keeps
                if ddl.object.number == 0 && matches!(classify(sql), DdlClass::Rename { .. }) =>
            {
                self.changes.add(ddl, table);
            }
            StorageEffect::Keeps => {}
            StorageEffect::Renames { from, to } => {
                let scn = ddl.at.scn;
                self.renames.insert((scn, ddl.object), (table, Rename { scn, from, to }));
            }
            StorageEffect::Retypes => self.retypes.add(ddl, table),
            StorageEffect::MayChange => self.changes.add(ddl, table),
        }
    }

    /// Forgets the renames that have been mined.
    pub(super) fn advance(&mut self, cursor: Scn) {
        self.renames.retain(|(scn, _), _| *scn >= cursor);
    }

    /// Returns the statements on a table. Its renames are those that a lookup at `lookup_scn` shows.
    pub(super) fn on(&self, table: &TableReferences, lookup_scn: Scn) -> TableDdl {
        let mut ddl = TableDdl {
            has_any: self.all.on(table).is_some(),
            last_change: self.changes.on(table),
            last_retype: self.retypes.on(table),
            renames: Vec::new(),
        };
        for ((scn, object), (name, rename)) in &self.renames {
            if table.objects.contains(object) {
                ddl.renames.extend((*scn < lookup_scn).then(|| rename.clone()));
            } else if name.as_ref().is_some_and(|name| table.names.contains(name)) {
                // The name and the object disagree about whose column it is.
                ddl.last_change = ddl.last_change.max(Some(*scn));
            }
        }
        ddl
    }
}

#[cfg(test)]
mod tests {
    use super::StorageEffect::{Keeps, MayChange, Renames, Retypes};
    use super::*;
    use crate::Operation;
    use crate::mining::fake::{row, transaction};

    #[test]
    fn routine_statements_keep_the_stored_columns() {
        for (clause, expected) in [
            ("ADD (C NUMBER, D DATE)", Keeps),
            ("add c varchar2(9) default 'drop'", Keeps),
            ("ADD CONSTRAINT K UNIQUE (C)", Keeps),
            ("DROP CONSTRAINT K", Keeps),
            ("MODIFY CONSTRAINT K DISABLE", Keeps),
            ("MODIFY (C DEFAULT DATE '2024-02-29' NOT NULL)", Keeps),
            ("MODIFY (B INVISIBLE)", Keeps),
            ("DROP PARTITION P1", Keeps),
            ("RENAME TO U", Keeps),
            ("MODIFY (EXCHANGE VARCHAR2(200 CHAR))", Retypes),
            ("RENAME COLUMN B TO C", Renames { from: "B".to_owned(), to: "C".to_owned() }),
            ("DROP UNUSED COLUMNS", MayChange),
            ("DROP COLUMNS CONTINUE", MayChange),
            ("SET UNUSED (B)", MayChange),
            ("DROP COLUMN B", MayChange),
            ("ADD (C NUMBER) DROP (B)", MayChange),
            ("DROP CONSTRAINT K DROP COLUMN B", MayChange),
            ("DROP (PERIOD FOR P)", MayChange),
            ("MODIFY (B ENCRYPT)", MayChange),
            ("MODIFY PARTITION BY HASH (ID) PARTITIONS 4", MayChange),
            ("EXCHANGE PARTITION P1 WITH TABLE U", MayChange),
            ("RENAME TO \"BIN$x==$0\"", MayChange),
            ("NO ROW ARCHIVAL", MayChange),
        ] {
            assert_eq!(effect(&format!("ALTER TABLE HR.T {clause}")), expected, "{clause}");
        }
        assert_eq!(effect("COMMENT ON COLUMN HR.T.B IS 'DROP COLUMN B'"), Keeps);
    }

    #[test]
    fn a_new_index_counts_as_a_statement_on_its_table() {
        let ddl = row(1, 10, 1, Operation::Ddl, transaction(1));
        let table = indexed_table(&ddl, "CREATE BITMAP INDEX I ON SALES.T (UPPER(B))").unwrap();
        assert_eq!(table.without_pdb(), "SALES.T");
        assert_eq!(indexed_table(&ddl, "CREATE TRIGGER G AFTER INSERT ON T BEGIN END"), None);
    }
}
