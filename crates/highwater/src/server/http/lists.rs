//! Filters HTTP responses that list resources, so that a user sees only the resources that the user
//! has permission for.

use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use highwater_access::Session;

use crate::security::Listing;

/// Removes the parts of a listing that the user may not see. Server errors are filtered too,
/// because an unhealthy `/health` response lists tasks.
pub(super) async fn filter_response(
    response: Response,
    listing: &Listing,
    session: &Session,
) -> Response {
    if response.status().is_client_error() || listing.is_open_to(session) {
        return response;
    }
    let (mut head, body) = response.into_parts();
    let bytes = axum::body::to_bytes(body, usize::MAX).await.ok();
    let filtered = bytes.and_then(|it| listing.filter(&String::from_utf8_lossy(&it), session).ok());
    let Some(filtered) = filtered else { return StatusCode::INTERNAL_SERVER_ERROR.into_response() };
    head.headers.remove(header::CONTENT_LENGTH);
    Response::from_parts(head, filtered.into())
}
