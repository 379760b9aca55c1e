//! Finds the source's indexes that the target lacks. Indexes match by definition, not by name.

use std::collections::BTreeSet;

use crate::batch::{CATALOG_TABLES, mysql_catalog, postgres_relations};
use crate::catalog::text;
use crate::shape::CopyShapes;
use crate::{Database, Engine, Error, TableName, TableReport};

#[derive(Debug, Default)]
struct Index {
    name: String,
    is_unique: bool,
    /// The access method in lower case. Empty for the ordinary ones, B-tree and hash.
    method: String,
    /// The key's column names in lower case. An expression is an empty string.
    columns: Vec<String>,
    /// The expressions and the predicate, as PostgreSQL prints them.
    expressions: String,
}

impl Index {
    /// Reads an index from its rows in the query of [`Database::indexes`].
    fn parse(rows: &[Vec<String>]) -> Self {
        let first = &rows[0];
        Self {
            name: text(first, 0).to_owned(),
            is_unique: text(first, 1) == "0",
            method: Some(text(first, 3).to_lowercase())
                .filter(|method| method != "btree" && method != "hash")
                .unwrap_or_default(),
            columns: rows.iter().map(|row| text(row, 2).to_lowercase()).collect(),
            expressions: text(first, 4).to_owned(),
        }
    }

    /// Returns true if the index has neither an expression nor a predicate.
    fn is_plain(&self) -> bool {
        self.expressions.trim().is_empty() && !self.columns.iter().any(String::is_empty)
    }

    /// Returns true if this index serves the queries of `wanted` and enforces its constraint.
    fn covers(&self, wanted: &Self, is_same_engine: bool) -> bool {
        // Uniqueness needs the same columns in any order. A lookup needs them as a prefix.
        let has_key = match wanted.is_unique {
            true => {
                self.is_unique
                    && BTreeSet::from_iter(&self.columns) == BTreeSet::from_iter(&wanted.columns)
            }
            false => self.columns.starts_with(&wanted.columns),
        };
        has_key
            && self.method == wanted.method
            && (!is_same_engine || self.expressions == wanted.expressions)
    }

    /// Returns true if this index is the translation of `wanted` for another engine, which may index
    /// a hash or a prefix in place of a long column.
    fn translates(&self, wanted: &Self) -> bool {
        let mut parts = self.columns.iter().zip(&wanted.columns);
        self.name.ends_with(&wanted.name)
            && self.is_unique == wanted.is_unique
            && self.columns.len() == wanted.columns.len()
            && parts.all(|(indexed, column)| indexed.is_empty() || indexed == column)
    }
}

impl Database {
    /// Returns the indexes of each table.
    async fn indexes(&mut self, tables: &[TableName]) -> Result<Vec<Vec<Index>>, Error> {
        // A row has an index's name, its "not unique" flag, a column, the method and the expressions.
        let sql = match self.engine {
            Engine::MySql => {
                let fields = "index_name, non_unique, column_name, index_type, '', seq_in_index";
                mysql_catalog("statistics", fields, tables) + " ORDER BY 2, 7"
            }
            Engine::Postgres => format!(
                "SELECT wanted.place, i.relname, (NOT indisunique)::int, attname, amname,
                        concat(pg_get_expr(indexprs, indrelid), ' ', pg_get_expr(indpred, indrelid))
                 FROM {} JOIN pg_index ON indrelid = c.oid
                 JOIN pg_class i ON i.oid = indexrelid JOIN pg_am m ON m.oid = i.relam
                 CROSS JOIN unnest(indkey) WITH ORDINALITY k (number, part)
                 LEFT JOIN pg_attribute ON attrelid = indrelid AND attnum = number
                 WHERE indisvalid AND part <= indnkeyatts ORDER BY i.relname, part",
                postgres_relations(tables)
            ),
        };
        let places = self.rows_by_place(&sql, tables.len()).await?;
        let indexes = places.iter().map(|rows| {
            rows.chunk_by(|left, right| left.first() == right.first()).map(Index::parse).collect()
        });
        Ok(indexes.collect())
    }
}

/// Returns a message for each index of a source table that its target table lacks. Indexes on
/// columns that were deliberately left out are ignored.
pub(super) async fn missing_indexes(
    source: &mut Database,
    target: &mut Database,
    reports: &[TableReport],
    shapes: &CopyShapes,
) -> Result<Vec<String>, Error> {
    let compared: Vec<_> =
        reports.iter().filter(|report| !report.is_missing && report.error.is_none()).collect();
    let mut sides = Vec::new();
    for reports in compared.chunks(CATALOG_TABLES) {
        let sources: Vec<_> = reports.iter().map(|report| report.source.clone()).collect();
        let targets: Vec<_> = reports.iter().map(|report| report.target.clone()).collect();
        let (wanted, existing) = tokio::join!(source.indexes(&sources), target.indexes(&targets));
        sides.extend(wanted?.into_iter().zip(existing?));
    }

    let mut messages = Vec::new();
    let is_same_engine = source.engine == target.engine;
    for (report, (wanted, existing)) in compared.into_iter().zip(sides) {
        let shape = shapes.of(&report.source)?;
        for mut index in wanted {
            // Also skip an index with an expression or a predicate if the copy's columns are reshaped.
            let mut ignored = report.ignored_columns.iter();
            if ignored.any(|column| index.columns.contains(&column.to_lowercase()))
                || shape.changes_columns() && !index.is_plain()
            {
                continue;
            }

            shape.rename_folded(&mut index.columns);
            if existing.iter().any(|copy| copy.covers(&index, is_same_engine))
                || !is_same_engine && existing.iter().any(|copy| copy.translates(&index))
            {
                continue;
            }
            let parts = index.columns.iter().map(|name| if name.is_empty() { "…" } else { name });
            messages.push(format!(
                "{} lacks the {}index {} ({})",
                report.target,
                if index.is_unique { "unique " } else { "" },
                index.name,
                parts.collect::<Vec<_>>().join(", ")
            ));
        }
    }
    Ok(messages)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_unique_index_needs_the_same_columns_and_another_needs_a_prefix() {
        let index = |text: &str| Index {
            is_unique: text.starts_with('!'),
            columns: text.trim_start_matches('!').split(' ').map(str::to_owned).collect(),
            ..Index::default()
        };
        for (existing, wanted, expected) in [
            ("a b", "a", true),
            ("a b", "b", false),
            ("!a", "a", true),
            ("a", "!a", false),
            ("!b a", "!a b", true),
            ("!a b", "!a", false),
        ] {
            assert_eq!(
                index(existing).covers(&index(wanted), true),
                expected,
                "{existing} {wanted}"
            );
        }
    }
}
