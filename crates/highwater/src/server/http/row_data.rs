//! Hides the row keys and values that messages quote from everyone but administrators.

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use highwater_access::Session;
use highwater_cdc::skip::SKIP_ROWS;
use highwater_connector::text::{ROW_DATA_HIDDEN, ROW_DATA_START, hide_row_data, show_row_data};
use serde_json::Value;

use crate::security::sees_row_data;

/// A marker for a response that holds records and must not be filtered. Its route has already
/// checked the user's grant.
#[derive(Clone, Copy)]
pub(crate) struct Verbatim;

/// Shows or hides the marked row data in every string of `document`, according to `is_shown`.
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

/// Filters a JSON response for the user of `pass`. Other responses pass unchanged.
pub(crate) async fn filter_response(response: Response, pass: Option<&Session>) -> Response {
    let content_type = response.headers().get(header::CONTENT_TYPE);
    let is_json = content_type.is_some_and(|it| it.as_bytes().starts_with(b"application/json"));
    if !is_json || response.extensions().get::<Verbatim>().is_some() {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let failed = || StatusCode::INTERNAL_SERVER_ERROR.into_response();
    let Ok(bytes) = axum::body::to_bytes(body, usize::MAX).await else { return failed() };
    let text = String::from_utf8_lossy(&bytes);
    if !text.contains(ROW_DATA_START) && !text.contains(SKIP_ROWS) {
        return Response::from_parts(head, Body::from(bytes));
    }
    let Ok(mut document) = serde_json::from_str(&text) else { return failed() };
    filter(&mut document, pass.is_some_and(sees_row_data));
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, document.to_string().into())
}
