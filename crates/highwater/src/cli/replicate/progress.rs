//! Shows the progress of a pipeline, and decides when its target has caught up.

use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use axum::http::Method;
use highwater_verify::{Database, Engine};
use serde_json::{Value, json};

use super::copies::{Copies, TargetState};
use super::path;
use crate::cli::api::{Api, segment};
use crate::cli::capture::follow::supervise;
use crate::error::{CliError, Exit};
use crate::output::{self, Output, items, plain, shell_word};
use crate::record_text::printable;
use crate::units::{self, grouped};

const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Without a terminal, progress is printed at most this often, and only if it has changed.
const LINE_INTERVAL: Duration = Duration::from_secs(5);

/// Maximum time for which the server may be unreachable, such as during a restart.
const OUTAGE_TIMEOUT: Duration = Duration::from_mins(1);

pub(super) fn snapshots_path(connector: &str) -> String {
    format!("/highwater/v1/connectors/{}/snapshots", segment(connector))
}

/// Returns the end offset of a sink's trail, and whether the sink has committed every record before it.
pub(super) async fn trail_end(api: &Api, sink: &str) -> Result<(u64, bool), CliError> {
    // Planning a move changes nothing, and no record is later than this time.
    let path = format!("/highwater/v1/connectors/{}/offsets/plan", segment(sink));
    let plan =
        api.call(Method::POST, &path, Some(&json!({ "to": "9000-01-01T00:00:00Z" }))).await?;
    let is_drained = plan["skipped"]["records"] == "0" && plan["skipped"]["certainty"] == "exact";
    Ok((number(&plan["to"]["offset"]["kafka_offset"]).unwrap_or(0), is_drained))
}

fn number(value: &Value) -> Option<u64> {
    plain(value).parse().ok()
}

/// Prints the progress: once if `is_once`, until `goal` is reached if that is given,
/// and otherwise until a connector fails.
pub(super) async fn show(
    api: &Api,
    format: Output,
    names: [&str; 2],
    is_once: bool,
    goal: Option<Goal<'_>>,
) -> Result<(), CliError> {
    if is_once {
        let state = state(api, names).await?;
        if format == Output::Json {
            output::line(&state.to_string())?;
        }
        return Ok(());
    }
    tokio::select! {
        done = follow(api, format, names, goal) => done,
        error = supervise(api, names[0]) => Err(error),
        error = supervise(api, names[1]) => Err(error),
    }
}

async fn follow(
    api: &Api,
    format: Output,
    names: [&str; 2],
    mut goal: Option<Goal<'_>>,
) -> Result<(), CliError> {
    let is_live = format == Output::Text
        && std::io::stdout().is_terminal()
        && std::io::stderr().is_terminal();
    let (mut progress, mut answered) = (output::Progress::new(), Instant::now());
    let (mut last_line, mut printed) = (String::new(), Instant::now());
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let polled = async {
            let state = state(api, names).await?;
            let is_reached = match &mut goal {
                Some(goal) => goal.is_reached(api, names, &state).await?,
                None => false,
            };
            Ok::<_, CliError>((state, is_reached))
        };
        let (mut state, is_reached) = match polled.await {
            Err(error)
                if error.exit == Exit::Unreachable && answered.elapsed() < OUTAGE_TIMEOUT =>
            {
                continue;
            }
            polled => polled?,
        };
        answered = Instant::now();
        state["caught_up"] = is_reached.into();
        let line = match format {
            Output::Json => state.to_string(),
            Output::Text if is_reached => "The target has caught up.".to_owned(),
            Output::Text => sentence(&state),
        };
        if is_reached {
            progress.end();
            return Ok(output::line(&line)?);
        } else if is_live {
            progress.say(&output::cut(line, 70));
        } else if line != last_line && printed.elapsed() >= LINE_INTERVAL {
            output::line(&line)?;
            (last_line, printed) = (line, Instant::now());
        }
    }
}

/// Returns the pipeline's progress. 64-bit numbers are strings (rule U1), and unknown ones are null.
async fn state(api: &Api, [source, sink]: [&str; 2]) -> Result<Value, CliError> {
    let facts = async |name| {
        let status = api.get(&path(name, "/status")).await?;
        Ok::<_, CliError>(status["tasks"][0]["highwater"]["facts"].clone())
    };
    let overview =
        async |name| api.get(&format!("/highwater/v1/connectors/{}/overview", segment(name))).await;
    let (read, written) = (facts(source).await?, facts(sink).await?);
    let (reading, writing) = (overview(source).await?, overview(sink).await?);
    let lags = [&reading, &writing].map(|it| it["lag_seconds"].as_f64());
    Ok(json!({
        "source": source,
        "sink": sink,
        "snapshot_table": read["snapshot_table"],
        "snapshot_rows": read["snapshot_rows"],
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
        format!("snapshot of {}: {rows} rows read", printable(table.as_bytes()))
    });
    let seconds = state["lag_seconds"].as_f64().filter(|it| *it >= 1.0).map(units::duration);
    let lag = count("lag_records").map(|records| format!("{records} records"));
    let lag: Vec<_> = lag.into_iter().chain(seconds).collect();
    let parts = [
        snapshot.or_else(|| Some("streaming".to_owned())),
        count("rows_written").map(|rows| format!("{rows} rows written")),
        Some(format!("lag {}", if lag.is_empty() { "unknown".to_owned() } else { lag.join(", ") })),
    ];
    parts.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// The two positions that `--until-caught-up` waits for. Fixed positions are reached even if the
/// source never stops changing.
pub(super) struct Goal<'a> {
    source: Database,
    copies: Copies<'a>,
    /// The end of the source's log after the snapshots.
    log_end: Option<(u64, u64)>,
    /// The trail's end offset, read after the source connector had stored the position `log_end`.
    trail_end: Option<u64>,
}

impl<'a> Goal<'a> {
    pub(super) const fn new(source: Database, copies: Copies<'a>) -> Self {
        Self { source, copies, log_end: None, trail_end: None }
    }

    async fn is_reached(
        &mut self,
        api: &Api,
        names: [&str; 2],
        state: &Value,
    ) -> Result<bool, CliError> {
        if !self.is_committed(api, names, state).await? {
            return Ok(false);
        }
        let offset = number(&offset(api, names[1]).await?["kafka_offset"]);
        let verdict = self.copies.check(api, names, &mut self.source, offset).await?;
        if verdict == TargetState::Refilling {
            (self.log_end, self.trail_end) = (None, None);
        }
        Ok(verdict == TargetState::Complete)
    }

    /// Returns true once the source connector's offset has reached `log_end` and the sink's offset
    /// has reached `trail_end`.
    async fn is_committed(
        &mut self,
        api: &Api,
        [source, sink]: [&str; 2],
        state: &Value,
    ) -> Result<bool, CliError> {
        if self.log_end.is_none() {
            let has_begun = stored_position(&offset(api, source).await?).is_some();
            if has_begun
                && state["snapshot_table"].is_null()
                && has_no_snapshot(api, source).await?
            {
                self.log_end = Some(log_end(&mut self.source).await?);
            }
            return Ok(false);
        }
        if self.trail_end.is_none() && stored_position(&offset(api, source).await?) < self.log_end {
            return Ok(false);
        }
        // The trail may end with a transaction marker, which the sink's offset does not pass.
        if self.trail_end.is_none() || state["lag_records"] == "0" {
            let (end, is_drained) = trail_end(api, sink).await?;
            self.trail_end.get_or_insert(end);
            if is_drained {
                return Ok(true);
            }
        }
        Ok(number(&offset(api, sink).await?["kafka_offset"]) >= self.trail_end)
    }
}

async fn offset(api: &Api, connector: &str) -> Result<Value, CliError> {
    Ok(api.get(&path(connector, "/offsets")).await?["offsets"][0]["offset"].clone())
}

/// Returns true if no snapshot is running or waiting.
async fn has_no_snapshot(api: &Api, source: &str) -> Result<bool, CliError> {
    let report = api.get(&snapshots_path(source)).await?;
    let has = |states: [&str; 2]| {
        items(&report["tables"]).iter().find(|it| states.iter().any(|state| it["state"] == *state))
    };
    if !items(&report["pending_requests"]).is_empty() || has(["waiting", "reading"]).is_some() {
        return Ok(false);
    }
    let Some(entry) = has(["failed", "stale"]) else { return Ok(true) };
    let [table, state, reason] = ["table", "state", "reason"].map(|key| plain(&entry[key]));
    Err(CliError::new(
        Exit::Failed,
        "SNAPSHOT_INCOMPLETE",
        format!("the snapshot of {table} is {state}: {reason}"),
    )
    .kept("both connectors, which continue to run")
    .remedy(format!("fix the cause, then run highwater snapshot {source} {}", shell_word(&table))))
}

/// Returns the end of the source's log, as an LSN's halves, or a binary log's number and position.
async fn log_end(source: &mut Database) -> Result<(u64, u64), CliError> {
    let end = match source.engine {
        Engine::Postgres => {
            let sql = "SELECT CASE WHEN pg_is_in_recovery() THEN pg_last_wal_replay_lsn() ELSE pg_current_wal_flush_lsn() END";
            json!({ "lsn": source.value(sql).await?, "state": "streaming" })
        }
        Engine::MySql => {
            let file = source.rows("SHOW BINARY LOGS").await?.pop().unwrap_or_default();
            json!({ "file": file.first(), "pos": file.get(1) })
        }
    };
    stored_position(&end).ok_or_else(|| {
        CliError::new(
            Exit::Failed,
            "SNAPSHOT_INCOMPLETE",
            "the source did not report the end of its log",
        )
    })
}

/// Returns the position in a source's offset, or `None` before its first snapshot has been stored.
fn stored_position(offset: &Value) -> Option<(u64, u64)> {
    match offset["state"].as_str() {
        // With snapshot.mode=initial_only, no change is ever read.
        Some("complete") => Some((u64::MAX, 0)),
        Some("streaming") => {
            let (high, low) = offset["lsn"].as_str()?.split_once('/')?;
            u64::from_str_radix(high, 16).ok().zip(u64::from_str_radix(low, 16).ok())
        }
        _ if offset["first_start"] == true => None,
        _ => offset["file"].as_str()?.rsplit('.').next()?.parse().ok().zip(number(&offset["pos"])),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn positions_are_compared_as_numbers() {
        let lsn = |state, lsn| stored_position(&json!({ "state": state, "lsn": lsn }));
        assert!(lsn("streaming", "0/FF") < lsn("streaming", "0/100"));
        assert!(lsn("streaming", "0/FFFF") < lsn("streaming", "1/0"));
        assert_eq!(lsn("snapshot", "9/0"), None);
        let file =
            |file, pos| stored_position(&json!({ "file": file, "pos": pos, "state": "1:2" }));
        assert!(file("a.b.999999", 900) < file("a.b.1000000", 4));
        assert_eq!(stored_position(&json!({ "file": "b.1", "pos": 4, "first_start": true })), None);
    }
}
