//! The form that checks and creates a connector.

use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Redirect};
use highwater_access::{Operation, Resource};
use highwater_connector::{is_connection_string, url_passwords};
use highwater_pipeline_traits::text::{plain, segment};
use highwater_pipeline_traits::{ConfigValidation, PluginKey, ValidationAdditions};
use highwater_worker::is_suspect;
use serde_json::{Map, Value, json};

use super::visit::{self, Failure, Page, Visit};

/// The prefix of the form fields that are configuration keys.
const KEY_FIELD_PREFIX: &str = "key:";

/// Configuration keys that the new-connector form omits despite their high importance. Either a
/// basic connector does not need them, or the form sets them automatically.
const OMITTED_KEYS: [&str; 5] =
    ["name", "connector.class", "tasks.max", "debezium.defaults", "trail.retention.ms"];

/// A configuration key that the new-connector form always shows, because two connectors on the same
/// database need different values for it.
const ALWAYS_SHOWN_KEY: &str = "publication.name";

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

/// Returns true if the form has a field for this key.
fn has_field(key: &PluginKey) -> bool {
    let name = key.name.as_str();
    let is_wanted = key.required || key.is_important() || name == ALWAYS_SHOWN_KEY;
    // A name with `<` has a placeholder, and stands for a family of keys.
    is_wanted && !OMITTED_KEYS.contains(&name) && !name.contains('<')
}

/// Renders the new-connector form, filled in with the submitted values except secrets.
async fn render(visit: &Visit, status: StatusCode, result: Value) -> Page {
    let definitions = visit.plugin_keys(visit.field("class")).await?;
    let field = |key: &PluginKey| {
        let typed = visit.field(&format!("{KEY_FIELD_PREFIX}{}", key.name));
        let is_secret = key.is_password() || has_password(typed);
        json!({ "key": key, "typed": (!is_secret).then_some(typed) })
    };
    let fields: Value = definitions.iter().filter(|key| has_field(key)).map(field).collect();

    let is_secret = |line: &str| {
        let (name, value) = line.split_once('=').unwrap_or((line, line));
        let name = name.trim();
        is_suspect(name)
            || has_password(value)
            || definitions.iter().any(|key| key.name == name && key.is_password())
    };
    let more: Vec<_> = visit.field("more").lines().filter(|line| !is_secret(line)).collect();

    let data = json!({
        "class": visit.field("class"),
        "name": visit.field("name"),
        "fields": fields,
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
        config
            .extend(name.strip_prefix(KEY_FIELD_PREFIX).map(|key| (key.to_owned(), value.clone())));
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
        Ok(FormOutcome::Created { name, trail }) => {
            let mut page = format!("/console/connectors/{}?done=create", segment(&name));
            page.extend(trail.map(|trail| format!("&trail={}", segment(&trail))));
            Ok(Redirect::to(&page).into_response())
        }
        Ok(FormOutcome::Checked(result)) => render(&visit, StatusCode::OK, result).await,
        Err(failure) => render(&visit, failure.status, json!({ "error": failure.error })).await,
    }
}

enum FormOutcome {
    Checked(Value),
    Created { name: String, trail: Option<String> },
}

/// Returns the trail that a database source writes.
fn trail_of(config: &Map<String, Value>) -> Option<String> {
    let prefix = ["topic.prefix", "cdc.topic.prefix"].into_iter().find_map(|key| config.get(key));
    let has_value = |key: &str, value: &str| {
        config.get(key).map(|given| plain(given).trim().eq_ignore_ascii_case(value))
    };
    // Without `topic.routing`, a source writes a trail unless it uses Debezium's defaults.
    let is_trail = has_value("topic.routing", "trail")
        .unwrap_or(has_value("debezium.defaults", "true") != Some(true));

    if is_trail { prefix.map(|it| plain(it).trim().to_owned()) } else { None }
}

async fn check_and_create(visit: &Visit) -> Result<FormOutcome, Failure> {
    let config = config(&visit.fields).map_err(|line| {
        let what = format!("line {line} of the other settings is not KEY=VALUE");
        visit.fail(StatusCode::BAD_REQUEST, "REQUEST_INVALID", &what, "correct or remove the line")
    })?;

    let class = segment(visit.field("class"));
    let path = format!("/connector-plugins/{class}/config/validate?connect=true&strict=true");
    let response = visit.call(Method::PUT, &path, Some(config.clone().into())).await?;
    let validation = ConfigValidation::of(&response);

    let mut problems = validation.errors();
    let name = visit.field("name").trim();
    if !name.is_empty() && visit.get(&format!("/connectors/{}/status", segment(name))).await.is_ok()
    {
        problems.push(format!("connector {name} already exists; choose another name"));
    }

    let ValidationAdditions { findings, warnings, .. } = &validation.highwater;
    let has_errors = findings.iter().flatten().any(|it| it["severity"] == "error");
    let is_ready = problems.is_empty() && !has_errors;
    if !is_ready || visit.field("action") != "create" {
        return Ok(FormOutcome::Checked(json!({
            "is_ready": is_ready,
            "problems": problems,
            "findings": findings,
            "warnings": warnings,
        })));
    }

    let body = json!({ "name": config.get("name"), "config": config });
    let created = visit.call(Method::POST, "/connectors", Some(body)).await?;
    let trail = if validation.has_key("topic.routing") { trail_of(&config) } else { None };
    Ok(FormOutcome::Created { name: plain(&created["name"]), trail })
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
