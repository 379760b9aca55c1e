//! Reads the progress and the warnings of a running pipeline.

use highwater_api::overview::ConnectorOverview;
use highwater_pipeline_traits::Client;
use highwater_pipeline_traits::connector::Connectors;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::{Server, fetch, own_path};
use highwater_pipeline_traits::units::grouped;
use serde_json::{Value, json};

use crate::waiting::catch_up::through_outage;

/// Returns the pipeline's progress. 64-bit numbers are strings (rule U1), and unknown ones are null.
///
/// One reading cannot tell three members, which have placeholders so that the JSON always has the same keys:
///
/// - `FirstCopy::update` sets `snapshot_tables_left` and `seconds_left`, from a series of readings.
/// - The command that waits for the target sets `caught_up` when that wait has ended.
pub async fn progress_of(api: &dyn Server, names: Connectors<'_>) -> Result<Value, CommandError> {
    through_outage(async || read_progress(api, names).await).await
}

/// Makes one attempt of [`progress_of`], which retries while the server is unavailable.
async fn read_progress(
    api: &dyn Server,
    Connectors { source, sink, .. }: Connectors<'_>,
) -> Result<Value, CommandError> {
    let client = Client::new(api);
    let source_status = client.status(source).await?;
    let sink_status = client.status(sink).await?;
    let source_task = source_status.tasks.first();
    let source_state = source_task.map_or(&source_status.connector.state, |task| &task.state);
    let source_fact = |fact| source_task?.fact(fact);
    let sink_fact = |fact| sink_status.tasks.first()?.fact(fact);

    let overview = async |name| fetch::<ConnectorOverview>(api, &own_path(name, "/overview")).await;
    let source_overview = overview(source).await?;
    let sink_overview = overview(sink).await?;
    let lags = [&source_overview, &sink_overview].map(|overview| overview.lag_seconds);
    Ok(json!({
        "source": source,
        "sink": sink,
        "source_state": source_state,
        "snapshot_table": source_fact("snapshot_table"),
        "snapshot_rows": source_fact("snapshot_rows"),
        "snapshot_rows_estimate": source_fact("snapshot_rows_estimate"),
        // Placeholders for `FirstCopy::update`.
        "snapshot_tables_left": null,
        "seconds_left": null,
        "rows_written": sink_fact("rows_written"),
        "lag_records": sink_overview.lag_records,
        "lag_seconds": lags.into_iter().flatten().reduce(f64::max),
        // A lag of zero does not prove this, so only the caller's wait sets it.
        "caught_up": false,
    }))
}

/// Warns of records that a connector has skipped, because "caught up" suggests a complete copy.
pub async fn warn_of_skipped(api: &dyn Server, Connectors { source, sink, .. }: Connectors<'_>) {
    for name in [source, sink] {
        let overview = fetch::<ConnectorOverview>(api, &own_path(name, "/overview")).await.ok();
        let Some(count) = overview.map(|it| it.skipped).filter(|count| count != "0") else {
            continue;
        };
        api.operator().warn(&format!(
            "records that {name} has skipped since it was created: {}; highwater verify shows whether the target has them now",
            grouped(&count)
        ));
    }
}
