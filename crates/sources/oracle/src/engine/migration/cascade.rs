//! Finds the tables that lose rows through a statement on the parent of their foreign key.
//!
//! `TRUNCATE ... CASCADE` empties all children. A table that is partitioned by reference loses a
//! partition together with its parent. The statement names only the parent.

use std::collections::BTreeSet;

use highwater_cdc::source::Warnings;

use crate::engine::output::RecordOutput;
use crate::engine::queries::Queries;
use crate::engine::{Engine, Stopped};
use crate::schema::ddl_words::words;
use crate::schema::{DdlClass, removes_partition};
use crate::{ErrorClass, RedoRow, TableName};

impl<O: RecordOutput> Engine<O> {
    /// Responds to a statement on `parent` for each captured table from which it may remove rows.
    pub(in crate::engine) fn follow_cascade(
        &mut self,
        row: &RedoRow,
        parent: &TableName,
        class: &DdlClass,
    ) -> Result<(), Stopped> {
        let sql = row.sql_redo.as_deref().unwrap_or_default();
        let cascades = words(sql).any(|word| word.is("CASCADE"));
        let mut candidates = match class {
            DdlClass::Truncate if cascades => self.stream.objects().tables(),
            DdlClass::Partition if removes_partition(sql) => self.stream.objects().partitioned(),
            _ => return Ok(()),
        };
        candidates.remove(parent);
        if candidates.is_empty() || self.stream.progress().was_acknowledged(row)? {
            return Ok(());
        }

        if !cascades {
            // Only a child that is partitioned by reference loses a partition. The miner then has
            // an object that the dictionary lacks, unless it was dropped before the task started.
            let listed = self.stream.query(|session| session.table_objects())?;
            let shrunk = self.stream.objects().with_lost_objects(&listed);
            candidates.retain(|table| shrunk.contains(table));
            if candidates.is_empty() {
                return Ok(());
            }
        }

        for child in descendants(&mut self.stream, &mut self.warnings, parent)? {
            if candidates.contains(&child) {
                self.outdate(&child, &format!("it has lost rows together with {parent}"));
            }
        }
        Ok(())
    }
}

/// Returns the tables that refer to `parent` by foreign keys, directly or through other tables.
fn descendants(
    database: &mut impl Queries,
    warnings: &mut Warnings,
    parent: &TableName,
) -> Result<BTreeSet<TableName>, Stopped> {
    let mut found = BTreeSet::new();
    let mut unvisited = vec![parent.clone()];
    while let Some(table) = unvisited.pop() {
        let children = database.query(|session| match session.child_tables(&table) {
            Err(error) if error.class != ErrorClass::Transient => Ok(Err(error)),
            children => children.map(Ok),
        })?;
        match children {
            Ok(children) => {
                unvisited.extend(children.into_iter().filter(|it| found.insert(it.clone())));
            }
            Err(error) => warnings.ask_for_review("foreign keys", &table, format!(
                "cannot list the foreign keys to {table}, so tables that have lost rows together \
                 with {parent} are not reported; verify their copies: {error}"
            )),
        }
    }
    Ok(found)
}
