//! Builds the multi-row `INSERT` statements with which a direct copy loads a MySQL table.

use super::mysql::{STATEMENT_BYTES, typed_literal};
use super::{Binding, Column, Statement, join};
use crate::shared::record::Row;

/// An `INSERT` for rows whose keys the table does not have.
pub(crate) struct BulkInsert {
    /// The statement up to its first row.
    head: String,
    /// The listed columns, each with its index in a row.
    columns: Vec<(usize, Column)>,
}

impl BulkInsert {
    pub(crate) fn new(binding: &Binding, listed: &[usize]) -> Self {
        let names = join(listed, ", ", |at| binding.quoted(*at).to_owned());
        let columns = listed.iter().filter_map(|at| Some((*at, binding.column(*at)?.clone())));
        Self {
            head: format!("INSERT INTO {} ({names}) VALUES ", binding.name),
            columns: columns.collect(),
        }
    }

    /// Appends a converted row to the last of `statements`, or begins another if that one is full.
    pub(crate) fn push_row(&self, statements: &mut Vec<Statement<'_>>, row: &Row) {
        // A large row gets a statement of its own, which `max_allowed_packet` may just admit.
        let size: usize = row.iter().filter_map(|cell| cell.text()).map(str::len).sum();
        match statements.last_mut() {
            Some(last) if last.sql.len() + size < STATEMENT_BYTES => {
                last.sql.push(',');
                self.push_values(&mut last.sql, row);
            }
            _ => {
                let mut sql = self.head.clone();
                self.push_values(&mut sql, row);
                statements.push(sql.into());
            }
        }
    }

    fn push_values(&self, sql: &mut String, row: &Row) {
        for (index, (at, column)) in self.columns.iter().enumerate() {
            sql.push(if index == 0 { '(' } else { ',' });
            match row[*at].text() {
                Some(text) => sql.push_str(&typed_literal(column, text)),
                None => sql.push_str("NULL"),
            }
        }
        sql.push(')');
    }
}
