//! `GET /openapi.json`: the OpenAPI 3.1 description of the REST API.

use std::collections::BTreeSet;

use axum::{Extension, Json};
use highwater_api::openapi::{AllRoutes, describe};
use highwater_api::routes::{ROUTES, Route};
use serde_json::{Map, Value, json};

use super::schemas;

/// One HTTP method on one path.
struct Operation {
    path: &'static str,
    method: &'static str,
    summary: &'static str,
    /// The success statuses, each with the schema name of its body.
    successes: &'static [(u16, &'static str)],
    /// The error statuses, in addition to those that any request can return.
    error_statuses: &'static [u16],
    /// The names of the query parameters.
    query: &'static [&'static str],
    /// The schema name of the request body.
    body: &'static str,
}

/// The schema name that stands for no body.
const NO_BODY: &str = "";

const fn operation(
    method: &'static str,
    path: &'static str,
    summary: &'static str,
    successes: &'static [(u16, &'static str)],
) -> Operation {
    Operation { path, method, summary, successes, error_statuses: &[], query: &[], body: NO_BODY }
}

impl Operation {
    const fn with_errors(mut self, error_statuses: &'static [u16]) -> Self {
        self.error_statuses = error_statuses;
        self
    }

    const fn with_query(mut self, query: &'static [&'static str]) -> Self {
        self.query = query;
        self
    }

    const fn with_body(mut self, body: &'static str) -> Self {
        self.body = body;
        self
    }

    /// Returns all error statuses of the operation.
    fn all_error_statuses(&self) -> BTreeSet<u16> {
        // Any request can fail on authentication, authorization, `Accept`, rate limits or an
        // internal error.
        let mut all = BTreeSet::from([401, 403, 406, 429, 500]);
        all.extend(self.error_statuses);
        if self.path.contains('{') || !self.query.is_empty() {
            all.insert(400);
        }
        if self.body != NO_BODY {
            all.extend([400, 413]);
        }
        if self.method != "get" {
            // The content type is checked even without a body, to block cross-site form posts.
            all.insert(415);
        }
        all
    }
}

const CONNECTOR: &str = "/connectors/{connector}";

/// The operations outside `/highwater/v1`, grouped by path.
const OPERATIONS: &[Operation] = &[
    operation("get", "/", "Get the version and cluster ID", &[(200, "Worker")]),
    operation(
        "get",
        "/health",
        "Check the worker's health",
        &[(200, "Health"), (500, "Health"), (503, "Health")],
    ),
    operation("get", "/openapi.json", "Get this OpenAPI document", &[(200, "Document")]),
    operation("get", "/connector-plugins", "List the plugins", &[(200, "Plugins")])
        .with_query(&["connectorsOnly"]),
    operation(
        "get",
        "/connector-plugins/{plugin}/config",
        "List a plugin's configuration keys",
        &[(200, "Definitions")],
    )
    .with_errors(&[400, 404])
    .with_query(&["version"]),
    operation(
        "put",
        "/connector-plugins/{plugin}/config/validate",
        "Validate a configuration",
        &[(200, "Validation")],
    )
    .with_errors(&[400])
    .with_body("GivenConfig"),
    operation("get", "/admin/loggers", "List the log levels", &[(200, "Loggers")]),
    operation("get", "/admin/loggers/{logger}", "Get a logger's level", &[(200, "Logger")])
        .with_errors(&[404]),
    operation(
        "put",
        "/admin/loggers/{logger}",
        "Set a logger's level on this worker or on all workers",
        &[(200, "Names"), (204, NO_BODY)],
    )
    .with_errors(&[400, 404])
    .with_query(&["scope"])
    .with_body("Level"),
    operation(
        "get",
        "/connectors",
        "List the connectors, optionally with details",
        &[(200, "Connectors")],
    )
    .with_query(&["expand"]),
    operation("post", "/connectors", "Create a connector", &[(201, "Connector")])
        .with_errors(&[400, 409])
        .with_body("NewConnector"),
    operation("get", CONNECTOR, "Get a connector's configuration and tasks", &[(200, "Connector")])
        .with_errors(&[404]),
    operation(
        "delete",
        CONNECTOR,
        "Delete a connector; its topics and offsets are kept",
        &[(200, "Released"), (204, NO_BODY)],
    )
    .with_errors(&[404])
    .with_query(&["release"]),
    operation("get", "/connectors/{connector}/config", "Configuration", &[(200, "Config")])
        .with_errors(&[404]),
    operation(
        "put",
        "/connectors/{connector}/config",
        "Create a connector or replace its configuration",
        &[(200, "Connector"), (201, "Connector")],
    )
    .with_errors(&[400, 409])
    .with_body("GivenConfig"),
    operation(
        "patch",
        "/connectors/{connector}/config",
        "Patch the configuration; null removes a key",
        &[(200, "Connector")],
    )
    .with_errors(&[400, 404, 409])
    .with_query(&["revision"])
    .with_body("GivenConfig"),
    operation(
        "get",
        "/connectors/{connector}/status",
        "Get a connector's status",
        &[(200, "Status")],
    )
    .with_errors(&[404]),
    operation(
        "post",
        "/connectors/{connector}/restart",
        "Restart the connector, its tasks, or only failed instances",
        &[(202, "Status"), (204, NO_BODY)],
    )
    .with_errors(&[404])
    .with_query(&["includeTasks", "onlyFailed"]),
    operation(
        "put",
        "/connectors/{connector}/pause",
        "Pause a connector; its tasks are kept",
        &[(202, NO_BODY)],
    )
    .with_errors(&[404]),
    operation("put", "/connectors/{connector}/resume", "Resume a connector", &[(202, NO_BODY)])
        .with_errors(&[404]),
    operation(
        "put",
        "/connectors/{connector}/stop",
        "Stop a connector and its tasks, so that offsets can be changed",
        &[(204, NO_BODY)],
    )
    .with_errors(&[404]),
    operation(
        "get",
        "/connectors/{connector}/tasks",
        "List the tasks and their configurations",
        &[(200, "Tasks")],
    )
    .with_errors(&[404]),
    operation(
        "get",
        "/connectors/{connector}/tasks/{task}/status",
        "Get a task's status",
        &[(200, "TaskState")],
    )
    .with_errors(&[404]),
    operation(
        "post",
        "/connectors/{connector}/tasks/{task}/restart",
        "Restart a task",
        &[(204, NO_BODY)],
    )
    .with_errors(&[404]),
    operation(
        "get",
        "/connectors/{connector}/offsets",
        "Get the stored offsets",
        &[(200, "Offsets")],
    )
    .with_errors(&[404]),
    operation(
        "patch",
        "/connectors/{connector}/offsets",
        "Change offsets of a stopped connector",
        &[(200, "Message")],
    )
    .with_errors(&[400, 404, 409])
    .with_query(&["allowSkip", "reason"])
    .with_body("WantedOffsets"),
    operation(
        "delete",
        "/connectors/{connector}/offsets",
        "Reset all offsets of a stopped connector",
        &[(200, "Message")],
    )
    .with_errors(&[400, 404, 409])
    .with_query(&["allowSkip", "reason"]),
    operation(
        "get",
        "/connectors/{connector}/reports/{report}",
        "Get a report from the connector's source",
        &[(200, "OfSource")],
    )
    .with_errors(&[404]),
    operation(
        "post",
        "/connectors/{connector}/orders/{order}",
        "Run a source action; an action that moves the offset stops the connector",
        &[(200, "OfSource")],
    )
    .with_errors(&[404, 409])
    .with_body("OfSource"),
    operation(
        "get",
        "/connectors/{connector}/topics",
        "List the topics that the connector has used",
        &[(200, "Topics")],
    )
    .with_errors(&[403]),
    operation(
        "put",
        "/connectors/{connector}/topics/reset",
        "Reset the list of topics that the connector has used",
        &[(202, NO_BODY)],
    )
    .with_errors(&[403]),
];

/// Returns the `Allow` header value for a path.
pub(crate) fn methods(path: &str) -> String {
    let operations = OPERATIONS.iter().filter(|operation| operation.path == path);
    let own = ROUTES.iter().filter(|route| route.path() == path).map(|route| route.method);
    let mut names: Vec<_> =
        operations.map(|operation| operation.method).chain(own).map(str::to_uppercase).collect();
    if names.iter().any(|name| name == "GET") {
        names.push("HEAD".to_owned());
    }
    names.push("OPTIONS".to_owned());
    names.join(", ")
}

pub(crate) async fn document(scope: Option<Extension<AllRoutes>>) -> Json<Value> {
    Json(build_document(scope.map(|Extension(all)| all)))
}

pub(super) fn build_document(scope: Option<AllRoutes>) -> Value {
    let served = super::routes();
    let is_served =
        |route: &&Route| scope.is_some() || served.iter().any(|(path, _)| *path == route.path());
    let mut document = connect_part();
    describe(&mut document, ROUTES.iter().filter(is_served));
    document
}

fn connect_part() -> Value {
    let mut paths = Map::new();
    for operation in OPERATIONS {
        let path = paths.entry(operation.path).or_insert_with(|| json!({}));
        path[operation.method] = describe_operation(operation);
    }
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "Kafka Connect's REST API, served by Highwater",
            "version": env!("CARGO_PKG_VERSION"),
        },
        "paths": paths,
        "components": { "schemas": schemas::all() },
    })
}

fn describe_operation(operation: &Operation) -> Value {
    let mut responses = Map::new();
    for status in operation.all_error_statuses() {
        let mut refusal = content("Error");
        refusal["description"] = json!("Refused");
        responses.insert(status.to_string(), refusal);
    }

    for (status, shape) in operation.successes {
        let mut answer = if *shape == NO_BODY { json!({}) } else { content(shape) };
        answer["description"] = json!("Done");
        // A status that is also an error status can have either body.
        if let Some(refusal) = responses.get(&status.to_string()) {
            let either = [schemas::reference(shape), schemas::reference("Error")];
            answer["content"]["application/json"]["schema"] = json!({ "oneOf": either });
            answer["description"] = refusal["description"].clone();
        }
        responses.insert(status.to_string(), answer);
    }

    let mut described = json!({
        "summary": operation.summary,
        "parameters": parameters(operation),
        "responses": responses,
    });
    if operation.body != NO_BODY {
        described["requestBody"] = content(operation.body);
        described["requestBody"]["required"] = json!(true);
    }
    described
}

fn content(shape: &str) -> Value {
    json!({ "content": { "application/json": { "schema": schemas::reference(shape) } } })
}

fn parameters(operation: &Operation) -> Vec<Value> {
    let parameter = |name: &str, location: &str| {
        let required = location == "path";
        json!({ "name": name, "in": location, "required": required, "schema": { "type": "string" } })
    };
    let names =
        operation.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let path = names.map(|name| parameter(name, "path"));
    path.chain(operation.query.iter().map(|name| parameter(name, "query"))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derived_schemas_exist_and_replace_none_of_kafka_connect() {
        let document = build_document(Some(AllRoutes));
        let all = &document["components"]["schemas"];
        for (name, schema) in schemas::all().as_object().unwrap() {
            assert_eq!(all[name], *schema, "{name}");
        }
        for rest in document.to_string().split("#/components/schemas/").skip(1) {
            let name = rest.split('"').next().unwrap();
            assert!(all.get(name).is_some(), "{name}");
        }
    }

    #[test]
    fn every_schema_of_an_operation_exists() {
        let shapes = schemas::all();
        for operation in OPERATIONS {
            let successes = operation.successes.iter().map(|(_, shape)| *shape);
            for shape in successes.chain([operation.body]).filter(|shape| *shape != NO_BODY) {
                assert!(shapes.get(shape).is_some(), "{shape} of {}", operation.path);
            }
        }
    }

    #[test]
    fn responses_use_their_schema_and_errors_the_error_schema() {
        let paths = build_document(None)["paths"].clone();
        let put = &paths["/connectors/{connector}/config"]["put"]["responses"];
        let shape = |status: &str| put[status]["content"]["application/json"]["schema"].clone();
        assert_eq!(shape("201"), schemas::reference("Connector"));
        assert_eq!(shape("415"), schemas::reference("Error"));
        let pause = &paths["/connectors/{connector}/pause"]["put"]["responses"]["202"];
        assert_eq!(pause.get("content"), None);
        let health = &paths["/health"]["get"]["responses"]["500"];
        assert!(health["content"]["application/json"]["schema"]["oneOf"].is_array());
    }
}
