//! The form that edits a connector's settings, and the preview that precedes every save.

use std::sync::Arc;
use std::time::{Duration, Instant};

use axum::Extension;
use axum::http::{Method, StatusCode};
use highwater_api::edits::EditPlan;
use highwater_pipeline_traits::text::{or_dash, segment};
use serde_json::{Map, Value, json};

use super::form::{self, Submission};
use super::{plan, redirect_to_status, render};
use crate::connector::connect;
use crate::drafts::{Drafts, new_id};
use crate::visit::{Failure, Page, Visit};

const MAX_DRAFTS: usize = 100;
const DRAFT_LIFETIME: Duration = Duration::from_secs(30 * 60);

/// Maximum size of a draft's patch, as JSON.
const MAX_PATCH_BYTES: usize = 1 << 20;

/// New values by key. Null removes a key.
type Patch = Map<String, Value>;

/// A change that is not saved yet. The type does not implement `Debug`, so that its secrets cannot
/// be logged by accident.
#[derive(Clone, Default)]
pub(super) struct Draft {
    patch: Patch,
    /// The revision of the configuration with which the preview compared the patch.
    revision: String,
    /// Whether the preview was complete, so that the patch may be saved.
    is_checked: bool,
}

type SharedDrafts = Extension<Arc<Drafts<Draft>>>;

pub(super) fn drafts() -> SharedDrafts {
    Extension(Arc::new(Drafts::new(MAX_DRAFTS, DRAFT_LIFETIME)))
}

pub(super) async fn show(visit: Visit) -> Page {
    let planned = plan(&visit, "", json!({})).await?;
    show_form(&visit, &planned, None, None).await
}

/// Handles the buttons of the form and of its preview.
pub(super) async fn submit(Extension(drafts): SharedDrafts, visit: Visit) -> Page {
    let id = visit.field("draft");
    let draft = drafts.find(id, &owner(&visit), Instant::now());
    let is_expired = draft.is_none() && !id.is_empty();
    let Draft { patch, revision, is_checked } = draft.unwrap_or_default();

    match visit.field("action") {
        "preview" => {
            let Submission { patch, problems } = Submission::of(&visit.fields, &patch);
            if is_expired {
                return back_to_form(&visit, &drafts, patch, Some(expired(&visit))).await;
            }
            if !problems.is_empty() {
                return back_to_form(
                    &visit,
                    &drafts,
                    patch,
                    Some(invalid(&visit, &problems.join("; "))),
                )
                .await;
            }
            preview(&visit, &drafts, patch, None, None).await
        }
        _ if is_expired => back_to_form(&visit, &drafts, patch, Some(expired(&visit))).await,
        "back" => back_to_form(&visit, &drafts, patch, None).await,
        "send-secrets" => preview(&visit, &drafts, patch, Some(&revision), None).await,
        "save" if is_checked => {
            let path = connect(&visit, &format!("config?revision={}", segment(&revision)));
            if let Err(failure) = visit.call(Method::PATCH, &path, Some(json!(patch))).await {
                return preview(&visit, &drafts, patch, Some(&revision), Some(failure)).await;
            }
            drafts.remove(id);
            Ok(redirect_to_status(&visit, "edit"))
        }
        _ => preview(&visit, &drafts, patch, None, None).await,
    }
}

/// Identifies the login and the connector to which a draft belongs.
fn owner(visit: &Visit) -> String {
    format!("{} {}", visit.owner, visit.param("name"))
}

fn invalid(visit: &Visit, what: &str) -> Failure {
    visit.fail(
        StatusCode::BAD_REQUEST,
        "REQUEST_INVALID",
        what,
        "correct the form, and preview it again",
    )
}

fn expired(visit: &Visit) -> Failure {
    let minutes = DRAFT_LIFETIME.as_secs() / 60;
    let what = format!(
        "the previewed changes are no longer kept: they were saved already, or are more than \
         {minutes} minutes old"
    );
    let remedy = "check the settings below, and type the missing changes and secrets again";
    visit.fail(StatusCode::CONFLICT, "CONSOLE_FORM_EXPIRED", &what, remedy)
}

/// Stores a draft under a new ID, so that a page saves exactly the patch that it shows.
fn store_draft(visit: &Visit, drafts: &Drafts<Draft>, draft: Draft) -> Result<String, Failure> {
    if json!(draft.patch).to_string().len() > MAX_PATCH_BYTES {
        let what = format!("the changes are larger than {MAX_PATCH_BYTES} bytes");
        let remedy = "go back, and move the long value to a file that ${file:PATH} refers to";
        return Err(visit.fail(StatusCode::PAYLOAD_TOO_LARGE, "BODY_TOO_LARGE", &what, remedy));
    }
    let id = new_id(visit)?;
    drafts.put(id.clone(), owner(visit), draft, Instant::now());
    Ok(id)
}

async fn show_form(
    visit: &Visit,
    planned: &EditPlan,
    draft: Option<String>,
    failure: Option<Failure>,
) -> Page {
    let class = or_dash(&planned.stored.get("connector.class"));
    let definitions = visit.plugin_keys(&class).await.unwrap_or_default();
    let data = json!({
        "fields": form::fields(planned, &definitions, visit.field("focus")),
        "added_rows": form::ADDED_ROWS,
        "problems": planned.problems,
        "declared_in": planned.declared_in,
        "is_unchanged": visit.field("action") == "preview" && planned.changes.is_empty(),
        "is_submitted": !visit.field("action").is_empty(),
        "draft": draft,
    });
    render(visit, "edit/form.html", data, failure).await
}

/// Renders the form with changes that are not saved yet.
async fn back_to_form(
    visit: &Visit,
    drafts: &Drafts<Draft>,
    patch: Patch,
    failure: Option<Failure>,
) -> Page {
    match plan(visit, "", json!(patch)).await {
        Ok(planned) => {
            let draft = store_draft(visit, drafts, Draft { patch, ..Draft::default() })?;
            show_form(visit, &planned, Some(draft), failure).await
        }
        Err(failure) => offer_retry(visit, drafts, patch, failure).await,
    }
}

/// Renders the failure of a preview, and keeps the changes for another attempt.
async fn offer_retry(
    visit: &Visit,
    drafts: &Drafts<Draft>,
    patch: Patch,
    failure: Failure,
) -> Page {
    if matches!(failure.status, StatusCode::FORBIDDEN | StatusCode::NOT_FOUND) {
        return Err(failure);
    }
    let draft = store_draft(visit, drafts, Draft { patch, ..Draft::default() })?;
    render(visit, "edit/preview.html", json!({ "draft": draft }), Some(failure)).await
}

/// Renders the preview of a patch. `consent` is the revision for which the visitor has agreed to
/// send the stored secrets to a new address. Without it, that address is not contacted.
async fn preview(
    visit: &Visit,
    drafts: &Drafts<Draft>,
    mut patch: Patch,
    consent: Option<&str>,
    failure: Option<Failure>,
) -> Page {
    let mut planned = match plan(visit, "", json!(patch)).await {
        Ok(planned) => planned,
        Err(failure) => return offer_retry(visit, drafts, patch, failure).await,
    };
    // Drop the entries that change nothing.
    patch.retain(|key, _| planned.changes.iter().any(|change| change.key == *key));
    if patch.is_empty() || !planned.problems.is_empty() || planned.declared_in.is_some() {
        let draft = store_draft(visit, drafts, Draft { patch, ..Draft::default() })?;
        return show_form(visit, &planned, Some(draft), failure).await;
    }

    let revision = planned.revision.clone();
    let needs_consent = consent != Some(revision.as_str())
        && !planned.new_addresses.is_empty()
        && !planned.kept_secrets.is_empty();
    if !needs_consent {
        let query = format!("connect=true&revision={}", segment(&revision));
        planned = match plan(visit, &query, json!(patch)).await {
            Ok(planned) => planned,
            Err(failure) => return offer_retry(visit, drafts, patch, failure).await,
        };
    }

    let draft = store_draft(visit, drafts, Draft { patch, revision, is_checked: !needs_consent })?;
    let data = json!({ "plan": planned, "draft": draft, "needs_consent": needs_consent });
    render(visit, "edit/preview.html", data, failure).await
}
