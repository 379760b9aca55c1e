//! Shows the progress of a pipeline.

use std::collections::HashSet;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use highwater_control::connector::Connectors;
use highwater_control::error::CommandError;
use highwater_control::server::Server as _;
use highwater_control::text::printable;
use highwater_control::units::{self, grouped};
use highwater_pipeline::replicate::{
    FirstCopy, finished_snapshot_warnings, progress_of, warn_of_skipped,
};
use highwater_pipeline::source::report_new_warnings;
use highwater_pipeline::waiting::POLL_INTERVAL;
use serde_json::Value;

use super::follow::supervise;
use crate::cli::api::Api;
use crate::output::{self, Output};

/// Without a terminal, progress is printed at most this often, and only if it has changed.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The same interval for text without `--verbose`.
const BRIEF_LINE_INTERVAL: Duration = Duration::from_secs(30);

/// Prints the pipeline's progress until the future `reaching` completes or a connector fails.
///
/// If `is_once` is true, returns immediately, and prints the progress only with JSON output.
pub(super) async fn show(
    api: &Api,
    format: Output,
    names: Connectors<'_>,
    is_once: bool,
    reaching: impl Future<Output = Result<(), CommandError>>,
    mut first_copy: FirstCopy,
) -> Result<(), CommandError> {
    if is_once {
        let state = progress_of(api, names).await?;
        if format == Output::Json {
            output::line(&state.to_string())?;
        }
        return Ok(());
    }

    let mut progress = output::Progress::new();
    let mut source_warnings = finished_snapshot_warnings(api, names.source).await;
    let mut sink_warnings = HashSet::new();
    tokio::select! {
        reached = Box::pin(reaching) => reached,
        failed = follow(api, format, names, &mut progress, &mut first_copy) => failed,
        error = supervise(api, names.source, &mut source_warnings) => Err(error),
        error = supervise(api, names.sink, &mut sink_warnings) => Err(error),
    }?;
    progress.end();
    if lists_tables(api, format) {
        first_copy.conclude().iter().try_for_each(|line| output::line(line))?;
    }

    // The barrier's own check may have found a problem, such as a table that cannot be published.
    report_new_warnings(api, names.source, &source_warnings).await;
    report_new_warnings(api, names.sink, &sink_warnings).await;
    warn_of_skipped(api, names).await;
    let line = match format {
        Output::Text => "The target has caught up.".to_owned(),
        Output::Json => {
            let mut state = progress_of(api, names).await?;
            state["caught_up"] = true.into();
            state.to_string()
        }
    };
    Ok(output::line(&line)?)
}

/// Prints the pipeline's progress repeatedly, until an error occurs.
async fn follow(
    api: &Api,
    format: Output,
    names: Connectors<'_>,
    progress: &mut output::Progress,
    first_copy: &mut FirstCopy,
) -> Result<(), CommandError> {
    let is_live = format == Output::Text
        && std::io::stdout().is_terminal()
        && std::io::stderr().is_terminal();
    let is_brief = format == Output::Text && !api.operator().is_verbose();
    let interval = if is_brief { BRIEF_LINE_INTERVAL } else { LINE_INTERVAL };

    let mut last_line = String::new();
    let mut printed = Instant::now();
    let mut had_estimate = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let mut state = progress_of(api, names).await?;
        let finished = first_copy.update(api, names.source, &mut state).await;
        if lists_tables(api, format) && !finished.is_empty() {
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
        } else if is_first_estimate || line != last_line && printed.elapsed() >= interval {
            output::line(&line)?;
            (last_line, printed) = (line, Instant::now());
        }
    }
}

/// Returns true if each table gets a line when it has been read.
fn lists_tables(api: &Api, format: Output) -> bool {
    format == Output::Text && api.operator().is_verbose()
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
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_running_source_is_said_to_stream() {
        let line = |state| sentence(&json!({ "source_state": state, "lag_records": "0" }));
        assert_eq!(line("RUNNING"), "streaming; lag 0 records");
        assert_eq!(line("RESTARTING"), "the source connector is RESTARTING; lag 0 records");
    }
}
