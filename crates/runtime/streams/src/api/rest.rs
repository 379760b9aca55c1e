//! The REST API for stream resources.

use std::sync::Arc;

use axum::Router;
use axum::body::Bytes;
use axum::extract::{Path, Request, State};
use axum::http::{HeaderMap, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use highwater_cdc::rules::LateColumns;
use highwater_cdc::rules::fields::Problem;
use highwater_cdc::rules::{Rules, Warning};
use serde_json::{Value, json};

use super::{asyncapi, preview, status, yaml};
use crate::api_error::ApiError;
use crate::registry::store::{self, Creation};
use crate::registry::{Checker, Stream, validate_topic};
use crate::resource::edits::EDITABLE;
use crate::resource::{BASE, Resource, is_stream_name, merge};
use crate::service::Service;
use crate::session::upgrade;

pub(crate) fn router(service: Arc<Service>) -> Router {
    Router::new()
        .route(BASE, get(list))
        .route(
            &format!("{BASE}/{{name}}"),
            get(show_or_connect).post(create).patch(change).delete(remove),
        )
        .route(&format!("{BASE}/{{name}}/yaml"), get(describe).patch(edit))
        .route("/highwater/v1/streams", get(status::list))
        .route("/highwater/v1/streams/{name}", get(status::show))
        .route("/highwater/v1/streams/{name}/retention", get(status::retention))
        .route(preview::PATH, post(preview::run))
        .with_state(service)
}

async fn list(State(service): State<Arc<Service>>, headers: HeaderMap) -> Response {
    let base = base_url(&service, &headers);
    let item = |name: &str, status: &str, details: Value| {
        json!({
            "$schema": "ogg:collectionItem",
            "name": name,
            "status": status,
            "links": links(&base, name),
            "details": details,
        })
    };
    let streams = service.registry.all();
    let readable =
        streams.iter().map(|stream| item(&stream.name, "running", stream.resource.to_json()));
    let unreadable = service.registry.unreadable();
    let unreadable = unreadable.iter().map(|unreadable| {
        let details = unreadable.error().to_json();
        item(&unreadable.stream, "unreadable", details)
    });
    let items: Vec<Value> = readable.chain(unreadable).collect();
    let document = json!({"$schema": "ogg:dataStreamCollection", "items": items});
    let links = json!([{"rel": "canonical", "href": format!("{base}{BASE}"), "mediaType": JSON},
        {"rel": "self", "href": format!("{base}{BASE}"), "mediaType": JSON}]);
    envelope(StatusCode::OK, links, document)
}

async fn describe(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
    headers: HeaderMap,
) -> Result<Response, ApiError> {
    Ok(as_yaml(&document(&service, &*service.stream(&name).await?, &headers)))
}

/// Handles a request that edits a stream's AsyncAPI document. The YAML body is either the whole
/// edited document or only the changed fields.
async fn edit(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, ApiError> {
    check_media(&headers, &[YAML])?;
    let malformed = |what| {
        let editable = EDITABLE.map(|(name, parent)| format!("{parent}/{name}")).join(", ");
        ApiError::bad_request(
            "body_malformed",
            what,
            format!("send YAML that changes only {editable}"),
        )
    };
    let given = serde_saphyr::from_slice(&body)
        .map_err(|error| malformed(format!("the request body is not valid YAML: {error}")))?;
    let before = document(&service, &*service.stream(&name).await?, &headers);
    let mut after = before.clone();
    merge(&mut after, &given);
    let edits = asyncapi::difference(before, after);
    let edits = edits.ok_or_else(|| {
        malformed("the request body changes fields that are derived from the stream".to_owned())
    })?;
    let patch = if edits == json!({}) { edits } else { json!({"asyncApi": edits}) };
    Ok(as_yaml(&document(&service, &*apply(&service, &name, &patch).await?, &headers)))
}

fn document(service: &Service, stream: &Stream, headers: &HeaderMap) -> Value {
    let protocol = if service.config.has_tls { "wss" } else { "ws" };
    asyncapi::document(&stream.name, &stream.resource, host(headers), protocol)
}

fn as_yaml(document: &Value) -> Response {
    ([(header::CONTENT_TYPE, YAML)], yaml::document(document)).into_response()
}

async fn show_or_connect(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
    request: Request,
) -> Result<Response, ApiError> {
    let stream = service.stream(&name).await?;
    if upgrade::is_requested(request.headers()) {
        return upgrade::connect(&service, &stream, request).await;
    }
    Ok(stream_response(&base_url(&service, request.headers()), StatusCode::OK, &stream))
}

async fn create(
    State(service): State<Arc<Service>>,
    uri: Uri,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, ApiError> {
    if !is_stream_name(&name) {
        return Err(ApiError::bad_request(
            "stream_name_invalid",
            format!("{name:?} is not a valid stream name"),
            "use 1 to 32 letters, digits, dashes, underscores and dots, starting with a letter",
        ));
    }

    let resource = parse_resource(&json_body(&headers, &body, &[JSON])?)?;
    if is_strict(&uri) {
        reject_mistakes(&service, &resource, &Rules::default()).await?;
    }

    let _changes_guard = service.lock_changes().await.map_err(not_stored)?;
    if service.registry.check_exists(&name).is_ok() {
        return Err(ApiError::conflict(
            "stream_exists",
            format!("a stream named {name} already exists"),
            "update the stream with PATCH, DELETE it first, or choose another name",
        ));
    }

    if service.registry.is_full() {
        return Err(ApiError::conflict(
            "too_many_streams",
            format!("the limit of {} streams is reached", service.config.limits.streams),
            "delete an unused stream",
        ));
    }

    validate_topic::check(service.log.as_ref(), &resource).await?;
    let stream = put(&service, &name, resource).await?;
    let mut response =
        response_with_warnings(&service, &headers, StatusCode::CREATED, &stream).await;
    let location = format!("{}{BASE}/{name}", base_url(&service, &headers));
    if let Ok(location) = HeaderValue::from_str(&location) {
        response.headers_mut().insert(header::LOCATION, location);
    }
    Ok(response)
}

async fn change(
    State(service): State<Arc<Service>>,
    uri: Uri,
    Path(name): Path<String>,
    headers: HeaderMap,
    body: Bytes,
) -> Result<Response, ApiError> {
    let patch = json_body(&headers, &body, &[JSON, "application/merge-patch+json"])?;
    if is_strict(&uri) && !patch["rules"].is_null() {
        let stored = service.stream(&name).await?;
        let mut document = stored.resource.to_json();
        merge(&mut document, &patch);
        reject_mistakes(&service, &parse_resource(&document)?, &stored.resource.rules).await?;
    }
    let stream = apply(&service, &name, &patch).await?;
    Ok(response_with_warnings(&service, &headers, StatusCode::OK, &stream).await)
}

/// Returns true if the request asks for an error instead of a warning about a mistaken rule.
fn is_strict(uri: &Uri) -> bool {
    uri.query().is_some_and(|query| query.split('&').any(|pair| pair == "strict=true"))
}

async fn reject_mistakes(
    service: &Service,
    resource: &Resource,
    stored: &Rules,
) -> Result<(), ApiError> {
    let review = Checker::default().review(resource, &service.schemas, &service.config).await;
    review.rejection(stored).map_or(Ok(()), |what| {
        Err(ApiError::bad_request("configuration_invalid", what, "correct the rule")
            .keeping("everything: no stream was created or changed"))
    })
}

/// Builds the response to a request that creates or updates a stream. The response contains the
/// stream and lists its warnings as messages.
async fn response_with_warnings(
    service: &Service,
    headers: &HeaderMap,
    status: StatusCode,
    stream: &Stream,
) -> Response {
    let warnings = service.warnings(stream).await;
    let message = |Warning { code, what, .. }| json!({"$schema": "ogg:message", "severity": "WARNING", "code": code, "title": what});
    let mut body =
        envelope_json(links(&base_url(service, headers), &stream.name), stream.resource.to_json());
    body["messages"] = warnings.into_iter().map(message).collect();
    (status, axum::Json(body)).into_response()
}

/// Applies a JSON merge patch to a stream's configuration. If the patch changes anything, the
/// stream's connections are closed.
async fn apply(service: &Service, name: &str, patch: &Value) -> Result<Arc<Stream>, ApiError> {
    let _changes_guard = service.lock_changes().await.map_err(not_stored)?;
    let stream = service.registry.get(name)?;
    let mut document = stream.resource.to_json();
    merge(&mut document, patch);
    let resource = parse_resource(&document)?;
    if resource == stream.resource {
        return Ok(stream);
    }
    validate_topic::check(service.log.as_ref(), &resource).await?;
    put(service, name, resource).await
}

async fn remove(
    State(service): State<Arc<Service>>,
    Path(name): Path<String>,
) -> Result<Response, ApiError> {
    let _changes_guard = service.lock_changes().await.map_err(not_stored)?;
    service.registry.check_exists(&name)?;
    store::remove(service.log.as_ref(), &service.config.state_topic, &name)
        .await
        .map_err(not_stored)?;
    service.registry.remove(&name);
    Ok(envelope(StatusCode::OK, json!([]), Value::Null))
}

/// Writes a stream's configuration to the state topic, then makes the stream available to clients.
async fn put(service: &Service, name: &str, resource: Resource) -> Result<Arc<Stream>, ApiError> {
    // Reject a shape that cannot be built, for example because its key cannot be resolved.
    service.shape(&resource)?;

    // A stream keeps its creation properties for as long as it reads the same partition.
    let earlier = service.registry.get(name).ok();
    let earlier = earlier.filter(|earlier| earlier.resource.source() == resource.source());
    let mut creation = match &earlier {
        Some(earlier) => earlier.creation.clone(),
        None => Creation {
            skips_hidden_history: has_hidden_history(service, &resource).await,
            fingerprints_snapshots: true,
            ..Creation::default()
        },
    };
    if earlier.is_none_or(|it| it.resource.rules != resource.rules) {
        let late = late_columns(service, &resource).await;
        creation.late_columns = late.map(|late| late.ids(&resource.rules));
    }

    let stream = Stream::new(name, resource, creation);
    let topic = &service.config.state_topic;
    store::store(service.log.as_ref(), topic, &stream).await.map_err(not_stored)?;
    service.registry.put(stream.clone());
    Ok(stream)
}

/// Returns the columns that got their names after their tables were first described. Returns `None`
/// if no rule tests values, or the log cannot be read.
async fn late_columns(service: &Service, resource: &Resource) -> Option<LateColumns> {
    if !resource.rules.filters_values() {
        return None;
    }
    let tables = service.schemas.tables_of(&resource.source()).await.ok()?;
    Some(LateColumns::of(&tables.unwrap_or_default()))
}

/// Returns true if the trail begins with records that predate the source's current selection. Also
/// returns true if the answer is unknown, because each connection then asks again.
async fn has_hidden_history(service: &Service, resource: &Resource) -> bool {
    let baselines = service.config.baselines.as_deref().filter(|_| resource.reads_trail());
    let Some(baselines) = baselines else { return false };
    !matches!(baselines.hidden_before(&resource.source().topic).await, Ok(0))
}

fn not_stored(error: highwater_kafka_client::KafkaError) -> ApiError {
    ApiError::from(error).keeping("the stream is unchanged, as far as the server can tell")
}

pub(super) fn parse_resource(document: &Value) -> Result<Resource, ApiError> {
    Resource::parse(document).map_err(|problems| {
        // `later` marks an attribute that is recognized, but not supported yet.
        let all_later = problems.iter().all(|problem| problem.later);
        let code = if all_later { "not_available_yet" } else { "configuration_invalid" };
        let what = Problem::summary(&problems);
        ApiError::bad_request(code, what, "fix the listed attributes and resend the request")
            .keeping("everything: no stream was created or changed")
    })
}

/// Requires the body's `Content-Type` to be one of `types` (rule A3 in
/// `internals/invariants.md`).
fn check_media(headers: &HeaderMap, types: &[&str]) -> Result<(), ApiError> {
    let given = headers.get(header::CONTENT_TYPE).and_then(|given| given.to_str().ok());
    let media = given.and_then(|given| given.split(';').next()).unwrap_or_default().trim();
    if !types.iter().any(|known| media.eq_ignore_ascii_case(known)) {
        return Err(ApiError::new(
            StatusCode::UNSUPPORTED_MEDIA_TYPE,
            "media_type_unsupported",
            format!("content type {media:?} is not supported"),
            format!("send the request with Content-Type: {}", types.join(" or ")),
        ));
    }
    Ok(())
}

pub(super) fn json_body(
    headers: &HeaderMap,
    body: &[u8],
    types: &[&str],
) -> Result<Value, ApiError> {
    check_media(headers, types)?;
    serde_json::from_slice(body).map_err(|error| {
        let what = format!("the request body is not valid JSON: {error}");
        ApiError::bad_request("body_malformed", what, "send a JSON object")
    })
}

pub(super) const JSON: &str = "application/json";
const YAML: &str = "application/yaml";

fn stream_response(base: &str, status: StatusCode, stream: &Stream) -> Response {
    envelope(status, links(base, &stream.name), stream.resource.to_json())
}

fn links(base: &str, name: &str) -> Value {
    let href = format!("{base}{BASE}/{name}");
    json!([
        {"rel": "canonical", "href": href, "mediaType": JSON},
        {"rel": "self", "href": href, "mediaType": JSON},
        {"rel": "describedby", "href": format!("{href}/yaml"), "mediaType": YAML},
    ])
}

/// Returns the scheme and host by which the client reached the server, for use in absolute links.
fn base_url(service: &Service, headers: &HeaderMap) -> String {
    format!("{}://{}", if service.config.has_tls { "https" } else { "http" }, host(headers))
}

fn host(headers: &HeaderMap) -> &str {
    headers.get(header::HOST).and_then(|host| host.to_str().ok()).unwrap_or_default()
}

fn envelope(status: StatusCode, links: Value, document: Value) -> Response {
    (status, axum::Json(envelope_json(links, document))).into_response()
}

fn envelope_json(links: Value, document: Value) -> Value {
    let mut body = json!({"$schema": "api:standardResponse", "links": links, "messages": []});
    if !document.is_null() {
        body["response"] = document;
    }
    body
}
