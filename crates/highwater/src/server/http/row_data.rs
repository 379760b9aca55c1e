//! Masks the row keys and values that are quoted in HTTP responses, such as in error messages. Only
//! administrators see them. Also hides the settings of a webhook that can hold values or tokens.

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use highwater_access::{Operation, Resource, Session, sees_row_data};
use highwater_cdc::skip::SKIP_ROWS;
use highwater_connector::text::{ROW_DATA_HIDDEN, ROW_DATA_START, hide_row_data, show_row_data};
use highwater_pipeline::{PRIVATE_SETTINGS, hide_setting};
use highwater_reports::response::Verbatim;
use serde_json::Value;

/// The texts of which the settings of each webhook have one, with or without documents.
const WEBHOOK_MARKS: [&str; 2] = ["http.url", "webhook:http"];

/// Hides the private settings in each configuration that the user may not change.
fn hide_settings(document: &mut Value, session: &Session) {
    match document {
        Value::Array(items) => items.iter_mut().for_each(|item| hide_settings(item, session)),
        Value::Object(config) if config.contains_key("connector.class") => {
            let name = config.get("name").and_then(Value::as_str).unwrap_or("*");
            if session.allows(Operation::AlterConfigs, Resource::Connector(name)) {
                return;
            }
            for key in PRIVATE_SETTINGS {
                if let Some(Value::String(text)) = config.get_mut(key) {
                    hide_setting(key, text);
                }
            }
        }
        Value::Object(members) => members.values_mut().for_each(|it| hide_settings(it, session)),
        _ => {}
    }
}

/// Processes the row data quoted in the strings of a JSON `document`. The data is kept if
/// `is_shown` is true, and masked otherwise.
fn filter(document: &mut Value, is_shown: bool) {
    match document {
        Value::String(text) if text.contains(ROW_DATA_START) => {
            *text = if is_shown { show_row_data(text) } else { hide_row_data(text) };
        }
        Value::Array(items) => items.iter_mut().for_each(|item| filter(item, is_shown)),
        Value::Object(members) => {
            // The IDs of skipped rows let a reader confirm a guess of their keys.
            if let Some(list) = members.get_mut(SKIP_ROWS).filter(|_| !is_shown) {
                *list = ROW_DATA_HIDDEN.into();
            }
            // A configuration is the operator's own text, and may be sent back unchanged.
            if members.contains_key("connector.class") {
                return;
            }
            members.values_mut().for_each(|member| filter(member, is_shown));
        }
        _ => {}
    }
}

/// Masks the row data quoted in a JSON response, unless the user of `session` may see it.
/// Responses that are not JSON are returned unchanged.
pub(crate) async fn filter_response(response: Response, session: Option<&Session>) -> Response {
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let is_json = content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
    if !is_json || response.extensions().get::<Verbatim>().is_some() {
        return response;
    }

    let (mut head, body) = response.into_parts();
    let failed = || StatusCode::INTERNAL_SERVER_ERROR.into_response();
    let Ok(bytes) = axum::body::to_bytes(body, usize::MAX).await else { return failed() };
    let text = String::from_utf8_lossy(&bytes);
    // This is the session, if its user is restricted and the response may contain a webhook's settings.
    let restricted = session.filter(|session| {
        !sees_row_data(session) && WEBHOOK_MARKS.iter().any(|mark| text.contains(mark))
    });
    if restricted.is_none() && !text.contains(ROW_DATA_START) && !text.contains(SKIP_ROWS) {
        return Response::from_parts(head, Body::from(bytes));
    }

    let Ok(mut document) = serde_json::from_str(&text) else { return failed() };
    filter(&mut document, session.is_some_and(sees_row_data));
    restricted.inspect(|session| hide_settings(&mut document, session));
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, document.to_string().into())
}
