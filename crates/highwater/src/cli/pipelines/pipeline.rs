//! `highwater pipeline`: the commands on whole pipelines.

use std::collections::BTreeMap;

use highwater_api::lifecycle::{
    DeleteRequest, PartStatus, PauseRequest, PipelineFile, PipelineList, PipelinePlan,
    PipelineStatus, Steered,
};
use highwater_api::overview::ConcernKind;
use highwater_api::pipeline_edits::ReleaseEdit;
use highwater_api::pipeline_edits::SigningSecret;
use highwater_api::repair::RepairPlan;
use highwater_api::warnings::{AcknowledgeRequest, Acknowledgement, AcknowledgementList};
use highwater_pipeline::file::JSON_SCHEMA;
use highwater_pipeline::lifecycle::{self, NOT_FOUND, PIPELINES, UNCONFIRMED, Verified, route};
use highwater_pipeline::repair::REFUSED;
use highwater_pipeline_traits::error::{CommandError, Exit, OUTPUT_CLOSED};
use highwater_pipeline_traits::operator::Operator as _;
use highwater_pipeline_traits::server::{Server, fetch, post, url_flag};
use highwater_pipeline_traits::text::{columns, facts, or_dash, safe, segment, shell_word};
use highwater_reports::FileTerms;
use serde_json::{Value, json};

use super::{cutover, plans, promote, recover, restart};
use crate::cli::api::Api;
use crate::cli::args::Cli;
use crate::cli::args::pipeline::{ComparedCopies, PipelineCommand, PipelineName, RestartedParts};
use crate::cli::terminal::Terminal;
use crate::output::{self, Output, Report};
use crate::server::{Registry, TIME_LIMIT};

/// The number of recent events that `pipeline show` prints. Its JSON has all.
const SHOWN_EVENTS: usize = 10;

pub(crate) async fn run(
    cli: &Cli,
    command: &PipelineCommand,
    registry: &Registry,
) -> Result<(), CommandError> {
    let mut api = Api::of(cli)?;
    // The server ends a change at this limit, and says why.
    api.response_timeout += TIME_LIMIT;
    let Err(error) = Box::pin(perform(&api, cli, command, registry)).await else { return Ok(()) };
    if matches!(error.code.as_str(), "PATH_UNKNOWN" | "METHOD_NOT_ALLOWED") {
        return Err(error.remedy("upgrade the server: it has no routes for whole pipelines"));
    }

    // These commands work with connectors themselves. The server words the errors of the others.
    let name = match command {
        PipelineCommand::Recover { pipeline, .. }
        | PipelineCommand::Restart(RestartedParts { pipeline, .. })
        | PipelineCommand::Verify(ComparedCopies { pipeline, .. })
        | PipelineCommand::Repair { copies: ComparedCopies { pipeline, .. }, .. } => {
            resolve_name(&api, pipeline).await.ok()
        }
        PipelineCommand::Promote(arguments) => Some(arguments.name.clone()),
        _ => None,
    };
    match name {
        Some(name) => Err(in_file_terms(&api, &name, error).await),
        None => Err(error),
    }
}

async fn perform(
    api: &Api,
    cli: &Cli,
    command: &PipelineCommand,
    registry: &Registry,
) -> Result<(), CommandError> {
    let format = cli.output;
    let terminal = Terminal::new(format);
    let report = match command {
        PipelineCommand::Schema => return Ok(output::line(JSON_SCHEMA.trim_end())?),
        PipelineCommand::Plan { file, preview } => {
            let (mut request, _) = plans::read_file(file)?;
            request.preview = *preview;
            let plan: PipelinePlan = post(api, &format!("{PIPELINES}/plan"), &request).await?;
            plans::print_notes(&plan, &[]);
            let consent =
                if plan.needs_consent { "\nThe steps marked with ! need consent." } else { "" };
            Report::new(json!(plan), plans::text(&plan) + consent + &plans::preview_text(&plan))
        }
        PipelineCommand::Apply {
            file,
            yes,
            recover,
            reveal_missing,
            set_replica_identity,
            in_place,
            ..
        } => {
            let (mut request, spec) = plans::read_file(file)?;
            request.yes = *yes;
            request.set_replica_identity = *set_replica_identity;
            request.in_place = *in_place;
            if *recover {
                recover::with_file(api, format, spec.name(), &request, *reveal_missing).await?;
                // As in `highwater run`, a recovery does not ask for what later tables need.
                request.unattended = true;
            }
            return conclude(format, &plans::apply(api, &terminal, &request).await?);
        }
        PipelineCommand::Delete { pipeline, yes, force } => {
            let path = route(&resolve_name(api, pipeline).await?, "delete");
            let request = DeleteRequest { yes: *yes, force: *force, ..Default::default() };
            let approved =
                |hash| DeleteRequest { approve: Some(hash), force: *force, ..Default::default() };
            return conclude(
                format,
                &plans::send_with_consent(api, &terminal, &path, &request, approved).await?,
            );
        }
        PipelineCommand::Cutover(arguments) => {
            return Box::pin(cutover::run_for_pipeline(cli, arguments, registry)).await;
        }
        PipelineCommand::Promote(arguments) => {
            Box::pin(promote::run(api, &terminal, arguments, registry)).await?
        }
        PipelineCommand::List => list(&fetch(api, PIPELINES).await?),
        PipelineCommand::Show(pipeline) => {
            let status = fetch(api, &route(&resolve_name(api, pipeline).await?, "status")).await?;
            Report::new(json!(status), show(api, &status))
        }
        PipelineCommand::Export(pipeline) => {
            let file: PipelineFile =
                fetch(api, &route(&resolve_name(api, pipeline).await?, "file")).await?;
            Report::new(json!(file), file.text.trim_end())
        }
        PipelineCommand::Secret { pipeline, destination } => {
            let path = route(&resolve_name(api, pipeline).await?, "secret");
            let query = destination.as_ref().map(|it| format!("?destination={}", segment(it)));
            let shown: SigningSecret = fetch(api, &(path + &query.unwrap_or_default())).await?;
            Report::new(json!(shown), shown.secret.as_str())
        }
        PipelineCommand::Pause { pipeline, source } => {
            pause(api, pipeline, &PauseRequest { source: *source }).await?
        }
        PipelineCommand::Resume(pipeline) => resume(api, pipeline).await?,
        PipelineCommand::Restart(parts) => {
            restart::run(api, &resolve_name(api, &parts.pipeline).await?, parts).await?
        }
        PipelineCommand::Acknowledge {
            pipeline,
            code,
            subjects,
            destination,
            withdraw,
            repaired,
        } => {
            let request = AcknowledgeRequest {
                code: code.clone(),
                subjects: subjects.clone(),
                destination: destination.clone(),
                withdraw: *withdraw,
                repaired: *repaired,
            };
            acknowledge(api, pipeline, &request).await?
        }
        PipelineCommand::Release { pipeline, destination, items, yes } => {
            let path = route(&resolve_name(api, pipeline).await?, "edit");
            let release = ReleaseEdit { destination: destination.clone(), items: items.clone() };
            return conclude(format, &plans::release(api, &terminal, &path, release, *yes).await?);
        }
        PipelineCommand::Verify(copies) => {
            let verified = compare(api, copies).await?;
            return print_comparison(format, &verified.json(), &verified);
        }
        PipelineCommand::Recover { pipeline, yes } => {
            return recover::run(api, format, &resolve_name(api, pipeline).await?, *yes).await;
        }
        PipelineCommand::Repair { copies, yes } => {
            return repair(api, format, compare(api, copies).await?, *yes).await;
        }
    };
    Ok(report.print(format)?)
}

pub(super) fn print_comparison(
    format: Output,
    json: &Value,
    verified: &Verified,
) -> Result<(), CommandError> {
    // A closed standard output must not turn a difference into exit code 0.
    match output::result(format, json, &verified.text()).map_err(CommandError::from) {
        Err(error) if error.code != OUTPUT_CLOSED => Err(error),
        _ => verified.outcome(),
    }
}

/// Rebuilds the stopped tables, repairs the rows that differ, and prints the resulting comparison.
pub(super) async fn repair(
    api: &dyn Server,
    format: Output,
    mut verified: Verified,
    yes: bool,
) -> Result<(), CommandError> {
    // A copy that cannot be rebuilt must not prevent the repair of rows.
    let mut done = match rebuild(api, format, &mut verified, yes).await {
        Err(error) if error.code == REFUSED && verified.has_rows_to_repair() => {
            api.operator().warn(&error.what);
            Vec::new()
        }
        done => done?,
    };

    let plans = verified.repair_plans(api).await?;
    confirm_and_repair(api, format, &mut verified, &plans, yes).await?;
    done.extend(plans);

    print_comparison(format, &json_with_repairs(&verified, &done), &verified)
}

/// Rebuilds the stopped tables, and returns the plans. It loops, because a resumed sink can stop at another table.
pub(super) async fn rebuild(
    api: &dyn Server,
    format: Output,
    verified: &mut Verified,
    yes: bool,
) -> Result<Vec<(String, RepairPlan)>, CommandError> {
    let mut done = Vec::new();
    loop {
        let plans = verified.rebuild_plans(api).await?;
        if plans.is_empty() {
            return Ok(done);
        }
        confirm_and_repair(api, format, verified, &plans, yes).await?;
        done.extend(plans);
    }
}

/// Returns the comparison's JSON, with all steps for each destination.
fn json_with_repairs(verified: &Verified, plans: &[(String, RepairPlan)]) -> Value {
    let mut merged = BTreeMap::<_, RepairPlan>::new();
    for (destination, plan) in plans {
        let all = merged.entry(destination).or_default();
        all.comparison.clone_from(&plan.comparison);
        all.tables.extend_from_slice(&plan.tables);
    }

    let mut json = verified.json();
    json["repairs"] = json!(merged);
    json
}

/// Shows the plans, asks for consent, and runs them.
async fn confirm_and_repair(
    api: &dyn Server,
    format: Output,
    verified: &mut Verified,
    plans: &[(String, RepairPlan)],
    yes: bool,
) -> Result<(), CommandError> {
    let terminal = Terminal::new(format);

    // The operator must see the rows before agreeing to their removal.
    if !plans.is_empty() {
        terminal.print(&format!("{}\n", verified.text()))?;
    }

    for (destination, plan) in plans {
        let steps: Vec<_> =
            plan.tables.iter().map(|it| (safe(&it.table), safe(&it.sentence))).collect();
        terminal.print(&format!(
            "Plan for destination {}\n{}\n",
            safe(destination),
            facts(&steps)
        ))?;
    }

    let mut plans_with_work = plans.iter().filter(|(_, plan)| plan.has_work()).peekable();
    if plans_with_work.peek().is_some()
        && !yes
        && terminal.confirm("Change these tables?")? != Some(true)
    {
        if format == Output::Json {
            output::json(&json_with_repairs(verified, plans))?;
        }
        let what = "a repair overwrites or removes rows in the copy, and needs consent";
        return Err(CommandError::unchanged(Exit::Refused, UNCONFIRMED, what)
            .remedy("run this command again with --yes"));
    }

    for (destination, plan) in plans_with_work {
        verified.repair(api, destination, plan).await?;
    }
    Ok(())
}

async fn compare(api: &Api, copies: &ComparedCopies) -> Result<Verified, CommandError> {
    let name = resolve_name(api, &copies.pipeline).await?;
    lifecycle::verify(api, &name, copies.destination.as_deref(), copies.recheck).await
}

/// Prints the plan if the output is JSON, and fails if the plan has not run for lack of consent.
fn conclude(format: Output, plan: &PipelinePlan) -> Result<(), CommandError> {
    if format == Output::Json {
        output::json(&json!(plan))?;
    }
    plans::require_done(plan)
}

/// Returns the given name, or that of the server's only pipeline.
async fn resolve_name(api: &Api, given: &PipelineName) -> Result<String, CommandError> {
    if let Some(name) = &given.name {
        return Ok(name.clone());
    }
    let list: PipelineList = fetch(api, PIPELINES).await?;
    let names: Vec<_> = list.pipelines.iter().map(|pipeline| shell_word(&pipeline.name)).collect();
    match &list.pipelines[..] {
        [only] => Ok(only.name.clone()),
        [] => Err(CommandError::unchanged(Exit::NotFound, NOT_FOUND, "the server has no pipeline")
            .remedy("highwater pipeline apply FILE")),
        _ => Err(CommandError::usage("the server has several pipelines")
            .remedy(format!("name one of {}", safe(names.join(", "))))),
    }
}

/// Rewords an error's remedy, if the server reports that the pipeline has a file.
pub(super) async fn in_file_terms(api: &Api, name: &str, error: CommandError) -> CommandError {
    match file_terms(api, name).await.map(|file| file.remedy(&error.remedy)) {
        Some(remedy) if remedy != error.remedy => error.remedy(remedy),
        _ => error,
    }
}

async fn file_terms(api: &Api, name: &str) -> Option<FileTerms> {
    let status: PipelineStatus = fetch(api, &route(name, "status")).await.ok()?;
    let parts = status.source.into_iter().chain(status.destinations);
    Some(FileTerms::of_parts(name, &status.file?, parts.map(|it| it.part)))
}

async fn pause(
    api: &Api,
    pipeline: &PipelineName,
    request: &PauseRequest,
) -> Result<Report, CommandError> {
    let name = resolve_name(api, pipeline).await?;
    let steered: Steered = post(api, &route(&name, "pause"), request).await?;
    let text = if steered.connectors.contains(&name) {
        format!("Pausing pipeline {name}. Its source must keep the changes until you resume it.")
    } else if request.source {
        format!("Pausing the destinations of pipeline {name}.")
    } else if steered.connectors.is_empty() {
        format!("Pipeline {name} has no destination to pause. To pause its source, add --source.")
    } else {
        format!(
            "Pausing the destinations of pipeline {name}. To pause its source too, add --source."
        )
    };
    Ok(steering_report(api, &steered, text))
}

async fn resume(api: &Api, pipeline: &PipelineName) -> Result<Report, CommandError> {
    let name = resolve_name(api, pipeline).await?;
    let steered: Steered = post(api, &route(&name, "resume"), &json!({})).await?;
    Ok(steering_report(api, &steered, format!("Resuming pipeline {name}.")))
}

/// Adds the parts that stay stopped to the `text` of a pause or a resume.
fn steering_report(api: &Api, steered: &Steered, mut text: String) -> Report {
    for connector in &steered.stopped {
        let command =
            format!("highwater connector resume {}{}", shell_word(connector), url_flag(api));
        text += &format!("\nPart {} stays stopped. To start it: {command}", safe(connector));
    }
    Report::new(json!(steered), text)
}

async fn acknowledge(
    api: &Api,
    pipeline: &PipelineName,
    request: &AcknowledgeRequest,
) -> Result<Report, CommandError> {
    let path = route(&resolve_name(api, pipeline).await?, "acknowledge");
    let list: AcknowledgementList = post(api, &path, request).await?;

    let verb = if request.withdraw { "Withdrew the acknowledgement of" } else { "Acknowledged" };
    let text = format!("{verb} {} about {}.", request.code, request.subjects.join(", "));
    Ok(Report::new(json!(list), safe(text)))
}

fn list(list: &PipelineList) -> Report {
    let row = |pipeline: &PipelineStatus| {
        let names: Vec<_> = pipeline.destinations.iter().map(|it| it.name.as_str()).collect();
        let source = pipeline.source.as_ref().and_then(|source| source.place.clone());
        let cells =
            [&pipeline.name, &pipeline.condition.to_string(), &or_dash(&source), &names.join(", ")];
        cells.into_iter().chain(&pipeline.sentence).map(safe).collect()
    };
    let rows: Vec<_> = list.pipelines.iter().map(row).collect();
    let empty = "no pipelines; create one with `highwater pipeline apply FILE`";
    Report::new(
        json!(list),
        output::table(&["PIPELINE", "STATE", "SOURCE", "DESTINATIONS", ""], &rows, empty),
    )
}

/// Formats the concerns that need a person, as indented rows below the pipeline's sentence.
pub(super) fn advice(pipeline: &PipelineStatus) -> Option<String> {
    let urgent = pipeline.concerns.iter().filter(|it| it.needs_attention);
    let lines: Vec<_> =
        urgent.flat_map(|it| output::concern_lines(it, pipeline.sentence.as_deref())).collect();
    (!lines.is_empty()).then(|| format!("  {}", output::paragraphs(&lines).replace('\n', "\n  ")))
}

/// Formats a pipeline with its parts.
pub(super) fn show(api: &dyn Server, pipeline: &PipelineStatus) -> String {
    let reason = pipeline.sentence.as_ref().map(|it| format!(": {it}")).unwrap_or_default();
    let mut lines = vec![
        ("pipeline", safe(&pipeline.name)),
        ("state", safe(format!("{}{reason}", pipeline.condition))),
    ];
    for mut concern in pipeline.concerns.iter().cloned() {
        // The held steps have rows of their own.
        if concern.kind == ConcernKind::File {
            concern.what = None;
        }
        lines.extend(output::concern_lines(&concern, pipeline.sentence.as_deref()));
    }
    for Acknowledgement { part, code, subject, in_file, .. } in &pipeline.acknowledged {
        let origin = if *in_file { ", by the file" } else { "" };
        lines.push(("acknowledged", format!("{part}: {code} about {subject}{origin}")));
    }
    lines.extend(pipeline.file.iter().map(|file| ("file", safe(file))));
    if let Some(state) = &pipeline.cutover {
        let source_url = pipeline.source.as_ref().and_then(|source| source.place.as_deref());
        lines.push(("cutover", cutover::summary(state, source_url)));
    }
    lines.extend(pipeline.promoted.iter().map(|destination| ("promoted", safe(destination))));
    lines.extend(pipeline.held.iter().map(|step| ("held", safe(&step.sentence))));
    for part in &pipeline.destinations {
        lines.extend(
            part.audit.iter().map(|it| ("audit", format!("{}: {}", part.name, it.sentence))),
        );
    }
    let rules = pipeline.source.iter().chain(&pipeline.destinations).flat_map(|it| &it.shape);
    lines.extend(rules.map(|rule| ("rule", safe(rule))));
    lines.push(("status", format!("highwater status{}", url_flag(api))));

    let row = |part: &PartStatus| {
        let tables = if part.tables.is_empty() { "all".to_owned() } else { part.tables.join(", ") };
        let left_out = [&part.exclude_tables[..], &part.exclude_columns].concat().join(", ");
        let tables =
            if left_out.is_empty() { tables } else { format!("{tables} without {left_out}") };
        [&part.name, &part.kind, &part.state, &or_dash(&part.place), &tables].map(safe).to_vec()
    };
    let rows: Vec<_> = pipeline.source.iter().chain(&pipeline.destinations).map(row).collect();
    let parts = columns(&["PART", "KIND", "STATE", "PLACE", "TABLES"], &rows);
    let mut sections = vec![output::paragraphs(&lines), parts];

    let events = pipeline.events.iter().take(SHOWN_EVENTS);
    let rows: Vec<_> = events.map(|it| [&it.at, &it.part, &it.what].map(safe).to_vec()).collect();
    if !rows.is_empty() {
        sections.push(format!("Recent events\n{}", columns(&["TIME", "PART", "EVENT"], &rows)));
    }
    sections.join("\n\n")
}
