//! The console's read-only pages.

use axum::http::StatusCode;
use axum::response::Response;
use serde_json::{Value, json};

use super::overview;
use super::visit::{Page, Visit};
use crate::error_pages;
use crate::output::{items, plain, segment};

/// Number of the newest dead letters shown for each connector.
const DEAD_LETTERS: usize = 10;

pub(super) async fn topics(visit: Visit) -> Page {
    let mut data = visit.get("/highwater/v1/topics").await?;
    data["query"] = visit.fields.clone().into();
    Ok(visit.page("topics.html", &data))
}

fn records_path(topic: &str, query: &str) -> String {
    format!("/highwater/v1/topics/{}/records?{query}", segment(topic))
}

pub(super) async fn topic(visit: Visit) -> Page {
    let given = ["partition", "from", "limit", "q"].map(|key| (key, visit.field(key)));
    let given = given.into_iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish();
    let mut data = visit.get(&records_path(visit.param("name"), &query)).await?;
    data["query"] = visit.fields.clone().into();
    Ok(visit.page("topic.html", &data))
}

pub(super) async fn streams(visit: Visit) -> Page {
    let path = if overview::sees_server(&visit) {
        "/highwater/v1/streams"
    } else {
        overview::route(&visit)
    };
    Ok(visit.page("streams.html", &visit.get(path).await?))
}

pub(super) async fn stream(visit: Visit) -> Page {
    let path = format!("/highwater/v1/streams/{}", segment(visit.param("name")));
    Ok(visit.page("stream.html", &json!({ "stream": visit.get(&path).await? })))
}

pub(super) async fn dead_letters(visit: Visit) -> Page {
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

/// Renders the doctor page. The checks log in to every source and can be slow, so the page first
/// appears without them.
pub(super) async fn doctor(visit: Visit) -> Page {
    let report = match visit.field("run") {
        "" => Value::Null,
        _ => visit.get_part("/highwater/v1/doctor").await,
    };
    Ok(visit.page("doctor.html", &json!({ "report": report })))
}

pub(super) async fn codes(visit: Visit) -> Response {
    // A page starts with its title and its summary.
    let entry = |(code, page): (&str, &str)| json!({ "code": code, "summary": page.split("\n\n").nth(1).map(|it| it.replace('`', "")) });
    let codes: Value = error_pages::all().map(entry).collect();
    visit.page("codes.html", &json!({ "codes": codes, "query": visit.fields }))
}

pub(super) async fn code(visit: Visit) -> Page {
    let (code, page) = error_pages::find(visit.param("name"))
        .map_err(|it| visit.fail(StatusCode::NOT_FOUND, &it.code, &it.what, &it.remedy))?;
    Ok(visit.page("code.html", &json!({ "code": code, "page": page })))
}
