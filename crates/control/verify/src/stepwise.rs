//! The parts of a comparison as separate short steps, for a caller that spreads them over time and
//! knows the lag of the replication. Nothing here waits, and a session can be replaced between steps.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::batch::CATALOG_TABLES;
use crate::form::digest;
use crate::group::equal_tables;
use crate::pair::{Key, Pair};
use crate::partitions::{self, Subject};
use crate::read::{differing_keys, look_up, lookup_keys};
use crate::scan::RangeLimits;
use crate::suspect::{Observation, Row, Suspect};
use crate::{CopyOptions, Cursor, Database, DifferenceKind, Engine, Error, Listed, TableName};

/// The limits of a range. With a shorter time, round trips to a distant or busy server would make
/// the ranges tiny.
const LIMITS: RangeLimits =
    RangeLimits { rows: 10_000, statement_time: Duration::from_millis(400) };

/// Number of source rows that are sampled for values of a column that the target lacks.
const SAMPLE_ROWS: u64 = 10_000;

/// A source table and the name of its copy.
pub struct CopiedTable {
    subject: Subject,
    target: TableName,
}

/// The result of matching the definitions of a table and its copy.
pub enum Matching {
    /// The rows can be compared range by range.
    Comparable(TablePair),
    /// No unique key without NULL is among the compared columns.
    NoKey,
    /// Every key has a column with the mask `hash`, so the two sides have no common ranges.
    HashedKey,
    /// The target lacks the table or some columns.
    Lacking {
        /// The missing columns. Empty if the table is missing.
        columns: Vec<String>,
        /// Whether the source was seen to have values for them.
        has_values: bool,
    },
}

impl CopiedTable {
    pub(crate) const fn whole(source: TableName, target: TableName) -> Self {
        Self { subject: Subject::whole(source), target }
    }

    /// Pairs the selected tables with their copies, as [`crate::compare_copy`] does.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn list(
        [source, target]: &mut [Database; 2],
        tables: &[Listed],
        options: &CopyOptions,
    ) -> Result<Vec<Self>, Error> {
        let names = target.target_names(source, options.base.table_format.as_deref()).await?;
        let names = names.folded(options.folds_names).shaped(&options.shapes);
        let subjects = partitions::subjects(target, &names, tables).await?;
        Ok(subjects
            .into_iter()
            .map(|it| Self { target: names.of(&it.name), subject: it })
            .collect())
    }

    /// Returns the table's name in the source.
    pub const fn source(&self) -> &TableName {
        &self.subject.name
    }

    /// Returns the table's name in the target.
    pub const fn target(&self) -> &TableName {
        &self.target
    }

    /// Reads both definitions, and matches their columns.
    ///
    /// # Errors
    /// If a statement fails, or the source no longer has the table.
    pub async fn matching(
        &self,
        [source, target]: &mut [Database; 2],
        options: &CopyOptions,
    ) -> Result<Matching, Error> {
        let source_table = self.subject.describe(source).await?;
        let from = match options.shapes.of(self.source())?.filter(&source_table)? {
            Some(filter) => format!("(SELECT * FROM {} t WHERE {filter})", source_table.from),
            None => source_table.from.clone(),
        };

        let Some(copy) = target.describe(&self.target).await? else {
            let rows = source.rows(&format!("SELECT 1 FROM {from} t LIMIT 1")).await?;
            return Ok(Matching::Lacking { columns: Vec::new(), has_values: !rows.is_empty() });
        };

        let pair = options.pair(self.source(), &source_table, &copy)?;
        if !pair.missing_columns.is_empty() {
            let names: Vec<_> =
                pair.missing_columns.iter().map(|it| source_table.engine.quoted(it)).collect();
            let sql = format!(
                "SELECT 1 FROM (SELECT {} FROM {from} t LIMIT {SAMPLE_ROWS}) s WHERE {} IS NOT NULL LIMIT 1",
                names.join(", "),
                names.join(" IS NOT NULL OR ")
            );
            let has_values = !source.rows(&sql).await?.is_empty();
            return Ok(Matching::Lacking { columns: pair.missing_columns, has_values });
        }

        let has_null_key = match pair.sides[1].null_key_query() {
            Some(sql) => !target.rows(&sql).await?.is_empty(),
            None => false,
        };
        Ok(match has_null_key || pair.sides[0].key.is_empty() {
            true if pair.has_hashed_key() => Matching::HashedKey,
            true => Matching::NoKey,
            false => Matching::Comparable(TablePair::new(pair, self, options)),
        })
    }
}

/// Compares those of `tables` that are small and have a key, several in each statement. Returns the
/// source's name and the number of rows of each table that is equal.
///
/// # Errors
/// If a connection breaks. A failed statement only leaves its tables out of the result.
pub async fn equal_small_tables(
    databases: &mut [Database; 2],
    tables: &[&CopiedTable],
    options: &CopyOptions,
) -> Result<Vec<(TableName, u64)>, Error> {
    let mut found = Vec::new();
    for tables in tables.chunks(CATALOG_TABLES) {
        let sources: Vec<_> = tables.iter().map(|table| table.source().clone()).collect();
        let targets: Vec<_> = tables.iter().map(|table| table.target().clone()).collect();
        let names = [sources.as_slice(), targets.as_slice()];
        for table in equal_tables(databases, names, options).await? {
            if !table.pair.sides[0].key.is_empty() {
                found.push((sources[table.place].clone(), table.rows));
            }
        }
    }
    Ok(found)
}

/// A table and its copy, with matched columns and a key.
pub struct TablePair(pub(crate) Box<Matched>);

pub(crate) struct Matched {
    pub(crate) pair: Pair,
    /// The table's name in the source.
    pub(crate) name: TableName,
    pub(crate) options: CopyOptions,
}

/// The keys of one range whose rows were not equal when they were read.
pub struct ComparedRange {
    /// The keys, as the texts of their columns.
    pub keys: Vec<Vec<String>>,
    /// The number of the source's rows that no earlier range has counted.
    pub rows: u64,
    /// Whether the table has no further range.
    pub is_last: bool,
    /// The first part of the table that could not be compared so far, such as a column.
    pub unchecked: Option<String>,
}

impl TablePair {
    pub(crate) fn new(pair: Pair, table: &CopiedTable, options: &CopyOptions) -> Self {
        Self(Box::new(Matched { pair, name: table.source().clone(), options: options.clone() }))
    }

    /// Returns a text that changes with the compared columns, their types and the key.
    pub fn definition(&self) -> String {
        let statements = self.0.pair.sides.each_ref().map(|side| side.details(&[]));
        format!("{:016x}", digest(statements))
    }

    /// Returns the names of the key's columns.
    pub fn key_columns(&self) -> Vec<String> {
        self.0.pair.sides[0].label_columns().into_iter().map(|(it, _)| it.name.clone()).collect()
    }

    /// Compares the range at `cursor`, and moves the cursor past it. If `allows_extra` is true, rows
    /// that only the target has are ignored.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn next_range(
        &self,
        databases: &mut [Database; 2],
        cursor: &mut Cursor,
        allows_extra: bool,
    ) -> Result<ComparedRange, Error> {
        let range = cursor.advance(databases, &self.0.pair, LIMITS).await?;
        let keys = range.hashes.map(|sides| {
            let mut keys = differing_keys(&sides);
            keys.retain(|key| !allows_extra || sides[0].sums.contains_key(key));
            keys
        });
        Ok(ComparedRange {
            keys: keys.unwrap_or_default(),
            rows: range.rows,
            is_last: range.is_last,
            unchecked: None,
        })
    }

    /// Reads the suspected rows from both databases, and forgets those that are equal. Returns true
    /// if the source has a new version of a remaining row.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn reread(
        &self,
        databases: &mut [Database; 2],
        suspects: &mut Suspects,
    ) -> Result<bool, Error> {
        let mut is_changing = false;
        for keys in suspects.keys().chunks(lookup_keys(&self.0.pair)) {
            is_changing |= suspects.observe(keys, look_up(databases, &self.0.pair, keys).await?);
        }
        Ok(is_changing)
    }

    /// Judges each remaining row. It differs only if the target has had the same wrong value in
    /// every read since `since`; otherwise it is unsettled.
    pub fn judge(&self, Suspects(suspects): &Suspects, since: Instant) -> Vec<JudgedRow> {
        let judged = |(key, suspect): (&Key, &Suspect)| {
            let (kind, columns) = suspect.verdict(Duration::ZERO, since);
            let columns = columns.iter().map(|at| self.0.pair.sides[0].columns[*at].0.name.clone());
            JudgedRow { key: key.clone(), kind, columns: columns.collect() }
        };
        suspects.iter().map(judged).collect()
    }
}

/// Rows that have not been seen equal yet.
pub struct Suspects(BTreeMap<Key, Suspect>);

impl Suspects {
    /// Begins to watch these keys.
    pub fn new(keys: impl IntoIterator<Item = Vec<String>>) -> Self {
        Self(keys.into_iter().map(|key| (key, Suspect::default())).collect())
    }

    pub(crate) fn keys(&self) -> Vec<Key> {
        self.0.keys().cloned().collect()
    }

    /// Records a read of each key, and forgets the rows that are equal. Returns true if the source
    /// has a new version of a remaining row.
    pub(crate) fn observe(&mut self, keys: &[Key], rows: Vec<[Row; 2]>) -> bool {
        let mut is_changing = false;
        for (key, rows) in keys.iter().zip(rows) {
            match self.0.get_mut(key).map(|it| it.observe(rows, Instant::now())) {
                Some(Observation::Equal) => drop(self.0.remove(key)),
                seen => is_changing |= seen == Some(Observation::Changing),
            }
        }
        is_changing
    }

    /// Returns the number of rows.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if every row was seen equal.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns true if the row with this key was not seen equal.
    pub fn contains(&self, key: &[String]) -> bool {
        self.0.contains_key(key)
    }
}

/// A row that was never seen equal.
pub struct JudgedRow {
    /// The texts of its key columns.
    pub key: Vec<String>,
    /// The kind of difference.
    pub kind: DifferenceKind,
    /// The columns that differ.
    pub columns: Vec<String>,
}

impl Database {
    /// Returns true if a table has a unique index besides its key, in which one row could hold the
    /// value that another needs.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn has_other_unique_index(&mut self, name: &TableName) -> Result<bool, Error> {
        let [schema, table] = [&name.schema, &name.table].map(|part| self.engine.literal(part));
        let sql = match self.engine {
            Engine::Postgres => format!(
                "SELECT count(*) FROM pg_index JOIN pg_class c ON c.oid = indrelid
                 JOIN pg_namespace n ON n.oid = relnamespace
                 WHERE (indisunique OR indisexclusion) AND nspname = {schema} AND relname = {table}"
            ),
            Engine::MySql => format!(
                "SELECT COUNT(DISTINCT index_name) FROM information_schema.statistics
                 WHERE non_unique = 0 AND table_schema = {schema} AND table_name = {table}"
            ),
        };
        Ok(!matches!(self.value(&sql).await?.as_str(), "0" | "1"))
    }

    /// Lists the tables of which a PostgreSQL publication has only some rows or columns.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn partly_published(&mut self, publication: &str) -> Result<Vec<TableName>, Error> {
        // Releases before 15 lack both columns.
        let sql = format!(
            "SELECT nspname, relname FROM pg_publication p JOIN pg_publication_rel r ON prpubid = p.oid
             JOIN pg_class c ON c.oid = prrelid JOIN pg_namespace n ON n.oid = relnamespace
             WHERE pubname = {} AND COALESCE(to_jsonb(r) ->> 'prqual', to_jsonb(r) ->> 'prattrs') IS NOT NULL",
            self.engine.literal(publication)
        );
        let name = |row: Vec<String>| {
            let [schema, table] = row.try_into().ok()?;
            Some(TableName { schema, table })
        };
        Ok(self.rows(&sql).await?.into_iter().filter_map(name).collect())
    }
}
