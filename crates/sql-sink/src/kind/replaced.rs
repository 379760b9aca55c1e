//! Detects target tables that have the expected name but are not the tables that the sink wrote,
//! for example because they were dropped and recreated.

use highwater_control::error::CommandError;
use highwater_verify::{Database, Engine, TableName};
use serde_json::Value;

/// Returns true if a table name has the form `NAME__old_HASH`. The sink renames a target table to
/// this form when another table needs its name.
pub(super) fn is_set_aside(target_table: &str) -> bool {
    let hash = target_table.trim_end_matches('"').rsplit_once("__old_").map(|(_, hash)| hash);
    hash.is_some_and(|hash| hash.len() == 8 && hash.bytes().all(|digit| digit.is_ascii_hexdigit()))
}

/// Returns true if the target table `copy` is not the table that the sink last wrote under that name.
///
/// `marker` is the sink's stored identification of that table: its OID in PostgreSQL, or its comment
/// in MySQL.
pub(super) async fn is_replaced(
    target: &mut Database,
    copy: &TableName,
    marker: &Value,
) -> Result<bool, CommandError> {
    let engine = target.engine;
    let [scope, table] = ["scope", "table"].map(|key| marker[key].as_str().unwrap_or_default());
    if table.is_empty() {
        return Ok(false);
    }
    let [scope, table] = [scope, table].map(|text| engine.literal(text));
    let sql = match engine {
        // A restore changes all OIDs, including that of the sink's own table.
        Engine::Postgres => format!(
            "SELECT 1 WHERE to_regclass({})::oid::text <> {table} AND to_regclass('highwater_tables')::oid::text = {scope}",
            engine.literal(&copy.quoted(engine))
        ),
        Engine::MySql => format!(
            "SELECT 1 FROM information_schema.tables WHERE table_schema = {} AND table_name = {} AND table_comment <> {table}",
            engine.literal(&copy.schema),
            engine.literal(&copy.table)
        ),
    };
    Ok(!target.rows(&sql).await?.is_empty())
}

/// Returns whether a table has any rows, or `None` if the table cannot be read. If `only` is true,
/// rows of PostgreSQL child tables and partitions do not count.
pub(super) async fn has_rows(
    database: &mut Database,
    table: &TableName,
    only: bool,
) -> Option<bool> {
    let only = if only && database.engine == Engine::Postgres { "ONLY " } else { "" };
    let sql = format!("SELECT 1 FROM {only}{} LIMIT 1", table.quoted(database.engine));
    database.rows(&sql).await.ok().map(|rows| !rows.is_empty())
}

/// Returns true if the source connector delivers every row of the tables that it captures.
pub(super) fn delivers_all_rows(source_config: &Value) -> bool {
    let filters =
        ["snapshot.select.statement.overrides", "snapshot.include.collection.list", "transforms"];
    let skipped = source_config["skipped.operations"].as_str().unwrap_or_default();
    filters.iter().all(|key| source_config[key].is_null())
        && !skipped.split(',').any(|operation| operation.trim() == "c")
}
