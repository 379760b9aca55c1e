//! Stores the progress of a cut-over in the target database, as one row of the sink's bookkeeping
//! table `highwater_tables`. The sink reads the phase there, and refuses to write to a live target.

use highwater_connector::Generation;
use highwater_pipeline_traits::endpoint::{Endpoint, STATEMENT_TIMEOUT};
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::kind::{Marker, Phase};
use highwater_verify::{Cause, Database, Engine};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::shared::sql::bookkeeping::{SingleRow, StoredRow, TABLES};

/// Reads the stored cut-over state of every pipeline that writes to the `target` database.
pub(crate) async fn read_all(target: &mut Database) -> Result<Vec<Marker>, CommandError> {
    read_rows(target, SingleRow::Cutover, None).await
}

/// Reads the JSON in a row of one sink, or of all sinks if `sink` is `None`.
pub(crate) async fn read_rows<T: DeserializeOwned>(
    target: &mut Database,
    row: SingleRow,
    sink: Option<&str>,
) -> Result<Vec<T>, CommandError> {
    if target.engine == Engine::Postgres
        && target.value("SELECT to_regclass('highwater_tables')").await?.is_empty()
    {
        return Ok(Vec::new());
    }

    let of_sink = sink.map(|sink| format!(" AND connector = {}", target.engine.literal(sink)));
    let sql = format!(
        "SELECT source_name FROM {TABLES} WHERE target_table = {}{}",
        row.literal(),
        of_sink.unwrap_or_default()
    );
    let rows = match target.rows(&sql).await {
        Err(error) if error.cause == Cause::NotFound => Vec::new(),
        rows => rows?,
    };
    Ok(rows.iter().flatten().filter_map(|json| serde_json::from_str(json).ok()).collect())
}

/// A marker as it is stored.
#[derive(Serialize)]
struct IdentifiedMarker<'a> {
    #[serde(flatten)]
    marker: &'a Marker,
    /// Tells two equal cut-overs apart, so that consent to overwrite the first does not cover the second.
    id: String,
}

pub(crate) async fn store(marker: &Marker, target: &Endpoint) -> Result<(), CommandError> {
    let identified = IdentifiedMarker { marker, id: Generation::mint().to_string() };
    store_row(target, SingleRow::Cutover, &marker.sink, &identified).await
}

/// Stores JSON in a sink's row of `highwater_tables`.
pub(crate) async fn store_row(
    target: &Endpoint,
    row: SingleRow,
    sink: &str,
    value: &impl Serialize,
) -> Result<(), CommandError> {
    let engine = target.engine;
    let json = serde_json::to_string(value).unwrap_or_default();
    let note = StoredRow::note(sink, row.key(), &json);
    let sql = note.upsert(engine, TABLES, |text| engine.literal(text));
    target.connect_writable(STATEMENT_TIMEOUT).await?.rows(&sql).await?;
    Ok(())
}

/// Deletes the stored cut-over state of `sink` from the target database, if there is any.
pub(crate) async fn remove(target: &Endpoint, sink: &str) -> Result<(), CommandError> {
    let mut reader = Database::connect(target.address(), "target", STATEMENT_TIMEOUT).await?;
    if read_all(&mut reader).await?.iter().any(|marker| marker.sink == sink) {
        let sql = deletion(target.engine, SingleRow::Cutover, sink);
        target.connect_writable(STATEMENT_TIMEOUT).await?.rows(&sql).await?;
    }
    Ok(())
}

/// Returns true if a cut-over of `sink` has reached a final phase.
pub(crate) async fn has_stopped(target: &mut Database, sink: &str) -> Result<bool, CommandError> {
    Ok(read_all(target).await?.iter().any(|marker| marker.sink == sink && marker.is_final()))
}

/// Returns the SQL statement that deletes one of a sink's rows.
pub(crate) fn deletion(engine: Engine, row: SingleRow, sink: &str) -> String {
    let row = row.literal();
    let sink = engine.literal(sink);
    format!("DELETE FROM {TABLES} WHERE target_table = {row} AND connector = {sink}")
}

/// Returns true if a cut-over from the database `source` has released `target` to applications. If
/// `sink` is given, only a cut-over of that connector counts.
pub(crate) async fn is_released(target: &mut Database, source: &str, sink: Option<&str>) -> bool {
    let markers = read_all(target).await.unwrap_or_default();
    markers.iter().any(|marker| {
        marker.phase > Phase::Verified
            && marker.database == source
            && sink.is_none_or(|sink| marker.sink == sink)
    })
}
