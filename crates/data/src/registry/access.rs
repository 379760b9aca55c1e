//! Distinguishes a registry's answer about a schema from the result of a wrong URL or login.

use highwater_net::http::StatusCode;
use serde::Deserialize;
use serde::de::IgnoredAny;

/// The fields of a 404 response that say what was not found.
#[derive(Deserialize)]
struct NotFound {
    /// Confluent's code. It appends two digits to the status, as in 40403 for an unknown schema.
    #[serde(default)]
    error_code: u64,
    /// Apicurio's exception, such as `ArtifactNotFoundException`.
    #[serde(default)]
    name: String,
}

impl NotFound {
    /// Returns false for an unknown route, which gets the plain status and the plain exception.
    fn is_missing_schema(&self) -> bool {
        let missing = self.name.strip_suffix("NotFoundException").unwrap_or_default();
        self.error_code / 100 == 404 || !missing.is_empty()
    }
}

/// Returns true if a registry accepted the login and answered about the requested schema.
pub(super) fn is_about_schema(status: StatusCode, body: &[u8]) -> bool {
    match status.as_u16() {
        200..=299 | 400 | 409 | 422 => serde_json::from_slice::<IgnoredAny>(body).is_ok(),
        404 => serde_json::from_slice::<NotFound>(body).is_ok_and(|it| it.is_missing_schema()),
        _ => false,
    }
}
