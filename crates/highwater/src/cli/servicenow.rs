//! `highwater servicenow`: translates a Confluent connector configuration, and compares topics with
//! a table.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead as _, BufReader};
use std::path::Path;

use highwater_connector::{
    Config, ConfigDef, ConnectorError, ErrorKind, Problem, PropertyOutcome, SinkConnector as _,
    SourceConnector as _,
};
use highwater_pipeline_traits::error::{CommandError, Exit, listed};
use highwater_servicenow::cutover::{Check, Report};
use highwater_servicenow::{Instances, ServiceNowSink, ServiceNowSource, confluent};
use serde_json::json;

use super::args::servicenow::{ServiceNowCommand, VerifyArguments};
use super::connector::configs::{declared, default_connector_name};
use super::local_access::{allow_all_paths, local_secrets};
use super::translation;
use crate::output::{self, Output, Progress};

/// Number of row ids that text output lists for each kind of difference, such as missing rows. JSON
/// output lists all ids.
const MAX_NAMED_IDS: usize = 3;

pub(crate) async fn run(output: Output, command: &ServiceNowCommand) -> Result<(), CommandError> {
    match command {
        ServiceNowCommand::Translate { file, last_poll, margin } => {
            translate(file, last_poll.as_deref(), *margin)
        }
        ServiceNowCommand::Verify(arguments) => verify(output, arguments).await,
    }
}

/// Parses the connector's own keys (`snow.*` and `reporter.*`) and ignores the rest.
fn parse_own_keys(
    definition: &ConfigDef,
    mut given: BTreeMap<String, String>,
) -> Result<Config, Vec<Problem>> {
    given.retain(|key, _| key.starts_with("snow.") || key.starts_with("reporter."));
    definition.parse(&given, &[])
}

fn translate(file: &Path, last_poll: Option<&str>, margin: u32) -> Result<(), CommandError> {
    let old = declared(file, default_connector_name(file))?;
    let new = confluent::translate(&old.properties, last_poll, margin).map_err(|why| {
        CommandError::usage(format!("{} cannot be translated: {why}", file.display()))
    })?;
    translation::print(&old.name, &new)?;
    new.with(PropertyOutcome::Dropped)
        .for_each(|line| output::note(&format!("not needed: {}", line.key)));
    translation::complete("SNOW_TRANSLATION_INCOMPLETE", &new, problems(new.config.clone()))
}

/// Returns the problems that the new connector would report for the translated configuration.
fn problems(given: BTreeMap<String, String>) -> Vec<Problem> {
    let instances = Instances::new(allow_all_paths());
    let source = ServiceNowSource::new(instances.clone());
    let sink = ServiceNowSink::new(instances);
    let (Ok(problems) | Err(problems)) = match given.contains_key("snow.tables") {
        true => parse_own_keys(source.config(), given).map(|config| source.problems(&config)),
        false => parse_own_keys(sink.config(), given).map(|config| sink.problems(&config)),
    };
    problems
}

async fn verify(output: Output, arguments: &VerifyArguments) -> Result<(), CommandError> {
    let VerifyArguments { file, alias, since, grace, records } = arguments;
    let secrets = local_secrets();
    let instances = Instances::new(allow_all_paths());
    let config = secrets
        .reveal(&declared(file, "source")?.properties)
        .and_then(|given| parse_own_keys(ServiceNowSource::new(instances.clone()).config(), given))
        .map_err(|problems| CommandError::usage(listed(&problems)))?;
    let mut check = Check::new(config, alias.as_deref(), since).map_err(failure)?;
    records.iter().try_for_each(|file| read_records(&mut check, file))?;
    let mut progress = Progress::new();
    let report =
        check.compare(&instances, *grace, |rows| progress.say(&format!("{rows} rows read"))).await;
    progress.end();
    let report = report.map_err(failure)?;
    output::result(output, &json!(report), &text(&report))?;
    if report.missing.is_empty() && report.stale.is_empty() {
        return Ok(());
    }

    let what =
        format!("{} rows are missing and {} are stale", report.missing.len(), report.stale.len());
    Err(CommandError::unchanged(Exit::Failed, "SNOW_ROWS_MISSING", what)
        .remedy("stop the source connector, then move its offset to before these rows with highwater offsets \
             set"))
}

/// Passes each non-empty line of a file to the check.
fn read_records(check: &mut Check, file: &Path) -> Result<(), CommandError> {
    let unusable = |why: String| CommandError::usage(format!("{}: {why}", file.display()));
    let lines =
        BufReader::new(File::open(file).map_err(|error| unusable(error.to_string()))?).lines();
    for (number, line) in (1_u64..).zip(lines) {
        let line = line.map_err(|error| unusable(error.to_string()))?;
        if !line.trim().is_empty() {
            check.take(&line).map_err(|why| unusable(format!("line {number} {why}")))?;
        }
    }
    Ok(())
}

fn failure(error: ConnectorError) -> CommandError {
    let (exit, remedy) = match (error.code, error.kind) {
        ("SNOW_UNAVAILABLE", _) => (Exit::Unreachable, "check snow.url, then retry"),
        ("SNOW_LOGIN_REFUSED", _) => (Exit::Denied, &*error.remedy),
        (_, ErrorKind::Configuration) => (Exit::Usage, &*error.remedy),
        _ => (Exit::Refused, &*error.remedy),
    };
    CommandError::unchanged(exit, error.code, &error.what).remedy(remedy)
}

fn text(report: &Report) -> String {
    let summarize = |ids: &BTreeSet<String>| {
        let named: String = ids.iter().take(MAX_NAMED_IDS).map(|id| format!("  {id}")).collect();
        format!("{}{named}{}", ids.len(), if ids.len() > MAX_NAMED_IDS { "  …" } else { "" })
    };
    output::facts(&[
        ("rows", format!("{}, up to {} UTC", report.rows, report.until)),
        ("missing", summarize(&report.missing)),
        ("stale", summarize(&report.stale)),
        ("extra", summarize(&report.extra)),
        ("duplicates", report.duplicates.to_string()),
        ("sha256", report.sha256.clone()),
    ])
}
