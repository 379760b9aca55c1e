//! Reads a pipeline file, prints its plan, and asks for consent.

use std::path::Path;

use highwater_api::build;
use highwater_api::lifecycle::{FileRequest, PipelinePlan, PlanState};
use highwater_control::error::{CommandError, Exit};
use highwater_control::operator::Operator as _;
use highwater_control::server::{Server, post};
use highwater_control::text::{facts, safe};
use highwater_pipeline::file::PipelineSpec;
use highwater_pipeline::lifecycle::{PIPELINES, UNCONFIRMED};
use serde::Serialize;

use crate::cli::connector::configs::read;
use crate::cli::terminal::Terminal;
use crate::output;

/// Reads and parses a file, so that a mistake in it is found without a server.
pub(super) fn read_file(file: &Path) -> Result<(FileRequest, PipelineSpec), CommandError> {
    let text = read(file)?;
    let path = std::path::absolute(highwater_connector::files::expand_home(file))?;
    let path = path.display().to_string();
    let spec = PipelineSpec::read(&text, &path)?;
    Ok((build!(FileRequest { text, path }), spec))
}

/// Formats the steps of a plan.
pub(super) fn text(plan: &PipelinePlan) -> String {
    let name = safe(&plan.name);
    if plan.steps.is_empty() {
        return format!("Pipeline {name} is as its file describes it. No changes.");
    }
    let steps = plan.steps.iter().map(|step| {
        let mark = if step.effect.needs_consent() { '!' } else { ' ' };
        (format!("{mark} {}", step.effect), safe(&step.sentence))
    });
    let verb = if plan.state == PlanState::Applied { "Done for" } else { "Plan for" };
    format!("{verb} pipeline {name}\n{}", facts(&steps.collect::<Vec<_>>()))
}

/// Prints the notes of a plan that are not among those `printed` before.
pub(super) fn print_notes(plan: &PipelinePlan, printed: &[String]) {
    plan.notes.iter().filter(|note| !printed.contains(note)).for_each(|note| output::note(note));
}

/// Sends a request that has a plan, and prints the plan. If it lacks consent, asks on a terminal and
/// sends the request that `approved` builds from the plan's hash.
pub(super) async fn confirmed<T: Serialize>(
    api: &dyn Server,
    terminal: &Terminal,
    path: &str,
    request: &T,
    approved: impl Fn(String) -> T,
) -> Result<PipelinePlan, CommandError> {
    let mut progress = output::Progress::new();
    let mut send = async |request: &T| {
        let mut answer = std::pin::pin!(post::<PipelinePlan>(api, path, request));
        loop {
            tokio::select! {
                answer = &mut answer => return answer.inspect(|_| progress.end()),
                () = tokio::time::sleep(std::time::Duration::from_secs(1)) => progress.say("working"),
            }
        }
    };
    let mut plan = send(request).await?;
    let mut printed = Vec::new();
    loop {
        terminal.print(&text(&plan))?;
        print_notes(&plan, &printed);
        if plan.state != PlanState::Planned
            || terminal.confirm("Run the steps marked with !?")? != Some(true)
        {
            return Ok(plan);
        }
        // The pipeline may have changed meanwhile, and then the new plan is shown.
        printed = plan.notes;
        plan = send(&approved(plan.hash)).await?;
    }
}

/// Applies a file, with the consent of `request` or of the terminal.
pub(super) async fn apply(
    api: &dyn Server,
    terminal: &Terminal,
    request: &FileRequest,
) -> Result<PipelinePlan, CommandError> {
    let approved = |hash| {
        let mut request = request.clone();
        request.approve = Some(hash);
        request
    };
    confirmed(api, terminal, &format!("{PIPELINES}/apply"), request, approved).await
}

/// Fails if a plan has not run.
pub(super) fn require_done(plan: &PipelinePlan) -> Result<(), CommandError> {
    if plan.state != PlanState::Planned {
        return Ok(());
    }
    let what = "the steps marked with ! reveal values, stop updates or delete, and need consent";
    Err(CommandError::unchanged(Exit::Refused, UNCONFIRMED, what)
        .remedy("run this command again with --yes"))
}
