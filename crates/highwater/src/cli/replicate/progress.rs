//! Shows the progress of a pipeline.

use std::collections::HashSet;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::catch_up::{POLL_INTERVAL, through_outage};
use super::first_copy::FirstCopy;
use super::{Connectors, own_path, path};
use crate::cli::api::Api;
use crate::cli::capture::follow::{print_new_warnings, supervise};
use crate::error::CliError;
use crate::output::{self, Output};
use crate::record_text::printable;
use crate::units::{self, grouped};

/// Without a terminal, progress is printed at most this often, and only if it has changed.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Prints the pipeline's progress until the future `reaching` completes or a connector fails.
///
/// If `is_once` is true, returns immediately, and prints the progress only with JSON output.
pub(super) async fn show(
    api: &Api,
    format: Output,
    names: Connectors<'_>,
    is_once: bool,
    reaching: impl Future<Output = Result<(), CliError>>,
    mut first_copy: FirstCopy,
) -> Result<(), CliError> {
    if is_once {
        let state = state(api, names).await?;
        if format == Output::Json {
            output::line(&state.to_string())?;
        }
        return Ok(());
    }
    let mut progress = output::Progress::new();
    let mut source_warnings = super::copies::finished_snapshot_warnings(api, names.source).await;
    let mut sink_warnings = HashSet::new();
    tokio::select! {
        reached = Box::pin(reaching) => reached,
        failed = follow(api, format, names, &mut progress, &mut first_copy) => failed,
        error = supervise(api, names.source, &mut source_warnings) => Err(error),
        error = supervise(api, names.sink, &mut sink_warnings) => Err(error),
    }?;
    progress.end();
    if format == Output::Text {
        first_copy.conclude().iter().try_for_each(|line| output::line(line))?;
    }
    // The barrier's own check may have found a problem, such as a table that cannot be published.
    print_new_warnings(api, names.source, &source_warnings).await;
    print_new_warnings(api, names.sink, &sink_warnings).await;
    print_skipped(api, names).await;
    let line = match format {
        Output::Text => "The target has caught up.".to_owned(),
        Output::Json => {
            let mut state = through_outage(async || state(api, names).await).await?;
            state["caught_up"] = true.into();
            state.to_string()
        }
    };
    Ok(output::line(&line)?)
}

/// Warns of records that a connector has skipped, because "caught up" suggests a complete copy.
async fn print_skipped(api: &Api, Connectors { source, sink }: Connectors<'_>) {
    for name in [source, sink] {
        let overview = api.get(&own_path(name, "/overview")).await.unwrap_or_default();
        let Some(count) = overview["skipped"].as_str().filter(|count| *count != "0") else {
            continue;
        };
        output::note(&format!(
            "warning  the target may differ from the source; records that {name} has skipped since it started: {}",
            grouped(count)
        ));
    }
}

/// Prints the pipeline's progress repeatedly, until an error occurs.
async fn follow(
    api: &Api,
    format: Output,
    names: Connectors<'_>,
    progress: &mut output::Progress,
    first_copy: &mut FirstCopy,
) -> Result<(), CliError> {
    let is_live = format == Output::Text
        && std::io::stdout().is_terminal()
        && std::io::stderr().is_terminal();
    let (mut last_line, mut printed) = (String::new(), Instant::now());
    let mut had_estimate = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut state = through_outage(async || state(api, names).await).await?;
        let finished = first_copy.update(api, names.source, &mut state).await;
        if format == Output::Text && !finished.is_empty() {
            progress.end();
            output::line(&finished.join("\n"))?;
        }
        let line = match format {
            Output::Json => state.to_string(),
            Output::Text => sentence(&state),
        };
        let is_first_estimate = !had_estimate && !state["seconds_left"].is_null();
        had_estimate |= is_first_estimate;
        if is_live {
            progress.say(&output::cut(line, 70));
        } else if is_first_estimate || line != last_line && printed.elapsed() >= LINE_INTERVAL {
            output::line(&line)?;
            (last_line, printed) = (line, Instant::now());
        }
    }
}

/// Returns the pipeline's progress. 64-bit numbers are strings (rule U1), and unknown ones are null.
async fn state(api: &Api, Connectors { source, sink }: Connectors<'_>) -> Result<Value, CliError> {
    let status = async |name| api.get(&path(name, "/status")).await;
    let overview = async |name| api.get(&own_path(name, "/overview")).await;
    let statuses = [status(source).await?, status(sink).await?];
    let tasks = statuses.each_ref().map(|status| &status["tasks"][0]);
    let [read, written] = tasks.map(|task| &task["highwater"]["facts"]);
    let source_state = tasks[0].get("state").unwrap_or(&statuses[0]["connector"]["state"]);
    let (reading, writing) = (overview(source).await?, overview(sink).await?);
    let lags = [&reading, &writing].map(|overview| overview["lag_seconds"].as_f64());
    Ok(json!({
        "source": source,
        "sink": sink,
        "source_state": source_state,
        "snapshot_table": read["snapshot_table"],
        "snapshot_rows": read["snapshot_rows"],
        "snapshot_rows_estimate": read["snapshot_rows_estimate"],
        "snapshot_tables_left": null,
        "seconds_left": null,
        "rows_written": written["rows_written"],
        "lag_records": writing["lag_records"],
        "lag_seconds": lags.into_iter().flatten().reduce(f64::max),
        "caught_up": false,
    }))
}

fn sentence(state: &Value) -> String {
    let count = |key: &str| state[key].as_str().map(grouped);
    let snapshot = state["snapshot_table"].as_str().map(|table| {
        let rows = count("snapshot_rows").unwrap_or_else(|| "0".to_owned());
        let total = count("snapshot_rows_estimate").map(|total| format!(" of about {total}"));
        let table = printable(table.as_bytes());
        format!("snapshot of {table}: {rows}{} rows read", total.unwrap_or_default())
    });
    let left = state["seconds_left"].as_f64().map(|seconds| units::duration(seconds.max(1.0)));
    let others = state["snapshot_tables_left"].as_u64().filter(|tables| *tables > 1);
    let seconds = state["lag_seconds"].as_f64().filter(|it| *it >= 1.0).map(units::duration);
    let lag = count("lag_records").map(|records| format!("{records} records"));
    let lag: Vec<_> = lag.into_iter().chain(seconds).collect();
    let phase = match state["source_state"].as_str() {
        Some("RUNNING") | None => snapshot.unwrap_or_else(|| "streaming".to_owned()),
        Some(other) => format!("the source connector is {other}"),
    };
    let parts = [
        left.map(|left| format!("about {left} left")),
        Some(phase),
        others.map(|tables| format!("{} more tables", tables - 1)),
        count("rows_written").map(|rows| format!("{rows} rows written")),
        Some(format!("lag {}", if lag.is_empty() { "unknown".to_owned() } else { lag.join(", ") })),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_running_source_is_said_to_stream() {
        let line = |state| sentence(&json!({ "source_state": state, "lag_records": "0" }));
        assert_eq!(line("RUNNING"), "streaming; lag 0 records");
        assert_eq!(line("RESTARTING"), "the source connector is RESTARTING; lag 0 records");
    }
}
