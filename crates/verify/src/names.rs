//! Table names, and the rule by which the SQL sink names the target table of a source table.

use crate::Engine;

/// A table's name. In MySQL, the schema is the database.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TableName {
    /// The schema.
    pub schema: String,
    /// The name within the schema.
    pub table: String,
}

impl TableName {
    /// Returns true if `name` refers to `column` of this table. `name` has the form `COLUMN`,
    /// `TABLE.COLUMN` or `SCHEMA.TABLE.COLUMN`.
    pub(crate) fn is_column(&self, column: &str, name: &str) -> bool {
        [column, &format!("{}.{column}", self.table), &format!("{self}.{column}")].contains(&name)
    }

    /// Returns the quoted name, for use in an SQL statement.
    pub fn quoted(&self, engine: Engine) -> String {
        format!("{}.{}", engine.quoted(&self.schema), engine.quoted(&self.table))
    }
}

impl std::fmt::Display for TableName {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}.{}", self.schema, self.table)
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
}

impl TargetNames {
    /// Returns the name of a table in the target's default schema.
    pub fn unqualified(&self, table: &str) -> TableName {
        TableName { schema: self.default_schema.clone(), table: table.to_owned() }
    }

    /// Returns the name of the target table to which the SQL sink writes a source table.
    pub fn of(&self, TableName { schema, table }: &TableName) -> TableName {
        let named = |schema: &str, table: String| TableName { schema: schema.to_owned(), table };
        let Some(format) = &self.format else {
            return match self.engines {
                [_, Engine::Postgres] => named(schema, table.clone()),
                [Engine::Postgres, _] if !matches!(schema.as_str(), "public" | "dbo") => {
                    named(&self.default_schema, format!("{schema}_{table}"))
                }
                _ => named(&self.default_schema, table.clone()),
            };
        };
        let database =
            if self.engines[0] == Engine::MySql { schema } else { &self.source_database };
        let values =
            [("${source.db}", database), ("${source.schema}", schema), ("${source.table}", table)];
        // Only a dot of the format itself separates the schema from the table.
        let (mut parts, mut part, mut rest) = (Vec::new(), String::new(), format.as_str());
        while let Some(letter) = rest.chars().next() {
            let value = values.iter().find(|(name, _)| rest.starts_with(name));
            match value {
                Some((_, value)) => part.push_str(value),
                None if letter == '.' => parts.push(std::mem::take(&mut part)),
                None => part.push(letter),
            }
            rest = &rest[value.map_or(letter.len_utf8(), |(name, _)| name.len())..];
        }
        named(parts.last().unwrap_or(&self.default_schema), part)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Engine::{MySql, Postgres};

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
            };
            let name = names.of(&TableName { schema: schema.into(), table: "a.b".into() });
            assert_eq!(format!("{}|{}", name.schema, name.table), expected);
        }
    }
}
