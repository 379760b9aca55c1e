//! `highwater verify`: compares the tables of two databases, and prints the keys that differ.

use highwater_connector::UrlForm;
use highwater_verify::{
    Cause, Database, Difference, DifferenceKind, Engine, Listed, Options, TableReport,
};
use serde_json::{Map, Value, json};

use super::api::Api;
use super::args::Cli;
use super::args::replicate::VerifyArguments;
use super::capture::RETRY;
use super::capture::plan::{table_lists, url_form};
use super::connector::outcome::failure;
use super::connector::status::{RESTARTING, telling};
use super::endpoint::{Endpoint, selected};
use super::replicate::catch_up::{self, POLL_INTERVAL, through_outage};
use super::replicate::{checks, path};
use crate::error::{CliError, Exit, OUTPUT_CLOSED};
use crate::output::{self, Output, plain, shell_word};
use crate::record_text::printable;
use crate::server::plugins::plugins;
use crate::units::grouped;

const INCOMPLETE: &str = "VERIFY_INCOMPLETE";

/// Maximum width of a key column's value in text output. Longer values are truncated.
const MAX_VALUE_WIDTH: usize = 100;

pub(crate) async fn run(cli: &Cli, arguments: &VerifyArguments) -> Result<(), CliError> {
    let options = Options {
        chunk_rows: arguments.chunk_rows.into(),
        recheck: arguments.recheck,
        statement_timeout: arguments.statement_timeout,
        max_keys: arguments.max_keys as usize,
        table_format: arguments.table_format.clone(),
        ignored_columns: arguments.ignore_columns.clone(),
    };
    let is_known = |rest: &str| {
        ["db}", "schema}", "table}"].iter().any(|it| rest.starts_with(&format!("source.{it}")))
    };
    if options.table_format.iter().any(|format| !format.split("${").skip(1).all(is_known)) {
        return Err(CliError::usage(
            "--table-format can contain only ${source.db}, ${source.schema} and ${source.table}",
        )
        .remedy("replace any other placeholder with its value"));
    }
    let [mut source, mut target] = Endpoint::both(&arguments.urls)?;
    if let Some(connector) = &arguments.connector {
        wait_for_pipeline(&Api::of(cli)?, connector, &target).await?;
    }
    let mut source = source.connect(options.statement_timeout).await?;
    let mut target = target.connect(options.statement_timeout).await?;
    let form = url_form(&arguments.urls.source, plugins)?;
    let tables = tables(&mut source, form, &arguments.tables).await?;
    for column in arguments.ignore_columns.iter().filter(|it| !it.is_empty()) {
        if !source.has_column(column).await? {
            let what =
                format!("the source has no column {}, or the user cannot see it", safe(column));
            return Err(CliError::unchanged(Exit::NotFound, INCOMPLETE, what)
                .remedy("correct --ignore-columns"));
        }
    }
    let names = target.target_names(&source, options.table_format.as_deref()).await?;
    let is_shared = source.server == target.server
        && (source.engine == Engine::MySql || source.name == target.name);
    if let Some(table) = tables.iter().find(|it| is_shared && names.of(&it.name) == it.name) {
        let what = format!("both URLs lead to the same table {}", safe(&table.name));
        return Err(CliError::usage(what).remedy("correct the target URL, or add --table-format"));
    }
    let mut progress = output::Progress::new();
    let mut say = |text: &str| progress.say(&output::cut(safe(text), 70));
    let reports = highwater_verify::compare([source, target], &tables, &options, &mut say).await?;
    progress.end();
    let printed = match cli.output {
        Output::Text => output::line(&text(&reports)),
        Output::Json => output::json(&json!({
            "equal": outcome(&reports).is_ok(),
            "tables": reports.iter().map(table_json).collect::<Value>(),
        })),
    };
    // A reader that has gone away must not turn a difference into exit code 0.
    match printed.map_err(CliError::from) {
        Err(error) if error.code != OUTPUT_CLOSED => Err(error),
        _ => outcome(&reports),
    }
}

/// Waits until a source connector, and its sinks into `target`, have delivered everything that is
/// committed.
async fn wait_for_pipeline(api: &Api, connector: &str, target: &Endpoint) -> Result<(), CliError> {
    let mut progress = output::Progress::new();
    progress.say(&format!("waiting for connector {}", safe(connector)));
    // Unlike the wait, this request fails at once if there is no server.
    let connectors = api.get("/connectors?expand=info").await?;
    let reached = catch_up::barrier(api, connector).await?;
    progress.end();
    for stale in &reached.stale_tables {
        let [table, reason] = ["table", "reason"].map(|key| safe(plain(&stale[key])));
        output::note(&format!("warning  {table} is stale: {reason}"));
    }
    let sinks = sinks_into(&connectors, connector, reached.trail.as_deref(), target.place());
    if sinks.is_empty() {
        output::note(&format!(
            "warning  no SQL sink reads the trail of connector {} into this target, so only --recheck allows for lag",
            safe(connector)
        ));
    }
    for sink in sinks {
        progress.say(&format!("waiting for connector {}", safe(sink)));
        tokio::select! {
            confirmed = catch_up::confirmed(api, sink, reached.offset) => confirmed?,
            error = halted(api, sink) => return Err(error),
        }
    }
    progress.end();
    Ok(())
}

/// Returns the sinks that read only the topic `trail` and write to the database `target`.
///
/// For the sink named `SOURCE-sink`, which `highwater replicate` creates, only the database name is
/// compared, because a host can have several names.
fn sinks_into<'a>(
    connectors: &'a Value,
    source: &str,
    trail: Option<&str>,
    target: [&str; 3],
) -> Vec<&'a str> {
    let [.., database] = target;
    let is_wanted = |(name, connector): &(&String, &Value)| {
        let config = &connector["info"]["config"];
        let is_own = name.strip_suffix("-sink") == Some(source);
        trail.is_some_and(|trail| config["topics"] == trail)
            && checks::sink_place(config)
                .is_some_and(|place| place == target || is_own && place[2] == database)
    };
    connectors
        .as_object()
        .into_iter()
        .flatten()
        .filter(is_wanted)
        .map(|(name, _)| name.as_str())
        .collect()
}

/// Returns an error once a sink has failed, or is paused or stopped.
async fn halted(api: &Api, sink: &str) -> CliError {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let status = match through_outage(async || api.get(&path(sink, "/status")).await).await {
            Ok(status) => status,
            Err(error) => return error,
        };
        if let Some(error) =
            failure(sink, &status, RETRY).filter(|_| telling(&status)["state"] != RESTARTING)
        {
            return error;
        }
        if let Some(state @ ("PAUSED" | "STOPPED")) = status["connector"]["state"].as_str() {
            let what =
                format!("connector {} is {state}, so the target cannot catch up", safe(sink));
            return CliError::unchanged(Exit::Refused, "CONNECTOR_NOT_RUNNING", what)
                .remedy(format!("highwater connector resume {}", shell_word(sink)));
        }
    }
}

/// Lists the tables to compare. Each of the `named` ones must exist.
async fn tables(
    source: &mut Database,
    form: &dyn UrlForm,
    named: &[String],
) -> Result<Vec<Listed>, CliError> {
    let all = source.tables().await?;
    let select = |names: &[String]| {
        let lists = table_lists(form, &source.name, names)?;
        selected(&lists.into_iter().collect(), &all)
    };
    for name in named {
        if select(std::slice::from_ref(name))?.is_empty() {
            let what = format!("the source has no table {}, or the user cannot see it", safe(name));
            return Err(
                CliError::unchanged(Exit::NotFound, INCOMPLETE, what).remedy("correct --tables")
            );
        }
    }
    select(named)
}

fn safe(text: impl std::fmt::Display) -> String {
    printable(text.to_string().as_bytes())
}

fn outcome(reports: &[TableReport]) -> Result<(), CliError> {
    let count = |is: fn(&TableReport) -> bool| reports.iter().filter(|it| is(it)).count();
    let (all, different) = (reports.len(), count(TableReport::is_different));
    let unknown = all - different - count(TableReport::is_equal);
    let is_denied = count(|it| it.error.as_ref().is_some_and(|it| it.cause == Cause::Denied)) > 0;
    let error = match (all, different, unknown) {
        (0, ..) => CliError::unchanged(Exit::NotFound, INCOMPLETE, "the source has no tables to compare")
            .remedy("check the source URL and the user's privileges"),
        (_, 0, 0) => return Ok(()),
        (_, 0, _) => {
            let what = format!("{unknown} of {all} tables could not be compared completely");
            CliError::unchanged(if is_denied { Exit::Denied } else { Exit::Failed }, INCOMPLETE, what)
                .remedy("fix the errors above, or add a longer --recheck for unsettled rows; then run this command again")
        }
        _ => CliError::unchanged(Exit::Failed, "VERIFY_DIFFERENT", format!("{different} of {all} tables differ"))
            .remedy("check with highwater status that the pipeline runs without lag; to copy a table again, run highwater snapshot CONNECTOR TABLE"),
    };
    Err(error)
}

fn result(report: &TableReport) -> &'static str {
    match (report.is_equal(), report.is_different()) {
        (true, _) => "equal",
        (_, true) => "different",
        _ => "incomplete",
    }
}

fn table_json(report: &TableReport) -> Value {
    let key = |Difference { verdict, key, columns }: &Difference| {
        let key: Map<_, _> = key.iter().map(|(name, value)| (name.clone(), json!(value))).collect();
        json!({ "kind": verdict.name(), "key": key, "columns": columns })
    };
    let mut table = json!({
        "source": report.source.to_string(),
        "target": report.target.to_string(),
        "result": result(report),
        "rows": report.rows.to_string(),
        "fetched": report.fetched.to_string(),
        "missing_table": report.is_missing,
        "missing_columns": report.missing_columns,
        "ignored_columns": report.ignored_columns,
        "abandoned": report.is_abandoned,
        "error": report.error.as_ref().map(|it| json!({ "code": it.code, "what": it.what })),
    });
    for (verdict, count) in DifferenceKind::ALL.into_iter().zip(report.counts) {
        table[verdict.name()] = count.to_string().into();
    }
    table["keys"] = report.differences.iter().map(key).collect();
    table
}

fn text(reports: &[TableReport]) -> String {
    let row = |report: &TableReport| {
        let counts =
            DifferenceKind::ALL.into_iter().zip(report.counts).filter(|(_, count)| *count > 0);
        let counts: Vec<_> = counts
            .map(|(it, count)| format!("{} {}", grouped(&count.to_string()), it.name()))
            .collect();
        let rows =
            if report.is_missing { "-".to_owned() } else { grouped(&report.rows.to_string()) };
        vec![safe(&report.source), rows, result(report).to_owned(), counts.join(", ")]
    };
    let rows: Vec<_> = reports.iter().map(row).collect();
    let mut sections = vec![output::columns(&["TABLE", "ROWS", "RESULT", "DIFFERENCES"], &rows)];
    sections.extend(reports.iter().filter_map(details));
    sections.extend(outcome(reports).ok().map(|()| "All tables are equal.".to_owned()));
    sections.join("\n\n")
}

/// Formats the details of one table's comparison, such as missing columns and differing keys.
/// Returns `None` if there are none.
fn details(report: &TableReport) -> Option<String> {
    let mut lines = Vec::new();
    lines.extend(report.is_missing.then(|| ("missing", format!("table {}", safe(&report.target)))));
    lines.extend(
        report.missing_columns.iter().map(|it| ("missing", format!("column {}", safe(it)))),
    );
    lines.extend(
        report.ignored_columns.iter().map(|it| ("ignored", format!("column {}", safe(it)))),
    );
    for Difference { verdict, key, columns } in &report.differences {
        let part = |(name, value): &(String, Option<String>)| {
            let value = match value.as_deref() {
                None => "NULL".to_owned(),
                Some(text) if text.is_empty() || text == "NULL" || text.contains(' ') => {
                    format!("'{text}'")
                }
                Some(text) => text.to_owned(),
            };
            format!("{}={}", safe(name), output::cut(safe(value), MAX_VALUE_WIDTH))
        };
        let mut parts: Vec<_> = key.iter().map(part).collect();
        parts.extend((!columns.is_empty()).then(|| format!("in {}", safe(columns.join(", ")))));
        lines.push((verdict.name(), parts.join("  ")));
    }
    if report.counts.iter().sum::<u64>() > report.differences.len() as u64 {
        lines.push(("…", "more rows differ; --max-keys limits the list".to_owned()));
    }
    let abandoned = "too many rows differ, so the rest of the table was not compared";
    lines.extend(report.is_abandoned.then(|| ("stopped", abandoned.to_owned())));
    lines.extend(
        report.error.iter().map(|it| ("error", format!("{}: {}", it.code, safe(&it.what)))),
    );
    let lines = (!lines.is_empty()).then(|| output::facts(&lines).replace('\n', "\n  "));
    lines.map(|lines| format!("{}\n  {lines}", safe(&report.source)))
}
