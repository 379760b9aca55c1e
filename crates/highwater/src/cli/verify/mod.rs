//! `highwater verify`: compares the tables of two databases, and prints the keys that differ.

mod iceberg;

use axum::http::Method;
use highwater_database::conversion::Rules;
use highwater_verify::{
    Cause, CopyOptions, Database, Difference, DifferenceKind, Engine, Listed, Note, Options, Scope,
    TableReport,
};
use serde_json::{Map, Value, json};

use super::api::Api;
use super::args::Cli;
use super::args::replicate::VerifyArguments;
use super::capture::RETRY;
use super::capture::plan::{table_lists, url_form};
use super::connector::configs::patched;
use super::connector::outcome::failure;
use super::connector::status::{RESTARTING, telling};
use super::cutover::marker::is_released;
use super::endpoint::{Endpoint, selected};
use super::lake::LakeTarget;
use super::pipeline::{Connector, Pipeline};
use super::replicate::catch_up::{self, POLL_INTERVAL, through_outage};
use super::replicate::{checks, path, table_format};
use crate::error::{CliError, Exit, OUTPUT_CLOSED};
use crate::output::{self, Output, plain, shell_word};
use crate::record_text::printable;
use crate::server::plugins::plugins;
use crate::units::grouped;

pub(super) const DIFFERENT: &str = "VERIFY_DIFFERENT";
const INCOMPLETE: &str = "VERIFY_INCOMPLETE";

/// Maximum width of a key column's value in text output. Longer values are truncated.
const MAX_VALUE_WIDTH: usize = 100;

pub(crate) async fn run(cli: &Cli, arguments: &VerifyArguments) -> Result<(), CliError> {
    let mut options = CopyOptions::from(Options {
        chunk_rows: arguments.chunk_rows.into(),
        recheck: arguments.recheck,
        statement_timeout: arguments.statement_timeout,
        max_keys: arguments.max_keys as usize,
        table_format: arguments.table_format.clone(),
        ignored_columns: arguments.ignore_columns.clone(),
    });
    if let Some(target) = LakeTarget::parse(&arguments.urls.target)? {
        return Box::pin(iceberg::run(cli, arguments, &target, options)).await;
    }
    let is_known = |rest: &str| {
        ["db}", "schema}", "table}"].iter().any(|it| rest.starts_with(&format!("source.{it}")))
    };
    if options.base.table_format.iter().any(|format| !format.split("${").skip(1).all(is_known)) {
        return Err(CliError::usage(
            "--table-format can contain only ${source.db}, ${source.schema} and ${source.table}",
        )
        .remedy("replace any other placeholder with its value"));
    }
    let given = given_rules(&arguments.sink_set)?;
    let [source, target] = Endpoint::both(&arguments.urls)?;
    if let Some(connector) = &arguments.connector {
        wait_for_pipeline(&Api::of(cli)?, connector, |sink| {
            writes_to(sink, connector, target.place())
        })
        .await?;
    }
    let url_format = target.table_format(Some(&source));
    let named = source.tables(&arguments.tables);
    let mut endpoints = [source, target];
    let [source, target] = &mut endpoints;
    let mut source = source.connect(options.base.statement_timeout).await?;
    let mut target = target.connect(options.base.statement_timeout).await?;
    let tables = tables(&mut source, arguments, &named).await?;
    let (all, sinks) = (source.tables().await?, sinks_of(&mut target).await);
    let pipeline = match find_pipeline(cli, arguments, &endpoints, &sinks).await {
        Some((api, pipeline)) => match pipeline.configure(&api, &all, &mut options).await {
            Err(error) if arguments.connector.is_some() => return Err(error),
            configured => configured.ok().map(|()| pipeline),
        },
        None => None,
    };
    options.base.table_format =
        options.base.table_format.or(url_format.filter(|_| pipeline.is_none()));
    let stored = pipeline.as_ref().map_or(&Value::Null, |pipeline| &pipeline.sink.config);
    options.rules = Rules::read(|key| given.get(key).unwrap_or(&stored[key]).as_str());
    let names = target.target_names(&source, options.base.table_format.as_deref()).await?;
    let is_shared = source.server == target.server
        && (source.engine == Engine::MySql || source.name == target.name);
    if let Some(table) = tables.iter().find(|it| is_shared && names.of(&it.name) == it.name) {
        let what = format!("both URLs lead to the same table {}", safe(&table.name));
        return Err(CliError::usage(what).remedy("correct the target URL, or add --table-format"));
    }
    let sink = pipeline.as_ref().map(|pipeline| pipeline.sink.name.as_str());
    let is_live = !sinks.is_empty() && is_released(&mut target, &source.name, sink).await;
    drop((source, target));
    let scope = Scope { tables: &tables, names: &names, is_whole: named.is_empty() };
    let comparison = Comparison::of(endpoints.each_mut(), scope, &options).await?;
    comparison.print(cli.output)?;
    match comparison.outcome(pipeline.as_ref(), &all, arguments.strict) {
        Err(error) if is_live && error.code == DIFFERENT => Err(error.remedy(
            "the target has been cut over, so the rows that applications wrote to it differ from the \
             source. Correct any other difference in the target; a snapshot would delete those rows",
        )),
        outcome => outcome,
    }
}

/// Parses `--sink-set`, which accepts only conversion rules.
fn given_rules(settings: &[String]) -> Result<Map<String, Value>, CliError> {
    let given = patched(settings, &[])?;
    for (key, value) in &given {
        let rules = Rules::read(|own| value.as_str().filter(|_| own == key));
        let is_off = key.starts_with("convert.")
            && ["error", "false", "keep"].iter().any(|off| value == off);
        if rules == Rules::default() && !is_off {
            return Err(CliError::usage(format!(
                "--sink-set {}={} is not a conversion rule",
                safe(key),
                safe(plain(value))
            ))
            .remedy("pass one of the sink's convert.* settings, such as convert.zero.dates=null"));
        }
    }
    Ok(given)
}

/// The result of comparing two databases.
pub(super) struct Comparison {
    pub(super) reports: Vec<TableReport>,
    pub(super) notes: Vec<Note>,
}

impl Comparison {
    /// Compares the rows of the source and target databases. Then compares their indexes, sequences
    /// and large objects.
    pub(super) async fn of(
        [source, target]: [&mut Endpoint; 2],
        scope: Scope<'_>,
        options: &CopyOptions,
    ) -> Result<Self, CliError> {
        let timeout = options.base.statement_timeout;
        let mut progress = output::Progress::new();
        let mut say = |text: &str| progress.say(&output::cut(safe(text), 70));
        let databases = [source.connect(timeout).await?, target.connect(timeout).await?];
        let reports =
            highwater_verify::compare_copy(databases, scope.tables, options, &mut say).await?;
        say("comparing indexes, sequences and large objects");
        let (mut source, mut target) =
            (source.connect(timeout).await?, target.connect(timeout).await?);
        let notes =
            highwater_verify::notes(&mut source, &mut target, scope, options, &reports).await?;
        Ok(Self { reports, notes })
    }

    fn print(&self, format: Output) -> Result<(), CliError> {
        let printed = match format {
            Output::Text => output::line(&self.text(true)),
            Output::Json => output::json(&self.json()),
        };
        // A reader that has gone away must not turn a difference into exit code 0.
        match printed.map_err(CliError::from) {
            Err(error) if error.code != OUTPUT_CLOSED => Err(error),
            _ => Ok(()),
        }
    }

    fn is_equal(&self) -> bool {
        !self.reports.is_empty() && self.reports.iter().all(TableReport::is_equal)
    }

    /// Returns an error unless the source and target have the same rows. If `is_strict` is true,
    /// other differences, such as a missing index, are errors too.
    ///
    /// `tables` are the source's tables. `pipeline` is the pipeline that replicates them, if it is
    /// known.
    pub(super) fn outcome(
        &self,
        pipeline: Option<&Pipeline>,
        tables: &[Listed],
        is_strict: bool,
    ) -> Result<(), CliError> {
        let different: Vec<_> =
            self.reports.iter().filter(|report| report.is_different()).collect();
        if !different.is_empty() {
            let what = format!("{} of {} tables differ", different.len(), self.reports.len());
            let advice = match pipeline {
                Some(pipeline) => safe(pipeline.advice(tables, &different)),
                None => general_advice(&different),
            };
            return Err(CliError::unchanged(Exit::Failed, DIFFERENT, what).remedy(advice));
        }
        completeness(&self.reports)?;
        if is_strict && !self.notes.is_empty() {
            let what =
                format!("the rows are equal, but --strict rejects {} notes", self.notes.len());
            return Err(CliError::unchanged(Exit::Failed, "VERIFY_NOTES", what).remedy(
                "create what the target lacks; highwater cutover sets the sequences and copies the large objects",
            ));
        }
        Ok(())
    }

    fn json(&self) -> Value {
        let note = |note: &Note| json!({ "kind": note.kind.name(), "what": note.what });
        json!({
            "equal": self.is_equal(),
            "tables": self.reports.iter().map(table_json).collect::<Value>(),
            "notes": self.notes.iter().map(note).collect::<Value>(),
        })
    }

    /// Formats the comparison result as text. If `has_notes` is true, includes the notes about
    /// other differences, such as missing indexes.
    pub(super) fn text(&self, has_notes: bool) -> String {
        let rows: Vec<_> = self.reports.iter().map(table_row).collect();
        let mut sections =
            vec![output::columns(&["TABLE", "ROWS", "RESULT", "DIFFERENCES"], &rows)];
        sections.extend(self.reports.iter().filter_map(details));
        if has_notes && !self.notes.is_empty() {
            let notes: Vec<_> =
                self.notes.iter().map(|note| (note.kind.name(), safe(&note.what))).collect();
            let lines = output::facts(&notes).replace('\n', "\n  ");
            sections.push(format!("Notes on what the rows do not show\n  {lines}"));
        }
        sections.extend(self.is_equal().then(|| "All tables are equal.".to_owned()));
        sections.join("\n\n")
    }
}

/// Returns the names of the SQL sinks that have a checkpoint in a database.
pub(super) async fn sinks_of(target: &mut Database) -> Vec<String> {
    // A failed query would appear in PostgreSQL's log.
    let exists = "SELECT to_regclass('highwater_offsets')";
    if target.engine == Engine::Postgres
        && target.value(exists).await.unwrap_or_default().is_empty()
    {
        return Vec::new();
    }
    let rows = target.rows("SELECT DISTINCT connector FROM highwater_offsets").await;
    rows.unwrap_or_default().into_iter().flatten().collect()
}

/// Asks the server for the pipeline that writes to the target database.
///
/// `sinks` names the sinks that have a checkpoint in the target. If it is empty, returns `None`
/// without contacting the server.
async fn find_pipeline(
    cli: &Cli,
    arguments: &VerifyArguments,
    [source, target]: &[Endpoint; 2],
    sinks: &[String],
) -> Option<(Api, Pipeline)> {
    sinks.first()?;
    let api = Api::of(cli).ok()?;
    let connectors = api.send(Method::GET, "/connectors?expand=info", None).await.ok()?;
    let mut pipelines = Pipeline::between(&Connector::all(&connectors), source, target);
    pipelines.retain(|Pipeline { source, sink, .. }| {
        sinks.contains(&sink.name)
            && arguments.connector.as_ref().is_none_or(|name| *name == source.name)
            && (arguments.table_format.is_none()
                || arguments.table_format == table_format(&sink.config))
    });
    if pipelines.len() > 1 {
        pipelines.retain(|pipeline| pipeline.has_same_hosts);
    }
    let [pipeline] = pipelines.try_into().ok()?;
    Some((api, pipeline))
}

/// Waits until a source connector and its sinks have delivered all changes committed so far to the
/// target. `is_target` selects those sinks.
async fn wait_for_pipeline(
    api: &Api,
    connector: &str,
    is_target: impl Fn(&Connector) -> bool,
) -> Result<(), CliError> {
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
    let mut sinks = Connector::all(&connectors);
    sinks.retain(|sink| {
        reached.trail.as_deref().is_some_and(|trail| sink.config["topics"] == trail)
            && is_target(sink)
    });
    if sinks.is_empty() {
        output::note(&format!(
            "warning  no sink reads the trail of connector {} into this target, so only --recheck allows for lag",
            safe(connector)
        ));
    }
    for Connector { name: sink, .. } in &sinks {
        progress.say(&format!("waiting for connector {}", safe(sink)));
        tokio::select! {
            confirmed = catch_up::confirmed(api, sink, reached.offset) => confirmed?,
            error = halted(api, sink) => return Err(error),
        }
    }
    progress.end();
    Ok(())
}

/// Returns true if a SQL sink writes to the database `target`.
///
/// For the sink named `SOURCE-sink`, which `highwater replicate` creates, only the database name is
/// compared, because a host can have several names.
fn writes_to(sink: &Connector, source: &str, target: [&str; 3]) -> bool {
    let is_own = sink.name.strip_suffix("-sink") == Some(source);
    checks::sink_place(&sink.config)
        .is_some_and(|place| place == target || is_own && place[2] == target[2])
}

/// Polls a connector's status until the connector fails, is paused or is stopped. Then returns an
/// error that describes that state.
pub(super) async fn halted(api: &Api, sink: &str) -> CliError {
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

/// Lists the source tables to compare. Fails if a table in `named`, or an ignored column, does not exist.
async fn tables(
    source: &mut Database,
    arguments: &VerifyArguments,
    named: &[String],
) -> Result<Vec<Listed>, CliError> {
    let form = url_form(&arguments.urls.source, plugins)?;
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
    let tables = select(named)?;
    for column in arguments.ignore_columns.iter().filter(|it| !it.is_empty()) {
        if !source.has_column(column).await? {
            let what =
                format!("the source has no column {}, or the user cannot see it", safe(column));
            return Err(CliError::unchanged(Exit::NotFound, INCOMPLETE, what)
                .remedy("correct --ignore-columns"));
        }
    }
    Ok(tables)
}

fn safe(text: impl std::fmt::Display) -> String {
    printable(text.to_string().as_bytes())
}

/// Returns general advice for the user on repairing the tables that differ. Used when the pipeline
/// that replicates them is unknown.
fn general_advice(different: &[&TableReport]) -> String {
    let has_column = |report: &&TableReport| {
        !report.missing_columns.is_empty() || report.counts[DifferenceKind::Different as usize] > 0
    };
    let has_rows = |report: &&TableReport| report.is_missing || report.counts != [0; 4];
    let sentences = [
        different.iter().any(has_column).then_some(
            "if the pipeline excludes, masks or converts columns, pass its server with --url, or add \
             --ignore-columns or --sink-set",
        ),
        Some("check with highwater status that the pipeline runs without lag"),
        different
            .iter()
            .any(has_rows)
            .then_some("to repair other differences, run highwater snapshot CONNECTOR TABLE"),
    ];
    sentences.into_iter().flatten().collect::<Vec<_>>().join("; ")
}

/// Fails if no table was compared, or if any table was not confirmed to be equal in the source and
/// target databases.
fn completeness(reports: &[TableReport]) -> Result<(), CliError> {
    if reports.is_empty() {
        let what = "the source has no tables to compare";
        return Err(CliError::unchanged(Exit::NotFound, INCOMPLETE, what)
            .remedy("check the source URL and the user's privileges"));
    }
    let unknown = reports.iter().filter(|report| !report.is_equal()).count();
    if unknown == 0 {
        return Ok(());
    }
    let mut errors = reports.iter().flat_map(|report| &report.error);
    let exit =
        if errors.any(|error| error.cause == Cause::Denied) { Exit::Denied } else { Exit::Failed };
    let what = format!("{unknown} of {} tables could not be compared completely", reports.len());
    Err(CliError::unchanged(exit, INCOMPLETE, what).remedy(
        "fix the errors above, or add a longer --recheck for unsettled rows; then run this command again",
    ))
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

fn table_row(report: &TableReport) -> Vec<String> {
    let counts = DifferenceKind::ALL.into_iter().zip(report.counts).filter(|(_, count)| *count > 0);
    let counts: Vec<_> = counts
        .map(|(kind, count)| format!("{} {}", grouped(&count.to_string()), kind.name()))
        .collect();
    let rows = if report.is_missing { "-".to_owned() } else { grouped(&report.rows.to_string()) };
    vec![safe(&report.source), rows, result(report).to_owned(), counts.join(", ")]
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
