//! The actions that repair a connector, and a webhook's latest attempts.
//!
//! `offers` turns a remedy's actions into buttons, and `markup` gives its commands and buttons to the
//! templates. This file shows an action for review, and performs it.

mod attempts;
pub(super) mod markup;
mod offers;
mod pieces;

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::get;
use highwater_access::sees_row_data;
use highwater_api::health::DoctorReport;
use highwater_api::overview::ConnectorOverview;
use highwater_cdc::skip::{SKIP_ROWS, SkipList};
use highwater_cdc::source::warning_code::TABLE_STOPPED;
use highwater_connector::remedy::{Advice, Setting};
use highwater_pipeline_traits::text::or_dash;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::Routes;
use super::connector::{self, ConnectorHeading, connect, highwater_path};
use super::visit::{Failure, Page, Visit};
use offers::{Button, Move, page_of};

pub(super) use offers::is_placeholder;

/// The number of stale tables that one action reads again.
const MAX_STALE_TABLES: usize = 50;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/console/connectors/{name}/repair", get(review).post(perform))
        .route("/console/connectors/{name}/attempts", get(attempts::show).post(attempts::send))
}

/// An action, and the error or finding whose remedy has it.
struct Offer {
    action: Button,
    problem: Option<RemediedProblem>,
}

/// The members of an error, a hold or a finding from which its actions are derived.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default)]
struct RemediedProblem {
    /// A hold has no code.
    code: Option<String>,
    /// Only a finding has a subject.
    subject: Option<String>,
    #[serde(flatten)]
    remedy: Advice,
}

impl RemediedProblem {
    fn of(problem: impl Serialize) -> Self {
        serde_json::from_value(json!(problem)).unwrap_or_default()
    }

    fn offers(&self, connector: &str) -> Vec<Offer> {
        let code = self.code.as_deref().unwrap_or_default();
        let actions = offers::of_remedy(connector, code, &self.remedy);
        actions.into_iter().map(|action| Offer { action, problem: Some(self.clone()) }).collect()
    }
}

fn stale_snapshot(connector: &ConnectorOverview) -> Option<Button> {
    let stale = connector.stale_tables.iter().flatten().take(MAX_STALE_TABLES);
    let tables: Vec<_> = stale.map(|entry| entry.table.clone()).collect();
    (!tables.is_empty()).then_some(Button::Snapshot { tables })
}

/// Returns the button that reads a connector's stale tables again, if it has any.
pub(super) fn stale_button(connector: &ConnectorOverview) -> Option<Value> {
    stale_snapshot(connector).map(|action| action.json(&connector.name))
}

/// Looks up the requested action among the connector's current remedies. The action of an error that
/// has ended, or that another one has replaced, is therefore never performed.
async fn find_requested_offer(
    visit: &Visit,
    connector: &ConnectorOverview,
) -> Result<Offer, Failure> {
    let name = visit.param("name");
    let is_requested = |offer: &Offer| offer.action.id() == visit.field("action");

    let mut offers = RemediedProblem::of(&connector.error).offers(name);
    offers.extend(RemediedProblem::of(&connector.hold).offers(name));
    offers.extend(stale_snapshot(connector).map(|action| Offer { action, problem: None }));
    for warning in &connector.warning_details {
        if warning.code.as_deref() == Some(TABLE_STOPPED) {
            let stop =
                json!({ "code": TABLE_STOPPED, "do": warning.text, "advised": warning.advised });
            offers.extend(RemediedProblem::of(stop).offers(name));
        }
    }

    // The doctor logs in to every source, so it is asked last.
    if visit.field("from") == "doctor" && !offers.iter().any(is_requested) {
        let report: DoctorReport = visit.fetch("/highwater/v1/doctor").await?;
        let subject = Some(format!("connector {name}"));
        let findings =
            report.findings.iter().map(RemediedProblem::of).filter(|it| it.subject == subject);
        offers.extend(findings.flat_map(|finding| finding.offers(name)));
    }

    // The connector's pipeline file would undo the change.
    if connector.file.is_some() {
        offers.retain(|offer| !matches!(offer.action, Button::Patch { .. }));
    }

    offers.into_iter().find(is_requested).ok_or_else(|| {
        let what = "this action is no longer part of the connector's remedy";
        let remedy = "read the connector's current status";
        visit.fail(StatusCode::CONFLICT, "CONSOLE_REMEDY_STALE", what, remedy)
    })
}

async fn review(visit: Visit) -> Page {
    let heading = ConnectorHeading::fetch(&visit, "status").await?;
    match find_requested_offer(&visit, &heading.connector.body).await {
        Ok(Offer { action: Button::Move(planned), .. }) => plan(visit, planned).await,
        Ok(offer) => Ok(show(&visit, &heading, &offer, None).await),
        Err(failure) => show_status(&visit, failure).await,
    }
}

async fn show_status(visit: &Visit, failure: Failure) -> Page {
    connector::render(visit, "status", failure.status, json!({ "error": failure.error })).await
}

/// Shows the plan of a move, as if the operator had entered it on the position tab.
async fn plan(mut visit: Visit, planned: Move) -> Page {
    let Move { to, partition, reason, placeholder } = planned;
    let partition = (!partition.is_empty()).then(|| settings_as_json(&partition).to_string());
    let needs_input = placeholder.is_some();
    let fields =
        json!({ "to": to, "partition": partition, "reason": reason, "replace": placeholder });
    visit.fields = fields.as_object().cloned().unwrap_or_default();
    match needs_input {
        true => connector::render(&visit, "position", StatusCode::OK, Value::Null).await,
        false => connector::plan(&visit, None).await,
    }
}

fn settings_as_json(settings: &[Setting]) -> Value {
    let members = settings.iter().map(|it| (it.key.clone(), Value::from(it.value.as_str())));
    members.collect::<Map<_, _>>().into()
}

async fn show(
    visit: &Visit,
    heading: &ConnectorHeading<'_>,
    offer: &Offer,
    failure: Option<Failure>,
) -> Response {
    let changes = match &offer.action {
        Button::Patch { settings, .. } => {
            changes(visit, &or_dash(&heading.connector.body.class), settings).await
        }
        _ => Value::Null,
    };

    let status = failure.as_ref().map_or(StatusCode::OK, |failure| failure.status);
    let content = json!({
        "changes": changes,
        "action": offer.action.json(visit.param("name")),
        "problem": offer.problem,
        "outcome": { "error": failure.map(|failure| failure.error) },
    });
    heading.page(status, "connector/repair.html", content)
}

/// Describes each setting with its present value, if the visitor may see that, and its documentation.
async fn changes(visit: &Visit, class: &str, settings: &[Setting]) -> Value {
    let config = visit.get(&connect(visit, "config")).await.ok();
    let keys = visit.plugin_keys(class).await.unwrap_or_default();

    let change = |Setting { key, value, .. }: &Setting| {
        let definition = keys.iter().find(|definition| definition.name == *key);
        json!({
            "key": key,
            "value": value,
            "is_known": config.is_some(),
            "stored": config.as_ref().map(|config| &config[key]),
            "default": definition.map(|definition| &definition.default_value),
            "help": definition.map(|definition| &definition.documentation),
        })
    };
    settings.iter().map(change).collect()
}

async fn perform(visit: Visit) -> Page {
    let heading = ConnectorHeading::fetch(&visit, "status").await?;
    let offer = match find_requested_offer(&visit, &heading.connector.body).await {
        Ok(offer) => offer,
        Err(failure) => return show_status(&visit, failure).await,
    };

    let (result, next) = match &offer.action {
        Button::Patch { settings, .. } => {
            (patch(&visit, settings_as_json(settings)).await, "status?repaired=patch")
        }
        Button::Skip { row, .. } => (skip(&visit, row).await, "status?repaired=skip"),
        Button::Snapshot { tables } => {
            let body = Some(json!({ "tables": tables }));
            (
                visit.call(Method::POST, &highwater_path(&visit, "snapshots"), body).await,
                "tables?done=snapshot",
            )
        }
        // The other actions have their own forms.
        _ => return Err(visit.not_found()),
    };

    Ok(match result {
        Ok(_) => Redirect::to(&page_of(visit.param("name"), next)).into_response(),
        Err(failure) => show(&visit, &heading, &offer, Some(failure)).await,
    })
}

async fn patch(visit: &Visit, settings: Value) -> Result<Value, Failure> {
    visit.call(Method::PATCH, &connect(visit, "config"), Some(settings)).await
}

/// Adds a row to the connector's list of skipped rows, as `highwater connector skip` does.
async fn skip(visit: &Visit, row: &str) -> Result<Value, Failure> {
    // Other users see a mask instead of the row and the list, and must not store that mask.
    if !sees_row_data(&visit.pass) {
        let what = "skipping a row needs the admin role";
        let remedy = "ask an administrator";
        return Err(visit.fail(StatusCode::FORBIDDEN, "HTTP_NOT_ALLOWED", what, remedy));
    }

    let invalid = |what: &str, remedy: &str| {
        visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", what, remedy)
    };
    let config = visit.get(&connect(visit, "config")).await?;
    let mut list = SkipList::parse(config[SKIP_ROWS].as_str().unwrap_or_default())
        .map_err(|it| invalid(&format!("{} {}", it.key, it.message), "correct that key"))?;
    list.add(row, visit.field("reason").trim())
        .map_err(|rule| invalid(&rule, "correct the reason"))?;

    patch(visit, json!({ SKIP_ROWS: list.text() })).await.map_err(|mut failure| {
        if failure.code() == Some("CONNECTOR_DECLARED") {
            let remedy = format!("in that file, set {SKIP_ROWS} to the string {}", list.text());
            failure.set_remedy(&remedy);
        }
        failure
    })
}
