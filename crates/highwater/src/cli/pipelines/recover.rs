//! `highwater pipeline recover`, and the flag `--recover` of the commands that create a pipeline.

use highwater_api::lifecycle::{FileRequest, PipelinePlan, PipelineStatus};
use highwater_api::repair::RebuildStatus;
use highwater_pipeline::lifecycle::{self, UNCONFIRMED, recovery, route};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::server::{Server, existing, fetch, own_path, path};
use highwater_pipeline_traits::text::{safe, shell_word};
use serde_json::json;

use super::{pipeline, plans};
use crate::cli::terminal::Terminal;
use crate::output::{Output, Report};

/// Recovers a pipeline if it needs that, waits for its copies, and verifies them.
pub(super) async fn run(
    api: &dyn Server,
    format: Output,
    name: &str,
    yes: bool,
) -> Result<(), CommandError> {
    let terminal = Terminal::new(format);
    let show = |plan: &PipelinePlan| {
        terminal.print(&plans::text(plan))?;
        plan.notes.iter().try_for_each(|note| terminal.print(note))?;
        Ok(())
    };
    let done = match Box::pin(recovery::recover_and_wait(api, name, yes, &show)).await {
        // A sink that has stopped at a table cannot catch up until that table is rebuilt.
        Err(error) if error.exit == Exit::Failed && has_stopped_table(api, name).await => {
            let mut verified = lifecycle::verify(api, name, None, None).await?;
            pipeline::rebuild(api, format, &mut verified, yes).await?;
            return pipeline::print_comparison(format, &verified.json(), &verified);
        }
        done => done?,
    };

    let running = format!("Pipeline {} is running.", safe(&done.name));
    if !done.has_copies {
        let text = format!("{running} It has no copy of tables to verify.");
        return Ok(Report::new(json!({ "destinations": {} }), text).print(format)?);
    }

    terminal.print(&format!("{running} Comparing its copies with the source.\n"))?;
    let verified = lifecycle::verify(api, &done.name, None, None).await?;
    // A repair is covered only by the consent to a recovery plan. Without a plan, differences are only reported.
    match done.plans.is_empty() {
        true => pipeline::print_comparison(format, &verified.json(), &verified),
        false => pipeline::repair(api, format, verified, yes).await,
    }
}

/// Returns true if a copy of the pipeline is known to need the rebuild of a table.
async fn has_stopped_table(api: &dyn Server, name: &str) -> bool {
    let Ok(pipeline) = fetch::<PipelineStatus>(api, &route(name, "status")).await else {
        return false;
    };

    for copy in pipeline.destinations.iter().filter(|it| it.kind == "copy") {
        let status = fetch::<RebuildStatus>(api, &own_path(&copy.part, "/rebuild")).await;
        if status.is_ok_and(|status| !status.stopped.is_empty()) {
            return true;
        }
    }
    false
}

/// Recovers a pipeline for `--recover`. Only a terminal can consent, because a `--yes` that is left in
/// a service's command would accept every later restore (rule R13).
pub(super) async fn run_for_recover_flag(
    api: &dyn Server,
    format: Output,
    name: &str,
) -> Result<(), CommandError> {
    run(api, format, name, false).await.map_err(|error| match error.code == UNCONFIRMED {
        true => error.remedy(format!(
            "run this command on a terminal; or, with a running server: highwater pipeline recover {} --yes",
            shell_word(name)
        )),
        false => error,
    })
}

/// Returns true if the server has the source connector of this pipeline.
pub(super) async fn exists(api: &dyn Server, name: &str) -> Result<bool, CommandError> {
    Ok(existing(api.get(&path(name, "/config")).await)?.is_some())
}

/// Recovers the pipeline of a file, and first sets it up again if the server does not have it.
pub(super) async fn with_file(
    api: &dyn Server,
    format: Output,
    name: &str,
    file: &FileRequest,
    reveals_missing: bool,
) -> Result<(), CommandError> {
    if !exists(api, name).await? {
        let consent = recovery::Consent::new(file.yes, reveals_missing);
        Box::pin(recovery::take_over_file(api, file, consent)).await?;
    }
    run_for_recover_flag(api, format, name).await
}
