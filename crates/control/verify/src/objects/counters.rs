//! Compares sequences and auto-increment counters, which logical replication does not carry.

mod roles;
mod sequences;
mod skip;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use self::roles::Role;
use super::{Scope, name_at, schema_list};
use crate::catalog::text;
use crate::{Database, Engine, Error, TableName};

/// A query that lists each PostgreSQL sequence, with one row for each column that owns or uses it.
///
/// An extension's sequence counts if `pg_dump` copies its value, or the rows that it numbers.
/// The last fields tell whether the column stores the sequence's values unmodified, and its type.
const POSTGRES_SEQUENCES: &str = r"
    SELECT n.nspname, c.relname, seqincrement, seqmin, seqmax, tn.nspname, t.relname, attname,
           atttypid IN ('int2'::regtype, 'int4'::regtype, 'int8'::regtype, 'numeric'::regtype)
           AND (attidentity <> '' OR pg_get_expr(adbin, adrelid) ~ '^nextval\([^()]*\)$'), atttypid::regtype
    FROM pg_sequence JOIN pg_class c ON c.oid = seqrelid JOIN pg_namespace n ON n.oid = c.relnamespace
    LEFT JOIN (
        SELECT objid AS seq, refobjid AS rel, refobjsubid AS number FROM pg_depend
        WHERE classid = 'pg_class'::regclass AND refclassid = 'pg_class'::regclass AND deptype IN ('a', 'i')
        UNION SELECT refobjid, adrelid, adnum FROM pg_attrdef f JOIN pg_depend ON objid = f.oid
        WHERE classid = 'pg_attrdef'::regclass AND refclassid = 'pg_class'::regclass) u ON seq = c.oid
        AND NOT EXISTS (SELECT FROM pg_extension WHERE rel = ANY (extconfig))
    LEFT JOIN pg_class t ON t.oid = rel LEFT JOIN pg_namespace tn ON tn.oid = t.relnamespace
    LEFT JOIN pg_attribute ON attrelid = rel AND attnum = number
    LEFT JOIN pg_attrdef ON adrelid = rel AND adnum = number
    WHERE n.nspname !~ '^pg_' AND (NOT EXISTS (
            SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid AND deptype = 'e')
        OR EXISTS (SELECT FROM pg_extension WHERE c.oid = ANY (extconfig))
        OR EXISTS (SELECT FROM pg_extension JOIN pg_depend ON refobjid = ANY (extconfig)
            WHERE classid = 'pg_class'::regclass AND objid = c.oid AND has_table_privilege(c.oid, 'SELECT')))
    ORDER BY 1, 2, 6, 7, 8";

/// A statement that disables MySQL's cache of table statistics, so that auto-increment values are
/// read fresh. MariaDB has no such cache, and ignores the versioned comment.
const MYSQL_FRESH_COUNTERS: &str =
    "SET /*!80000 information_schema_stats_expiry = 0, */ @highwater = 0";

/// A column that takes its values from a [`Counter`].
#[derive(Debug)]
struct CounterColumn {
    table: TableName,
    name: String,
    /// Whether the column stores the sequence's values unmodified, rather than an expression
    /// computed from them.
    is_plain: bool,
    /// The greatest value of an integer column.
    limit: Option<i128>,
}

/// Returns the greatest value of an integer type of either engine.
fn limit_of(declared: &str) -> Option<i128> {
    let bits = match declared.split(['(', ' ']).next()? {
        "tinyint" => 7,
        "smallint" => 15,
        "mediumint" => 23,
        "int" | "integer" => 31,
        "bigint" => 63,
        _ => return None,
    };
    Some((1 << (bits + u32::from(declared.contains("unsigned")))) - 1)
}

/// A sequence, or the auto-increment counter of a MySQL table.
#[derive(Debug)]
struct Counter {
    /// The name of the sequence or the table.
    name: TableName,
    is_sequence: bool,
    /// Whether MySQL copies the table to set its counter, as it does outside InnoDB.
    rebuilds_table: bool,
    columns: Vec<CounterColumn>,
    increment: i128,
    /// The lowest and the highest value of a PostgreSQL sequence.
    bounds: Option<[i128; 2]>,
    /// The next value that the counter will generate. `None` if it has not been read yet, or the
    /// user lacks the privilege to read it.
    next: Option<i128>,
}

impl Counter {
    fn new(name: TableName, is_sequence: bool) -> Self {
        Self {
            name,
            is_sequence,
            rebuilds_table: false,
            columns: Vec::new(),
            increment: 1,
            bounds: None,
            next: None,
        }
    }

    fn label(&self) -> String {
        match self.is_sequence {
            true => format!("sequence {}", self.name),
            false => format!("the auto-increment counter of {}", self.name),
        }
    }

    fn feeds_any(&self, tables: &BTreeSet<TableName>) -> bool {
        self.columns.iter().any(|column| tables.contains(&column.table))
    }

    /// Returns the greatest of `values` for an ascending counter, or the least for a descending
    /// one.
    fn furthest(&self, values: impl Iterator<Item = i128>) -> Option<i128> {
        if self.increment > 0 { values.max() } else { values.min() }
    }

    /// Returns true if the counter generates `first` earlier than `second`.
    const fn is_before(&self, first: i128, second: i128) -> bool {
        if self.increment > 0 { first < second } else { first > second }
    }

    fn gap(&self, engine: Engine, next: i128, wanted: i128) -> CounterGap {
        let label = self.label();
        let object = self.name.quoted(engine);
        let statement = self.setting(engine, wanted);
        CounterGap::Behind { label, object, next, wanted, statement }
    }

    /// Returns the SQL statement that makes `next` the counter's next value.
    fn setting(&self, engine: Engine, next: i128) -> String {
        let name = self.name.quoted(engine);
        // `bounds` is set only for PostgreSQL sequences. `setval` takes the last used value, unless its
        // third argument is false.
        let last = next - self.increment;
        match self.bounds {
            Some([low, high]) if (low..=high).contains(&last) => {
                format!("SELECT setval({}, {last})", engine.literal(&name))
            }
            Some(_) => format!("SELECT setval({}, {next}, false)", engine.literal(&name)),
            None if self.is_sequence => format!("SELECT SETVAL({name}, {next}, 0)"),
            None => format!("ALTER TABLE {name} AUTO_INCREMENT = {next}"),
        }
    }
}

/// A problem with a sequence or auto-increment counter: the target's counter is behind, is missing,
/// or cannot be checked.
#[derive(Clone, Debug)]
pub enum CounterGap {
    /// The target's counter would return values that have been used.
    Behind {
        /// The target's counter, such as `sequence public.orders_id_seq`.
        label: String,
        /// The quoted name of the target's sequence or table.
        object: String,
        /// The value that the counter returns next.
        next: i128,
        /// The value that the target's counter should return next to avoid reusing values.
        wanted: i128,
        /// The SQL statement that advances the counter.
        statement: String,
    },
    /// The target has no counter that corresponds to a counter of the source.
    Missing {
        /// The source's counter.
        label: String,
    },
    /// The user may not read a sequence.
    Unreadable {
        /// The database in which the sequence cannot be read: `source` or `target`.
        role: &'static str,
        /// The quoted name of the sequence.
        object: String,
    },
}

impl fmt::Display for CounterGap {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Behind { label, next, wanted, .. } => {
                write!(f, "{label} is behind: its next value is {next}, and should be {wanted}")
            }
            Self::Missing { label } => write!(f, "the target has nothing in place of {label}"),
            Self::Unreadable { role, object } => {
                write!(f, "not compared: the user may not read sequence {object} of the {role}")
            }
        }
    }
}

impl Database {
    /// Lists the database's sequences and auto-increment counters, without reading the sequences'
    /// current values. In MySQL, only the databases of `tables` are searched.
    async fn counters(&mut self, tables: &[TableName]) -> Result<Vec<Counter>, Error> {
        if self.engine == Engine::MySql {
            return self.mysql_counters(&schema_list(self.engine, tables)).await;
        }

        let column = |row: &Vec<String>| CounterColumn {
            table: name_at(row, 5),
            name: text(row, 7).to_owned(),
            is_plain: text(row, 8) == "t",
            limit: limit_of(text(row, 9)),
        };
        let parse = |rows: &[Vec<String>]| {
            let number = |at| text(&rows[0], at).parse().unwrap_or(1);
            Counter {
                columns: rows.iter().map(column).filter(|column| !column.name.is_empty()).collect(),
                increment: number(2),
                bounds: Some([number(3), number(4)]),
                ..Counter::new(name_at(&rows[0], 0), true)
            }
        };
        let rows = self.rows(POSTGRES_SEQUENCES).await?;
        Ok(rows.chunk_by(|left, right| left.get(..2) == right.get(..2)).map(parse).collect())
    }

    async fn mysql_counters(&mut self, schemas: &str) -> Result<Vec<Counter>, Error> {
        self.rows(MYSQL_FRESH_COUNTERS).await?;
        let sql = format!(
            "SELECT table_schema, table_name, column_name, column_type FROM information_schema.columns
             WHERE table_schema IN ({schemas}) AND extra LIKE '%auto_increment%'"
        );
        let columns: BTreeMap<_, _> =
            self.rows(&sql).await?.into_iter().map(|row| (name_at(&row, 0), row)).collect();
        let sql = format!(
            "SELECT table_schema, table_name, table_type, auto_increment, engine FROM information_schema.tables
             WHERE table_schema IN ({schemas}) AND table_type <> 'VIEW' ORDER BY 1, 2"
        );
        let parse = |row: &Vec<String>| {
            let mut counter = Counter::new(name_at(row, 0), text(row, 2) == "SEQUENCE");
            if !counter.is_sequence {
                let column = columns.get(&counter.name)?;
                let table = counter.name.clone();
                let name = text(column, 2).to_owned();
                let limit = limit_of(text(column, 3));
                counter.columns.push(CounterColumn { table, name, is_plain: true, limit });
                counter.rebuilds_table = text(row, 4) != "InnoDB";
                counter.next = Some(text(row, 3).parse().unwrap_or(1).max(1));
            }
            Some(counter)
        };
        Ok(self.rows(&sql).await?.iter().filter_map(parse).collect())
    }

    /// Returns the next counter value after all values already stored in the columns that use the
    /// counter. Returns `None` if those columns are empty.
    async fn next_after_rows(&mut self, counter: &Counter) -> Result<Option<i128>, Error> {
        let engine = self.engine;
        let mut values = Vec::new();
        let function = if counter.increment > 0 { "MAX" } else { "MIN" };
        for CounterColumn { table, name, .. } in counter.columns.iter().filter(|it| it.is_plain) {
            let sql =
                format!("SELECT {function}({}) FROM {}", engine.quoted(name), table.quoted(engine));
            let value = self.value(&sql).await?;
            values.extend(value.split('.').next().and_then(|whole| whole.parse::<i128>().ok()));
        }
        Ok(counter.furthest(values.into_iter()).map(|last| last.saturating_add(counter.increment)))
    }
}

/// Compares the counters of the tables of `scope`, and the sequences that belong to no table.
///
/// A counter of the target should continue where the source's does. If the source has none, it should
/// continue after the values in its column.
///
/// # Errors
/// If a query fails.
pub async fn counter_gaps(
    source: &mut Database,
    target: &mut Database,
    scope: Scope<'_>,
) -> Result<Vec<CounterGap>, Error> {
    let (pairs, mut gaps) = pair_counters(source, target, scope).await?;
    for CounterPair { counter, next, source_next } in pairs {
        let wanted = match source_next {
            None => target.next_after_rows(&counter).await?,
            wanted => wanted,
        };
        if let Some(wanted) = wanted.filter(|wanted| counter.is_before(next, *wanted)) {
            gaps.push(counter.gap(target.engine, next, wanted));
        }
    }
    Ok(gaps)
}

/// A counter of the target, with its next value and that of its counterpart in the source.
struct CounterPair {
    counter: Counter,
    next: i128,
    source_next: Option<i128>,
}

/// Reads the counters of both databases. Also returns those that are missing or unreadable.
async fn pair_counters(
    source: &mut Database,
    target: &mut Database,
    Scope { tables, names, is_whole }: Scope<'_>,
) -> Result<(Vec<CounterPair>, Vec<CounterGap>), Error> {
    let lineages = tables.iter().flat_map(|table| table.ancestors.iter().chain([&table.name]));
    let tables: Vec<_> = lineages.cloned().collect();
    let copies: Vec<_> = tables.iter().map(|table| names.of(table)).collect();
    let mut originals = source.counters(&tables).await?;
    let mut counters = target.counters(&copies).await?;
    // Only a query of a MariaDB sequence shows its direction, which the matching needs.
    if target.engine == Engine::MySql {
        target.read_sequences(&mut counters).await?;
    }

    let tables = BTreeSet::from_iter(tables);
    originals.retain(|original| original.columns.is_empty() || original.feeds_any(&tables));
    source.read_sequences(&mut originals).await?;

    let existing: BTreeSet<_> = counters.iter().flat_map(Counter::roles).collect();
    let mut source_values: BTreeMap<Role, Vec<i128>> = BTreeMap::new();
    let mut gaps = Vec::new();
    for original in originals {
        let roles = original.roles_of_copy(names);
        if !roles.iter().any(|role| existing.contains(role)) {
            // A sequence that no table uses matters only if the whole database is compared.
            let is_needed = is_whole || !original.columns.is_empty();
            gaps.extend(is_needed.then(|| CounterGap::Missing { label: original.label() }));
        } else if original.next.is_none() {
            let object = original.name.quoted(source.engine);
            gaps.push(CounterGap::Unreadable { role: "source", object });
        }
        for role in roles {
            source_values.entry(role).or_default().extend(original.next);
        }
    }

    let copies = BTreeSet::from_iter(copies);
    counters.retain(|counter| {
        counter.feeds_any(&copies)
            || counter.roles().iter().any(|role| source_values.contains_key(role))
    });
    target.read_sequences(&mut counters).await?;

    let mut pairs = Vec::new();
    for counter in counters {
        let Some(next) = counter.next else {
            let object = counter.name.quoted(target.engine);
            gaps.push(CounterGap::Unreadable { role: "target", object });
            continue;
        };

        let roles = counter.roles();
        let values = roles.iter().filter_map(|role| source_values.get(role)).flatten();
        let source_next = counter.furthest(values.copied());
        pairs.push(CounterPair { counter, next, source_next });
    }
    Ok((pairs, gaps))
}
