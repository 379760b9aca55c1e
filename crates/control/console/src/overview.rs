//! The overview page. Its cost grows with the number of connectors, so open pages share a recent rendering.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use highwater_access::{Operation, Resource, sees_row_data, sees_whole_pipelines};
use highwater_api::Received;
use highwater_api::overview::{PipelineOverview, ServerOverview, Step};
use parking_lot::Mutex;
use serde_json::{Value, json};

use super::render::{self, merged};
use super::visit::{Failure, Page, Visit};

/// Maximum age of the content that an automatic refresh shows. A page load always renders fresh
/// content.
const MAX_AGE: Duration = Duration::from_secs(1);

/// Number of connectors above which a rendering is costly enough to be shared for twice as long.
const MANY_CONNECTORS: usize = 100;

/// The rendered overview of the whole server, for each audience.
#[derive(Default)]
pub(crate) struct SharedOverview(Mutex<HashMap<Audience, Rendered>>);

/// The permissions that change the overview of a visitor who may describe everything.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Audience {
    sees_row_data: bool,
    may_create_connector: bool,
    may_create_stream: bool,
    may_resolve: bool,
}

impl Audience {
    fn of(visit: &Visit) -> Self {
        Self {
            sees_row_data: sees_row_data(&visit.pass),
            may_create_connector: visit.pass.allows(Operation::Create, Resource::Connector("*")),
            may_create_stream: visit.pass.allows(Operation::Create, Resource::Stream("*")),
            may_resolve: visit.pass.allows(Operation::ClusterAction, Resource::Cluster),
        }
    }
}

#[derive(Clone)]
struct Rendered {
    expires: Instant,
    html: Arc<str>,
}

/// Returns the path of the overview API to call for this user: the whole server's overview, or only
/// the resources that the user has grants on.
pub(super) fn route(visit: &Visit) -> &'static str {
    if sees_server(visit) { "/highwater/v1/overview" } else { "/highwater/v1/overview/granted" }
}

pub(super) fn sees_server(visit: &Visit) -> bool {
    visit.pass.allows(Operation::Describe, Resource::Cluster)
}

pub(super) async fn show(visit: Visit) -> Page {
    let audience = Audience::of(&visit);
    let Some(content) = content(&visit, audience).await? else { return Ok(render::failed()) };

    let data = json!({ "content": &*content, "may_create": audience.may_create_connector });
    Ok(visit.page("overview/page.html", &data))
}

/// Returns true if the visitor gets the same overview as the rest of its audience.
fn may_share(visit: &Visit) -> bool {
    visit.field("q").is_empty() && sees_server(visit) && sees_whole_pipelines(&visit.pass)
}

/// Returns a recent or a new rendering, or `None` if the template fails.
async fn content(visit: &Visit, audience: Audience) -> Result<Option<Arc<str>>, Failure> {
    let SharedOverview(shared) = &visit.console.overview;
    let was_shareable = may_share(visit);
    if was_shareable && visit.is_refresh {
        let recent = shared.lock().get(&audience).cloned();
        if let Some(recent) = recent.filter(|recent| Instant::now() < recent.expires) {
            return Ok(Some(recent.html));
        }
    }

    let requested_at = Instant::now();
    let overview: Received<ServerOverview> = visit.fetch(route(visit)).await?;
    // The visitor's grants may have changed meanwhile. An empty overview prints the address that
    // this visitor uses.
    let is_shareable = was_shareable
        && may_share(visit)
        && Audience::of(visit) == audience
        && !overview.body.pipelines.is_empty();
    let is_large = overview.body.connectors.len() > MANY_CONNECTORS;

    let data = content_data(visit, audience, overview);
    let Some(html) = render::html("overview/content.html", &json!({}), &data) else {
        return Ok(None);
    };

    let html: Arc<str> = html.into();
    if is_shareable {
        let expires = requested_at + if is_large { 2 * MAX_AGE } else { MAX_AGE };
        shared.lock().insert(audience, Rendered { expires, html: Arc::clone(&html) });
    }
    Ok(Some(html))
}

/// Returns the data of `overview/content.html`.
fn content_data(visit: &Visit, audience: Audience, received: Received<ServerOverview>) -> Value {
    let Received { body: overview, json: mut data, .. } = received;
    let filter = visit.field("q").trim().to_lowercase();
    if !filter.is_empty() {
        data["pipelines"] =
            overview.pipelines.into_iter().map(|it| filtered(it, &filter)).collect();
    }

    let added = json!({
        "connector_index": index(overview.connectors.iter().map(|it| &it.name)),
        "stream_index": index(overview.streams.iter().map(|it| &it.name)),
        // The rendering may be shared, so it gets only the field that `may_share` checks.
        "query": { "q": visit.field("q") },
        "origin": visit.origin(),
        "may_create_connector": audience.may_create_connector,
        "may_create_stream": audience.may_create_stream,
        "may_resolve": audience.may_resolve,
    });
    merged(data, added)
}

/// Returns the position of each item of a list, by its name.
pub(super) fn index<'a>(names: impl Iterator<Item = &'a String>) -> Value {
    names.enumerate().map(|(at, name)| (name, at)).collect()
}

/// Applies the lower-case filter `wanted`, which is a part of a name or a whole state. Keeps only the
/// matching sources if there are any, and otherwise moves matching readers to the front. Marks the
/// pipeline `is_hidden` if nothing in it matches.
fn filtered(mut pipeline: PipelineOverview, wanted: &str) -> Value {
    let has_text = |name: &String| name.to_lowercase().contains(wanted);
    let matches = |step: &Step| has_text(&step.name) || step.state == wanted;
    let is_shown = pipeline.sources.iter().chain(&pipeline.readers).any(matches)
        || pipeline.condition.as_str() == wanted
        || pipeline.topics.iter().chain(&pipeline.name).any(has_text);

    if pipeline.sources.iter().any(matches) {
        pipeline.sources.retain(matches);
    } else {
        pipeline.readers.sort_by_key(|step| !matches(step));
    }

    let mut data = json!(pipeline);
    data["is_hidden"] = (!is_shown).into();
    data
}

#[cfg(test)]
mod tests {
    use highwater_pipeline_traits::text::items;

    use super::*;

    #[test]
    fn a_filter_keeps_the_context_of_a_matching_step() {
        let step = |name: &str, state: &str| Step {
            name: name.into(),
            state: state.into(),
            ..Default::default()
        };
        let whole = PipelineOverview {
            condition: "broken".into(),
            sources: vec![step("East", "failed"), step("West", "idle")],
            topics: vec!["lines".to_owned()],
            readers: vec![step("copy", "idle"), step("hook", "paused")],
            ..Default::default()
        };
        let filtered = |wanted| {
            let pipeline = filtered(whole.clone(), wanted);
            let steps = items(&pipeline["sources"]).iter().chain(items(&pipeline["readers"]));
            let names: Vec<_> = steps.filter_map(|step| step["name"].as_str()).collect();
            (pipeline["is_hidden"] != true).then(|| names.join(" "))
        };
        assert_eq!(filtered("west").as_deref(), Some("West copy hook"));
        assert_eq!(filtered("paused").as_deref(), Some("East West hook copy"));
        assert_eq!(filtered("line").as_deref(), Some("East West copy hook"));
        assert_eq!(filtered("broken"), filtered("line"));
        assert_eq!(filtered("north"), None);
    }
}
