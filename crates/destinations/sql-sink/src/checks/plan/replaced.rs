//! Detects target tables that have the expected name but are not the tables that the sink wrote,
//! for example because they were dropped and recreated.

use highwater_pipeline_traits::error::CommandError;
use highwater_verify::{Database, Engine, Error, TableName};
use serde_json::Value;

use crate::shared::sql::Marker;

/// Returns true if a table name has the form `NAME__old_HASH`. The sink renames a target table to
/// this form when another table needs its name.
pub(crate) fn has_placeholder_name(target_table: &str) -> bool {
    let hash = target_table.trim_end_matches('"').rsplit_once("__old_").map(|(_, hash)| hash);
    hash.is_some_and(|hash| hash.len() == 8 && hash.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// The maximum number of queries that [`find_rows`] combines. Each may lock a table.
const MAX_COMBINED_QUERIES: usize = 200;

/// Returns for each query whether it has a row. Many queries share a round trip, unless one fails.
pub(crate) async fn find_rows(
    database: &mut Database,
    queries: &[String],
) -> Vec<Result<bool, Error>> {
    let mut found = Vec::with_capacity(queries.len());
    for queries in queries.chunks(MAX_COMBINED_QUERIES) {
        let tests: Vec<_> = queries.iter().map(|sql| format!("EXISTS ({sql})")).collect();
        let flags = database.rows(&format!("SELECT {}", tests.join(", "))).await;
        match flags.map(|rows| rows.concat()) {
            Ok(flags) if flags.len() == queries.len() => {
                found.extend(flags.iter().map(|flag| Ok(flag == "t" || flag == "1")));
            }
            _ => {
                for sql in queries {
                    found.push(database.rows(sql).await.map(|rows| !rows.is_empty()));
                }
            }
        }
    }
    found
}

/// The state of a target table that the sink has written.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum CopyContent {
    /// The table is not the one that the sink last wrote under that name.
    Replaced,
    Empty,
    /// The table has rows, cannot be read, or was not examined for rows.
    Other,
}

/// Examines target tables. Each comes with the sink's stored identification of it: its OID in
/// PostgreSQL, or its comment in MySQL.
pub(crate) async fn contents(
    target: &mut Database,
    copies: &[(&TableName, Option<&Marker>)],
    checks_rows: bool,
) -> Result<Vec<CopyContent>, CommandError> {
    let engine = target.engine;
    let queries: Vec<_> =
        copies.iter().map(|(copy, marker)| replacement_query(engine, copy, *marker)).collect();
    let replaced = find_rows(target, &queries).await;

    let mut filled = Vec::new();
    if checks_rows {
        let queries: Vec<_> = copies.iter().map(|(copy, _)| any_row(engine, copy, false)).collect();
        filled = find_rows(target, &queries).await;
    }

    let mut filled = filled.into_iter();
    let content = |is_replaced: Result<bool, Error>| {
        Ok(match (is_replaced?, filled.next()) {
            (true, _) => CopyContent::Replaced,
            (false, Some(Ok(false))) => CopyContent::Empty,
            (false, _) => CopyContent::Other,
        })
    };
    replaced.into_iter().map(content).collect()
}

/// Returns a query that has a row if `copy` is not the table that `marker` identifies.
fn replacement_query(engine: Engine, copy: &TableName, marker: Option<&Marker>) -> String {
    let Some(marker) = marker.filter(|marker| !marker.table.is_empty()) else {
        // Without a marker a replacement cannot be detected, so the query has no row.
        return "SELECT 1 FROM (SELECT 1) unknown_table WHERE 1 = 0".to_owned();
    };

    let scope = engine.literal(&marker.scope);
    let table = engine.literal(&marker.table);
    match engine {
        // A restore changes all OIDs, including that of the sink's own table.
        Engine::Postgres => format!(
            "SELECT 1 WHERE to_regclass({})::oid::text <> {table} AND to_regclass('highwater_tables')::oid::text = {scope}",
            engine.literal(&copy.quoted(engine))
        ),
        Engine::MySql => format!(
            "SELECT 1 FROM information_schema.tables WHERE table_schema = {} AND table_name = {} AND RIGHT(table_comment, CHAR_LENGTH({table})) <> {table}",
            engine.literal(&copy.schema),
            engine.literal(&copy.table)
        ),
    }
}

/// Returns a query for one row of a table. If `only` is true, rows of PostgreSQL child tables and
/// partitions do not count.
pub(crate) fn any_row(engine: Engine, table: &TableName, only: bool) -> String {
    let only = if only && engine == Engine::Postgres { "ONLY " } else { "" };
    format!("SELECT 1 FROM {only}{} LIMIT 1", table.quoted(engine))
}

/// Returns true if the source connector delivers every row of the tables that it captures.
pub(crate) fn delivers_all_rows(source_config: &Value) -> bool {
    let filters =
        ["snapshot.select.statement.overrides", "snapshot.include.collection.list", "transforms"];
    let skipped = source_config["skipped.operations"].as_str().unwrap_or_default();
    filters.iter().all(|key| source_config[key].is_null())
        && !skipped.split(',').any(|operation| operation.trim() == "c")
}
