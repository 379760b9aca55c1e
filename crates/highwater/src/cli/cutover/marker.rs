//! Stores the progress of a cut-over in the target database, as one row of the sink's bookkeeping
//! table `highwater_tables`.

use std::time::Duration;

use highwater_verify::{Cause, Database, Engine};
use serde::{Deserialize, Serialize};

use super::refused;
use crate::cli::endpoint::Endpoint;
use crate::error::CliError;

/// The `target_table` value, as a SQL literal, of the row in `highwater_tables` that stores the
/// cut-over's progress. The sink reads the phase there, and refuses to write to a live target.
const ROW: &str = "'=cutover'";

const STATEMENT_TIMEOUT: Duration = Duration::from_secs(30);

/// The phases of a cut-over, in their order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    /// The target database has been verified, and the sink is being stopped. If the source database
    /// changes in this phase, the sink is resumed.
    Verified,
    /// The sink is permanently stopped. Schema objects that would interfere with the sink's writes
    /// may not exist in the target database yet.
    Stopped,
    /// `--apply-changes` lets the sink write to a target that applications may be using.
    Applying,
    /// The sink was resumed after a cut-over, and is stopped again. The target has not been verified
    /// since.
    Reopened,
    /// The cut-over is complete, and applications may use the target database.
    Done,
    /// `--finish` has found the source unchanged, and is removing the pipeline.
    Removing,
    Removed,
}

/// The stored state of one pipeline's cut-over.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Marker {
    pub(super) phase: Phase,
    pub(super) sink: String,
    /// The name of the source connector.
    pub(super) connector: String,
    /// The name of the source database.
    pub(super) database: String,
    pub(super) trail: String,
    /// The end offset of the trail topic when the target database was verified. A record at or
    /// after this offset means that the source database has changed since.
    pub(super) offset: u64,
    /// A hash of the source's large objects, if they were copied.
    pub(super) large_objects: Option<String>,
    /// Whether the cut-over has ever been complete. The target's definitions are then left alone.
    #[serde(default)]
    pub(super) was_done: bool,
    /// The offset of the trail at which the sink halts in [`Phase::Applying`].
    #[serde(default)]
    pub(super) until: u64,
}

impl Marker {
    /// Returns true if the cut-over has permanently stopped the sink, and the pipeline has not been
    /// removed yet.
    pub(super) fn is_final(&self) -> bool {
        (Phase::Stopped..=Phase::Removing).contains(&self.phase)
    }

    /// Reads the stored cut-over state of every pipeline that writes to the `target` database.
    pub(super) async fn read_all(target: &mut Database) -> Result<Vec<Self>, CliError> {
        if target.engine == Engine::Postgres
            && target.value("SELECT to_regclass('highwater_tables')").await?.is_empty()
        {
            return Ok(Vec::new());
        }
        let sql = format!("SELECT source_name FROM highwater_tables WHERE target_table = {ROW}");
        let rows = match target.rows(&sql).await {
            Err(error) if error.cause == Cause::NotFound => Vec::new(),
            rows => rows?,
        };
        Ok(rows.iter().flatten().filter_map(|json| serde_json::from_str(json).ok()).collect())
    }

    pub(super) async fn store(&self, target: &Endpoint) -> Result<(), CliError> {
        let engine = target.engine;
        let json = engine.literal(&serde_json::to_string(self).unwrap_or_default());
        let otherwise = match engine {
            Engine::Postgres => "ON CONFLICT (target_table, connector) DO UPDATE SET",
            Engine::MySql => "ON DUPLICATE KEY UPDATE",
        };
        let sql = format!(
            "INSERT INTO highwater_tables (connector, target_table, source_name, source_table) \
             VALUES ({}, {ROW}, {json}, '') {otherwise} source_name = {json}",
            engine.literal(&self.sink)
        );
        target.connect_writable(STATEMENT_TIMEOUT).await?.rows(&sql).await?;
        Ok(())
    }

    /// Deletes the stored cut-over state of `sink` from the target database, if there is any.
    pub(super) async fn remove(target: &Endpoint, sink: &str) -> Result<(), CliError> {
        let mut reader = Database::connect(target.address(), "target", STATEMENT_TIMEOUT).await?;
        if Self::read_all(&mut reader).await?.iter().any(|marker| marker.sink == sink) {
            let sql = deletion(target.engine, sink);
            target.connect_writable(STATEMENT_TIMEOUT).await?.rows(&sql).await?;
        }
        Ok(())
    }
}

/// Fails if a cut-over has stopped `sink`. Such a sink must not be resumed, because applications
/// may already be writing to the target database.
pub(crate) async fn refuse_resumption(target: &mut Database, sink: &str) -> Result<(), CliError> {
    let is_final = |marker: &Marker| marker.sink == sink && marker.is_final();
    if !Marker::read_all(target).await?.iter().any(is_final) {
        return Ok(());
    }
    Err(refused(
        &format!(
            "a cut-over has stopped connector {sink}, so applications may be using the target"
        ),
        format!(
            "to remove the pipeline, run highwater cutover with --finish; to let the source overwrite the \
             target again, run this SQL in the target, and then this command again\n    {};",
            deletion(target.engine, sink)
        ),
    ))
}

/// Returns the SQL statement that deletes a sink's marker.
fn deletion(engine: Engine, sink: &str) -> String {
    let sink = engine.literal(sink);
    format!("DELETE FROM highwater_tables WHERE target_table = {ROW} AND connector = {sink}")
}

/// Returns true if a cut-over from the database `source` has released `target` to applications. If
/// `sink` is given, only a cut-over of that connector counts.
pub(crate) async fn is_released(target: &mut Database, source: &str, sink: Option<&str>) -> bool {
    let is_wanted = |marker: &Marker| {
        marker.phase > Phase::Verified
            && marker.database == source
            && sink.is_none_or(|sink| marker.sink == sink)
    };
    Marker::read_all(target).await.is_ok_and(|markers| markers.iter().any(is_wanted))
}

/// Removes the record of an earlier pipeline's cut-over, before a new sink takes that pipeline's name.
pub(crate) async fn forget(target: &Endpoint, sink: &str) {
    // If a record remains, the sink stops with an error that says how to delete it.
    let _ = Marker::remove(target, sink).await;
}
