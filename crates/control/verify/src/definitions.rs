//! Reads the columns and keys of tables.

use crate::batch::{mysql_catalog, postgres_relations};
use crate::catalog::{Table, text};
use crate::column::Column;
use crate::{Cause, Database, Engine, Error, TableName};

impl Database {
    /// Returns a table's definition, or `None` if the table does not exist.
    pub(crate) async fn describe(&mut self, name: &TableName) -> Result<Option<Table>, Error> {
        let table = match self.engine {
            Engine::Postgres => {
                let tables = self.describe_postgres(std::slice::from_ref(name)).await;
                tables.map(|mut tables| tables.pop().flatten())
            }
            Engine::MySql => self.show_mysql(name).await.map(Some),
        };
        table.or_else(|error| if error.cause == Cause::NotFound { Ok(None) } else { Err(error) })
    }

    /// Returns the definition of each table that exists. `names` must not be empty.
    ///
    /// MySQL silently omits the columns that the user may not read. A statement that relies on the
    /// result must therefore include [`mysql_privilege_check`].
    pub(crate) async fn describe_all(
        &mut self,
        names: &[TableName],
    ) -> Result<Vec<Option<Table>>, Error> {
        match self.engine {
            Engine::Postgres => self.describe_postgres(names).await,
            Engine::MySql => self.describe_mysql(names).await,
        }
    }

    async fn describe_postgres(
        &mut self,
        names: &[TableName],
    ) -> Result<Vec<Option<Table>>, Error> {
        let engine = self.engine;
        let relations = postgres_relations(names);
        // The kinds are tables, partitioned tables, views, materialized views and foreign tables.
        let sql = format!(
            "SELECT wanted.place, c.relkind FROM {relations} WHERE c.relkind IN ('r', 'p', 'v', 'm', 'f')"
        );
        let kinds = self.rows_by_place(&sql, names.len()).await?;
        if kinds.iter().all(Vec::is_empty) {
            return Ok(vec![None; names.len()]);
        }

        // A domain is compared as its base type.
        let sql = format!(
            "WITH RECURSIVE a AS (
                 SELECT wanted.place, attnum, attname, attnotnull, attgenerated,
                        atttypid AS type, atttypmod AS modifier
                 FROM {relations} JOIN pg_attribute ON attrelid = c.oid
                 WHERE attnum > 0 AND NOT attisdropped
                 UNION ALL SELECT place, attnum, attname, attnotnull, attgenerated, typbasetype, typtypmod
                 FROM a JOIN pg_type t ON t.oid = a.type AND typtype = 'd')
             SELECT place, attname, CASE WHEN typnamespace = 'pg_catalog'::regnamespace THEN typname END,
                    modifier, attnotnull, attgenerated <> '',
                    CASE typtype WHEN 'c' THEN format('%s.%I', typnamespace::regnamespace, typname) END
             FROM a JOIN pg_type t ON t.oid = a.type AND typtype <> 'd' ORDER BY attnum"
        );
        let columns = self.rows_by_place(&sql, names.len()).await?;

        // List the key columns of the valid unique indexes that have no predicate or expression.
        // The primary key comes first, and then the replica identity.
        let sql = format!(
            "SELECT wanted.place, indexrelid, attname FROM {relations} JOIN pg_index ON indrelid = c.oid
             CROSS JOIN unnest(indkey) WITH ORDINALITY k (number, part)
             JOIN pg_attribute ON attrelid = indrelid AND attnum = number
             WHERE indisunique AND indisvalid AND indpred IS NULL
             AND indexprs IS NULL AND part <= indnkeyatts
             ORDER BY NOT indisprimary, NOT indisreplident, indexrelid, part"
        );
        let indexes = self.rows_by_place(&sql, names.len()).await?;

        let tables = names.iter().enumerate().map(|(place, name)| {
            // A table that inherits from this one is compared under its own name.
            let only = if text(kinds[place].first()?, 0) == "r" { "ONLY " } else { "" };
            Some(Table {
                engine,
                from: format!("{only}{}", name.quoted(engine)),
                columns: columns[place].iter().map(|row| postgres_column(row)).collect(),
                keys: keys(&indexes[place], 0, 1),
            })
        });
        Ok(tables.collect())
    }

    async fn describe_mysql(&mut self, names: &[TableName]) -> Result<Vec<Option<Table>>, Error> {
        let engine = self.engine;
        let fields = "column_name, column_type, collation_name, is_nullable, ordinal_position";
        let sql = mysql_catalog("columns", fields, names) + " ORDER BY 6";
        let columns = self.rows_by_place(&sql, names.len()).await?;

        // The primary key comes first. `ORDER BY` counts from 1, and the table's place is its first field.
        let fields = "non_unique, index_name <> 'PRIMARY', index_name, seq_in_index, column_name";
        let sql = mysql_catalog("statistics", fields, names) + " ORDER BY 3, 4, 5";
        let indexes = self.rows_by_place(&sql, names.len()).await?;

        let tables =
            names.iter().zip(columns).zip(indexes).map(|((name, columns), mut indexes)| {
                // Without the place, field 0 is `non_unique`, 2 is `index_name` and 4 is `column_name`.
                indexes.retain(|row| text(row, 0) == "0");
                (!columns.is_empty()).then(|| Table {
                    engine,
                    from: name.quoted(engine),
                    columns: columns.iter().map(|row| mysql_column(row)).collect(),
                    keys: keys(&indexes, 2, 4),
                })
            });
        Ok(tables.collect())
    }

    /// Reads one definition with statements whose errors tell a missing table from a missing privilege.
    async fn show_mysql(&mut self, name: &TableName) -> Result<Table, Error> {
        let engine = self.engine;
        let from = name.quoted(engine);
        self.rows(&mysql_privilege_check(name)).await?;
        let columns = self.rows(&format!("SHOW FULL COLUMNS FROM {from}")).await?;
        let indexes = self.rows(&format!("SHOW INDEX FROM {from} WHERE Non_unique = 0")).await?;
        let columns = columns.iter().map(|row| mysql_column(row)).collect();
        // Fields 2 and 4 of SHOW INDEX are `Key_name` and `Column_name`.
        Ok(Table { engine, from, columns, keys: keys(&indexes, 2, 4) })
    }
}

/// Returns a query without rows, which fails unless the user may read every column of a table.
pub(crate) fn mysql_privilege_check(name: &TableName) -> String {
    format!("SELECT * FROM {} LIMIT 0", name.quoted(Engine::MySql))
}

/// Reads a row with a column's name, its built-in type, the type's modifier, whether it is `NOT NULL`,
/// whether it is generated, and its composite type.
fn postgres_column(row: &[String]) -> Column {
    Column {
        is_nullable: text(row, 3) != "t",
        is_generated: text(row, 4) == "t",
        composite_type: text(row, 5).to_owned(),
        ..Column::of_postgres(text(row, 0), text(row, 1), text(row, 2))
    }
}

/// Reads a row that begins like one of `SHOW FULL COLUMNS`: the name, type, collation and nullability.
fn mysql_column(row: &[String]) -> Column {
    Column {
        collation: text(row, 2).to_owned(),
        is_nullable: text(row, 3) != "NO",
        ..Column::of_mysql(text(row, 0), text(row, 1))
    }
}

/// Groups the result rows of an index query into the column names of each index. `index` and
/// `column` are the positions of the index name and the column name in a row.
fn keys(rows: &[Vec<String>], index: usize, column: usize) -> Vec<Vec<String>> {
    let indexes = rows.chunk_by(|left, right| text(left, index) == text(right, index));
    indexes.map(|rows| rows.iter().map(|row| text(row, column).to_owned()).collect()).collect()
}
