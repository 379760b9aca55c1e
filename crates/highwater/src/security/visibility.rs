//! Removes from HTTP responses the resources and configurations that the user may not see (rule
//! A1). No I/O.
//!
//! `roles` authorizes a request by its path alone. A list route needs only a grant on the cluster,
//! and a connector's description includes its configuration. These responses therefore need a
//! second check.

use axum::http::Method;
use highwater_access::{Operation, Resource, Session, is_internal, sees_all_parts};
use highwater_api::problem::ErrorDetails;
use serde_json::{Value, json};

use super::roles::{ANY, segments};

/// A kind of response that must be filtered, because its parts need separate permissions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Listing {
    Connectors,
    /// A response with the description or the task list of the named connector.
    Connector(String),
    StreamConfigurations,
    StreamStatuses,
    Health,
    Doctor,
    Metrics,
    Overview,
    /// The state of `verify` for one sink.
    Comparison,
}

/// Returns true if the user has `Describe` permission on the resource. Always true for an internal
/// topic, because its name and size count as cluster information.
fn may_describe(session: &Session, resource: Resource<'_>) -> bool {
    matches!(resource, Resource::Topic(name) if is_internal(name))
        || session.allows(Operation::Describe, resource)
}

impl Listing {
    /// Returns the kind of filtering that the response to this request needs. Returns `None` if
    /// permission for the request's path is enough to see the whole response.
    pub(crate) fn of(method: &Method, path: &str) -> Option<Self> {
        let segments = segments(path);
        Some(match Vec::from_iter(segments.iter().map(String::as_str)).as_slice() {
            ["highwater", "v1", "connectors", _, "verify"] => Self::Comparison,
            _ if method != Method::GET => return None,
            ["highwater", "v1", "overview"] => Self::Overview,
            ["connectors"] => Self::Connectors,
            ["connectors", name] | ["connectors", name, "tasks"] => {
                Self::Connector((*name).to_owned())
            }
            ["services", "v2", "stream"] => Self::StreamConfigurations,
            ["highwater", "v1", "streams"] => Self::StreamStatuses,
            ["highwater", "v1", "doctor"] => Self::Doctor,
            ["health"] => Self::Health,
            ["metrics"] => Self::Metrics,
            _ => return None,
        })
    }

    /// Returns true if the user may see everything that the response can contain.
    pub(crate) fn is_open_to(&self, session: &Session) -> bool {
        let may_read_config = |resource| session.allows(Operation::DescribeConfigs, resource);
        match self {
            Self::Overview => may_describe(session, Resource::Cluster),
            Self::Comparison => session.allows(Operation::ClusterAction, Resource::Cluster),
            Self::Connector(name) => may_read_config(Resource::Connector(name)),
            Self::Connectors => {
                sees_all_parts(session) && may_read_config(Resource::Connector(ANY))
            }
            Self::StreamConfigurations => {
                sees_all_parts(session) && may_read_config(Resource::Stream(ANY))
            }
            _ => sees_all_parts(session) && may_describe(session, Resource::Topic(ANY)),
        }
    }

    /// Returns the response body without the parts that the user may not see.
    ///
    /// # Errors
    /// Fails if a body that should be JSON cannot be parsed.
    pub(crate) fn filter(&self, body: &str, session: &Session) -> serde_json::Result<String> {
        if *self == Self::Metrics {
            return Ok(body
                .split_inclusive('\n')
                .filter(|line| shows_series(line, session))
                .collect());
        }

        let mut document: Value = serde_json::from_str(body)?;
        let sees_stream =
            |item: &Value| may_describe(session, Resource::Stream(text(&item["name"])));
        match self {
            Self::Connectors => filter_connectors(&mut document, session),
            Self::Connector(name) => hide_configs(&mut document, name, session),
            Self::StreamStatuses => retain(&mut document, "/streams", sees_stream),
            Self::StreamConfigurations => {
                let items = retain_mut(&mut document, "/response/items", sees_stream);
                items.for_each(|item| hide_stream_details(item, session));
            }
            Self::Health => {
                for list in ["failed", "still", "others/failed", "others/gone"] {
                    retain(&mut document, &format!("/highwater/{list}"), |task| {
                        may_describe(session, Resource::Connector(text(&task["connector"])))
                    });
                }
            }
            Self::Doctor => filter_findings(&mut document, session),
            Self::Overview => drop(document.get_mut("log").map(Value::take)),
            Self::Comparison => hide_rows(&mut document),
            Self::Metrics => {}
        }
        Ok(document.to_string())
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Filters the array at a JSON pointer, and returns the remaining items.
fn retain_mut<'a>(
    document: &'a mut Value,
    pointer: &str,
    keep: impl Fn(&Value) -> bool,
) -> std::slice::IterMut<'a, Value> {
    let Some(Value::Array(items)) = document.pointer_mut(pointer) else {
        return Default::default();
    };
    items.retain(keep);
    items.iter_mut()
}

fn retain(document: &mut Value, pointer: &str, keep: impl Fn(&Value) -> bool) {
    _ = retain_mut(document, pointer, keep);
}

fn filter_connectors(document: &mut Value, session: &Session) {
    retain(document, "", |name| may_describe(session, Resource::Connector(text(name))));
    let Value::Object(expanded) = document else { return };
    expanded.retain(|name, _| may_describe(session, Resource::Connector(name)));
    for (name, entry) in expanded {
        entry.get_mut("info").into_iter().for_each(|info| hide_configs(info, name, session));
    }
}

/// Empties the `config` field of a connector or its tasks, unless the user may read the connector's
/// configuration. The field remains because Kafka Connect clients require it.
fn hide_configs(document: &mut Value, connector: &str, session: &Session) {
    if let Value::Array(tasks) = document {
        tasks.iter_mut().for_each(|task| hide_configs(task, connector, session));
    } else if let Some(config) = document.get_mut("config")
        && !session.allows(Operation::DescribeConfigs, Resource::Connector(connector))
    {
        *config = json!({});
    }
}

/// Reduces a stream's `details` to its source and quality of service, unless the user may read the
/// stream's configuration.
///
/// A stream with the status `unreadable` keeps its details, which contain the error.
fn hide_stream_details(item: &mut Value, session: &Session) {
    let is_open = item["status"] == "unreadable"
        || session.allows(Operation::DescribeConfigs, Resource::Stream(text(&item["name"])));
    if let Some(Value::Object(details)) = item.get_mut("details").filter(|_| !is_open) {
        details.retain(|key, _| ["$schema", "source", "qualityOfService"].contains(&key.as_str()));
    }
}

/// Removes the keys from a comparison, and the messages in which a database can quote a row.
fn hide_rows(comparison: &mut Value) {
    let hide_cause = |failed: &mut Value| {
        if let Some(error) = failed.get_mut("error").filter(|it| it.is_object()) {
            let code = text(&error["code"]).to_owned();
            let what = format!("it ended with {code}, whose message only administrators see");
            let remedy = Some(format!("highwater explain {code}"));
            *error = json!(ErrorDetails { code, what, remedy, ..Default::default() });
        }
    };

    retain(comparison, "/warnings", |_| false);
    let Some(Value::Array(tables)) = comparison.get_mut("tables") else {
        return hide_cause(comparison);
    };

    // A comparison with tables has finished. Its own error only counts tables, so it stays visible.
    for table in tables {
        retain(table, "/keys", |_| false);
        hide_cause(table);
    }
}

fn filter_findings(report: &mut Value, session: &Session) {
    let is_shown = |finding: &Value| {
        let resource = match text(&finding["subject"]).split_once(' ') {
            Some(("connector", name)) => Resource::Connector(name),
            // A connector's file can declare any name, and its findings quote its keys.
            Some(("file", _)) => Resource::Connector(ANY),
            Some(("stream", name)) => Resource::Stream(name),
            Some(("topic", name)) => Resource::Topic(name),
            Some(("partition", name)) => {
                Resource::Topic(name.rsplit_once('-').map_or(name, |it| it.0))
            }
            _ => return true,
        };
        may_describe(session, resource)
    };
    let visible = retain_mut(report, "/findings", is_shown);
    let severities: Vec<_> = visible.map(|finding| finding["severity"].clone()).collect();
    for severity in ["error", "warning", "note"] {
        if let Some(count) = report.get_mut(format!("{severity}s")) {
            *count = severities.iter().filter(|it| *it == severity).count().into();
        }
    }
}

/// Returns true if the user may see this line of Prometheus output. The user needs `Describe`
/// permission on every connector, stream and topic that the line's labels name.
fn shows_series(line: &str, session: &Session) -> bool {
    let labels = line.split_once('{').filter(|_| !line.starts_with('#'));
    let mut rest = labels.map_or("", |(_, labels)| labels);
    while let Some((label, quoted)) = rest.split_once("=\"") {
        let (value, after) = unquote(quoted);
        let resource = match label.trim_start_matches(',') {
            "connector" | "pipeline" => Some(Resource::Connector(&value)),
            "stream" => Some(Resource::Stream(&value)),
            "topic" => Some(Resource::Topic(&value)),
            _ => None,
        };
        if resource.is_some_and(|resource| !may_describe(session, resource)) {
            return false;
        }
        rest = after;
    }
    true
}

/// Returns a label's value, and the text after its closing quote.
fn unquote(text: &str) -> (String, &str) {
    let mut value = String::new();
    let mut characters = text.chars();
    while let Some(character) = characters.next().filter(|it| *it != '"') {
        value.extend(if character == '\\' { characters.next() } else { Some(character) });
    }
    (value, characters.as_str())
}
