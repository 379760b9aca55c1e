//! A pipeline's page, and the forms that change its destinations, tables and columns.
//!
//! Each form ends in the server's plan, which is applied only from the page that shows it. `form`
//! turns the fields into the request, `rule_fields` those of filters and masks, and `secrets` keeps
//! what a page must not show. `watch` is the page, with its `cards`, `tables` and `first_copy`.
//! `actions`, `remedy` and `repair` are its buttons.

mod actions;
mod cards;
mod first_copy;
mod form;
mod remedy;
mod repair;
mod rule_fields;
mod secrets;
mod tables;
mod watch;

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Extension;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use highwater_access::{Operation, Resource, operates_pipeline_of};
use highwater_api::lifecycle::{PipelineFile, PipelinePlan, PlanState};
use highwater_api::pipeline_edits::{EditRequest, SelectableTables};
use highwater_pipeline::lifecycle::route;
use highwater_pipeline_traits::text::segment;
use serde::Serialize;
use serde_json::{Value, json};

use self::rule_fields::{RuleFields, SuggestedNames};
use self::secrets::{KeptSecrets, without_secrets};
use super::Routes;
use super::drafts::{Drafts, new_id};
use super::visit::{Failure, Page, Visit};

const MAX_DRAFTS: usize = 32;
const DRAFT_LIFETIME: Duration = Duration::from_mins(30);

const PLAN_CHANGED: &str =
    "The pipeline has changed meanwhile, so nothing was done. This is the new plan.";

/// The content that a page has shown, to which its form refers.
#[derive(Clone)]
enum Draft {
    Form(Arc<SelectableTables>, KeptSecrets),
    /// The request of a plan, with the consent to it. It can hold secrets.
    Plan(Box<EditRequest>),
}

type SharedDrafts = Extension<Arc<Drafts<Draft>>>;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/console/pipelines/{name}", get(watch::show))
        .route(
            "/console/pipelines/{name}/pause",
            post(|visit: Visit| actions::steer(visit, "pause")),
        )
        .route(
            "/console/pipelines/{name}/resume",
            post(|visit: Visit| actions::steer(visit, "resume")),
        )
        .route("/console/pipelines/{name}/delete", post(actions::delete))
        .route("/console/pipelines/{name}/recover", post(actions::recover))
        .route("/console/pipelines/{name}/remedy", post(remedy::act))
        .route("/console/pipelines/{name}/repair", get(repair::show).post(repair::act))
        .route("/console/pipelines/{name}/file", get(download))
        .route("/console/pipelines/{name}/tables", get(choose_tables))
        .route("/console/pipelines/{name}/add", get(choose_destination))
        .route("/console/pipelines/{name}/plan", post(plan))
        .route("/console/pipelines/{name}/apply", post(apply))
        .layer(Extension(Arc::new(first_copy::CopyPaces::default())))
        .layer(Extension(Arc::new(Drafts::<Draft>::new(MAX_DRAFTS, DRAFT_LIFETIME))))
}

/// Returns the REST path of an action on this page's pipeline.
fn path(visit: &Visit, action: &str) -> String {
    route(visit.param("name"), action)
}

/// Returns the address of the pipeline's page, followed by `rest`.
fn address(visit: &Visit, rest: &str) -> String {
    format!("/console/pipelines/{}{rest}", segment(visit.param("name")))
}

/// The buttons that a visitor can use. The routes check each request themselves.
#[derive(Serialize)]
struct PipelineRights {
    operate: bool,
    /// Also covers the export.
    verify: bool,
    change: bool,
}

impl PipelineRights {
    fn of(visit: &Visit) -> Self {
        let change = visit.pass.allows(Operation::ClusterAction, Resource::Cluster);
        let is_team = operates_pipeline_of(&visit.pass, visit.param("name"));
        let operate = is_team || visit.pass.allows(Operation::Alter, Resource::Connector("*"));
        Self { operate, verify: is_team || change, change }
    }
}

async fn download(visit: Visit) -> Page {
    let file: PipelineFile = visit.fetch(&path(&visit, "file")).await?;
    let disposition = format!("attachment; filename=\"{}.yaml\"", segment(visit.param("name")));
    let media_type = "application/yaml; charset=utf-8".to_owned();
    let headers = [(header::CONTENT_TYPE, media_type), (header::CONTENT_DISPOSITION, disposition)];
    Ok((headers, file.text).into_response())
}

/// Identifies the login and the pipeline to which a draft belongs.
fn owner(visit: &Visit) -> String {
    format!("{} {}", visit.owner, visit.param("name"))
}

fn store_draft(visit: &Visit, drafts: &Drafts<Draft>, draft: Draft) -> Result<String, Failure> {
    let id = new_id(visit)?;
    drafts.put(id.clone(), owner(visit), draft, Instant::now());
    Ok(id)
}

fn expired(visit: &Visit) -> Failure {
    let minutes = DRAFT_LIFETIME.as_secs() / 60;
    let what = format!("the form was already applied, or is more than {minutes} minutes old");
    let remedy = "open the pipeline's page, and begin again if the change is missing";
    visit.fail(StatusCode::CONFLICT, "CONSOLE_FORM_EXPIRED", &what, remedy)
}

async fn choose_tables(Extension(drafts): SharedDrafts, visit: Visit) -> Page {
    let query = match visit.field("destination") {
        "" => String::new(),
        name => format!("?destination={}", segment(name)),
    };
    open_form(&visit, &drafts, "tables", &query).await
}

async fn choose_destination(Extension(drafts): SharedDrafts, visit: Visit) -> Page {
    // No destination has the empty name, so these are the choices of a new one.
    open_form(&visit, &drafts, "add", "?destination=").await
}

async fn open_form(visit: &Visit, drafts: &Drafts<Draft>, action: &str, query: &str) -> Page {
    let listed = Arc::new(visit.fetch(&(path(visit, "tables") + query)).await?);
    let id = store_draft(visit, drafts, Draft::Form(Arc::clone(&listed), KeptSecrets::default()))?;
    Ok(show_form(visit, action, &id, &listed, Feedback::None))
}

/// The answer to a form that is shown again.
enum Feedback {
    /// The form was not submitted yet.
    None,
    Failure(Failure),
    Preview(Box<PipelinePlan>),
}

/// Renders a form with the visitor's choices, apart from their secrets.
fn show_form(
    visit: &Visit,
    action: &str,
    id: &str,
    listed: &SelectableTables,
    feedback: Feedback,
) -> Response {
    let fields = &visit.fields;
    let typed = without_secrets(fields);
    let (chosen, rules) = match feedback {
        Feedback::None => (listed.clone(), RuleFields::of_stored(&listed.rules)),
        _ => (form::ticked(listed, fields), RuleFields::of_form(&typed).unwrap_or_default()),
    };
    let mut data = json!({
        "name": visit.param("name"),
        "action": action,
        "draft": id,
        "names": SuggestedNames::of(&chosen),
        "listed": chosen,
        "rules": rules,
        "forms": visit.console.forms,
        "typed": typed,
        "secrets": KeptSecrets::of(fields).names(),
    });

    let mut status = StatusCode::OK;
    match feedback {
        Feedback::None => {}
        Feedback::Failure(failure) => {
            status = failure.status;
            data["failure"] = failure.error;
        }
        Feedback::Preview(plan) => data["preview"] = json!(plan),
    }
    visit.page_with(status, "pipeline/form.html", &data)
}

async fn plan(Extension(drafts): SharedDrafts, mut visit: Visit) -> Page {
    let without_form = match visit.field("action") {
        "remove" => Some(form::removal(&visit.fields)),
        // An edit that changes nothing finishes the interrupted one.
        "finish" => Some(EditRequest::default()),
        _ => None,
    };
    if let Some(request) = without_form {
        let plan = visit.post(&path(&visit, "edit"), &request).await?;
        return show_plan(&visit, &drafts, request, &plan, None);
    }

    let id = visit.field("draft").to_owned();
    let Some(Draft::Form(listed, kept)) = drafts.find(&id, &owner(&visit), Instant::now()) else {
        return Err(expired(&visit));
    };
    kept.restore(&mut visit.fields);

    let feedback = match plan_form(&visit, &listed).await {
        Ok((_, plan)) if form::wants_preview(&visit.fields) => Feedback::Preview(Box::new(plan)),
        Ok((request, plan)) => return show_plan(&visit, &drafts, request, &plan, None),
        Err(failure) => Feedback::Failure(failure),
    };
    let page = show_form(&visit, visit.field("action"), &id, &listed, feedback);
    let draft = Draft::Form(listed, KeptSecrets::of(&visit.fields));
    drafts.put(id, owner(&visit), draft, Instant::now());
    Ok(page)
}

/// Returns the request of a submitted form, and the server's plan for it.
async fn plan_form(
    visit: &Visit,
    listed: &SelectableTables,
) -> Result<(EditRequest, PipelinePlan), Failure> {
    let request = match visit.field("action") {
        "add" => form::addition(&visit.fields, listed, &visit.console.forms),
        _ => form::selection(&visit.fields, listed),
    };
    let request = request
        .map_err(|it| visit.fail(StatusCode::BAD_REQUEST, &it.code, &it.what, &it.remedy))?;
    let plan = visit.post(&path(visit, "edit"), &request).await?;
    Ok((request, plan))
}

fn show_plan(
    visit: &Visit,
    drafts: &Drafts<Draft>,
    mut request: EditRequest,
    plan: &PipelinePlan,
    notice: Option<&str>,
) -> Page {
    // The stored request has the consent to exactly this plan, so that `apply` can send it as it is.
    (request.apply, request.approve) = (true, Some(plan.hash.clone()));
    let is_pending = plan.state == PlanState::Planned;
    let id = is_pending
        .then(|| store_draft(visit, drafts, Draft::Plan(Box::new(request))))
        .transpose()?;
    let mut data = plan_data(plan, notice);
    data["draft"] = id.into();
    Ok(visit.page("pipeline/plan.html", &data))
}

fn plan_data(plan: &PipelinePlan, notice: Option<&str>) -> Value {
    let mut data = json!({ "name": plan.name, "plan": plan, "notice": notice });
    for (at, step) in plan.steps.iter().enumerate() {
        data["plan"]["steps"][at]["needs_consent"] = step.effect.needs_consent().into();
    }
    data
}

async fn apply(Extension(drafts): SharedDrafts, visit: Visit) -> Page {
    let id = visit.field("draft");
    let Some(Draft::Plan(request)) = drafts.find(id, &owner(&visit), Instant::now()) else {
        return Err(expired(&visit));
    };
    // After a failure the draft stays, so that sending the form again continues the change.
    let plan: PipelinePlan = visit.post(&path(&visit, "edit"), &request).await?;
    drafts.remove(id);
    let notice = (plan.state == PlanState::Planned).then_some(PLAN_CHANGED);
    show_plan(&visit, &drafts, *request, &plan, notice)
}
