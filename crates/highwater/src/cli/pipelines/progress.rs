//! Shows the progress of a pipeline.

use std::collections::HashSet;
use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use highwater_api::ConnectorState;
use highwater_pipeline::replicate::{FirstCopy, progress_of, warn_of_skipped};
use highwater_pipeline::source::report_new_warnings;
use highwater_pipeline::waiting::POLL_INTERVAL;
use highwater_pipeline_traits::connector::Connectors;
use highwater_pipeline_traits::error::CommandError;
use highwater_pipeline_traits::server::Server as _;
use highwater_pipeline_traits::text::printable;
use highwater_pipeline_traits::units::{self, grouped};
use serde::Deserialize;

use super::follow::supervise;
use crate::cli::api::{Api, decode_or_default};
use crate::output::{self, Output};

/// Without a terminal, progress is printed at most this often, and only if it has changed.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// The same interval for text without `--verbose`.
const BRIEF_LINE_INTERVAL: Duration = Duration::from_secs(30);

/// The fields of [`progress_of`] that the text shows. `None` means unknown.
#[derive(Default, Deserialize)]
struct ReplicationProgress {
    source_state: Option<ConnectorState>,
    snapshot_table: Option<String>,
    snapshot_rows: Option<String>,
    snapshot_rows_estimate: Option<String>,
    /// The tables that are not finished, including the current one.
    snapshot_tables_left: Option<u64>,
    seconds_left: Option<f64>,
    rows_written: Option<String>,
    lag_records: Option<String>,
    lag_seconds: Option<f64>,
}

/// Prints the pipeline's progress until the future `catch_up` completes or a connector fails.
///
/// If `is_detached` is true, returns immediately, and prints the progress only with JSON output.
pub(super) async fn show(
    api: &Api,
    format: Output,
    names: Connectors<'_>,
    is_detached: bool,
    catch_up: impl Future<Output = Result<(), CommandError>>,
    mut first_copy: FirstCopy,
) -> Result<(), CommandError> {
    if is_detached {
        let state = progress_of(api, names).await?;
        if format == Output::Json {
            output::line(&state.to_string())?;
        }
        return Ok(());
    }

    let mut progress = output::Progress::new();
    let mut source_warnings = HashSet::new();
    let mut sink_warnings = HashSet::new();
    tokio::select! {
        reached = Box::pin(catch_up) => reached,
        failed = follow(api, format, names, &mut progress, &mut first_copy) => failed,
        error = supervise(api, names.source, &mut source_warnings) => Err(error),
        error = supervise(api, names.sink, &mut sink_warnings) => Err(error),
    }?;
    progress.end();
    if lists_tables(api, format) {
        first_copy.conclude().iter().try_for_each(|line| output::line(line))?;
    }

    // The catalog check at the end of the wait may have found a problem, such as a table that cannot be published.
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

        let current: ReplicationProgress = decode_or_default(&state)?;
        let line = match format {
            Output::Json => state.to_string(),
            Output::Text => describe_progress(&current),
        };
        let is_first_estimate = !had_estimate && current.seconds_left.is_some();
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

fn describe_progress(progress: &ReplicationProgress) -> String {
    let mut parts = Vec::new();
    if let Some(seconds) = progress.seconds_left {
        parts.push(format!("about {} left", units::duration(seconds.max(1.0))));
    }

    parts.push(phase(progress));
    if let Some(tables @ 2..) = progress.snapshot_tables_left {
        parts.push(format!("{} more tables", tables - 1));
    }
    if let Some(rows) = progress.rows_written.as_deref().map(grouped) {
        parts.push(format!("{rows} rows written"));
    }

    let records = progress.lag_records.as_deref().map(|it| format!("{} records", grouped(it)));
    let seconds = progress.lag_seconds.filter(|it| *it >= 1.0).map(units::duration);
    let lag: Vec<_> = records.into_iter().chain(seconds).collect();
    parts.push(format!(
        "lag {}",
        if lag.is_empty() { "unknown".to_owned() } else { lag.join(", ") }
    ));
    parts.join("; ")
}

/// Describes the source's current work.
fn phase(progress: &ReplicationProgress) -> String {
    if let Some(state) = &progress.source_state
        && *state != ConnectorState::Running
    {
        return format!("the source is {state}");
    }

    let Some(table) = &progress.snapshot_table else { return "streaming".to_owned() };
    let table = printable(table.as_bytes());
    let rows = grouped(progress.snapshot_rows.as_deref().unwrap_or("0"));
    match progress.snapshot_rows_estimate.as_deref().map(grouped) {
        Some(total) => format!("snapshot of {table}: {rows} of about {total} rows read"),
        None => format!("snapshot of {table}: {rows} rows read"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_running_source_is_said_to_stream() {
        let line = |state: &str| {
            let progress = json!({ "source_state": state, "lag_records": "0" });
            describe_progress(&decode_or_default(&progress).unwrap())
        };
        assert_eq!(line("RUNNING"), "streaming; lag 0 records");
        assert_eq!(line("RESTARTING"), "the source is RESTARTING; lag 0 records");
    }
}
