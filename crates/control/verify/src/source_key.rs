//! Turns the keys that a comparison reports into conditions for a source connector's snapshot.

use std::collections::BTreeSet;

use highwater_database::standard_literal;

use crate::column::{Column, Kind};
use crate::form::Form;
use crate::pair::Key;
use crate::shape::CopyShapes;
use crate::{Database, Engine, Error, TableName};

/// The limit that source connectors have for the condition of a snapshot.
const MAX_CONDITION_BYTES: usize = 4_000;

/// The number of keys in one condition or query, at most.
const MAX_KEYS: usize = 500;

/// A unique key of a source table.
#[derive(Clone, Debug)]
pub struct SourceKey {
    engine: Engine,
    from: String,
    /// A row that fails this condition counts as absent.
    filter: Option<String>,
    columns: Vec<Column>,
}

impl Database {
    /// Returns the table's unique key with exactly these columns, if it has one.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn source_key(
        &mut self,
        table: &TableName,
        names: &[String],
    ) -> Result<Option<SourceKey>, Error> {
        shaped_key(self, table, names, &CopyShapes::default()).await
    }
}

/// Does what [`Database::source_key`] does, for the rows that a shaped copy should have.
///
/// # Errors
/// If a statement fails, or the rules do not suit the table.
pub async fn shaped_key(
    source: &mut Database,
    table: &TableName,
    names: &[String],
    shapes: &CopyShapes,
) -> Result<Option<SourceKey>, Error> {
    let shape = shapes.of(table)?;
    let table = source.describe(table).await?;
    let Some(table) = table.filter(|table| table.keys.iter().any(|key| key == names)) else {
        return Ok(None);
    };
    let filter = shape.filter(&table)?;

    let column = |name: &String| {
        let column = table.columns.iter().find(|column| column.name == *name)?;
        (column.kind.can_be_key() && !column.is_nullable).then(|| column.clone())
    };
    let columns: Option<Vec<_>> = names.iter().map(column).collect();
    Ok(columns.map(|columns| SourceKey { engine: table.engine, from: table.from, filter, columns }))
}

impl SourceKey {
    /// Divides keys among conditions that a source connector accepts. Returns `None` if a key is too
    /// long for one, or has a character that the connector rejects.
    pub fn conditions<'a>(&self, keys: &'a [Key]) -> Option<Vec<(String, &'a [Key])>> {
        let mut waiting: Vec<_> = keys.chunks(MAX_KEYS).rev().collect();
        let mut conditions = Vec::new();
        while let Some(keys) = waiting.pop() {
            let condition = self.any_of(keys, |column, text| match column.literal(text) {
                _ if !column.composite_type.is_empty() => {
                    format!("{}::{}", standard_literal(text), column.composite_type)
                }
                // Replace PostgreSQL's escape string with a standard literal.
                literal if literal.starts_with("E'") => standard_literal(text),
                literal => literal,
            });
            // The meaning of a backslash depends on MySQL's `sql_mode`.
            if condition.contains('\0') || self.engine == Engine::MySql && condition.contains('\\')
            {
                return None;
            } else if condition.len() <= MAX_CONDITION_BYTES {
                conditions.push((condition, keys));
            } else {
                // Retry with each half. A single key cannot be split, which leaves `first` empty.
                let (first, second) = keys.split_at(keys.len() / 2);
                waiting.extend([second, Some(first).filter(|first| !first.is_empty())?]);
            }
        }
        Some(conditions)
    }

    /// Returns a key as the source prints it in its change records. Returns `None` if a column's
    /// type is compared in a different text form than it is printed in.
    pub fn printed(&self, key: &[String]) -> Option<Vec<String>> {
        let printed = |(column, text): (&Column, &String)| match column.kind {
            Kind::Integer | Kind::Decimal { .. } | Kind::Text | Kind::Enum | Kind::Binary => {
                Some(text.clone())
            }
            Kind::Other if column.type_name == "uuid" => Some(text.clone()),
            Kind::Temporal { .. } if column.type_name == "date" => Some(text.clone()),
            _ => None,
        };
        self.columns.iter().zip(key).map(printed).collect()
    }

    /// Returns the keys that the source still lacks.
    ///
    /// # Errors
    /// If a statement fails.
    pub async fn absent(&self, source: &mut Database, keys: &[Key]) -> Result<Vec<Key>, Error> {
        // The texts are compared here, because a collation can equate different keys.
        let text = |column: &Column| Form::of(column.kind, column.kind).text(column);
        let fields = self.columns.iter().map(text).collect::<Vec<_>>().join(", ");
        let mut present = BTreeSet::new();
        for keys in keys.chunks(MAX_KEYS) {
            let condition = self.any_of(keys, Column::literal);
            let filter = self.filter.as_deref().unwrap_or("TRUE");
            let sql =
                format!("SELECT {fields} FROM {} t WHERE ({condition}) AND {filter}", self.from);
            present.extend(source.rows(&sql).await?);
        }
        Ok(keys.iter().filter(|key| !present.contains(*key)).cloned().collect())
    }

    fn any_of(&self, keys: &[Key], literal: impl Fn(&Column, &str) -> String) -> String {
        let name = |column: &Column| self.engine.quoted(&column.name);
        if let [column] = &self.columns[..] {
            let values: Vec<_> = keys.iter().flatten().map(|text| literal(column, text)).collect();
            return format!("{} IN ({})", name(column), values.join(", "));
        }
        let equals = |(column, text): (&Column, &String)| {
            format!("{} = {}", name(column), literal(column, text))
        };
        let row =
            |key: &Key| self.columns.iter().zip(key).map(equals).collect::<Vec<_>>().join(" AND ");
        keys.iter().map(row).collect::<Vec<_>>().join(" OR ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(engine: Engine, kinds: &[Kind]) -> SourceKey {
        let column = |(at, kind): (usize, &Kind)| Column {
            engine,
            kind: *kind,
            is_nullable: false,
            ..Column::of_postgres(&format!("k{at}"), "", "")
        };
        let columns = kinds.iter().enumerate().map(column).collect();
        SourceKey { engine, from: "t".to_owned(), filter: None, columns }
    }

    #[test]
    fn every_key_is_in_exactly_one_condition_within_the_limit() {
        let keys: Vec<_> = (0..2_000).map(|it| vec![it.to_string(), "x".repeat(it % 90)]).collect();
        let source = key(Engine::Postgres, &[Kind::Integer, Kind::Text]);
        let conditions = source.conditions(&keys).unwrap();
        assert!(conditions.iter().all(|(text, _)| text.len() <= MAX_CONDITION_BYTES));
        assert!(conditions.iter().flat_map(|(_, keys)| *keys).eq(&keys));
        assert!(conditions[0].0.starts_with(r#""k0" = 0 AND "k1" = '' OR "k0" = 1 AND"#));
    }

    #[test]
    fn a_key_stays_text_or_is_refused() {
        let condition = |engine, text: &str| {
            let keys = [vec![text.to_owned()]];
            key(engine, &[Kind::Text]).conditions(&keys).map(|all| all[0].0.clone())
        };
        assert_eq!(condition(Engine::Postgres, r"a\') OR (").unwrap(), r#""k0" IN ('a\'') OR (')"#);
        assert_eq!(condition(Engine::MySql, "it's").unwrap(), "`k0` IN ('it''s')");
        assert_eq!(condition(Engine::MySql, r"a\"), None);
        assert_eq!(condition(Engine::Postgres, &"x".repeat(MAX_CONDITION_BYTES)), None);
    }
}
