//! Reads a pipeline file, prints its plan, and asks for consent.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use highwater_api::lifecycle::{Effect, FileRequest, PipelinePlan, PlanState, PlanStep};
use highwater_api::overview::{ConnectorHealth, ConnectorOverview};
use highwater_api::pipeline_edits::{EditRequest, ReleaseEdit};
use highwater_pipeline::file::PipelineSpec;
use highwater_pipeline::lifecycle::{PIPELINES, UNCONFIRMED};
use highwater_pipeline::source::{consents_to_identity, may_lack_identity};
use highwater_pipeline_traits::error::{CommandError, Exit};
use highwater_pipeline_traits::operator::Operator as _;
use highwater_pipeline_traits::server::{Server, fetch, own_path, post};
use highwater_pipeline_traits::text::{columns, facts, safe};
use serde::Serialize;

use crate::cli::connector::configs::read;
use crate::cli::terminal::Terminal;
use crate::output;

const WAITING_INTERVAL: Duration = Duration::from_secs(5);

/// The most steps of a new pipeline, and names in a step, that are listed without `--verbose`.
const BRIEF_STEPS: usize = 6;
const BRIEF_NAMES: usize = 5;

/// Reads and parses a file, so that a mistake in it is found without a server.
pub(super) fn read_file(file: &Path) -> Result<(FileRequest, PipelineSpec), CommandError> {
    let request = read_request(file)?;
    let spec = PipelineSpec::read(&request.text, &request.path)?;
    Ok((request, spec))
}

/// Reads a file without parsing it.
pub(super) fn read_request(file: &Path) -> Result<FileRequest, CommandError> {
    let text = read(file)?;
    let path = std::path::absolute(highwater_connector::files::expand_home(file))?;
    Ok(FileRequest { text, path: path.display().to_string(), ..Default::default() })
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

/// Formats the rows of a plan's preview, each table after an empty line.
pub(super) fn preview_text(plan: &PipelinePlan) -> String {
    let cell = |value: &Option<String>| safe(value.as_deref().unwrap_or("NULL"));
    let mut text = String::new();

    for preview in &plan.previews {
        let names: Vec<_> = preview.columns.iter().map(safe).collect();
        let names: Vec<_> = names.iter().map(String::as_str).collect();
        let rows: Vec<Vec<_>> =
            preview.rows.iter().map(|row| row.iter().map(cell).collect()).collect();

        text += &format!("\n\n{} in {}\n", safe(&preview.table), safe(&preview.destination));
        text += &columns(&names, &rows);
        if rows.is_empty() {
            text += "\n(no row in the sample)";
        }
    }
    text
}

/// Returns a plan without its details. If it has created a pipeline, long lists become counts.
fn brief(plan: &PipelinePlan) -> PipelinePlan {
    let mut brief = plan.clone();
    brief.notes.retain(|note| !plan.details.contains(note));

    let creates_source = |it: &PlanStep| it.effect == Effect::Create && it.part == plan.name;
    if plan.state != PlanState::Applied || !plan.steps.iter().any(creates_source) {
        return brief;
    }

    for step in &mut brief.steps {
        let count = step.names.len();
        if step.part != plan.name || count <= BRIEF_NAMES {
            continue;
        }

        match step.effect {
            Effect::Read => step.sentence = format!("Read {count} tables, and follow the changes."),
            Effect::Hide => step.sentence = format!("Leave out {count} columns everywhere."),
            _ => {}
        }
    }

    if brief.steps.len() > BRIEF_STEPS {
        let is_routine = |it: &mut PlanStep| it.part != plan.name && !it.effect.needs_consent();
        let parts: BTreeSet<_> = brief.steps.extract_if(.., is_routine).map(|it| it.part).collect();
        if !parts.is_empty() {
            let sentence =
                format!("Add {} destinations, which highwater pipeline show lists.", parts.len());
            brief.steps.push(PlanStep { effect: Effect::Create, sentence, ..Default::default() });
        }
    }
    brief
}

/// Prints the notes of a plan that are not among those `printed` before.
pub(super) fn print_notes(plan: &PipelinePlan, printed: &[String]) {
    plan.notes.iter().filter(|note| !printed.contains(note)).for_each(|note| output::note(note));
}

/// Sends a request that has a plan, and prints the plan. If it lacks consent, asks on a terminal and
/// sends the request that `approved` builds from the plan's hash.
pub(super) async fn send_with_consent<T: Serialize>(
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
                () = tokio::time::sleep(Duration::from_secs(1)) => progress.say("working"),
            }
        }
    };
    let mut plan = send(request).await?;
    let mut printed = Vec::new();
    loop {
        let shown = if api.operator().is_verbose() { plan.clone() } else { brief(&plan) };
        terminal.print(&text(&shown))?;
        print_notes(&shown, &printed);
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

/// Releases tables and columns that wait for a review, with `yes` or the terminal's consent.
pub(super) async fn release(
    api: &dyn Server,
    terminal: &Terminal,
    path: &str,
    release: ReleaseEdit,
    yes: bool,
) -> Result<PipelinePlan, CommandError> {
    let edit = EditRequest { release: Some(release), ..Default::default() };
    let hash = if yes { Some(post::<PipelinePlan>(api, path, &edit).await?.hash) } else { None };
    let applied = |approve| EditRequest { apply: true, approve, ..edit.clone() };
    send_with_consent(api, terminal, path, &applied(hash), |hash| applied(Some(hash))).await
}

/// Applies a file, with the consent of `request` or of the terminal.
pub(super) async fn apply(
    api: &dyn Server,
    terminal: &Terminal,
    request: &FileRequest,
) -> Result<PipelinePlan, CommandError> {
    // If the source lacks a replica identity and the user agrees to set one, the file is applied a second time.
    let applied = Box::pin(apply_once(api, terminal, request)).await;
    let Err(error) = &applied else { return applied };
    if request.set_replica_identity
        || !may_lack_identity(error)
        || !consents_to_identity(terminal, error)?
    {
        return applied;
    }

    let mut request = request.clone();
    request.set_replica_identity = true;
    Box::pin(apply_once(api, terminal, &request)).await
}

async fn apply_once(
    api: &dyn Server,
    terminal: &Terminal,
    request: &FileRequest,
) -> Result<PipelinePlan, CommandError> {
    let approved = |hash| {
        let mut request = request.clone();
        request.approve = Some(hash);
        request
    };
    let path = format!("{PIPELINES}/apply");

    tokio::select! {
        plan = send_with_consent(api, terminal, &path, request, approved) => plan,
        never = report_waiting(api, request) => match never {},
    }
}

/// Prints what the source connector is waiting for while a change runs, at growing intervals. Never returns.
async fn report_waiting(api: &dyn Server, request: &FileRequest) -> ! {
    let Ok(spec) = PipelineSpec::read(&request.text, &request.path) else {
        std::future::pending::<!>().await;
    };
    let mut pause = WAITING_INTERVAL;

    loop {
        tokio::time::sleep(pause).await;
        let source = fetch::<ConnectorOverview>(api, &own_path(spec.name(), "/overview")).await;
        if let Ok(source) = source
            && source.state == ConnectorHealth::Waiting
        {
            output::note(&safe(format!("source {}: {}", source.name, source.sentence)));
            pause *= 2;
        }
    }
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
