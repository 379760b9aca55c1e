//! The history of one row: the choice of a source, a table and a key, and one piece of the search.
//! The page's script requests the following pieces.

use axum::http::StatusCode;
use axum::routing::get;
use highwater_control::text::{items, plain, segment, shell_word};
use serde_json::{Value, json};

use super::Routes;
use super::visit::{Failure, Page, Visit};

const PATH: &str = "/console/row-history";

/// The start of the names of the form fields that hold the key.
const KEY_FIELD: &str = "key.";

pub(super) fn routes() -> Routes {
    Routes::new().route(PATH, get(show))
}

fn encoded(pairs: impl IntoIterator<Item = (String, String)>) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn pair(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

/// Returns the address of the history of a record's `row`, if the record has one.
pub(super) fn link(topic: &str, row: &Value) -> Option<String> {
    let mut pairs = vec![pair("topic", topic), pair("table", row["table"].as_str()?)];
    for (column, value) in row["key"].as_object()? {
        pairs.push(pair(&format!("{KEY_FIELD}{column}"), value.as_str()?));
    }
    Some(format!("{PATH}?{}", encoded(pairs)))
}

/// The connector or topic that the visitor has chosen.
struct Source<'a> {
    /// The name of its query parameter: `connector` or `topic`.
    kind: &'static str,
    name: &'a str,
}

impl Source<'_> {
    /// Returns the address of the history of a key, which is a list of columns and values.
    fn address(&self, table: &str, key: &Value) -> String {
        let field = |part: &Value| {
            (format!("{KEY_FIELD}{}", plain(&part["column"])), plain(&part["value"]))
        };
        let chosen = [pair(self.kind, self.name), pair("table", table)];
        format!("{PATH}?{}", encoded(chosen.into_iter().chain(items(key).iter().map(field))))
    }
}

async fn show(visit: Visit) -> Page {
    let mut data = json!({ "query": visit.fields });
    let chosen = ["connector", "topic"].map(|kind| Source { kind, name: visit.field(kind) });
    let Some(source) = chosen.into_iter().find(|source| !source.name.is_empty()) else {
        let overview = visit.get("/highwater/v1/overview/granted").await?;
        data["connectors"] = overview["connectors"].clone();
        return Ok(visit.page("row_history/sources.html", &data));
    };
    data["source"] = json!({ "kind": source.kind, "name": source.name });
    let mut status = StatusCode::OK;
    if let Err(failure) = fill(&visit, &source, &mut data).await {
        status = failure.status;
        data["is_denied"] = (status == StatusCode::FORBIDDEN).into();
        data["failure"] = failure.error;
    }
    Ok(visit.page_with(status, "row_history/page.html", &data))
}

/// Adds the tables, the chosen table's key and the result to `data`, as far as the choices go. What
/// was added before a failure is still shown.
async fn fill(visit: &Visit, source: &Source<'_>, data: &mut Value) -> Result<(), Failure> {
    let Some(topic) = topic(visit, source, data).await? else { return Ok(()) };
    let base = format!("/highwater/v1/topics/{}", segment(&topic));
    let tables = visit.get(&format!("{base}/tables")).await?["tables"].take();
    let wanted = match (visit.field("table"), items(&tables)) {
        ("", [only]) => plain(&only["table"]),
        (wanted, _) => wanted.to_owned(),
    };
    let find = |name: &str| items(&tables).iter().find(|table| table["table"] == name).cloned();
    data["table"] = find(&wanted).into();
    if data["is_per_table"] != true {
        data["tables"] = tables.clone();
    }

    let key = visit.fields.iter().filter_map(|(field, value)| {
        Some(pair("key", &format!("{}={}", field.strip_prefix(KEY_FIELD)?, plain(value))))
    });
    let mut query: Vec<_> = key.collect();
    // The route explains why an unknown table, or one without a key, cannot be searched.
    if wanted.is_empty() || (query.is_empty() && !items(&data["table"]["key"]).is_empty()) {
        return Ok(());
    }
    let given = |name: &str| Some(pair(name, visit.field(name))).filter(|(_, it)| !it.is_empty());
    let options: Vec<_> = ["since", "limit", "scan"].into_iter().filter_map(given).collect();
    query.extend(options.iter().cloned().chain(given("continue")).chain([pair("table", &wanted)]));
    let mut result = visit.get(&format!("{base}/row-history?{}", encoded(query))).await?;

    let table = plain(&result["table"]);
    for entry in result["entries"].as_array_mut().into_iter().flatten() {
        let other_key = entry.get("old_key").or(entry.get("new_key"));
        entry["other_history"] = other_key.map(|key| source.address(&table, key)).into();
    }
    if let Some(continuation) = result["continue"].as_str() {
        let rest = encoded(options.into_iter().chain([pair("continue", continuation)]));
        data["next"] = format!("{}&{rest}", source.address(&table, &result["key"])).into();
    }
    data["command"] = command(source.name, &result, visit.field("since")).into();
    data["table"] = find(&table).into();
    data["result"] = result;
    Ok(())
}

/// Returns the topic to search, and lists a connector's tables in `data`. Returns `None` if there is
/// none yet, as when each table has its own topic and no table is chosen.
async fn topic(
    visit: &Visit,
    source: &Source<'_>,
    data: &mut Value,
) -> Result<Option<String>, Failure> {
    if source.kind == "topic" {
        return Ok(Some(source.name.to_owned()));
    }
    let path = format!("/highwater/v1/connectors/{}/tables", segment(source.name));
    let mut listing = visit.get(&path).await?;
    data["tables"] = listing["tables"].take();
    let table = visit.field("table");
    if listing["topic"].is_null() && !table.is_empty() {
        data["is_per_table"] = true.into();
        listing = visit.get(&format!("{path}?table={}", segment(table))).await?;
    }
    Ok(listing["topic"].as_str().map(str::to_owned))
}

/// Returns the command that makes the same search.
fn command(source: &str, result: &Value, since: &str) -> String {
    let part = |part: &Value| format!("{}={}", plain(&part["column"]), plain(&part["value"]));
    let mut words = vec![source.to_owned(), plain(&result["table"])];
    words.extend(items(&result["key"]).iter().map(part));
    if !since.is_empty() {
        words.extend(["--since".to_owned(), since.to_owned()]);
    }
    let words: Vec<_> = words.iter().map(|word| shell_word(word)).collect();
    format!("highwater history {}", words.join(" "))
}
