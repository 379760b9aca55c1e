//! The guided start, from a database URL to a running pipeline, in three steps.
//!
//! `draft` holds what was entered, and `highwater_pipeline::guided` does the work.

mod draft;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Extension;
use axum::http::Method;
use axum::response::Response;
use axum::routing::get;
use highwater_access::{Operation, Resource};
use highwater_pipeline::guided::{Action, Outcome};
use highwater_pipeline::lifecycle::route;
use highwater_pipeline_traits::error::CommandError;
use serde_json::{Value, json};

use super::Routes;
use super::drafts::{self, Drafts};
use super::render::merged;
use super::visit::{Page, Visit};
use draft::{Draft, Step};

const MAX_DRAFTS: usize = 32;
const DRAFT_LIFETIME: Duration = Duration::from_secs(3600);

const EXPIRED: &str = "The form has expired, was already completed, or the server has restarted. \
                       The overview shows whether its pipeline exists.";
const OUTDATED: &str =
    "That page was out of date, so nothing was done. These are the current choices.";

pub(super) fn routes() -> Routes {
    let drafts = Extension(Arc::new(Drafts::<Draft>::new(MAX_DRAFTS, DRAFT_LIFETIME)));
    Routes::new().route("/console/start", get(form).post(submit)).layer(drafts)
}

fn is_allowed(visit: &Visit) -> bool {
    visit.pass.allows(Operation::ClusterAction, Resource::Cluster)
}

/// The outcome of an action, or the error that kept it from being performed.
type Performed = Result<Arc<Outcome>, Value>;

/// The outcome of a submission, as the page shows it.
#[derive(Default)]
struct Feedback {
    /// The answer of a REST route.
    result: Value,
    notice: Option<&'static str>,
}

fn render(visit: &Visit, id: &str, draft: &Draft, feedback: Feedback) -> Response {
    let template = match draft.step {
        Step::Source => "start/source.html",
        Step::Tables => "start/tables.html",
        Step::Destination => "start/destination.html",
    };
    let data = json!({
        "id": id,
        "draft": draft.view(),
        "forms": visit.console.forms,
        "result": feedback.result,
        "notice": feedback.notice,
        "is_allowed": is_allowed(visit),
    });
    visit.page(template, &data)
}

/// Shows the first step, or the step of a draft that the browser's history names. Changes nothing.
async fn form(Extension(drafts): Extension<Arc<Drafts<Draft>>>, visit: Visit) -> Response {
    let id = visit.field("draft");
    let Some(mut draft) = drafts.find(id, &visit.owner, Instant::now()) else {
        let notice = (!id.is_empty()).then_some(EXPIRED);
        return render(&visit, "", &Draft::default(), Feedback { notice, ..Feedback::default() });
    };
    draft.step = draft.step.min(Step::named(visit.field("step")));
    render(&visit, id, &draft, Feedback::default())
}

async fn submit(Extension(drafts): Extension<Arc<Drafts<Draft>>>, visit: Visit) -> Page {
    if !is_allowed(&visit) {
        // The route's own refusal names the missing permission.
        visit.call(Method::POST, Action::Create.path(), None).await?;
    }

    let with_notice = |notice| Feedback { notice: Some(notice), ..Feedback::default() };
    let id = visit.field("draft");
    let step = Step::named(visit.field("step"));
    let (id, mut draft) = match drafts.find(id, &visit.owner, Instant::now()) {
        Some(draft) if step != Step::Source && !draft.has_revision(visit.field("revision")) => {
            return Ok(render(&visit, id, &draft, with_notice(OUTDATED)));
        }
        Some(draft) => (id.to_owned(), draft),
        None if step == Step::Source => (drafts::new_id(&visit)?, Draft::default()),
        None => return Ok(render(&visit, "", &Draft::default(), with_notice(EXPIRED))),
    };

    draft.read(step, &visit.fields, &visit.console.forms);
    let performed = advance(&visit, &mut draft).await;
    let result = performed.as_ref().map_or(Value::Null, view);

    let is_creation = step == Step::Destination && visit.field("action") == "create";
    if let Some(Ok(outcome)) = &performed
        && (has_parts(outcome) || is_creation && outcome.error.is_none())
    {
        drafts.remove(&id);
        let name = outcome.answer.name.as_deref().unwrap_or_default();
        let data = json!({ "result": result, "file": visit.get_part(&route(name, "file")).await });
        return Ok(visit.page("start/done.html", &data));
    }

    let page = render(&visit, &id, &draft, Feedback { result, notice: None });
    drafts.put(id, visit.owner, draft, Instant::now());
    Ok(page)
}

/// Returns true if the action has left parts of a pipeline, even if it has failed.
fn has_parts(outcome: &Outcome) -> bool {
    outcome.answer.parts.as_ref().is_some_and(|parts| !parts.is_empty())
}

/// Performs the action of the pressed button, and moves the draft to the step that comes next.
/// Returns the result, if that step shows it.
async fn advance(visit: &Visit, draft: &mut Draft) -> Option<Performed> {
    match (draft.step, visit.field("action")) {
        (Step::Tables, "back") => {
            draft.step = Step::Source;
            None
        }
        (Step::Destination, "back") => {
            draft.step = Step::Tables;
            None
        }
        (Step::Tables, _) if draft.has_no_table() => {
            Some(Err(json!({ "what": "No table is ticked. Tick at least one." })))
        }
        (Step::Source | Step::Tables, action) => inspect(visit, draft, action == "next").await,
        (Step::Destination, "create") => Some(perform(visit, Action::Create, draft).await),
        (Step::Destination, _) => Some(perform(visit, Action::Check, draft).await),
    }
}

/// Checks the source, and moves the draft as far as the result allows.
async fn inspect(visit: &Visit, draft: &mut Draft, wants_next: bool) -> Option<Performed> {
    let outcome = match perform(visit, Action::Inspect, draft).await {
        Ok(outcome) => outcome,
        Err(error) => return Some(Err(error)),
    };
    let is_reached = draft.record_inspection(&outcome);

    match draft.step {
        // The only fault so far is that no table is named, which the next step asks for.
        Step::Source if !outcome.table_names.is_empty() => {
            draft.step = Step::Tables;
            return None;
        }
        Step::Source if is_reached => draft.step = Step::Tables,
        Step::Tables if wants_next && outcome.error.is_none() => {
            draft.step = Step::Destination;
            return None;
        }
        _ => {}
    }
    Some(Ok(outcome))
}

async fn perform(visit: &Visit, action: Action, draft: &Draft) -> Performed {
    let request = if action == Action::Inspect { draft.source_request() } else { draft.request() };
    match visit.perform(action, &request).await {
        Ok(outcome) => Ok(outcome),
        Err(failure) if failure.error.is_object() => Err(failure.error),
        Err(failure) => Err(json!({ "what": failure.status.to_string() })),
    }
}

/// Returns the data for the page, with a failure as the member `error`.
fn view(performed: &Performed) -> Value {
    let outcome = match performed {
        Ok(outcome) => outcome,
        Err(error) => return json!({ "error": error }),
    };

    let mut findings = outcome.answer.findings.clone().unwrap_or_default();
    for finding in &mut findings {
        // The subject is a connector that the user has not named yet.
        finding["subject"] = "Source database".into();
    }

    let adapted = json!({
        "findings": findings,
        "notes": outcome.messages,
        "is_unconfirmed": outcome.is_unconfirmed,
        "error": outcome.error.as_ref().map(error_view),
    });
    merged(json!(outcome.answer), adapted)
}

fn error_view(error: &CommandError) -> Value {
    let remedy = &error.details.remedy;
    remedy.form.set_in(json!({
        "code": error.code,
        "what": error.what,
        "kept": error.kept,
        "is_unchanged": error.details.is_unchanged,
        "sql": remedy.sql.join("\n"),
        "lists_findings": error.details.lists_source_findings,
    }))
}
