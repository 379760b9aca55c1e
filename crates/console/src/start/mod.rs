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
use serde_json::{Value, json};

use super::Routes;
use super::drafts::{self, Drafts};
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
        "server": visit.origin(),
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

    let noticed = |notice| Feedback { notice: Some(notice), ..Feedback::default() };
    let id = visit.field("draft");
    let step = Step::named(visit.field("step"));
    let (id, mut draft) = match drafts.find(id, &visit.owner, Instant::now()) {
        Some(draft) if step != Step::Source && !draft.has_revision(visit.field("revision")) => {
            return Ok(render(&visit, id, &draft, noticed(OUTDATED)));
        }
        Some(draft) => (id.to_owned(), draft),
        None if step == Step::Source => (drafts::new_id(&visit)?, Draft::default()),
        None => return Ok(render(&visit, "", &Draft::default(), noticed(EXPIRED))),
    };
    draft.read(step, &visit.fields, &visit.console.forms);
    let result = advance(&visit, &mut draft).await;
    if result["parts"].as_array().is_some_and(|parts| !parts.is_empty())
        || result["is_created"] == true
    {
        drafts.remove(&id);
        let data = json!({ "result": result, "server": visit.origin() });
        return Ok(visit.page("start/done.html", &data));
    }

    let page = render(&visit, &id, &draft, Feedback { result, notice: None });
    drafts.put(id, visit.owner, draft, Instant::now());
    Ok(page)
}

/// Performs the action of the pressed button, and moves the draft to the step that comes next.
async fn advance(visit: &Visit, draft: &mut Draft) -> Value {
    match (draft.step, visit.field("action")) {
        (Step::Tables, "back") => draft.step = Step::Source,
        (Step::Destination, "back") => draft.step = Step::Tables,
        (Step::Tables, _) if draft.has_no_table() => {
            return json!({ "error": { "what": "No table is ticked. Tick at least one." } });
        }
        (Step::Source | Step::Tables, action) => {
            let result = perform(visit, Action::Inspect, draft).await;
            let is_reached = draft.learn(&result);
            // The only fault so far is that no table is named, which the next step asks for.
            if draft.step == Step::Source && result["table_names"].get(0).is_some() {
                draft.step = Step::Tables;
                return Value::Null;
            }
            draft.step = match draft.step {
                Step::Source if !is_reached => Step::Source,
                Step::Tables if action == "next" && result["error"].is_null() => Step::Destination,
                _ => Step::Tables,
            };
            return if draft.step == Step::Destination { Value::Null } else { result };
        }
        (Step::Destination, "create") => {
            let mut result = perform(visit, Action::Create, draft).await;
            result["is_created"] = result["error"].is_null().into();
            return result;
        }
        (Step::Destination, _) => return perform(visit, Action::Check, draft).await,
    }
    Value::Null
}

/// Performs an action on the draft. Returns the data for its page, with a failure as the member `error`.
async fn perform(visit: &Visit, action: Action, draft: &Draft) -> Value {
    let request = if action == Action::Inspect { draft.source_request() } else { draft.request() };
    match visit.perform(action, &request).await {
        Ok(outcome) => view(&outcome),
        Err(failure) if failure.error.is_object() => json!({ "error": failure.error }),
        Err(failure) => json!({ "error": { "what": failure.status.to_string() } }),
    }
}

fn view(outcome: &Outcome) -> Value {
    let mut page = json!(outcome.answer);
    page["notes"] = json!(outcome.messages);
    page["is_unconfirmed"] = outcome.is_unconfirmed.into();
    page["table_names"] = json!(outcome.table_names);
    for finding in page["findings"].as_array_mut().into_iter().flatten() {
        // The subject is a connector that the user has not named yet.
        finding["subject"] = "Source database".into();
    }

    if let Some(error) = &outcome.error {
        let remedy = &error.details.remedy;
        page["error"] = json!({
            "code": error.code,
            "what": error.what,
            "kept": error.kept,
            "is_unchanged": error.details.is_unchanged,
            "do": remedy.form,
            "command_do": remedy.command,
            "sql": remedy.sql.join("\n"),
            "lists_findings": error.details.lists_source_findings,
        });
    }
    page
}
