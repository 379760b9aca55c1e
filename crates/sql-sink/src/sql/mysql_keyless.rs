//! Writes MySQL's statements for the updates and deletes of a table without a key.

use std::collections::HashMap;

use super::mysql::{STATEMENT_BYTES, assignments, compared};
use super::{Column, Count, Statement, Step, Verb, join};
use crate::record::Row;
use crate::types::SqlType;

/// The maximum number of distinct rows that one table scan searches for. The limit exists because
/// MySQL compares each scanned row with all of them.
const ROWS_PER_SCAN: usize = 1_000;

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
fn stored(step: &Step<'_>, row: &Row, at: usize) -> String {
    match step.binding.column(at).filter(|column| column.declared.starts_with("char")) {
        Some(_) => format!("RTRIM({})", compared(step, row, at)),
        None => compared(step, row, at),
    }
}

/// Returns the condition that a row has exactly the values of `old`.
fn equals(step: &Step<'_>, old: &Row) -> String {
    join(step.matched(), " AND ", |at| {
        let (name, value) = (step.binding.quoted(at), stored(step, old, at));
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
fn candidates(step: &Step<'_>, rows: &[&Row]) -> String {
    let listed = |at: usize| {
        let (column, name) = (step.binding.column(at)?, step.binding.quoted(at));
        let (values, nulls): (Vec<&Row>, Vec<&Row>) =
            rows.iter().partition(|row| row[at].text().is_some());
        if !values.iter().filter_map(|row| row[at].text()).all(|it| is_searchable(column, it)) {
            return None;
        }
        let list = join(&values, ",", |row| stored(step, row, at));
        let is_listed = (!values.is_empty()).then(|| format!("{name} IN ({list})"));
        let is_null = (!nulls.is_empty()).then(|| format!("{name} IS NULL"));
        Some(join(is_listed.into_iter().chain(is_null), " OR ", |part| part))
    };
    join(step.matched().into_iter().filter_map(listed), "", |part| format!("({part}) AND "))
        + "TRUE"
}

fn finds(step: &Step<'_>, old: &Row) -> String {
    format!("{} AND {}", candidates(step, &[old]), equals(step, old))
}

/// Returns the statement that updates or deletes one row that equals `old`.
pub(super) fn change_one<'a>(step: &Step<'_>, (old, new): (&Row, &Row)) -> Statement<'a> {
    let (table, mut condition) = (&step.binding.name, finds(step, old));
    let others = join(step.unmatched(), ", ", |name| format!("IFNULL(SHA2({name}, 256), '-')"));
    if !others.is_empty() {
        // MySQL reads the changed table in a subquery only through a derived table.
        let variants =
            format!("SELECT COUNT(DISTINCT {others}) AS n FROM {table} WHERE {condition}");
        condition = format!("{condition} AND (SELECT n FROM ({variants}) variants) = 1");
    }
    match step.verb {
        // An update that changes nothing counts no row.
        Verb::UpdateOne => Statement {
            count: if old == new { Count::Ignored } else { Count::Found(1) },
            ..format!("UPDATE {table} SET {} WHERE {condition} LIMIT 1", assignments(step, new))
                .into()
        },
        _ => Statement {
            count: Count::Found(1),
            ..format!("DELETE FROM {table} WHERE {condition} LIMIT 1").into()
        },
    }
}

/// Deletes several rows of a MySQL table without a key in one table scan.
///
/// The table may contain identical rows, and the combined `DELETE` would remove all of them. A
/// query therefore counts the duplicates first.
pub(crate) struct BulkDelete<'s, 'a> {
    step: &'s Step<'a>,
    rows: Vec<&'a Row>,
    /// For each entry of `rows`, the number of identical table rows to delete.
    wanted: Vec<u64>,
}

impl<'s, 'a> BulkDelete<'s, 'a> {
    /// Splits a step of deletes into groups whose statements have a limited size.
    pub(crate) fn of(step: &'s Step<'a>) -> Vec<Self> {
        let mut copies = HashMap::<&Row, u64>::new();
        step.rows.iter().for_each(|(old, _)| *copies.entry(*old).or_default() += 1);
        let (mut groups, mut bytes) = (Vec::<Self>::new(), 0);
        for (old, _) in &step.rows {
            let Some(wanted) = copies.remove(*old) else { continue };
            let size: usize = old.iter().map(|cell| cell.text().map_or(0, str::len) + 8).sum();
            bytes += size;
            match groups.last_mut() {
                Some(group) if group.rows.len() < ROWS_PER_SCAN && bytes < STATEMENT_BYTES => {
                    group.rows.push(old);
                    group.wanted.push(wanted);
                }
                _ => {
                    groups.push(Self { step, rows: vec![old], wanted: vec![wanted] });
                    bytes = size;
                }
            }
        }
        groups
    }

    /// Returns a query that counts the table rows equal to each row to delete. Each result row has
    /// an index into `rows` and the count.
    pub(crate) fn census(&self) -> String {
        let case =
            |(at, row): (usize, &&Row)| format!(" WHEN {} THEN {at}", equals(self.step, row));
        format!(
            "SELECT CASE{} END AS highwater_row, COUNT(*) FROM {} WHERE {} GROUP BY 1",
            join(self.rows.iter().enumerate(), "", case),
            self.step.binding.name,
            candidates(self.step, &self.rows)
        )
    }

    /// Returns the `DELETE` statements, given the duplicate counts from the [`Self::census`] query.
    /// A row gets a separate statement if only some of its duplicates are to be deleted.
    pub(crate) fn statements(&self, census: &[Vec<String>]) -> Vec<Statement<'a>> {
        let counted =
            |row: &Vec<String>| Some((row.first()?.parse().ok()?, row.last()?.parse().ok()?));
        let copies: HashMap<usize, u64> = census.iter().filter_map(counted).collect();
        let table = &self.step.binding.name;
        let (mut statements, mut shared, mut expected) = (Vec::new(), Vec::new(), 0);
        for (at, (row, wanted)) in self.rows.iter().zip(&self.wanted).enumerate() {
            // A row without a count may equal an earlier row in MySQL, as 1.00 equals 1.0.
            if copies.get(&at).is_none_or(|copies| copies > wanted) {
                let sql =
                    format!("DELETE FROM {table} WHERE {} LIMIT {wanted}", finds(self.step, row));
                statements.push(Statement { count: Count::Found(*wanted), ..sql.into() });
            } else {
                shared.push(*row);
                expected += wanted;
            }
        }
        if !shared.is_empty() {
            // The optimizer does not analyze a CASE, which would take long for so many rows.
            let cases = join(&shared, "", |row| format!(" WHEN {} THEN 1", equals(self.step, row)));
            let candidates = candidates(self.step, &shared);
            let sql = format!("DELETE FROM {table} WHERE {candidates} AND CASE{cases} ELSE 0 END");
            statements.push(Statement { count: Count::Found(expected), ..sql.into() });
        }
        statements
    }
}
