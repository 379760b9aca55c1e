//! Writes MySQL's statements for the updates and deletes of a table without a key.

use std::collections::{HashMap, HashSet};

use super::mysql::{STATEMENT_BYTES, assignments, compared};
use super::{BatchStep, Column, CountCheck, Statement, Verb, join, literal};
use crate::shared::record::Row;
use crate::shared::types::SqlType;

/// The maximum number of distinct rows that one table scan searches for.
const ROWS_PER_SCAN: usize = 1_000;

/// The number of rows in a block of a search. A scanned row is compared only with the rows of the
/// blocks that list its values, so the square root of [`ROWS_PER_SCAN`] is the cheapest size.
const ROWS_PER_BLOCK: usize = 32;

/// Returns true if comparing a column with this value can use an index, and cannot fail because
/// the column's character set lacks a character.
fn is_searchable(column: &Column, text: &str) -> bool {
    match column.kind {
        SqlType::Text(_) => text.is_ascii() || column.detail.contains("utf8mb4"),
        SqlType::Json | SqlType::Other | SqlType::Bits(_) | SqlType::Float32 => false,
        _ => true,
    }
}

/// Returns the value of column `at` of `row` as MySQL stores it. For example, a `char` column drops
/// trailing spaces.
fn stored(step: &BatchStep<'_>, row: &Row, at: usize) -> String {
    match step.binding.column(at).filter(|column| column.declared.starts_with("char")) {
        Some(_) => format!("RTRIM({})", compared(step, row, at)),
        None => compared(step, row, at),
    }
}

/// Returns the condition that a row has exactly the values of `old`.
fn equals_condition(step: &BatchStep<'_>, old: &Row) -> String {
    join(step.matched(), " AND ", |at| {
        let name = step.binding.quoted(at);
        let value = stored(step, old, at);
        match step.binding.column(at).map(|column| column.kind) {
            Some(SqlType::Text(_)) => {
                format!("CAST(CONVERT({name} USING utf8mb4) AS BINARY) <=> CAST({value} AS BINARY)")
            }
            _ => format!("{name} <=> {value}"),
        }
    })
}

/// Returns an SQL condition that narrows the search for `rows` by using an index. The condition may
/// also match other rows.
fn candidates(step: &BatchStep<'_>, rows: &[&Row]) -> String {
    let listed = |at: usize| {
        let column = step.binding.column(at)?;
        let name = step.binding.quoted(at);
        let (values, nulls): (Vec<&Row>, Vec<&Row>) =
            rows.iter().partition(|row| row[at].text().is_some());
        if !values.iter().filter_map(|row| row[at].text()).all(|it| is_searchable(column, it)) {
            return None;
        }

        let mut parts = Vec::new();
        if !values.is_empty() {
            let list = join(&values, ",", |row| stored(step, row, at));
            parts.push(format!("{name} IN ({list})"));
        }
        if !nulls.is_empty() {
            parts.push(format!("{name} IS NULL"));
        }
        Some(parts.join(" OR "))
    };
    join(step.matched().into_iter().filter_map(listed), "", |part| format!("({part}) AND "))
        + "TRUE"
}

/// Returns the condition that finds the rows which equal `old`.
fn find_condition(step: &BatchStep<'_>, old: &Row) -> String {
    if step.binding.needs_no_values() {
        return "TRUE".to_owned();
    }
    format!("{} AND {}", candidates(step, &[old]), equals_condition(step, old))
}

/// Returns the statement that updates or deletes one row that equals `old`.
pub(super) fn change_one<'a>(step: &BatchStep<'_>, old: &Row, new: &Row) -> Statement<'a> {
    let table = &step.binding.name;
    let mut condition = find_condition(step, old);
    let others = join(step.unmatched(), ", ", |name| format!("IFNULL(SHA2({name}, 256), '-')"));
    if !others.is_empty() {
        // The row is changed only if all matching rows are equal in the columns that `old` lacks. MySQL
        // reads the changed table in a subquery only through a derived table.
        let variants =
            format!("SELECT COUNT(DISTINCT {others}) AS n FROM {table} WHERE {condition}");
        condition = format!("{condition} AND (SELECT n FROM ({variants}) variants) = 1");
    }

    match step.verb {
        // An update that changes nothing counts no row.
        Verb::UpdateOne => Statement {
            count: if old == new { CountCheck::Ignored } else { CountCheck::Found(1) },
            ..format!("UPDATE {table} SET {} WHERE {condition} LIMIT 1", assignments(step, new))
                .into()
        },
        _ => Statement {
            count: CountCheck::Found(1),
            ..format!("DELETE FROM {table} WHERE {condition} LIMIT 1").into()
        },
    }
}

/// Formats a column's new value as a branch of a `CASE` expression. MySQL converts all branches to
/// one type, so numbers with a fraction are quoted to prevent rounding.
fn branch(step: &BatchStep<'_>, row: &Row, at: usize) -> String {
    match (step.binding.column(at).map(|column| column.kind), row[at].text()) {
        (Some(SqlType::Decimal(_) | SqlType::Float32 | SqlType::Float64), Some(text)) => {
            literal(text)
        }
        _ => compared(step, row, at),
    }
}

/// The updates or deletes that have identical old rows, in a table without a key.
struct IdenticalRows<'a> {
    old: &'a Row,
    /// The new row of each change. For a delete, the entry is the old row.
    new: Vec<&'a Row>,
    /// Whether an earlier group of updates creates more table rows that are identical to the old
    /// row.
    is_produced: bool,
}

/// A group of updates or deletes that is applied in one scan of a table without a key.
///
/// The shared statement changes all duplicates of a row. A query therefore counts each row's
/// duplicates first.
pub(crate) struct BulkChange<'s, 'a> {
    step: &'s BatchStep<'a>,
    rows: Vec<IdenticalRows<'a>>,
}

impl<'s, 'a> BulkChange<'s, 'a> {
    /// Splits a step into groups whose statements have a limited size.
    pub(crate) fn of(step: &'s BatchStep<'a>) -> Vec<Self> {
        // The new rows of each distinct old row. The first occurrence of an old row takes them all.
        let mut changes = HashMap::<&Row, Vec<&Row>>::new();
        for (old, new) in &step.rows {
            changes.entry(*old).or_default().push(*new);
        }
        let mut groups = Vec::<Self>::new();
        let mut bytes = 0;
        let mut produced = HashSet::<&Row>::new();
        for &(old, first_new) in &step.rows {
            let Some(new) = changes.remove(old) else { continue };
            let size_of = |row: &Row| -> usize {
                row.iter().map(|cell| cell.text().map_or(0, str::len) + 8).sum()
            };
            let mut size = size_of(old);
            if step.verb == Verb::UpdateOne {
                size += size_of(first_new);
            }
            bytes += size;
            let last = groups.last();
            if last
                .is_none_or(|group| group.rows.len() >= ROWS_PER_SCAN || bytes >= STATEMENT_BYTES)
            {
                let earlier = last.into_iter().flat_map(|group| &group.rows);
                produced.extend(earlier.flat_map(|copies| copies.new.iter().copied()));
                groups.push(Self { step, rows: Vec::new() });
                bytes = size;
            }

            if let Some(group) = groups.last_mut() {
                group.rows.push(IdenticalRows { old, new, is_produced: produced.contains(old) });
            }
        }
        groups
    }

    /// Returns a query that counts the table rows which equal each old row of this group. A result
    /// row has the old row's position in the group, and its count.
    pub(crate) fn census(&self) -> String {
        let rows: Vec<_> = self.rows.iter().map(|copies| copies.old).collect();
        format!(
            "SELECT {} AS highwater_row, COUNT(*) FROM {} WHERE {} GROUP BY 1",
            self.index_among(&rows),
            self.step.binding.name,
            candidates(self.step, &rows)
        )
    }

    /// Returns an SQL expression for the position in `rows` of the entry that equals the scanned
    /// table row, or NULL if none does.
    ///
    /// It uses `CASE` because the optimizer does not analyze that. Analyzing so many conditions
    /// would be slow.
    fn index_among(&self, rows: &[&Row]) -> String {
        let block = |(number, rows): (usize, &[&Row])| {
            let cases = join((number * ROWS_PER_BLOCK..).zip(rows), "", |(at, row)| {
                format!(" WHEN {} THEN {at}", equals_condition(self.step, row))
            });
            format!("IF({}, CASE{cases} END, NULL)", candidates(self.step, rows))
        };
        format!("COALESCE({})", join(rows.chunks(ROWS_PER_BLOCK).enumerate(), ", ", block))
    }

    /// Returns the statements that apply this group of changes. `census` is the result of the
    /// [`Self::census`] query.
    ///
    /// A row gets separate statements unless all its duplicates change in the same way.
    pub(crate) fn statements(&self, census: &[Vec<String>]) -> Vec<Statement<'a>> {
        let counted =
            |row: &Vec<String>| Some((row.first()?.parse().ok()?, row.last()?.parse().ok()?));
        let counts: HashMap<usize, usize> = census.iter().filter_map(counted).collect();
        let mut separate = Vec::new();
        let mut shared = Vec::new();
        for (at, copies) in self.rows.iter().enumerate() {
            // A row without a count may equal an earlier row in MySQL, as 1.00 equals 1.0.
            let takes_all = counts.get(&at).is_some_and(|count| *count <= copies.new.len());
            // `is_sorted_by` with equality tests that all new rows are the same.
            if takes_all && !copies.is_produced && copies.new.is_sorted_by(PartialEq::eq) {
                shared.push(copies);
            } else {
                let runs = copies.new.chunk_by(PartialEq::eq);
                separate.extend(runs.map(|run| self.change_some(copies.old, run)));
            }
        }

        // The shared statement comes first, because other updates can add copies of its rows.
        let mut statements = self.change_all(&shared);
        statements.extend(separate);
        statements
    }

    /// Returns the affected-row count that MySQL reports for the identical changes from `old` to
    /// `new`. MySQL does not count an update that changes nothing.
    fn counted(&self, old: &Row, new: &[&Row]) -> u64 {
        let is_counted = self.step.verb == Verb::DeleteOne || new.first() != Some(&old);
        if is_counted { new.len() as u64 } else { 0 }
    }

    /// Returns the statement that changes as many duplicates of the row `old` as `new` has entries.
    /// All entries of `new` are equal.
    fn change_some(&self, old: &Row, new: &[&Row]) -> Statement<'a> {
        let table = &self.step.binding.name;
        let condition = find_condition(self.step, old);
        let head = match (self.step.verb, new.first()) {
            (Verb::UpdateOne, Some(new)) => {
                format!("UPDATE {table} SET {}", assignments(self.step, new))
            }
            _ => format!("DELETE FROM {table}"),
        };
        let sql = format!("{head} WHERE {condition} LIMIT {}", new.len());
        Statement { count: CountCheck::Found(self.counted(old, new)), ..sql.into() }
    }

    /// Returns the statements that change every duplicate of the old rows in `shared`, in one table
    /// scan.
    fn change_all(&self, shared: &[&IdenticalRows<'a>]) -> Vec<Statement<'a>> {
        if shared.is_empty() {
            return Vec::new();
        }

        let step = self.step;
        let table = &self.step.binding.name;
        let rows: Vec<_> = shared.iter().map(|copies| copies.old).collect();
        let index = self.index_among(&rows);
        let condition = format!("{} AND {index} IS NOT NULL", candidates(step, &rows));
        let count = CountCheck::Found(
            shared.iter().map(|copies| self.counted(copies.old, &copies.new)).sum(),
        );
        if step.verb == Verb::DeleteOne {
            let sql = format!("DELETE FROM {table} WHERE {condition}");
            return vec![Statement { count, ..sql.into() }];
        }

        // An assignment sees the results of earlier ones, so the first one stores the row's index.
        let mut selector = format!("(@highwater_row := {index})");
        let set = join(step.assigned(), ", ", |at| {
            let new = shared.iter().filter_map(|copies| copies.new.first()).enumerate();
            let cases =
                join(new, "", |(nth, row)| format!(" WHEN {nth} THEN {}", branch(step, row, at)));
            // Only the first assignment computes the index.
            let selector = std::mem::replace(&mut selector, "@highwater_row".to_owned());
            format!("{} = CASE {selector}{cases} END", step.binding.quoted(at))
        });
        let sql = format!("UPDATE {table} SET {set} WHERE {condition}");

        // MySQL takes a variable's type from the value that it has before the statement.
        vec!["SET @highwater_row = 0".to_owned().into(), Statement { count, ..sql.into() }]
    }
}
