//! Support for browsers that open a stream over a WebSocket. Issues single-use login tickets, and
//! reports rejections in a form that JavaScript can read.

use std::sync::Arc;
use std::time::Instant;

use axum::body::Bytes;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use highwater_access::{Operation, Resource, Session};
use highwater_api::streams::{Ticket, TicketRequest};
use highwater_reports::response::http_error;

use crate::security::access::Denial;
use crate::security::tickets::{LIFETIME, MAX_PER_USER, Tickets};

/// Maximum length of a stream name in a ticket request. No stream has a longer name, and the limit
/// bounds a ticket's memory.
const MAX_NAME_BYTES: usize = 255;

/// Answers `POST /highwater/v1/ticket`.
pub(super) async fn issue_ticket(
    State(tickets): State<Arc<Tickets>>,
    Extension(session): Extension<Session>,
    body: Bytes,
) -> Response {
    let request = serde_json::from_slice::<TicketRequest>(&body).ok();
    let Some(TicketRequest { stream, .. }) = request.filter(|it| it.stream.len() <= MAX_NAME_BYTES)
    else {
        let what = "the request body does not specify a stream";
        let remedy = r#"send {"stream": "NAME"}"#;
        return http_error(StatusCode::BAD_REQUEST, "REQUEST_INVALID", what, remedy);
    };

    if !session.allows(Operation::Read, Resource::Stream(&stream)) {
        let what = format!("{} needs the grant read stream {stream}", session.principal());
        return Denial::NotAllowed(what).into_response();
    }
    let Some(ticket) = tickets.issue(session, &stream, Instant::now()) else {
        let what = format!("this user has reached the limit of {MAX_PER_USER} unused tickets");
        let remedy = "retry in a few seconds, and request a ticket only just before connecting";
        return http_error(StatusCode::TOO_MANY_REQUESTS, "HTTP_BUSY", &what, remedy);
    };
    let body = Ticket { ticket, stream, expires_in: LIFETIME.as_secs() };
    ([(header::CACHE_CONTROL, "no-store")], Json(body)).into_response()
}

/// The query parameters of a stream URL that the HTTP listener handles itself: `ticket` and
/// `refusal`.
#[derive(Default)]
pub(super) struct BrowserParameters {
    pub(super) ticket: Option<String>,
    pub(super) close_on_refusal: bool,
}

impl BrowserParameters {
    /// Extracts the `ticket` and `refusal=close` query parameters and removes them from the
    /// request's URL, so that no later message can quote the ticket.
    pub(super) fn take(request: &mut Request) -> Self {
        let mut taken = Self::default();
        let mut others = Vec::new();
        for pair in request.uri().query().unwrap_or_default().split('&') {
            match pair.split_once('=') {
                Some(("ticket", ticket)) => taken.ticket = Some(ticket.to_owned()),
                Some(("refusal", "close")) => taken.close_on_refusal = true,
                _ => others.push(pair),
            }
        }
        if let Ok(uri) = format!("{}?{}", request.uri().path(), others.join("&")).parse() {
            *request.uri_mut() = uri;
        }
        taken
    }
}
