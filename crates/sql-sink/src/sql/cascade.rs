//! Builds the SQL that replays a foreign key action, such as `ON DELETE CASCADE`, on a child table
//! in the target.

use super::whole_row::Values;
use super::{Column, Table, join, typed_literal};
use crate::record::DELETED;
use crate::types::{Engine, SqlType};

/// The values of a foreign key's columns in one row, as text in the target's syntax.
pub(crate) type KeyValues = Vec<String>;

/// A child table in the target, with the foreign key columns by which its rows refer to a parent
/// table.
pub(crate) struct ChildRows<'a> {
    pub(crate) engine: Engine,
    pub(crate) table: &'a Table,
    pub(crate) columns: Vec<&'a Column>,
    /// Whether deleted rows stay in the table, marked in the column [`DELETED`].
    pub(crate) is_soft: bool,
}

impl ChildRows<'_> {
    /// Returns the statement that deletes the rows which refer to one of `parents`.
    pub(crate) fn delete(&self, parents: &[KeyValues]) -> String {
        let (rows, condition) = (self.table.rows(self.engine), self.live(&self.refer_to(parents)));
        match self.is_soft {
            true => format!(
                "UPDATE {rows} SET {} = TRUE{} WHERE {condition}",
                self.engine.quoted(DELETED),
                self.kept_times()
            ),
            false => format!("DELETE FROM {rows} WHERE {condition}"),
        }
    }

    /// Returns the `UPDATE` that sets the foreign key columns to `values` in the child rows of
    /// `parents`. A value of `None` means NULL.
    pub(crate) fn set(&self, parents: &[KeyValues], values: &[Option<String>]) -> String {
        let assignments = join(self.columns.iter().zip(values), ", ", |(column, value)| {
            let value = value.as_ref().map(|text| typed_literal(self.engine, column, text));
            format!("{} = {}", self.quoted(column), value.as_deref().unwrap_or("NULL"))
        });
        let (rows, condition) = (self.table.rows(self.engine), self.live(&self.refer_to(parents)));
        format!("UPDATE {rows} SET {assignments}{} WHERE {condition}", self.kept_times())
    }

    /// Returns the assignments that stop MySQL from updating `ON UPDATE CURRENT_TIMESTAMP` columns,
    /// each with a leading comma. A foreign key action leaves such columns unchanged.
    fn kept_times(&self) -> String {
        let is_automatic = |column: &&Column| {
            self.engine == Engine::MySql
                && !column.is_generated
                && column.detail.contains(" ON UPDATE ")
                && !self.columns.contains(column)
        };
        let automatic = self.table.columns.iter().filter(is_automatic);
        join(automatic, "", |column| format!(", {0} = {0}", self.quoted(column)))
    }

    /// Returns true if a row with these values may refer to one of `parents`. Only integers are
    /// compared, because other values can be equal although their texts differ.
    pub(crate) fn may_refer(&self, row: &Values, parents: &[KeyValues]) -> bool {
        let may_equal = |(column, wanted): (&&Column, &String)| match row.get(&column.name) {
            Some(Some(value)) => value == wanted || !matches!(column.kind, SqlType::Integer(_)),
            Some(None) => false,
            None => true,
        };
        parents.iter().any(|parent| self.columns.iter().zip(parent).all(may_equal))
    }

    /// Returns a query for the distinct values of the `wanted` columns in the child rows of
    /// `parents`.
    ///
    /// The query returns at most `limit` rows, and skips rows with a NULL in those columns.
    pub(crate) fn select(&self, parents: &[KeyValues], wanted: &[&Column], limit: usize) -> String {
        let list = join(wanted, ", ", |column| match (self.engine, column.kind) {
            (Engine::MySql, SqlType::Binary(_)) => {
                format!("CONCAT('\\x', HEX({}))", self.quoted(column))
            }
            (Engine::MySql, SqlType::Bits(_)) => format!("BIN({})", self.quoted(column)),
            _ => self.quoted(column),
        });
        let present =
            join(wanted, "", |column| format!(" AND {} IS NOT NULL", self.quoted(column)));
        let (rows, condition) = (self.table.rows(self.engine), self.live(&self.refer_to(parents)));
        format!("SELECT DISTINCT {list} FROM {rows} WHERE {condition}{present} LIMIT {limit}")
    }

    /// Returns true if a foreign key column has a text type whose collation in the target may be
    /// stricter than in the source, for example case-sensitive.
    pub(crate) fn has_strict_text(&self) -> bool {
        self.columns.iter().any(|column| {
            is_text(column) && (self.engine == Engine::Postgres || column.detail.contains("_bin"))
        })
    }

    /// Returns a query for a child row that matches one of `parents` only when case and trailing
    /// spaces are ignored. Rows whose foreign key value is in `exact` are excluded.
    pub(crate) fn near_match(&self, parents: &[KeyValues], exact: &[KeyValues]) -> String {
        let loose = self.any_of(parents, |column, sql| match is_text(column) {
            true => format!("lower(rtrim({sql}))"),
            false => sql,
        });
        let condition = self.live(&format!("{loose} AND NOT {}", self.refer_to(exact)));
        format!("SELECT 1 FROM {} WHERE {condition} LIMIT 1", self.table.rows(self.engine))
    }

    fn refer_to(&self, parents: &[KeyValues]) -> String {
        self.any_of(parents, |_, sql| sql)
    }

    /// Returns the condition that the referring columns equal one of `parents`. `form` is applied to
    /// both sides of each comparison.
    fn any_of(&self, parents: &[KeyValues], form: impl Fn(&Column, String) -> String) -> String {
        let name = |column: &Column| form(column, self.quoted(column));
        let value =
            |column: &Column, text: &str| form(column, typed_literal(self.engine, column, text));
        if let [column] = self.columns[..] {
            let list = join(parents.iter().flatten(), ", ", |text| value(column, text));
            return format!("({} IN ({list}))", name(column));
        }
        let rows = join(parents, " OR ", |values| {
            join(self.columns.iter().zip(values), " AND ", |(column, text)| {
                format!("{} = {}", name(column), value(column, text))
            })
        });
        format!("({rows})")
    }

    fn live(&self, condition: &str) -> String {
        match self.is_soft {
            true => format!("{condition} AND {} IS NOT TRUE", self.engine.quoted(DELETED)),
            false => condition.to_owned(),
        }
    }

    fn quoted(&self, column: &Column) -> String {
        self.engine.quoted(&column.name)
    }
}

const fn is_text(column: &Column) -> bool {
    matches!(column.kind, SqlType::Text(_))
}
