//! Finds the other connectors that write a target table, in `highwater_tables`.

use highwater_destination::internal::OtherWriter;

use super::Target;
use super::checkpoint::TABLES;
use super::copy_state::{CopyState, row_name};
use crate::error::Result;
use crate::record::{Shape, TableName};
use crate::sql::literal;
use crate::types::Engine;

/// Returns the SQL statement that makes the target forget the tables of a connector that is gone.
pub(crate) fn deregistration(connector: &str) -> String {
    format!(
        "DELETE FROM {TABLES} WHERE connector = {} AND (source_table <> '' OR target_table LIKE '#%')",
        literal(connector)
    )
}

/// Returns the names under which a sink may have listed `table`. One in the sessions' default schema
/// can be listed with or without it.
fn spellings(table: &TableName, default_schema: &str) -> Vec<TableName> {
    let other_schema = match table.schema.as_deref() {
        None => Some(default_schema.to_owned()),
        Some(schema) if schema == default_schema => None,
        Some(_) => return vec![table.clone()],
    };
    vec![table.clone(), TableName { schema: other_schema, table: table.table.clone() }]
}

impl Target {
    /// Returns the other connectors that write the target table of `shape`.
    pub(crate) async fn other_writers(&mut self, shape: &Shape) -> Result<Vec<OtherWriter>> {
        let others = format!("{TABLES} WHERE connector <> {}", literal(&self.connector));
        let function = match self.engine() {
            Engine::Postgres => "current_schema()",
            Engine::MySql => "DATABASE()",
        };
        // Most targets have one sink, for which this query has no row.
        let found = self.query(&format!("SELECT {function} FROM {others} LIMIT 1")).await?.concat();
        let Some(default_schema) = found.first() else { return Ok(Vec::new()) };

        // A sink that never removes rows reserves no table, and has only the row of its state.
        let reserved = spellings(&shape.table, default_schema);
        let partition = spellings(&shape.copy_name().table, default_schema);
        let states = reserved.iter().chain(&partition).map(|name| row_name(&name.to_string()));
        let names: Vec<_> =
            reserved.iter().map(|name| literal(&name.to_string())).chain(states).collect();
        let sql = format!(
            "SELECT connector, source_name, source_table FROM {others} AND target_table IN ({}) \
             ORDER BY connector",
            names.join(", ")
        );

        let own_source = shape.source.as_ref().map(|(_, table)| table);
        let writer = |row: Vec<String>| {
            let [connector, state, reserved] = row.try_into().ok()?;
            let source =
                if reserved.is_empty() { CopyState::parse(&state).source } else { Some(reserved) };
            let has_same_source = source.is_some() && source.as_ref() == own_source;
            Some(OtherWriter { connector, has_same_source })
        };
        Ok(self.query(&sql).await?.into_iter().filter_map(writer).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_table_of_the_default_schema_has_two_spellings() {
        let names = |schema: Option<&str>| {
            let table = TableName { schema: schema.map(str::to_owned), table: "t".to_owned() };
            Vec::from_iter(spellings(&table, "public").iter().map(ToString::to_string))
        };

        assert_eq!(names(None), ["t", "public.t"]);
        assert_eq!(names(Some("public")), ["public.t", "t"]);
        assert_eq!(names(Some("sales")), ["sales.t"]);
    }
}
