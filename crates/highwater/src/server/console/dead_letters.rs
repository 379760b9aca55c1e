//! The pages of dead letters.

use axum::routing::get;
use serde_json::json;

use super::pages::records_path;
use super::visit::{Page, Visit};
use super::{Routes, overview};
use crate::output::{items, plain};

/// Number of the newest dead letters shown for each connector.
const DEAD_LETTERS: usize = 10;

pub(super) fn routes() -> Routes {
    Routes::new().route("/console/dead-letters", get(dead_letters))
}

async fn dead_letters(visit: Visit) -> Page {
    let overview = visit.get(overview::route(&visit)).await?;
    let mut queues = Vec::new();
    for connector in items(&overview["connectors"]) {
        if let Some(topic) = connector["dead_letter_topic"].as_str() {
            let letters =
                visit.get_part(&records_path(topic, &format!("limit={DEAD_LETTERS}"))).await;
            queues.push(
                json!({ "connector": connector["name"], "topic": topic, "letters": letters, "pending": connector["dead_letters"] }),
            );
        }
    }
    queues.sort_by_key(|it| (items(&it["letters"]["records"]).is_empty(), plain(&it["connector"])));
    Ok(visit.page("dead_letters.html", &json!({ "queues": queues })))
}
