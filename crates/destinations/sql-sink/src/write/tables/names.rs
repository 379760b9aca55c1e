//! Rejects the table and column names that the target cannot store exactly.

use std::collections::HashSet;

use crate::error::{Result, code, stop};
use crate::shared::record::{Shape, TableName};
use crate::shared::types::Engine;

const REMEDY: &str = "choose another name with collection.name.format, or leave a column out with field.exclude.list";

/// Rejects names that are too long, empty, contain NUL or occur twice. PostgreSQL would silently
/// truncate a long name, so that two tables or columns could share it.
pub(crate) fn check_names(engine: Engine, shape: &Shape) -> Result<()> {
    let TableName { schema, table } = &shape.table;
    let columns = || shape.columns.iter().map(|column| &column.name);

    let mut names = schema.iter().chain([table]).chain(columns());
    if let Some(name) = names.find(|name| !is_storable(engine, name)) {
        let what = format!(
            "the name {name:?} is empty, has a NUL, or exceeds 63 bytes (MySQL: 64 characters)"
        );
        return Err(stop(code::TABLE, what, REMEDY));
    }

    let mut seen = HashSet::new();
    for name in columns() {
        let folded = if engine == Engine::MySql { name.to_lowercase() } else { name.clone() };
        if !seen.insert(folded) {
            let what = format!("two columns of table {} would both be named {name}", shape.table);
            return Err(stop(code::TABLE, what, REMEDY));
        }
    }
    Ok(())
}

fn is_storable(engine: Engine, name: &str) -> bool {
    let fits = match engine {
        Engine::Postgres => name.len() <= 63,
        Engine::MySql => name.chars().count() <= 64,
    };
    fits && !name.is_empty() && !name.contains('\0')
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::write::test_support::{identity, shape};

    /// Returns whether PostgreSQL and MySQL accept a column of this name beside the column `id`.
    fn accepted(name: &str) -> [bool; 2] {
        let shape = shape("t", identity("1")).modified(|shape| shape.columns[1].name = name.into());
        [Engine::Postgres, Engine::MySql].map(|engine| check_names(engine, &shape).is_ok())
    }

    #[test]
    fn postgres_counts_bytes_and_mysql_characters() {
        assert_eq!(accepted(&"a".repeat(63)), [true, true]);
        assert_eq!(accepted(&"a".repeat(64)), [false, true]);
        assert_eq!(accepted(&"é".repeat(32)), [false, true]);
        assert_eq!(accepted(&"a".repeat(65)), [false, false]);
    }

    #[test]
    fn empty_and_repeated_names_are_rejected() {
        assert_eq!(accepted(""), [false, false]);
        assert_eq!(accepted("a\0b"), [false, false]);
        assert_eq!(accepted("id"), [false, false]);
        assert_eq!(accepted("ID"), [true, false]);
    }
}
