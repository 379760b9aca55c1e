//! Describes routes in OpenAPI 3.1.

use std::collections::BTreeSet;

use schemars::SchemaGenerator;
use serde_json::{Map, Value, json};

use crate::problem::ErrorDetails;
use crate::routes::{Route, reference};
use crate::schema;

/// Marks a request to a server that has all routes. A worker without a server has only some, and
/// describes only those.
#[derive(Clone, Copy, Debug, Default)]
pub struct AllRoutes;

/// Adds routes and their schemas to an OpenAPI document.
pub fn describe<'a>(document: &mut Value, routes: impl IntoIterator<Item = &'a Route>) {
    let mut generator = schema::openapi_settings().into_generator();
    for route in routes {
        document["paths"][route.path()][route.method] = operation(route, &mut generator);
    }
    for (name, schema) in generator.definitions() {
        document["components"]["schemas"][name] = schema.clone();
    }
}

fn operation(route: &Route, generator: &mut SchemaGenerator) -> Value {
    let content = |schema: Value| json!({ "application/json": { "schema": schema } });
    let success = json!({ "description": "Done", "content": content((route.response)(generator)) });
    let error = content(reference::<ErrorDetails>(generator));
    let mut responses = Map::from_iter([(route.status.to_string(), success)]);
    for status in error_statuses(route) {
        responses.insert(status.to_string(), json!({ "description": "Refused", "content": error }));
    }

    let mut operation = json!({
        "summary": route.summary,
        "parameters": parameters(route, generator),
        "responses": responses,
    });
    if let Some(request) = route.request {
        operation["requestBody"] =
            json!({ "required": route.requires_body, "content": content(request(generator)) });
    }
    operation
}

fn error_statuses(route: &Route) -> BTreeSet<u16> {
    // Authentication, authorization, `Accept`, rate limits, internal errors and the server's start.
    let mut statuses = BTreeSet::from([401, 403, 406, 429, 500, 503]);
    statuses.extend(route.errors);
    if route.subpath.contains('{') {
        statuses.extend([400, 404]);
    }
    if route.request.is_some() {
        statuses.extend([400, 413]);
    }
    if route.method != "get" {
        // The content type is checked even without a body, to block cross-site form posts.
        statuses.insert(415);
    }
    statuses
}

fn parameters(route: &Route, generator: &mut SchemaGenerator) -> Vec<Value> {
    let names =
        route.subpath.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let text = json!({ "type": "string" });
    let path_parameters =
        names.map(|name| json!({ "name": name, "in": "path", "required": true, "schema": text }));
    let query = route.query.map(|query| query(generator)).unwrap_or_default();
    let query_parameters =
        query["properties"].as_object().into_iter().flatten().map(|(name, schema)| {
            let is_required =
                query["required"].as_array().into_iter().flatten().any(|it| it == name);
            json!({ "name": name, "in": "query", "required": is_required, "schema": schema })
        });
    path_parameters.chain(query_parameters).collect()
}
