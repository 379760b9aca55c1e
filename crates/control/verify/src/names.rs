//! Table names, and the rule by which the SQL sink names the target table of a source table.

use highwater_connector::rows::ReadTable;
use highwater_connector::{Dialect, name_parts};

use crate::Engine;
use crate::shape::CopyShapes;

/// A table's name. In MySQL, the schema is the database.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TableName {
    /// The schema.
    pub schema: String,
    /// The name within the schema.
    pub table: String,
}

impl TableName {
    /// Returns the name of a table of a [`crate::RowSource`], which can have any number of parts.
    /// `name` is the whole name as the connector describes it, and the schema is empty.
    pub fn described(name: &str) -> Self {
        Self { schema: String::new(), table: name.to_owned() }
    }

    /// Returns true for a result of [`Self::described`].
    pub const fn is_described(&self) -> bool {
        self.schema.is_empty()
    }

    /// Returns true if `name` refers to `column` of this table. `name` has the form `COLUMN`,
    /// `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN`.
    pub(crate) fn is_column(&self, column: &str, name: &str) -> bool {
        if self.is_described() {
            return name.len() >= column.len()
                && format!(".{self}.{column}").ends_with(&format!(".{name}"));
        }
        [column, &format!("{}.{column}", self.table), &format!("{self}.{column}")].contains(&name)
    }

    /// Returns the quoted name, for use in an SQL statement.
    pub fn quoted(&self, engine: Engine) -> String {
        format!("{}.{}", engine.quoted(&self.schema), engine.quoted(&self.table))
    }
}

impl std::fmt::Display for TableName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.is_described() {
            true => f.write_str(&self.table),
            false => write!(f, "{}.{}", self.schema, self.table),
        }
    }
}

/// Maps the name of a source table to the name of the target table that the SQL sink writes it to.
#[derive(Clone, Debug)]
pub struct TargetNames {
    /// The engines of the source and the target.
    pub(crate) engines: [Engine; 2],
    pub(crate) source_database: String,
    /// The schema used for unqualified table names.
    pub(crate) default_schema: String,
    /// The sink's `table.name.format`.
    pub(crate) format: Option<String>,
    /// Whether the target's names are converted to lower case.
    pub(crate) is_folded: bool,
    /// Whether the target itself converts the names of tables, as under `lower_case_table_names=1`.
    pub(crate) is_folded_by_server: bool,
    pub(crate) shapes: CopyShapes,
}

impl TargetNames {
    /// Returns the name of a table in the target's default schema.
    pub fn unqualified(&self, table: &str) -> TableName {
        TableName { schema: self.default_schema.clone(), table: table.to_owned() }
    }

    /// Makes the names lower-case if `is_folded` is true.
    #[must_use]
    pub fn folded(self, is_folded: bool) -> Self {
        Self { is_folded, ..self }
    }

    /// Applies a destination's rule `rename`.
    #[must_use]
    pub fn shaped(self, shapes: &CopyShapes) -> Self {
        Self { shapes: shapes.clone(), ..self }
    }

    fn renamed(&self, source: &TableName) -> Option<TableName> {
        let mut parts = name_parts(&self.shapes.copy_name(source)?);
        let table = parts.pop()?;
        Some(TableName { schema: parts.pop().unwrap_or_default(), table })
    }

    /// Returns the name of a source column in the target.
    pub(crate) fn column(&self, table: &TableName, column: &str) -> String {
        self.shapes.of(table).unwrap_or_default().copy_name(column).to_owned()
    }

    /// Returns the name of the target table to which the SQL sink writes a source table.
    pub fn of(&self, source: &TableName) -> TableName {
        let renamed = self.renamed(source);
        let TableName { schema, table } = renamed.as_ref().unwrap_or(source);
        match self.engines[0] {
            Engine::Postgres => self.named([&self.source_database, schema, table], true),
            Engine::MySql => self.named([schema, schema, table], false),
        }
    }

    /// Does what [`Self::of`] does, for a table of a [`crate::RowSource`].
    pub(crate) fn of_read(&self, table: &ReadTable) -> TableName {
        let database = table.database.as_deref().unwrap_or_default();
        let schema = table.schema.as_deref().unwrap_or(database);
        let has_prefix = table.schema.is_some() && table.dialect != Some(Dialect::Oracle);
        match self.renamed(&TableName::described(&table.name)) {
            Some(new) => self.named([database, &new.schema, &new.table], has_prefix),
            None => self.named([database, schema, &table.table], has_prefix),
        }
    }

    /// Builds the target's name from the parts of the source's name. Without a format, a MySQL
    /// target prefixes the table with its schema if `has_prefix` is true, except for default schemas.
    fn named(&self, [database, schema, table]: [&str; 3], has_prefix: bool) -> TableName {
        let is_folded = self.is_folded || self.is_folded_by_server;
        let fold = |name: &str| if is_folded { name.to_lowercase() } else { name.to_owned() };
        let named = |schema: Option<&str>, table: &str| TableName {
            schema: schema.map_or_else(|| self.default_schema.clone(), fold),
            table: fold(table),
        };
        let Some(format) = &self.format else {
            return match self.engines[1] {
                Engine::Postgres => named(Some(schema).filter(|it| !it.is_empty()), table),
                Engine::MySql if has_prefix && !matches!(schema, "public" | "dbo") => {
                    named(None, &format!("{schema}_{table}"))
                }
                Engine::MySql => named(None, table),
            };
        };

        let values =
            [("${source.db}", database), ("${source.schema}", schema), ("${source.table}", table)];
        // Only a dot of the format itself separates the schema from the table.
        let mut parts = Vec::new();
        let mut part = String::new();
        let mut rest = format.as_str();
        while let Some(letter) = rest.chars().next() {
            let value = values.iter().find(|(name, _)| rest.starts_with(name));
            match value {
                Some((_, value)) => part.push_str(value),
                None if letter == '.' => parts.push(std::mem::take(&mut part)),
                None => part.push(letter),
            }
            rest = &rest[value.map_or(letter.len_utf8(), |(name, _)| name.len())..];
        }
        named(parts.last().map(String::as_str), &part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Engine::{MySql, Postgres};

    #[test]
    fn a_column_of_a_described_table_is_named_by_whole_parts() {
        let names = ["C", "T.C", "HR.T.C", "P.HR.T.C", "R.T.C", "U.C", "HR.C"];
        let found = names.map(|name| TableName::described("P.HR.T").is_column("C", name));
        assert_eq!(found, [true, true, true, true, false, false, false]);
    }

    #[test]
    fn a_copy_is_named_as_the_sink_names_it() {
        for (engines, format, schema, expected) in [
            ([Postgres, Postgres], None, "s", "s|a.b"),
            ([MySql, Postgres], None, "s", "s|a.b"),
            ([Postgres, MySql], None, "public", "own|a.b"),
            ([Postgres, MySql], None, "s", "own|s_a.b"),
            ([MySql, MySql], None, "s", "own|a.b"),
            ([Postgres, Postgres], Some("${source.db}_${source.table}"), "s", "own|shop_a.b"),
            ([MySql, Postgres], Some("é_${source.db}.${source.table}"), "s", "é_s|a.b"),
        ] {
            let names = TargetNames {
                engines,
                source_database: "shop".into(),
                default_schema: "own".into(),
                format: format.map(str::to_owned),
                is_folded: false,
                is_folded_by_server: false,
                shapes: CopyShapes::default(),
            };
            let name = names.of(&TableName { schema: schema.into(), table: "a.b".into() });
            assert_eq!(format!("{}|{}", name.schema, name.table), expected);
        }
    }
}
