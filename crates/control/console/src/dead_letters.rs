//! The pages of dead letters.

use axum::http::StatusCode;
use axum::routing::get;
use highwater_access::{Operation, Resource};
use highwater_api::delivery::{
    DeadLetterIds, DeadLetterQuery, DeadLetterResults, DeadLetters, LetterResult,
};
use highwater_api::overview::{ConnectorKind, ServerOverview};
use highwater_pipeline_traits::server::with_query;
use highwater_pipeline_traits::text::items;
use serde::Serialize;
use serde_json::{Value, json};

use super::connector::highwater_path;
use super::pages::records_path;
use super::render::merged;
use super::visit::{Failure, Page, Visit};
use super::{Routes, overview};

/// Number of the newest dead letters shown for each connector.
const LETTERS_PER_CONNECTOR: usize = 10;

/// Number of letters on a page of one sink.
const PAGE_SIZE: usize = 50;

/// The REST API's limit of letters in one request.
const MAX_LETTERS: usize = 500;

pub(super) fn routes() -> Routes {
    Routes::new()
        .route("/console/dead-letters", get(dead_letters))
        .route("/console/dead-letters/{name}", get(show).post(resolve))
}

/// A connector's dead-letter topic, with its newest records.
#[derive(Serialize)]
struct DeadLetterSection<'a> {
    connector: &'a str,
    is_sink: bool,
    topic: &'a str,
    letters: Value,
    pending: Option<&'a str>,
}

async fn dead_letters(visit: Visit) -> Page {
    let overview: ServerOverview = visit.fetch(overview::route(&visit)).await?;
    let mut queues = Vec::new();
    for connector in &overview.connectors {
        if let Some(topic) = &connector.dead_letter_topic {
            let letters = visit
                .get_part(&records_path(topic, &format!("limit={LETTERS_PER_CONNECTOR}")))
                .await;
            queues.push(DeadLetterSection {
                connector: &connector.name,
                is_sink: connector.kind == ConnectorKind::Sink,
                topic,
                letters,
                pending: connector.dead_letters.as_deref(),
            });
        }
    }

    queues.sort_by_key(|it| (items(&it.letters["records"]).is_empty(), it.connector));
    let may_resolve = visit.pass.allows(Operation::ClusterAction, Resource::Cluster);
    Ok(visit
        .page("dead_letters/all.html", &json!({ "queues": queues, "may_resolve": may_resolve })))
}

/// A request for a part of a sink's letters.
struct Listing<'a> {
    /// The id after which the list starts, or an empty string.
    after: &'a str,
    limit: usize,
    with_resolved: bool,
}

impl Listing<'_> {
    async fn get(&self, visit: &Visit) -> Result<DeadLetters, Failure> {
        let after = Some(self.after.to_owned()).filter(|id| !id.is_empty());
        let query = DeadLetterQuery { after, limit: Some(self.limit), all: self.with_resolved };
        visit.fetch(&with_query(&highwater_path(visit, "dead-letters"), &query)).await
    }
}

/// Returns the ids of as many pending letters as one request takes.
async fn pending_ids(visit: &Visit, after: &str) -> Result<Vec<String>, Failure> {
    let list = Listing { after, limit: MAX_LETTERS, with_resolved: false }.get(visit).await?;
    Ok(list.dead_letters.into_iter().map(|letter| letter.id).collect())
}

/// Shows a sink's letters. A confirmation of all letters carries their ids, so it does not cover those
/// that arrive later.
async fn show(visit: Visit) -> Page {
    let outcome = match visit.field("confirm") {
        verb @ ("replay" | "dismiss") => {
            json!({ "confirm": verb, "ids": pending_ids(&visit, "").await? })
        }
        _ => Value::Null,
    };
    render(&visit, StatusCode::OK, outcome).await
}

async fn render(visit: &Visit, status: StatusCode, outcome: Value) -> Page {
    let after = visit.field("after");
    let with_resolved = visit.field("all") == "true";
    let letters = Listing { after, limit: PAGE_SIZE, with_resolved }.get(visit).await?;

    let request = json!({
        "name": visit.param("name"),
        "after": after,
        "with_resolved": with_resolved,
        "outcome": outcome,
    });
    Ok(visit.page_with(status, "dead_letters/sink.html", &merged(json!(letters), request)))
}

async fn resolve(visit: Visit) -> Page {
    let verb = visit.field("verb");
    if !matches!(verb, "replay" | "dismiss") {
        return Err(visit.not_found());
    }
    match replay_or_dismiss(&visit, verb).await {
        Ok(outcome) => render(&visit, StatusCode::OK, outcome).await,
        Err(failure) => render(&visit, failure.status, json!({ "error": failure.error })).await,
    }
}

/// Replays or dismisses the form's letters. The REST API would also replay a resolved letter, so a
/// reloaded form or an old page would deliver it twice. That needs the field `again`.
async fn replay_or_dismiss(visit: &Visit, verb: &str) -> Result<Value, Failure> {
    let mut ids: Vec<_> = visit.field("ids").split_whitespace().map(str::to_owned).collect();
    let requested = ids.len();
    if visit.field("again").is_empty() {
        let pending = pending_ids(visit, visit.field("previous")).await?;
        ids.retain(|id| pending.contains(id));
    }

    let path = highwater_path(visit, &format!("dead-letters/{verb}"));
    let answer = match ids.is_empty() {
        true => DeadLetterResults::default(),
        false => visit.post(&path, DeadLetterIds { ids: ids.clone() }).await?,
    };
    Ok(json!({
        "groups": group_by_result(&answer.results),
        "note": answer.note,
        "remaining": answer.remaining.len(),
        "not_pending": requested - ids.len(),
    }))
}

/// Collects the ids of the letters that have the same result.
fn group_by_result(results: &[LetterResult]) -> Vec<Value> {
    let mut groups: Vec<(_, Vec<&str>)> = Vec::new();
    for result in results {
        let effect = (&result.state, &result.detail);
        match groups.iter_mut().find(|(known_effect, _)| *known_effect == effect) {
            Some((_, ids)) => ids.push(&result.id),
            None => groups.push((effect, vec![&result.id])),
        }
    }
    let data = |((state, detail), ids)| json!({ "state": state, "detail": detail, "ids": ids });
    groups.into_iter().map(data).collect()
}
