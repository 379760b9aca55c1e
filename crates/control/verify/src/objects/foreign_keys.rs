//! Reads foreign keys, and builds the queries that find the rows which violate them.

use std::collections::BTreeMap;

use super::{name_at, schema_list};
use crate::catalog::text;
use crate::{Database, Engine, Error, TableName};

/// Lists one row for each column of a foreign key. A key of a partitioned table is listed once.
/// The last field is true for the `PERIOD` column of a temporal key.
const POSTGRES_KEYS: &str = "\
    SELECT cn.nspname, c.relname, conname, pn.nspname, p.relname, ca.attname, pa.attname,
           convalidated, c.relkind = 'r', p.relkind = 'r',
           place = cardinality(conkey) AND (SELECT indisexclusion FROM pg_index WHERE indexrelid = conindid)
    FROM pg_constraint CROSS JOIN unnest(conkey, confkey) WITH ORDINALITY k (own, other, place)
    JOIN pg_class c ON c.oid = conrelid JOIN pg_namespace cn ON cn.oid = c.relnamespace
    JOIN pg_class p ON p.oid = confrelid JOIN pg_namespace pn ON pn.oid = p.relnamespace
    JOIN pg_attribute ca ON ca.attrelid = conrelid AND ca.attnum = own
    JOIN pg_attribute pa ON pa.attrelid = confrelid AND pa.attnum = other
    WHERE contype = 'f' AND conparentid = 0 ORDER BY 1, 2, 3, place";

/// A foreign key constraint.
#[derive(Clone, Debug)]
pub struct ForeignKey {
    /// The constraint's name.
    pub name: String,
    /// The referring table.
    pub table: TableName,
    /// The referenced table.
    pub parent: TableName,
    /// False for a PostgreSQL constraint that is `NOT VALID`, which existing rows may violate.
    pub is_validated: bool,
    /// An SQL query that finds the rows which violate this foreign key, and selects their foreign
    /// key columns.
    pub violations: String,
}

/// A foreign key with its columns.
pub(super) struct Reference {
    pub(super) key: ForeignKey,
    /// The referring column for each column of the parent. Empty for a temporal key, whose rows
    /// cannot be found by the parent's values.
    pub(super) referring: BTreeMap<String, String>,
}

impl Database {
    /// Returns the foreign keys that lead from or to one of `tables`.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn foreign_keys(&mut self, tables: &[TableName]) -> Result<Vec<ForeignKey>, Error> {
        Ok(self.references(tables).await?.into_iter().map(|reference| reference.key).collect())
    }

    /// Does what [`Self::foreign_keys`] does, and adds the referring column for each referenced one.
    ///
    /// # Errors
    /// If the query fails.
    pub async fn referring_columns(
        &mut self,
        tables: &[TableName],
    ) -> Result<Vec<(ForeignKey, BTreeMap<String, String>)>, Error> {
        Ok(self.references(tables).await?.into_iter().map(|it| (it.key, it.referring)).collect())
    }

    pub(super) async fn references(
        &mut self,
        tables: &[TableName],
    ) -> Result<Vec<Reference>, Error> {
        let engine = self.engine;
        let sql = match engine {
            Engine::Postgres => POSTGRES_KEYS.to_owned(),
            Engine::MySql => format!(
                "SELECT table_schema, table_name, constraint_name, referenced_table_schema,
                        referenced_table_name, column_name, referenced_column_name, 't'
                 FROM information_schema.key_column_usage
                 WHERE referenced_table_name IS NOT NULL AND table_schema IN ({})
                 ORDER BY 1, 2, 3, ordinal_position",
                schema_list(engine, tables)
            ),
        };

        // Fields: 0-1 table, 2 constraint, 3-4 parent, 5-6 column and parent column, 7 is validated.
        // Only PostgreSQL has 8-9, true if the table or parent is not partitioned, and 10, the period.
        let parse = |rows: &[Vec<String>]| {
            let first = &rows[0];
            let table = name_at(first, 0);
            let parent = name_at(first, 3);
            // A foreign key does not apply to the tables that inherit from its tables.
            let from = |name: &TableName, at| {
                format!(
                    "{}{}",
                    if text(first, at) == "t" { "ONLY " } else { "" },
                    name.quoted(engine)
                )
            };

            let mut columns = Vec::new();
            let mut equalities = Vec::new();
            let mut coverage = String::new();
            for row in rows {
                let column = format!("c.{}", engine.quoted(text(row, 5)));
                let parent_column = format!("p.{}", engine.quoted(text(row, 6)));
                if text(row, 10) == "t" {
                    // Several rows of the parent can cover the period together.
                    equalities.push(format!("{parent_column} && {column}"));
                    coverage = format!(" HAVING range_agg({parent_column}) @> {column}");
                } else {
                    equalities.push(format!("{parent_column} = {column}"));
                }
                columns.push(column);
            }

            let violations = format!(
                "SELECT {} FROM {} c WHERE {} IS NOT NULL AND NOT EXISTS (SELECT 1 FROM {} p WHERE {}{coverage})",
                columns.join(", "),
                from(&table, 8),
                columns.join(" IS NOT NULL AND "),
                from(&parent, 9),
                equalities.join(" AND ")
            );
            let name = text(first, 2).to_owned();
            let is_validated = text(first, 7) == "t";
            let referring =
                rows.iter().map(|row| (text(row, 6).to_owned(), text(row, 5).to_owned()));
            let key = ForeignKey { name, table, parent, is_validated, violations };
            let referring = if coverage.is_empty() { referring.collect() } else { BTreeMap::new() };
            Reference { key, referring }
        };

        let rows = self.rows(&sql).await?;
        let keys = rows.chunk_by(|left, right| left.get(..3) == right.get(..3)).map(parse);
        Ok(keys
            .filter(|it| tables.contains(&it.key.table) || tables.contains(&it.key.parent))
            .collect())
    }
}
