//! Finds the small tables that are equal, with one statement on each side for a whole group.
//!
//! This is only a shortcut. A table that is not found equal here, for whatever reason, is compared
//! on its own afterwards, and that comparison reports its differences or its error. `load` sets the
//! limits of a group.

mod load;

use highwater_database::TextRows;

use self::load::{Load, groups};
use crate::batch::{mysql_catalog, postgres_relations, union_of, unless_rejected};
use crate::catalog::{Table, text};
use crate::database::shared_hash;
use crate::definitions::mysql_privilege_check;
use crate::form::RowHash;
use crate::pair::{Pair, Selection};
use crate::read::count;
use crate::{CopyOptions, Database, Engine, Error, TableName};

// The positions of the two sides in `names`, and in a pair's `sides`.
const SOURCE: usize = 0;
const TARGET: usize = 1;

/// A table whose rows were all equal.
pub(crate) struct EqualTable {
    /// The table's index in the `names` of [`equal_tables`].
    pub(crate) place: usize,
    /// The matched columns of the table and its copy.
    pub(crate) pair: Pair,
    pub(crate) rows: u64,
}

/// A small table and its copy.
struct SmallTable {
    place: usize,
    pair: Pair,
    load: Load,
}

/// Compares those tables that are small. `names` has the source's names and, at the same places, those
/// of their copies: at least one, and at most [`crate::batch::CATALOG_TABLES`].
pub(crate) async fn equal_tables(
    databases: &mut [Database; 2],
    names: [&[TableName]; 2],
    options: &CopyOptions,
) -> Result<Vec<EqualTable>, Error> {
    let tables = small_tables(databases, names, options).await?;
    let hash = shared_hash(databases).await?;
    let [source, target] = databases;

    let mut equal = Vec::new();
    for group in groups(tables, |table| table.load) {
        let source_query = checksum_query(source.engine, &group, SOURCE, names[SOURCE], hash);
        let target_query = checksum_query(target.engine, &group, TARGET, names[TARGET], hash);
        let (originals, copies) = tokio::join!(
            source.rows_unless_locked(&source_query, group.len()),
            target.rows_unless_locked(&target_query, group.len())
        );
        let (Some(originals), Some(copies)) =
            (unless_rejected(originals)?, unless_rejected(copies)?)
        else {
            continue;
        };

        for ((table, original), copy) in group.into_iter().zip(originals).zip(copies) {
            let Some(rows) = original.first().map(|checksum| count(checksum)) else { continue };
            // A table that reaches its limit may have rows that were not read.
            if original == copy && rows < table.load.rows {
                equal.push(EqualTable { place: table.place, pair: table.pair, rows });
            }
        }
    }
    Ok(equal)
}

/// Reads both catalogs, and returns the small tables whose checksums would cover all their columns.
async fn small_tables(
    [source, target]: &mut [Database; 2],
    names: [&[TableName]; 2],
    options: &CopyOptions,
) -> Result<Vec<SmallTable>, Error> {
    let (originals, copies) =
        tokio::join!(source.sized_tables(names[SOURCE]), target.sized_tables(names[TARGET]));
    let (Some(originals), Some(copies)) = (unless_rejected(originals)?, unless_rejected(copies)?)
    else {
        return Ok(Vec::new());
    };

    let tables =
        originals.into_iter().zip(copies).enumerate().filter_map(|(place, (original, copy))| {
            let (original, original_load) = original?;
            let (copy, copy_load) = copy?;
            let load = Load::of_small_table([original_load, copy_load], options.base.chunk_rows)?;
            let pair = options.pair(&names[SOURCE][place], &original, &copy).ok()?;
            // The source cannot compute the checksum of a column that a rule masks with a hash.
            let is_covered = pair.missing_columns.is_empty() && !pair.has_hashes();
            is_covered.then_some(SmallTable { place, pair, load })
        });
    Ok(tables.collect())
}

/// Returns one side's query for the row count and the checksum of each table of a group.
fn checksum_query(
    engine: Engine,
    group: &[SmallTable],
    side: usize,
    names: &[TableName],
    hash: RowHash,
) -> String {
    union_of(group.iter().map(|SmallTable { place, pair, load }| {
        let checksum = pair.sides[side].checksum(Selection::Range(None, None), load.rows, hash);
        match engine {
            Engine::Postgres => format!("s.* FROM ({checksum}) s"),
            Engine::MySql => {
                // MySQL's catalog hides the columns that the user may not read. This check has no rows,
                // but fails the statement if there is such a column.
                let check = mysql_privilege_check(&names[*place]);
                format!("s.* FROM ({checksum}) s WHERE NOT EXISTS (SELECT 1 FROM ({check}) p)")
            }
        }
    }))
}

impl Database {
    /// Returns the definition and the estimated load of each plain table. A view or a partitioned
    /// table has none, because it can read and lock any number of others.
    async fn sized_tables(
        &mut self,
        names: &[TableName],
    ) -> Result<Vec<Option<(Table, Load)>>, Error> {
        let sizes = self.sizes(names).await?;
        let tables = self.describe_all(names).await?;
        let sized = tables.into_iter().zip(sizes).map(|(table, rows)| {
            let row = rows.first()?;
            let [rows, bytes, locks] = [0, 1, 2].map(|at| text(row, at).parse::<u64>().ok());
            Some((table?, Load { rows: rows?, bytes: bytes?, locks: locks? }))
        });
        Ok(sized.collect())
    }

    /// Returns the rows, bytes and locks of each table.
    async fn sizes(&mut self, names: &[TableName]) -> Result<Vec<TextRows>, Error> {
        match self.engine {
            Engine::Postgres => {
                // The planner locks each index of a table. `pg_table_size` briefly locks the table.
                let sql = format!(
                    "SELECT wanted.place, GREATEST(reltuples::int8, pg_stat_get_live_tuples(c.oid), 0),
                            pg_table_size(c.oid), (SELECT 1 + count(*) FROM pg_index WHERE indrelid = c.oid)
                     FROM {} WHERE c.relkind = 'r'",
                    postgres_relations(names)
                );
                self.rows_unless_locked(&sql, names.len()).await
            }
            Engine::MySql => {
                // A view has NULL for its rows.
                let sql = mysql_catalog("tables", "table_rows, data_length, 1", names);
                self.rows_by_place(&sql, names.len()).await
            }
        }
    }
}
