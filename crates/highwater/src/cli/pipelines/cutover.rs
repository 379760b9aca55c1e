//! `highwater cutover` and `highwater pipeline cutover`: make a copy the live database, and print the
//! remaining steps.
//!
//! A "way back" is the reverse pipeline that `--reverse` creates. It keeps the old database current, so that
//! the applications can return to it.

use std::path::Path;

use highwater_api::cutover::{CutoverStage, CutoverState};
use highwater_pipeline::cutover::{Cutover, CutoverOptions, CutoverReport, FallbackReport};
use highwater_pipeline::{CutoverEnds, refuse_by_hand};
use highwater_pipeline_traits::endpoint::{Endpoint, iam_permissions};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::host::Permission;
use highwater_pipeline_traits::kind::CutoverLog;
use highwater_pipeline_traits::remedy::RETRY;
use highwater_pipeline_traits::server::Server;
use highwater_pipeline_traits::text::{indented, safe};
use highwater_pipeline_traits::units::duration;
use serde_json::json;

use super::foreground::with_server;
use super::pipeline::in_file_terms;
use super::plans;
use crate::cli::api::Api;
use crate::cli::args::Cli;
use crate::cli::args::cutover::{CutoverArguments, CutoverFlags, PipelineCutoverArguments};
use crate::cli::terminal::Terminal;
use crate::output::Report;
use crate::server::Registry;

pub(crate) async fn run(
    cli: &Cli,
    arguments: &CutoverArguments,
    registry: &Registry,
) -> Result<(), CommandError> {
    let terminal = Terminal::of(cli);
    let log = CutoverLog::new(&terminal);
    let kinds = &registry.kinds;
    let urls = [&*arguments.urls.source, &arguments.urls.target];
    let mut options = options_of(&arguments.flags);
    options.name.clone_from(&arguments.name);

    let listener = arguments.flags.foreground.http_listen;
    let url = listener.map_or_else(|| cli.url.clone(), |it| format!("http://{it}"));
    let api = Api::at(cli, &url).ok();
    let server = api.as_ref().map(|api| api as &dyn Server);
    Box::pin(refuse_by_hand(kinds, &terminal, server, urls, &options)).await?;

    let cutover = Cutover::new(kinds, &log, urls, options)?;
    let permissions = urls.map(iam_permissions).concat();
    run_and_print(cli, &arguments.flags, permissions, registry, &log, async |api| {
        cutover.run(api).await
    })
    .await
}

pub(super) async fn run_for_pipeline(
    cli: &Cli,
    PipelineCutoverArguments { name, to, flags }: &PipelineCutoverArguments,
    registry: &Registry,
) -> Result<(), CommandError> {
    let terminal = Terminal::of(cli);
    let log = CutoverLog::new(&terminal);
    let kinds = &registry.kinds;

    let work = async |api: &Api| {
        let mut options = options_of(flags);
        let mut ends = CutoverEnds::locate(api, name, to, &mut options).await?;
        add_passwords_of_file(&mut ends, &terminal);

        let urls = ends.urls.each_ref().map(String::as_str);
        Box::pin(refuse_by_hand(kinds, &terminal, Some(api), urls, &options)).await?;
        match Cutover::new(kinds, &log, urls, options)?.run(api).await {
            Ok(report) => Ok(report),
            Err(error) => Err(Box::pin(in_file_terms(api, name, error)).await),
        }
    };
    run_and_print(cli, flags, Vec::new(), registry, &log, work).await
}

/// Adds the passwords of the pipeline's file, unless that is on another machine.
pub(super) fn add_passwords_of_file(ends: &mut CutoverEnds, terminal: &Terminal) {
    if let Some(file) = ends.file.as_ref().map(Path::new).filter(|file| file.is_file())
        && let Ok((_, spec)) = plans::read_file(file)
    {
        ends.add_passwords(&spec, terminal);
    }
}

fn options_of(flags: &CutoverFlags) -> CutoverOptions {
    CutoverOptions {
        check: flags.check,
        verify_all: flags.verify_all,
        reverse: flags.reverse,
        finish: flags.finish,
        strict: flags.strict,
        accept_rejected: flags.accept_rejected,
        accept: flags.accept.clone(),
        apply_changes: flags.apply_changes,
        source_lost: flags.source_lost,
        yes: flags.yes,
        statement_timeout: flags.statement_timeout,
        ..Default::default()
    }
}

async fn run_and_print(
    cli: &Cli,
    flags: &CutoverFlags,
    permissions: Vec<Permission>,
    registry: &Registry,
    log: &CutoverLog<'_>,
    cutover: impl AsyncFnOnce(&Api) -> Result<CutoverReport, CommandError>,
) -> Result<(), CommandError> {
    let mut is_done = false;
    let work = async |api: &Api, _, is_foreground| {
        if is_foreground && flags.reverse {
            log.warn("the way back advances only while a server runs on this data folder");
        }
        report(&Box::pin(cutover(api)).await?, flags).print(cli.output)?;
        is_done = true;
        Ok(())
    };
    Box::pin(with_server(cli, Some(&flags.foreground), permissions, registry, work)).await?;

    // A signal stops the foreground server without an error.
    if !is_done {
        let what = "the command was stopped before it had finished";
        return Err(CommandError::new(Exit::Failed, "CUTOVER_INTERRUPTED", what)
            .kept("the steps that are done")
            .remedy(RETRY));
    }
    Ok(())
}

/// Describes a pipeline's cut-over in one line. `source_url` is the database that the pipeline reads now.
pub(super) fn summary(state: &CutoverState, source_url: Option<&str>) -> String {
    let CutoverState { stage, destination, target, .. } = state;
    safe(match &state.way_back_of {
        Some(name) if *stage == CutoverStage::Replicating => format!("the way back of {name}"),
        _ if has_gone_back(state, source_url) => {
            format!("reversed, from {destination} back to {}", state.source)
        }
        _ => format!("{stage}, to {destination} at {target}"),
    })
}

/// Returns true if the old database is live again after a complete cut-over.
fn has_gone_back(state: &CutoverState, source_url: Option<&str>) -> bool {
    let parse_location = |url: &str| {
        let endpoint = Endpoint::new("source", url, &|_| None).ok()?;
        Some(endpoint.place().map(str::to_owned))
    };

    // `returned` is set only if the pipeline's source has stayed with the abandoned database.
    let current_location = source_url.and_then(parse_location);
    let reads_old = state.moves_source
        && current_location.is_some()
        && current_location == parse_location(&state.source);
    state.stage == CutoverStage::Complete && (state.returned || reads_old)
}

fn report(result: &CutoverReport, flags: &CutoverFlags) -> Report {
    if let Some(fallback) = &result.fallback {
        return fallback_report(result, fallback);
    }

    let CutoverReport {
        source, sink, warnings, read_only_sql, writable_sql, finish, way_back, ..
    } = result;
    // Only a rehearsal (`--check`) has an estimate.
    if let Some(seconds) = result.estimated_pause.map(|pause| pause.as_secs_f64().ceil()) {
        let document = json!({
            "ready": true,
            "source": source,
            "sink": sink,
            "warnings": warnings,
            "read_only_sql": read_only_sql,
            "estimated_pause_seconds": seconds,
        });
        let text = format!(
            "\nThe rehearsal found no obstacle.\n\
             A cut-over now would pause the writes for about {}.\n\
             Within an hour, stop the writes, and run this command without --check.",
            duration(seconds)
        );
        return Report::new(document, text);
    }

    if flags.finish {
        let document =
            json!({ "finished": true, "source": source, "sink": sink, "warnings": warnings });
        let text = if result.has_moved_destinations {
            "Nothing reads the old database. The pipeline stays, for its other destinations."
        } else {
            "The pipeline is removed. Both databases keep their tables."
        };
        return Report::new(document, text);
    }

    let finish = way_back.as_ref().map(|it| &it.removal).or(finish.as_ref());
    let document = json!({
        "cut_over": true,
        "source": source,
        "sink": sink,
        "warnings": warnings,
        "read_only_sql": read_only_sql,
        "finish": finish,
        "writable_sql": writable_sql,
        "destinations_moved": result.has_moved_destinations,
        "reverse": way_back.as_ref().map(|it| json!({ "name": it.name, "go_back": it.cutover })),
    });
    let release = writable_advice(writable_sql);
    let remainder = match (way_back, finish) {
        (Some(back), _) => format!(
            "Pipeline {} still writes there, until you go back or remove it. If the new database is \
             lost, go back with --source-lost.\nGo back {}\nFinish  {}",
            back.name, back.cutover, back.removal
        ),
        (None, Some(finish)) => format!(
            "Pipeline {source} watches the source until you remove the pipeline:\nFinish  {finish}"
        ),
        (None, None) => "Nothing watches the source for further writes.".to_owned(),
    };
    let text = format!(
        "\nThe cut-over is complete. Point the applications at the target.\n{release}\
         To keep them from writing to the source, run this SQL there as an administrator:\n{}\n\
         {remainder}",
        indented(read_only_sql)
    );
    Report::new(document, text)
}

fn writable_advice(writable_sql: &[String]) -> String {
    if writable_sql.is_empty() {
        return String::new();
    }
    format!(
        "The target is still read-only for them, so first run this SQL there:\n{}\n",
        indented(writable_sql)
    )
}

fn fallback_report(result: &CutoverReport, fallback: &FallbackReport) -> Report {
    let CutoverReport { source, sink, warnings, writable_sql, finish, .. } = result;
    let FallbackReport { changes_until, possibly_ahead, .. } = fallback;
    let document = json!({
        "cut_over": true,
        "source": source,
        "sink": sink,
        "warnings": warnings,
        "finish": finish,
        "writable_sql": writable_sql,
        "changes_until": changes_until,
        "possibly_ahead": possibly_ahead,
    });

    let mut text = "\nThe old database is live again. Point the applications at it.\n".to_owned();
    text += &writable_advice(writable_sql);
    text += &match changes_until {
        Some(time) => format!("It has the changes that were committed up to {time}.\n"),
        None => "The trail does not show the time of its last change since the move.\n".to_owned(),
    };
    if !possibly_ahead.is_empty() {
        text += &format!(
            "These destinations may be ahead of it: {}.\n",
            safe(possibly_ahead.join(", "))
        );
    }
    text += &format!(
        "After migrations since the move, check its owners, privileges, triggers, views and routines.\n\
         If the lost server returns, keep the applications away from it.\nFinish  {}",
        finish.as_deref().unwrap_or_default()
    );
    Report::new(document, text)
}
