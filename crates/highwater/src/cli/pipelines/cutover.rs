//! `highwater cutover`: makes a copy the live database, and prints the remaining steps.

use highwater_control::error::{CommandError, Exit};
use highwater_control::kind::CutoverLog;
use highwater_control::remedy::RETRY;
use highwater_control::text::indented;
use highwater_control::units::duration;
use highwater_pipeline::cutover::{Cutover, CutoverOptions, CutoverReport, refuse_unproven_source};
use serde_json::json;

use super::foreground::with_server;
use crate::cli::api::Api;
use crate::cli::args::Cli;
use crate::cli::args::cutover::CutoverArguments;
use crate::cli::terminal::Terminal;
use crate::output::Report;
use crate::server::Registry;

pub(crate) async fn run(
    cli: &Cli,
    arguments: &CutoverArguments,
    registry: &Registry,
) -> Result<(), CommandError> {
    let mut options = CutoverOptions::default();
    options.name = arguments.name.clone();
    options.check = arguments.check;
    options.verify_all = arguments.verify_all;
    options.reverse = arguments.reverse;
    options.finish = arguments.finish;
    options.strict = arguments.strict;
    options.accept_rejected = arguments.accept_rejected;
    options.accept = arguments.accept.clone();
    options.apply_changes = arguments.apply_changes;
    options.statement_timeout = arguments.statement_timeout;
    let terminal = Terminal::of(cli);
    let log = CutoverLog::new(&terminal);
    let kinds = &registry.kinds;
    let urls = [&*arguments.urls.source, &arguments.urls.target];
    Box::pin(refuse_unproven_source(kinds, &terminal, urls, arguments.name.as_deref())).await?;
    let cutover = Cutover::new(kinds, &log, urls, options)?;
    let mut is_done = false;
    let work = async |api: &Api, _, is_foreground| {
        if is_foreground && arguments.reverse {
            log.warn("the way back advances only while a server runs on this data folder");
        }
        report(&cutover.run(api).await?).print(cli.output)?;
        is_done = true;
        Ok(())
    };
    Box::pin(with_server(cli, Some(&arguments.foreground), Vec::new(), registry, work)).await?;
    // A signal stops the foreground server without an error.
    if !is_done {
        let what = "the command was stopped before it had finished";
        return Err(CommandError::new(Exit::Failed, "CUTOVER_INTERRUPTED", what)
            .kept("the steps that are done")
            .remedy(RETRY));
    }
    Ok(())
}

fn report(result: &CutoverReport) -> Report {
    let CutoverReport {
        source, sink, warnings, read_only_sql, writable_sql, finish, way_back, ..
    } = result;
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

    let Some(finish) = way_back.as_ref().map(|it| &it.removal).or(finish.as_ref()) else {
        let document =
            json!({ "finished": true, "source": source, "sink": sink, "warnings": warnings });
        return Report::new(document, "The pipeline is removed. Both databases keep their tables.");
    };

    let document = json!({
        "cut_over": true,
        "source": source,
        "sink": sink,
        "warnings": warnings,
        "read_only_sql": read_only_sql,
        "finish": finish,
        "writable_sql": writable_sql,
        "reverse": way_back.as_ref().map(|it| json!({ "name": it.name, "go_back": it.cutover })),
    });
    let release = match writable_sql.is_empty() {
        true => String::new(),
        false => format!(
            "The target is still read-only for them, so first run this SQL there:\n{}\n",
            indented(writable_sql)
        ),
    };
    let remainder = match way_back {
        Some(back) => format!(
            "Pipeline {} still writes there, until you go back or remove it:\nGo back {}",
            back.name, back.cutover
        ),
        None => format!("Connector {source} watches the source until you remove the pipeline:"),
    };
    let text = format!(
        "\nThe cut-over is complete. Point the applications at the target.\n{release}\
         To keep them from writing to the source, run this SQL there as an administrator:\n{}\n\
         {remainder}\nFinish  {finish}",
        indented(read_only_sql)
    );
    Report::new(document, text)
}
