//! Finds the tables and columns that a prepared PostgreSQL target has in lower case.
//!
//! PostgreSQL folds the names in a `CREATE TABLE` that was written for MySQL. The sink would create
//! duplicates under the exact names, and the application would read the empty ones.

use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::remedy;
use highwater_pipeline_traits::remedy::{Choice, Remedy};
use highwater_verify::{Database, Engine, Listed, TableName, TargetNames};

use super::earlier_copy::read_columns;
use super::obstacles::{TargetObstacle, listed};

/// Checks the target of a new sink that keeps the case of names.
pub(crate) async fn check(
    source: &mut Database,
    target: &mut Database,
    tables: &[Listed],
    names: &TargetNames,
) -> Result<Option<TargetObstacle>, CommandError> {
    if [source.engine, target.engine] != [Engine::MySql, Engine::Postgres] {
        return Ok(None);
    }

    let existing = read_columns(target).await?;
    if existing.is_empty() {
        return Ok(None);
    }

    let originals = read_columns(source).await?;
    let mut folded_names = Vec::new();
    for Listed { name, .. } in tables {
        let copy = names.of(name);
        let lower =
            TableName { schema: copy.schema.to_lowercase(), table: copy.table.to_lowercase() };
        let Some(columns) = existing.get(&copy) else {
            if existing.contains_key(&lower) {
                folded_names.push(name.to_string());
            }
            continue;
        };

        let is_folded =
            |own: &&String| !columns.contains(*own) && columns.contains(&own.to_lowercase());
        let folded = originals.get(name).into_iter().flatten().filter(is_folded);
        folded_names.extend(folded.map(|column| format!("{name}.{column}")));
    }

    if folded_names.is_empty() {
        return Ok(None);
    }

    Ok(Some(TargetObstacle {
        exit: Exit::Refused,
        what: format!(
            "the target has these names in lower case, so they would get no values: {}",
            listed(&folded_names)
        ),
        advice: remedy![
            "add ",
            Choice::LowerCaseNames,
            Remedy::from(", which is the sink's quote.identifiers=false").in_file("")
        ],
        sql: Vec::new(),
    }))
}
