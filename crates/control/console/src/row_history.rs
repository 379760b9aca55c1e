//! The history of one row: the choice of a source, a table and a key, and one piece of the search.
//! The page's script requests the following pieces.

use axum::http::StatusCode;
use axum::routing::get;
use highwater_api::overview::ServerOverview;
use highwater_api::row_history::{KeyValue, RowHistory, SearchableTable, SearchableTables};
use highwater_api::topics::{ChangedRow, SourceTables};
use highwater_pipeline_traits::text::{plain, segment, shell_word};
use serde::Serialize;
use serde_json::{Value, json};

use super::Routes;
use super::render::merged;
use super::visit::{Failure, Page, Visit};

const PATH: &str = "/console/row-history";

/// The start of the names of the form fields that hold the key.
const KEY_FIELD_PREFIX: &str = "key.";

pub(super) fn routes() -> Routes {
    Routes::new().route(PATH, get(show))
}

fn encoded(pairs: impl IntoIterator<Item = (String, String)>) -> String {
    form_urlencoded::Serializer::new(String::new()).extend_pairs(pairs).finish()
}

fn pair(name: &str, value: &str) -> (String, String) {
    (name.to_owned(), value.to_owned())
}

/// Returns the address of the history of a row, unless a part of its key is null.
pub(super) fn link(topic: &str, row: &ChangedRow) -> Option<String> {
    let mut pairs = vec![pair("topic", topic), pair("table", &row.table)];
    for (column, value) in &row.key {
        pairs.push(pair(&format!("{KEY_FIELD_PREFIX}{column}"), value.as_str()?));
    }
    Some(format!("{PATH}?{}", encoded(pairs)))
}

/// The connector or topic that the visitor has chosen.
#[derive(Serialize)]
struct HistorySource<'a> {
    /// The name of its query parameter: `connector` or `topic`.
    kind: &'static str,
    name: &'a str,
}

impl HistorySource<'_> {
    /// Returns the address of the history of a key, which is a list of columns and values.
    fn address(&self, table: &str, key: &[KeyValue]) -> String {
        let field =
            |part: &KeyValue| (format!("{KEY_FIELD_PREFIX}{}", part.column), plain(&part.value));
        let chosen = [pair(self.kind, self.name), pair("table", table)];
        format!("{PATH}?{}", encoded(chosen.into_iter().chain(key.iter().map(field))))
    }
}

/// The part of `row_history/page.html` that depends on the choices.
#[derive(Default, Serialize)]
struct HistorySearch {
    /// The tables to choose from. Null if the connector reports none.
    tables: Value,
    /// Whether each table has its own topic.
    is_per_table: bool,
    table: Option<SearchableTable>,
    result: Value,
    /// The address of the next piece of the search.
    next: Option<String>,
    command: Option<String>,
}

async fn show(visit: Visit) -> Page {
    let chosen = ["connector", "topic"].map(|kind| HistorySource { kind, name: visit.field(kind) });
    let Some(source) = chosen.into_iter().find(|source| !source.name.is_empty()) else {
        let overview: ServerOverview = visit.fetch("/highwater/v1/overview/granted").await?;
        let data = json!({ "query": visit.fields, "connectors": overview.connectors });
        return Ok(visit.page("row_history/sources.html", &data));
    };

    let mut search = HistorySearch::default();
    let failure = fill_search(&visit, &source, &mut search).await.err();

    let status = failure.as_ref().map_or(StatusCode::OK, |failure| failure.status);
    let request = json!({
        "query": visit.fields,
        "source": source,
        "is_denied": status == StatusCode::FORBIDDEN,
        "failure": failure.map(|failure| failure.error),
    });
    Ok(visit.page_with(status, "row_history/page.html", &merged(json!(search), request)))
}

/// Adds the tables, the chosen table's key and the result to `search`, as far as the choices go.
/// The parts that were added before a failure are still shown.
async fn fill_search(
    visit: &Visit,
    source: &HistorySource<'_>,
    search: &mut HistorySearch,
) -> Result<(), Failure> {
    let Some(topic) = topic(visit, source, search).await? else { return Ok(()) };
    let base = format!("/highwater/v1/topics/{}", segment(&topic));
    let SearchableTables { tables, .. } = visit.fetch(&format!("{base}/tables")).await?;
    let wanted = match (visit.field("table"), &tables[..]) {
        ("", [only]) => only.table.clone(),
        (wanted, _) => wanted.to_owned(),
    };
    let find = |name: &str| tables.iter().find(|table| table.table == name);
    search.table = find(&wanted).cloned();
    if !search.is_per_table {
        search.tables = json!(tables);
    }

    let key = visit.fields.iter().filter_map(|(field, value)| {
        Some(pair("key", &format!("{}={}", field.strip_prefix(KEY_FIELD_PREFIX)?, plain(value))))
    });
    let mut query: Vec<_> = key.collect();
    // The route explains why an unknown table, or one without a key, cannot be searched.
    if wanted.is_empty() || (query.is_empty() && find(&wanted).is_some_and(|it| !it.key.is_empty()))
    {
        return Ok(());
    }

    let given = |name: &str| Some(pair(name, visit.field(name))).filter(|(_, it)| !it.is_empty());
    let options: Vec<_> = ["since", "limit", "scan"].into_iter().filter_map(given).collect();
    query.extend(options.iter().cloned().chain(given("continue")).chain([pair("table", &wanted)]));
    let result: RowHistory = visit.fetch(&format!("{base}/row-history?{}", encoded(query))).await?;

    search.result = json!(result);
    for (at, entry) in result.entries.iter().enumerate() {
        let other_key = entry.old_key.as_ref().or(entry.new_key.as_ref());
        search.result["entries"][at]["other_history"] =
            other_key.map(|key| source.address(&result.table, key)).into();
    }

    if let Some(continuation) = &result.continuation {
        let rest = encoded(options.into_iter().chain([pair("continue", continuation)]));
        search.next = Some(format!("{}&{rest}", source.address(&result.table, &result.key)));
    }

    search.command = Some(command(source.name, &result, visit.field("since")));
    search.table = find(&result.table).cloned();
    Ok(())
}

/// Returns the topic to search, and lists a connector's tables in `search`. Returns `None` if there
/// is none yet, as when each table has its own topic and no table is chosen.
async fn topic(
    visit: &Visit,
    source: &HistorySource<'_>,
    search: &mut HistorySearch,
) -> Result<Option<String>, Failure> {
    if source.kind == "topic" {
        return Ok(Some(source.name.to_owned()));
    }

    let path = format!("/highwater/v1/connectors/{}/tables", segment(source.name));
    let mut listing: SourceTables = visit.fetch(&path).await?;
    search.tables = json!(listing.tables);

    let table = visit.field("table");
    if !matches!(listing.topic, Some(Some(_))) && !table.is_empty() {
        search.is_per_table = true;
        listing = visit.fetch(&format!("{path}?table={}", segment(table))).await?;
    }
    Ok(listing.topic.flatten())
}

/// Returns the command that makes the same search.
fn command(source: &str, result: &RowHistory, since: &str) -> String {
    let mut words = vec![source.to_owned(), result.table.clone()];
    words.extend(result.key.iter().map(KeyValue::argument));
    if !since.is_empty() {
        words.extend(["--since".to_owned(), since.to_owned()]);
    }
    let words: Vec<_> = words.iter().map(|word| shell_word(word)).collect();
    format!("highwater history {}", words.join(" "))
}
