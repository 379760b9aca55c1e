//! The console's read-only pages.

use axum::http::StatusCode;
use axum::response::Response;
use highwater_api::Received;
use highwater_api::topics::RecordPage;
use highwater_pipeline_traits::text::segment;
use serde_json::{Value, json};

use super::row_history;
use super::visit::{Page, Visit};
use crate::error_pages;

pub(super) async fn topics(visit: Visit) -> Page {
    let mut data = visit.get("/highwater/v1/topics").await?;
    data["query"] = visit.fields.clone().into();
    Ok(visit.page("topics.html", &data))
}

pub(super) fn records_path(topic: &str, query: &str) -> String {
    format!("/highwater/v1/topics/{}/records?{query}", segment(topic))
}

pub(super) async fn topic(visit: Visit) -> Page {
    let given = ["partition", "from", "limit", "q"].map(|key| (key, visit.field(key)));
    let given = given.into_iter().filter(|(_, value)| !value.is_empty());
    let query = form_urlencoded::Serializer::new(String::new()).extend_pairs(given).finish();
    let topic = visit.param("name");
    let Received::<RecordPage> { body: page, json: mut data, .. } =
        visit.fetch(&records_path(topic, &query)).await?;
    for (at, record) in page.records.into_iter().enumerate() {
        data["records"][at]["history"] =
            record.row.and_then(|row| row_history::link(topic, &row)).into();
    }
    data["query"] = visit.fields.clone().into();
    Ok(visit.page("topic.html", &data))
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
