//! Error responses for the Kafka APIs that the broker does not implement.
//!
//! ApiVersions does not list these APIs, but some clients use them without checking. Such a client
//! receives an error code in the API's own response format, and its connection stays open.

mod apis;
mod layout;

use std::time::Instant;

use bytes::Bytes;

use self::apis::{APIS, Api};
use super::call::{Reply, RequestError};
use crate::counters;

/// Returns true if the broker does not implement this API but can build an error response for this
/// version of it.
pub(super) fn has_error_response(key: i16, version: i16) -> bool {
    find(key, version).is_some()
}

/// Builds the error response to a request for an unsupported API. Returns `None` if the broker
/// implements the API or does not know its response format.
pub(super) fn answer(frame: &[u8]) -> Option<Result<Reply, RequestError>> {
    let began = Instant::now();
    // Every request starts with a 2-byte API key and a 2-byte version.
    let [k0, k1, v0, v1, rest @ ..] = frame else { return None };
    let version = i16::from_be_bytes([*v0, *v1]);
    let api = find(i16::from_be_bytes([*k0, *k1]), version)?;
    let response = layout::respond(api, version, rest).map(|response| {
        counters::answered(api.name, began);
        counters::failed(api.name, api.error.name);
        Reply::Ready(Bytes::from(response).into())
    });
    Some(response.ok_or(RequestError::NotOffered(api.key)))
}

fn find(key: i16, version: i16) -> Option<&'static Api> {
    APIS.iter().find(|api| api.key == key && (0..=api.newest).contains(&version))
}
