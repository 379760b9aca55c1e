//! Writes the `CREATE TABLE` statement of a copy, whether records or a catalog describe its columns.

use super::{MARKER, SinkDialect as _, join};
use crate::shared::record::TableName;
use crate::shared::types::Engine;

/// The definition of a table that the target lacks.
#[derive(Clone)]
pub(crate) struct TableToCreate {
    pub(crate) name: TableName,
    pub(crate) columns: Vec<NewColumn>,
    /// The names of the primary key's columns, in the order of its index.
    pub(crate) key: Vec<String>,
    /// MySQL's table options. PostgreSQL ignores them.
    pub(crate) options: String,
}

#[derive(Clone)]
pub(crate) struct NewColumn {
    pub(crate) name: String,
    /// The column's SQL, which starts with its quoted name.
    pub(crate) definition: String,
}

impl TableToCreate {
    /// Returns the option by which the sink recognizes a MySQL table after a rename.
    pub(crate) fn marker(token: &str) -> String {
        format!("COMMENT='{MARKER}{token}'")
    }

    /// Returns the statement for a task, which may race with another task.
    pub(crate) fn statement(&self, engine: Engine) -> String {
        let name = engine.qualified(&self.name);
        let parts = self.parts(engine).join(", ");
        format!("CREATE TABLE IF NOT EXISTS {name} ({parts}){}", self.ending(engine))
    }

    /// Returns the statement for a script, with one column on each line.
    pub(crate) fn script(&self, engine: Engine) -> String {
        let name = engine.qualified(&self.name);
        let parts = self.parts(engine).join(",\n    ");
        format!("CREATE TABLE {name} (\n    {parts}\n){}", self.ending(engine))
    }

    fn parts(&self, engine: Engine) -> Vec<String> {
        let mut parts: Vec<_> =
            self.columns.iter().map(|column| column.definition.clone()).collect();

        let key = join(&self.key, ", ", |name| engine.quoted(name));
        if !key.is_empty() {
            parts.push(format!("PRIMARY KEY ({key})"));
        }
        parts
    }

    fn ending(&self, engine: Engine) -> String {
        match engine {
            Engine::Postgres => String::new(),
            Engine::MySql => format!(" ENGINE=InnoDB {}", self.options).trim_end().to_owned(),
        }
    }
}
