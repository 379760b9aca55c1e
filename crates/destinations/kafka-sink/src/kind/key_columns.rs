//! Checks `message.key.columns` against the source's tables.
//!
//! The setting chooses the columns of each record's key. A delete has only its old row to take them
//! from, and PostgreSQL logs columns outside the primary key only with `REPLICA IDENTITY FULL`.
//! An identity `USING INDEX` that has the chosen columns would do too, but is not recognized.

use highwater_cdc::columns::ColumnRules;
use highwater_connector::{Config, qualified_name};
use highwater_pipeline_traits::kind::{ReceivedTables, rejected};
use highwater_verify::{Database, Engine};

use super::CommandResult;
use super::whole_rows::is_outermost;
use crate::settings::debezium::{chosen_key, pattern_names};
use crate::settings::keys::KEY_COLUMNS;

/// The ordinary and partitioned tables of which PostgreSQL sends only the key of a deleted row.
const WITHOUT_OLD_ROWS: &str = "
    SELECT nspname::text, relname::text, format('%I.%I', nspname, relname)
    FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
    WHERE relkind IN ('r', 'p') AND relreplident <> 'f'";

/// Fails if the setting names a column that the sink does not get, or one that a delete would lack.
/// `publishes_roots` tells whether a partition's changes arrive under its partitioned table's name.
pub(super) async fn check(
    setting: &str,
    source: Option<&mut Database>,
    received: &ReceivedTables,
    publishes_roots: bool,
) -> CommandResult<()> {
    // The sink's own validation reports an invalid setting.
    let rules =
        ColumnRules::read(&Config::default().with(KEY_COLUMNS, setting)).unwrap_or_default();
    if !rules.has_keys() {
        return Ok(());
    }

    let mut all_columns = Vec::new();
    let mut rekeyed = Vec::new();
    for (name, table) in &received.tables {
        let columns: Vec<_> = table.columns.iter().map(|it| it.name.clone()).collect();
        for prefix in pattern_names(name) {
            all_columns.extend(columns.iter().map(|column| format!("{prefix}.{column}")));
        }
        let key = chosen_key(&rules, name, &columns).unwrap_or_default();
        if key.iter().any(|at| !table.columns[*at].is_key) {
            rekeyed.push(name.clone());
        }
    }

    if let Some(pattern) = rules.unmatched_keys(&all_columns).first() {
        return Err(rejected(
            &format!(
                "{KEY_COLUMNS} has the pattern {pattern}, which matches no column that the destination gets"
            ),
            format!("correct {KEY_COLUMNS}, as in public.orders:customer_id"),
        ));
    }

    match source {
        Some(source) if source.engine == Engine::Postgres => {
            require_old_rows(source, &needing_old_rows(received, &rekeyed, publishes_roots)).await
        }
        _ => Ok(()),
    }
}

/// Returns the tables that need `FULL`, if the keys of the `rekeyed` ones have columns outside the
/// primary key. Partitions do not inherit the replica identity, so a published root needs it
/// together with each of its partitions.
fn needing_old_rows(
    received: &ReceivedTables,
    rekeyed: &[String],
    publishes_roots: bool,
) -> Vec<String> {
    let mut needed = Vec::new();
    for (name, table) in &received.tables {
        let is_needed = if table.is_partitioned {
            publishes_roots && is_outermost(table, received) && rekeyed.contains(name)
        } else {
            rekeyed.contains(name)
                || publishes_roots && table.parents.iter().any(|it| rekeyed.contains(it))
        };
        if is_needed {
            needed.push(name.clone());
        }
    }
    needed
}

/// Fails if PostgreSQL does not log the whole old rows of one of the `needed` tables.
async fn require_old_rows(source: &mut Database, needed: &[String]) -> CommandResult<()> {
    let mut statements = Vec::new();
    let mut tables = Vec::new();
    let rows = source.rows(WITHOUT_OLD_ROWS).await?;
    for [schema, table, quoted] in rows.into_iter().flat_map(<[String; 3]>::try_from) {
        let name = qualified_name(&schema, &table);
        if needed.contains(&name) {
            statements.push(format!("ALTER TABLE {quoted} REPLICA IDENTITY FULL"));
            tables.push(name);
        }
    }
    if statements.is_empty() {
        return Ok(());
    }

    let mut error = rejected(
        &format!("{KEY_COLUMNS} names columns that the source does not log for a delete"),
        format!("run in the source database: {}", statements.join("; ")),
    );
    error.details.tables_without_old_rows.extend(tables);
    Err(error)
}
