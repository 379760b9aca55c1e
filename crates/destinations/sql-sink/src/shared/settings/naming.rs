//! Derives the name of a target table from a record.

use std::fmt;

use highwater_connector::{name_part, name_parts, qualified_name};
use serde::{Deserialize, Serialize};

use crate::shared::types::Engine;

const PLACEHOLDERS: [&str; 5] =
    ["topic", "source.db", "source.schema", "source.table", "source.name"];

/// The name of a table in the target. A name without a schema refers to the connection's default
/// schema.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
pub(crate) struct TableName {
    pub(crate) schema: Option<String>,
    pub(crate) table: String,
}

impl fmt::Display for TableName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.schema {
            Some(schema) => f.write_str(&qualified_name(schema, &self.table)),
            None => f.write_str(&name_part(&self.table)),
        }
    }
}

/// The names that identify a record's source table, read from the `source` field of its envelope. A
/// record without an envelope has none of them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default, Deserialize)]
pub(crate) struct EnvelopeNames {
    pub(crate) connector: Option<String>,
    pub(crate) name: Option<String>,
    pub(crate) db: Option<String>,
    pub(crate) schema: Option<String>,
    pub(crate) table: Option<String>,
    /// Oracle's pluggable database.
    pub(crate) pdb: Option<String>,
}

impl EnvelopeNames {
    /// Returns the source connector's name and the source table's qualified name, or `None` if the
    /// record names no table.
    pub(crate) fn identity(&self) -> Option<(String, String)> {
        self.table.as_ref()?;
        let parts = [&self.db, &self.pdb, &self.schema, &self.table].into_iter().flatten();
        let table = parts.map(|part| name_part(part)).collect::<Vec<_>>().join(".");
        Some((self.name.clone().unwrap_or_default(), table))
    }

    /// Returns the table's name as its description has it.
    pub(crate) fn qualified(&self) -> Option<String> {
        let qualifier = [&self.schema, &self.db].into_iter().flatten().find(|it| !it.is_empty());
        let parts = self.pdb.iter().chain(qualifier).chain([self.table.as_ref()?]);
        Some(parts.map(|part| name_part(part)).collect::<Vec<_>>().join("."))
    }

    /// Returns a clone in which the table and its schema or database are replaced by those in the
    /// dotted name `qualified`.
    pub(crate) fn with_table(&self, qualified: &str) -> Self {
        let mut names = self.clone();
        let mut parts = name_parts(qualified);
        names.table = parts.pop();
        let has_schemas = names.schema.as_ref().is_some_and(|schema| !schema.is_empty());
        let qualifier = if has_schemas { &mut names.schema } else { &mut names.db };
        *qualifier = parts.pop().or(qualifier.take());
        names
    }
}

/// Returns the schema and the name in a source table's full name. MySQL's database is the schema.
pub(crate) fn source_table(full_name: &str) -> TableName {
    let mut parts = name_parts(full_name);
    let table = parts.pop().unwrap_or_default();
    TableName { schema: parts.pop(), table }
}

/// The parsed value of `collection.name.format`. It is split into schema and table before
/// placeholders are replaced, so a dot in a substituted name is not a separator.
#[derive(Clone, Debug)]
pub(crate) struct NameFormat {
    parts: Vec<Vec<NameFormatPiece>>,
    /// Whether a PostgreSQL target table is placed in a schema named after the source's schema when
    /// `collection.name.format` is empty.
    ///
    /// If false, such tables are placed in the connection's default schema.
    pub(crate) keeps_schema: bool,
}

#[derive(Clone, Debug)]
enum NameFormatPiece {
    Letter(char),
    /// A placeholder such as `${topic}`, given as its index in [`PLACEHOLDERS`].
    Placeholder(usize),
}

impl NameFormat {
    pub(crate) fn parse(format: &str) -> Result<Self, String> {
        let mut parts = Vec::new();
        let mut part = Vec::new();
        let mut rest = format.trim();
        while let Some(letter) = rest.chars().next() {
            if let Some(inside) = rest.strip_prefix("${") {
                let (name, tail) = inside.split_once('}').ok_or("has a ${ without a }")?;
                let index = PLACEHOLDERS.iter().position(|known| *known == name);
                let known = || {
                    format!("has the placeholder {name}; supported are {}", PLACEHOLDERS.join(", "))
                };
                part.push(NameFormatPiece::Placeholder(index.ok_or_else(known)?));
                rest = tail;
                continue;
            }

            match letter {
                '.' => parts.push(std::mem::take(&mut part)),
                _ => part.push(NameFormatPiece::Letter(letter)),
            }
            rest = &rest[letter.len_utf8()..];
        }

        if !format.trim().is_empty() {
            parts.push(part);
        }
        if parts.len() > 2 || parts.iter().any(Vec::is_empty) {
            Err("must have the form TABLE or SCHEMA.TABLE".to_owned())
        } else {
            Ok(Self { parts, keeps_schema: true })
        }
    }

    /// Returns the name of a record's target table.
    ///
    /// If `collection.name.format` has a placeholder for which the record has no value, the error
    /// is that placeholder, such as `${source.table}`.
    pub(crate) fn apply(
        &self,
        engine: Engine,
        topic: &str,
        source: &EnvelopeNames,
    ) -> Result<TableName, &'static str> {
        let topic = topic.replace('.', "_");
        // MySQL's databases are its schemas.
        let schema = source.schema.clone().or_else(|| source.db.clone());
        // The values are in the order of `PLACEHOLDERS`.
        let values = [&Some(topic.clone()), &source.db, &schema, &source.table, &source.name];
        let piece = |piece: &NameFormatPiece| match *piece {
            NameFormatPiece::Letter(letter) => Ok(letter.to_string()),
            NameFormatPiece::Placeholder(index) => values[index].clone().ok_or(PLACEHOLDERS[index]),
        };
        let part =
            |pieces: &Vec<NameFormatPiece>| pieces.iter().map(piece).collect::<Result<String, _>>();
        let mut parts = self.parts.iter().map(part).collect::<Result<Vec<_>, _>>()?;

        // Without a format, the source table's name is used, or else the topic's. MySQL has no schemas, so a
        // source's schema becomes a prefix, unless it is a default schema or an Oracle user.
        let (schema, table) = match (parts.pop(), source.table.clone(), engine) {
            (Some(table), ..) => (parts.pop(), table),
            (None, None, _) => (None, topic),
            (None, Some(table), Engine::Postgres) if self.keeps_schema => (schema, table),
            (None, Some(table), Engine::Postgres) => (None, table),
            (None, Some(table), Engine::MySql) => match source.schema.as_deref() {
                None | Some("public" | "dbo") => (None, table),
                Some(_) if source.connector.as_deref() == Some("oracle") => (None, table),
                Some(schema) => (None, format!("{schema}_{table}")),
            },
        };
        Ok(TableName { schema, table })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(format: &str, engine: Engine, schema: &str) -> String {
        let schema = Some(schema.to_owned());
        let table = Some("a.b".to_owned());
        let source = EnvelopeNames { schema, table, ..EnvelopeNames::default() };
        let name = NameFormat::parse(format).unwrap().apply(engine, "shop.x", &source);
        name.map_or_else(str::to_owned, |name| name.to_string())
    }

    #[test]
    fn a_qualified_name_splits_into_its_parts() {
        for parts in [["public", "t"], ["a.b", "\"c\"."], ["", "\""]] {
            assert_eq!(name_parts(&qualified_name(parts[0], parts[1])), parts);
        }
    }

    #[test]
    fn only_a_dot_in_the_format_separates_the_schema() {
        assert_eq!(named("", Engine::Postgres, "sales"), r#"sales."a.b""#);
        assert_eq!(named("", Engine::MySql, "sales"), r#""sales_a.b""#);
        assert_eq!(named("copy.${topic}", Engine::Postgres, "s"), "copy.shop_x");
        assert_eq!(named("${source.schema}_${source.table}", Engine::Postgres, "s"), r#""s_a.b""#);
        assert_eq!(named("${source.db}", Engine::Postgres, "s"), "source.db");
        for wrong in ["a.b.c", "a.", "${table}", "${topic"] {
            assert!(NameFormat::parse(wrong).is_err(), "{wrong}");
        }
    }
}
