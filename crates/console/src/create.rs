//! The form that checks and creates a connector.

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect};
use highwater_access::{Operation, Resource};
use highwater_connector::{is_connection_string, url_passwords};
use highwater_control::text::{items, plain, segment};
use highwater_worker::is_suspect;
use serde_json::{Map, Value, json};

use super::visit::{self, Failure, Page, Visit};

/// The prefix of the form fields that are configuration keys.
const KEY_FIELD: &str = "key:";

/// Configuration keys that the new-connector form omits despite their high importance. Either a
/// basic connector does not need them, or the form sets them automatically.
const WITHOUT_FIELD: [&str; 5] =
    ["name", "connector.class", "tasks.max", "debezium.defaults", "trail.retention.ms"];

/// A configuration key that the new-connector form always shows, because two connectors on the same
/// database need different values for it.
const WITH_FIELD: &str = "publication.name";

fn plugin_path(visit: &Visit) -> String {
    format!("/connector-plugins/{}/config", segment(visit.field("class")))
}

pub(super) async fn form(visit: Visit) -> Page {
    if visit.field("class").is_empty() {
        let plugins = visit.get("/connector-plugins").await?;
        return Ok(visit.page("start/connector_type.html", &json!({ "plugins": plugins })));
    }
    render(&visit, StatusCode::OK, Value::Null).await
}

fn has_password(value: &str) -> bool {
    is_connection_string(value) && !url_passwords(value).is_empty()
}

/// Renders the new-connector form, filled in with the submitted values except secrets.
async fn render(visit: &Visit, status: StatusCode, result: Value) -> Page {
    let definitions = visit.get(&plugin_path(visit)).await?;
    let field = |key: &Value| {
        let name =
            key["name"].as_str().filter(|it| !WITHOUT_FIELD.contains(it) && !it.contains('<'))?;
        let typed = Some(visit.field(&format!("{KEY_FIELD}{name}")))
            .filter(|typed| key["type"] != "PASSWORD" && !has_password(typed));
        (key["required"] == true || key["importance"] == "HIGH" || name == WITH_FIELD)
            .then(|| json!({ "key": key, "typed": typed }))
    };
    let is_secret = |line: &str| {
        let (name, value) = line.split_once('=').unwrap_or((line, line));
        let name = name.trim();
        is_suspect(name)
            || has_password(value)
            || items(&definitions).iter().any(|it| it["name"] == name && it["type"] == "PASSWORD")
    };
    let more: Vec<_> = visit.field("more").lines().filter(|line| !is_secret(line)).collect();
    let data = json!({
        "class": visit.field("class"),
        "name": visit.field("name"),
        "fields": items(&definitions).iter().filter_map(field).collect::<Value>(),
        "more": more.join("\n"),
        "result": result,
        "may_create": visit.pass.allows(Operation::Create, Resource::Connector("*")),
    });
    Ok(visit.page_with(status, "start/connector.html", &data))
}

/// Builds a connector configuration from the form's fields. Fails with the line number if a line of
/// the additional settings is not `KEY=VALUE`.
fn config(fields: &Map<String, Value>) -> Result<Map<String, Value>, usize> {
    let text = |name| visit::text(fields, name);
    let mut config = Map::new();
    config.insert("name".to_owned(), text("name").trim().into());
    config.insert("connector.class".to_owned(), text("class").into());
    for (name, value) in fields.iter().filter(|(_, value)| *value != "") {
        config.extend(name.strip_prefix(KEY_FIELD).map(|key| (key.to_owned(), value.clone())));
    }
    for (index, line) in text("more").lines().map(str::trim).enumerate() {
        if !line.is_empty() && !line.starts_with('#') {
            let (key, value) = line.split_once('=').ok_or(index + 1)?;
            config.insert(key.trim().to_owned(), value.trim().into());
        }
    }
    Ok(config)
}

pub(super) async fn submit(visit: Visit) -> Page {
    match check_and_create(&visit).await {
        Ok(Outcome::Created { name, trail }) => {
            let mut page = format!("/console/connectors/{}?done=create", segment(&name));
            page.extend(trail.map(|trail| format!("&trail={}", segment(&trail))));
            Ok(Redirect::to(&page).into_response())
        }
        Ok(Outcome::Checked(result)) => render(&visit, StatusCode::OK, result).await,
        Err(failure) => render(&visit, failure.status, json!({ "error": failure.error })).await,
    }
}

enum Outcome {
    Checked(Value),
    Created { name: String, trail: Option<String> },
}

/// Returns the trail that a database source writes. `checked` is the validation of its `config`.
fn trail_of(config: &Map<String, Value>, checked: &Value) -> Option<String> {
    let has_routing =
        items(&checked["configs"]).iter().any(|it| it["value"]["name"] == "topic.routing");
    let prefix = ["topic.prefix", "cdc.topic.prefix"].into_iter().find_map(|key| config.get(key));
    let is = |key: &str, value: &str| {
        config.get(key).map(|given| plain(given).trim().eq_ignore_ascii_case(value))
    };
    let is_trail =
        is("topic.routing", "trail").unwrap_or(is("debezium.defaults", "true") != Some(true));
    prefix.filter(|_| has_routing && is_trail).map(|it| plain(it).trim().to_owned())
}

async fn check_and_create(visit: &Visit) -> Result<Outcome, Failure> {
    let config = config(&visit.fields).map_err(|line| {
        let what = format!("line {line} of the other settings is not KEY=VALUE");
        visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", &what, "correct or remove the line")
    })?;
    let path = format!("{}/validate?connect=true&strict=true", plugin_path(visit));
    let checked = visit.call(Method::PUT, &path, Some(config.clone().into())).await?;
    let mut problems: Vec<_> = items(&checked["configs"])
        .iter()
        .flat_map(|it| items(&it["value"]["errors"]))
        .cloned()
        .collect();
    let name = visit.field("name").trim();
    if !name.is_empty() && visit.get(&format!("/connectors/{}/status", segment(name))).await.is_ok()
    {
        problems.push(format!("connector {name} already exists; choose another name").into());
    }

    let findings = &checked["highwater"]["findings"];
    let warnings = &checked["highwater"]["warnings"];
    let has_errors = items(findings).iter().any(|it| it["severity"] == "error");
    let is_ready = problems.is_empty() && !has_errors;
    if !is_ready || visit.field("action") != "create" {
        return Ok(Outcome::Checked(
            json!({ "is_ready": is_ready, "problems": problems, "findings": findings, "warnings": warnings }),
        ));
    }

    let body = json!({ "name": config.get("name"), "config": config });
    let created = visit.call(Method::POST, "/connectors", Some(body)).await?;
    Ok(Outcome::Created { name: plain(&created["name"]), trail: trail_of(&config, &checked) })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_form_becomes_a_configuration_without_escapes() {
        let form = |more: &str| {
            let fields = json!({ "name": " a ", "class": "c", "key:port": "", "key:password": " p", "more": more });
            config(fields.as_object().unwrap()).map(Value::from)
        };
        let expected =
            json!({ "name": "a", "connector.class": "c", "password": " p", "tables": r"s\.t=1" });
        assert_eq!(form("# note\r\n\r\n tables = s\\.t=1\r\n"), Ok(expected));
        assert_eq!(form("a=1\nb"), Err(2));
    }
}
