//! Keeps a pipeline's record of its exclusions and masks in a row of `highwater_tables`.

use highwater_database::WritableSession;
use highwater_pipeline_traits::endpoint::STATEMENT_TIMEOUT;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::Settings;
use highwater_verify::{Database, Engine};

use super::{address_of, has_table};
use crate::shared::sql::bookkeeping::{OFFSETS, SingleRow, StoredRow, TABLES};

/// The size of MySQL's `text`.
const MYSQL_BYTES: usize = 65_535;

/// Returns the records of all sinks.
pub(crate) async fn read(target: &mut Database) -> Result<Vec<String>, CommandError> {
    if !has_table(target, TABLES).await? {
        return Ok(Vec::new());
    }
    let sql = format!(
        "SELECT source_name FROM {TABLES} WHERE target_table = {}",
        SingleRow::Rules.literal()
    );
    Ok(target.rows(&sql).await?.concat())
}

/// Returns true if the sink has written to this target.
pub(crate) async fn has_checkpoint(
    target: &mut Database,
    sink: &str,
) -> Result<bool, CommandError> {
    if !has_table(target, OFFSETS).await? {
        return Ok(false);
    }
    let name = target.engine.literal(sink);
    let sql = format!("SELECT connector FROM {OFFSETS} WHERE connector = {name}");
    Ok(!target.rows(&sql).await?.is_empty())
}

/// Replaces a sink's record. Returns false if the sink has no checkpoint in the target yet, or if
/// another server has written that checkpoint.
pub(crate) async fn store(
    sink: &str,
    resolved: &Settings,
    trail_id: Option<&str>,
    record: &str,
) -> Result<bool, CommandError> {
    let address = address_of(resolved)?;
    let mut reader = Database::connect(&address, "target", STATEMENT_TIMEOUT).await?;
    if !has_table(&mut reader, TABLES).await? {
        return Ok(false);
    }

    let engine = reader.engine;
    // An empty record counts as none, which is safer than an outdated one.
    let record = if engine == Engine::MySql && record.len() > MYSQL_BYTES { "" } else { record };
    let name = engine.literal(sink);
    let key = SingleRow::Rules.literal();
    let sql = format!("SELECT topic_id FROM {OFFSETS} WHERE connector = {name}");
    if !is_owner(trail_id, &reader.rows(&sql).await?.concat()) {
        return Ok(false);
    }

    let sql = format!(
        "SELECT t.source_name FROM {OFFSETS} o LEFT JOIN {TABLES} t \
         ON t.connector = o.connector AND t.target_table = {key} WHERE o.connector = {name}"
    );
    // The query has no row without a checkpoint. An unchanged record needs no write.
    match reader.rows(&sql).await?.concat().first() {
        None => return Ok(false),
        Some(stored) if stored == record => return Ok(true),
        Some(_) => drop(reader),
    }

    let note = StoredRow::note(sink, SingleRow::Rules.key(), record);
    let sql = note.upsert(engine, TABLES, |text| engine.literal(text));
    WritableSession::connect(&address, "target", STATEMENT_TIMEOUT).await?.rows(&sql).await?;
    Ok(true)
}

/// Returns true if the checkpoints with the `stored` topic ids belong to this server's trail. A server
/// that replaces another has a new trail. An id is empty until the sink's first commit, and there
/// is no `trail_id` without a trail.
fn is_owner(trail_id: Option<&str>, stored: &[String]) -> bool {
    trail_id.is_none_or(|own| stored.iter().any(|id| id.is_empty() || id == own))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_checkpoint_of_another_trail_belongs_to_another_server() {
        for (own, stored, expected) in [
            (Some("a"), "a", true),
            (Some("a"), "", true),
            (Some("a"), "b", false),
            (None, "b", true),
        ] {
            assert_eq!(is_owner(own, &[stored.to_owned()]), expected, "{own:?} {stored}");
        }
    }
}
