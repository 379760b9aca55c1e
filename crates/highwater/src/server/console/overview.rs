//! The overview page. Its cost grows with the number of connectors, so open pages share a recent rendering.

use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_access::{Operation, Resource};
use parking_lot::Mutex;
use serde_json::json;

use super::render;
use super::visit::{Page, Visit};
use crate::output::items;
use crate::security::{sees_all_parts, sees_row_data};

/// Maximum age of the content that an automatic refresh shows. A page load always renders fresh
/// content.
const MAX_AGE: Duration = Duration::from_secs(1);

/// A cache of the rendered overview page, with two entries. One is for users who may see row data
/// in error messages, and the other has that data masked.
#[derive(Default)]
pub(crate) struct SharedOverview([Mutex<Option<Rendered>>; 2]);

/// The time at which a page was rendered, and its HTML.
type Rendered = (Instant, Arc<str>);

/// Returns the path of the overview API to call for this user: the whole server's overview, or only
/// the resources that the user has grants on.
pub(super) fn route(visit: &Visit) -> &'static str {
    if sees_server(visit) { "/highwater/v1/overview" } else { "/highwater/v1/overview/granted" }
}

pub(super) fn sees_server(visit: &Visit) -> bool {
    visit.pass.allows(Operation::Describe, Resource::Cluster)
}

pub(super) async fn show(visit: Visit) -> Page {
    let SharedOverview([masked, whole]) = &visit.console.overview;
    let has_row_data = sees_row_data(&visit.pass);
    let shared = if has_row_data { whole } else { masked };
    let sees_all = || sees_server(&visit) && sees_all_parts(&visit.pass);
    let shared = Some(shared).filter(|_| sees_all() && visit.field("q").is_empty());
    let recent = shared.and_then(|it| it.lock().clone());
    let content = match recent.filter(|(at, _)| visit.is_refresh && at.elapsed() < MAX_AGE) {
        Some((_, content)) => content,
        None => {
            let at = Instant::now();
            let mut data = visit.get(route(&visit)).await?;
            // The visitor's role may have changed meanwhile.
            let shared =
                shared.filter(|_| sees_all() && sees_row_data(&visit.pass) == has_row_data);
            // An empty overview prints the address that this visitor uses.
            let shared = shared.filter(|_| !items(&data["connectors"]).is_empty());
            data["query"] = visit.fields.clone().into();
            data["origin"] = visit.origin().into();
            let content: Arc<str> = match render::html("overview/content.html", &json!({}), &data) {
                Some(html) => html.into(),
                None => return Ok(render::failed()),
            };
            if let Some(shared) = shared {
                *shared.lock() = Some((at, Arc::clone(&content)));
            }
            content
        }
    };
    let may_create = visit.pass.allows(Operation::Create, Resource::Connector("*"));
    Ok(visit.page("overview/page.html", &json!({ "content": &*content, "may_create": may_create })))
}
