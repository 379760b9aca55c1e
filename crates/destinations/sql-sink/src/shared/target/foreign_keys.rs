//! Finds the target's foreign keys that prevent a schema change.

use super::Target;
use crate::error::Result;
use crate::shared::record::TableName;
use crate::shared::sql::{SinkDialect as _, literal};
use crate::shared::types::Engine;

impl Target {
    /// Returns the statements that drop the foreign keys which involve any of a table's `columns`.
    /// Foreign keys defined on the table itself are included only if `with_own` is true.
    pub(crate) async fn foreign_key_removals(
        &mut self,
        name: &TableName,
        columns: &[String],
        with_own: bool,
    ) -> Result<Vec<String>> {
        let engine = self.engine();
        let columns: Vec<_> = columns.iter().map(|column| literal(column)).collect();
        let columns = columns.join(", ");
        let sql = match engine {
            Engine::Postgres => format!(
                "SELECT DISTINCT nspname, relname, conname FROM pg_catalog.pg_constraint
                 JOIN pg_catalog.pg_attribute ON {with_own} AND attrelid = conrelid AND attnum = ANY (conkey)
                     OR attrelid = confrelid AND attnum = ANY (confkey)
                 JOIN pg_catalog.pg_class c ON c.oid = conrelid
                 JOIN pg_catalog.pg_namespace n ON n.oid = relnamespace
                 WHERE contype = 'f' AND conparentid = 0 AND attrelid = to_regclass({}) AND attname IN ({columns})",
                literal(&engine.qualified(name))
            ),
            Engine::MySql => {
                let schema = name.schema.as_deref().map_or("DATABASE()".to_owned(), literal);
                let table = literal(&name.table);
                format!(
                    "SELECT DISTINCT table_schema, table_name, constraint_name FROM information_schema.key_column_usage
                     WHERE referenced_table_schema = {schema} AND referenced_table_name = {table}
                         AND referenced_column_name IN ({columns})
                     OR {with_own} AND table_schema = {schema} AND table_name = {table} AND column_name IN ({columns})
                         AND referenced_table_name IS NOT NULL"
                )
            }
        };

        let kind = if engine == Engine::Postgres { "CONSTRAINT" } else { "FOREIGN KEY" };
        let removal = |row: Vec<String>| {
            let [schema, table, key] = row.try_into().ok()?;
            let child = engine.qualified(&TableName { schema: Some(schema), table });
            Some(format!("ALTER TABLE {child} DROP {kind} {}", engine.quoted(&key)))
        };
        Ok(self.query(&sql).await?.into_iter().filter_map(removal).collect())
    }
}
