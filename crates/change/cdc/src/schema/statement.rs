//! Writes a schema change as SQL, for sources that cannot deliver the original statement.

use highwater_connector::{Column, Dialect, name_parts};

use super::{RemovalReason, SchemaAction, SchemaChange};

/// Quotes the last two parts of a qualified table name. In Oracle, this omits the container name.
fn quote_table(dialect: Dialect, qualified: &str) -> String {
    let parts = name_parts(qualified);
    quote_list(dialect, parts.iter().skip(parts.len().saturating_sub(2)), ".")
}

fn quote_list<'a>(
    dialect: Dialect,
    names: impl Iterator<Item = &'a String>,
    separator: &str,
) -> String {
    names.map(|name| dialect.quote(name)).collect::<Vec<_>>().join(separator)
}

/// Returns a column's SQL definition: its name and type. For MySQL and SQL Server, `not null` is
/// appended if the column is not nullable.
fn column_definition(dialect: Dialect, column: &Column) -> String {
    let is_required = !column.nullable && matches!(dialect, Dialect::MySql | Dialect::SqlServer);
    let constraint = if is_required { " not null" } else { "" };
    format!("{} {}{constraint}", dialect.quote(&column.name), column.source_type)
}

impl SchemaChange {
    /// Generates DDL statements that would cause this schema change. They contain no column values
    /// or defaults.
    ///
    /// Changes that cannot be expressed as a statement are described in a trailing SQL comment.
    pub fn statement(&self, dialect: Dialect) -> String {
        let table = quote_table(dialect, &self.table);
        let mut script = DdlBuilder { change: self, dialect, table, sql: vec![], remarks: vec![] };
        // Consecutive column renames take effect at once, so they are collected and written together.
        let mut renames = Vec::new();
        for action in &self.actions {
            if let SchemaAction::ColumnRenamed { from, to, .. } = action {
                renames.push(ColumnRename { from: from.clone(), to: to.clone() });
            } else {
                script.rename_columns(&mut renames);
                script.add(action);
            }
        }

        script.rename_columns(&mut renames);
        if !script.remarks.is_empty() {
            // A line break in a name would end the comment.
            script.sql.push(format!("-- {}", script.remarks.join("; ").replace(['\n', '\r'], " ")));
        }
        script.sql.join("; ")
    }
}

struct ColumnRename {
    from: String,
    to: String,
}

/// A builder for the SQL statements that describe one schema change.
struct DdlBuilder<'a> {
    change: &'a SchemaChange,
    dialect: Dialect,
    /// The table's quoted name after the change.
    table: String,
    sql: Vec<String>,
    remarks: Vec<String>,
}

impl DdlBuilder<'_> {
    fn add(&mut self, action: &SchemaAction) {
        let dialect = self.dialect;
        let table = self.table.clone();
        match action {
            SchemaAction::TableCreated => self.create_table(),
            SchemaAction::TableRenamed { from } => self.rename_table(from, &self.change.table),
            SchemaAction::ParentRenamed { from, to, .. } => self.rename_table(from, to),
            SchemaAction::TableReplaced { .. } => {
                self.remarks.push(format!("{table} replaces another table of that name"));
            }
            SchemaAction::TableDropped if self.change.is_displaced => {
                self.remarks.push(format!("the table that {table} replaced was dropped"));
            }
            SchemaAction::TableDropped => self.sql.push(format!("DROP TABLE {table}")),
            SchemaAction::PartitionDetached { parents } => {
                let parent = parents.first().map(|parent| quote_table(dialect, &parent.table));
                self.remarks.extend(parent.map(|name| format!("{table} was detached from {name}")));
            }
            SchemaAction::PartitionAttached => {
                let parent =
                    self.change.parents.first().map(|parent| quote_table(dialect, &parent.table));
                self.remarks.extend(parent.map(|name| format!("{table} was attached to {name}")));
            }
            SchemaAction::ColumnRemoved { name, reason: RemovalReason::Excluded, .. } => {
                self.remarks.push(format!("column {} of {table} is excluded", dialect.quote(name)));
            }
            SchemaAction::ColumnDropped { name, .. } | SchemaAction::ColumnRemoved { name, .. } => {
                self.alter(&format!("DROP COLUMN {}", dialect.quote(name)));
            }
            SchemaAction::ColumnRetyped { name, .. }
            | SchemaAction::NullabilityChanged { name, .. }
            | SchemaAction::ColumnAdded { name, .. } => {
                if let Some(column) = self.change.columns.iter().find(|column| column.name == *name)
                {
                    self.alter(&column_clause(dialect, action, column));
                }
            }
            SchemaAction::KeyChanged { to, .. } if to.is_empty() => {
                self.remarks.push(format!("{table} no longer has a record key"));
            }
            SchemaAction::KeyChanged { to, .. } => {
                self.alter(&format!("ADD PRIMARY KEY ({})", quote_list(dialect, to.iter(), ", ")));
            }
            SchemaAction::ColumnsReordered => {
                self.remarks.push(format!("the columns of {table} have another order"));
            }
            SchemaAction::ColumnRenamed { .. } | SchemaAction::Unknown => {}
        }
    }

    fn alter(&mut self, clause: &str) {
        let statement = format!("ALTER TABLE {} {clause}", self.table);
        // One definition can cover both a new type and a new nullability.
        if !self.sql.contains(&statement) {
            self.sql.push(statement);
        }
    }

    fn create_table(&mut self) {
        let dialect = self.dialect;
        let columns = &self.change.columns;
        let mut parts: Vec<String> =
            columns.iter().map(|column| column_definition(dialect, column)).collect();
        let key = columns.iter().filter(|column| column.key).map(|column| &column.name);
        let key = quote_list(dialect, key, ", ");
        if !key.is_empty() {
            parts.push(format!("PRIMARY KEY ({key})"));
        }
        self.sql.push(format!("CREATE TABLE {} ({})", self.table, parts.join(", ")));
    }

    fn rename_table(&mut self, from: &str, to: &str) {
        let dialect = self.dialect;
        let old = name_parts(from);
        let new = name_parts(to);
        let mut current = quote_table(dialect, from);
        let is_mysql = dialect == Dialect::MySql;
        let (old_schema, old_name, schema, name) = match (&old[..], &new[..]) {
            ([.., old_schema, old_name], [.., schema, name]) if !is_mysql => {
                (old_schema, old_name, schema, name)
            }
            _ => {
                let statement = format!("RENAME TABLE {current} TO {}", quote_table(dialect, to));
                return self.sql.push(statement);
            }
        };

        if old_schema != schema {
            let schema = dialect.quote(schema);
            self.sql.push(match dialect {
                Dialect::SqlServer => format!("ALTER SCHEMA {schema} TRANSFER {current}"),
                _ => format!("ALTER TABLE {current} SET SCHEMA {schema}"),
            });
            current = format!("{schema}.{}", dialect.quote(old_name));
        }

        if old_name != name {
            self.sql.push(match dialect {
                Dialect::SqlServer => sp_rename(&current, name),
                _ => format!("ALTER TABLE {current} RENAME TO {}", dialect.quote(name)),
            });
        }
    }

    /// Writes the statements for column renames, ordered so that no new name is still in use.
    /// Columns that swap names go through a temporary name.
    fn rename_columns(&mut self, renames: &mut Vec<ColumnRename>) {
        while !renames.is_empty() {
            let is_free =
                |rename: &ColumnRename| renames.iter().all(|other| other.from != rename.to);
            let ColumnRename { from, to } = if let Some(index) = renames.iter().position(is_free) {
                renames.remove(index)
            } else {
                let ColumnRename { from, to } = renames.remove(0);
                let temporary = format!("{from}__swap");
                renames.push(ColumnRename { from: temporary.clone(), to });
                ColumnRename { from, to: temporary }
            };

            let from = self.dialect.quote(&from);
            if self.dialect == Dialect::SqlServer {
                self.sql.push(sp_rename(&format!("{}.{from}", self.table), &to) + ", 'COLUMN'");
            } else {
                self.alter(&format!("RENAME COLUMN {from} TO {}", self.dialect.quote(&to)));
            }
        }
    }
}

/// Returns the `ALTER TABLE` clause that adds a column, or changes its type or nullability.
fn column_clause(dialect: Dialect, action: &SchemaAction, column: &Column) -> String {
    let name = dialect.quote(&column.name);
    let definition = column_definition(dialect, column);
    match (action, dialect) {
        (SchemaAction::ColumnAdded { .. }, Dialect::Postgres | Dialect::MySql) => {
            format!("ADD COLUMN {definition}")
        }
        (SchemaAction::ColumnAdded { .. }, _) => format!("ADD {definition}"),
        (_, Dialect::MySql) => format!("MODIFY COLUMN {definition}"),
        (_, Dialect::SqlServer) => format!("ALTER COLUMN {definition}"),
        (SchemaAction::ColumnRetyped { .. }, Dialect::Oracle) => format!("MODIFY {definition}"),
        (SchemaAction::ColumnRetyped { .. }, _) => {
            format!("ALTER COLUMN {name} TYPE {}", column.source_type)
        }
        (_, Dialect::Oracle) if column.nullable => format!("MODIFY {name} NULL"),
        (_, Dialect::Oracle) => format!("MODIFY {name} NOT NULL"),
        _ if column.nullable => format!("ALTER COLUMN {name} DROP NOT NULL"),
        _ => format!("ALTER COLUMN {name} SET NOT NULL"),
    }
}

fn sp_rename(object: &str, name: &str) -> String {
    format!("EXEC sp_rename '{}', '{}'", object.replace('\'', "''"), name.replace('\'', "''"))
}
