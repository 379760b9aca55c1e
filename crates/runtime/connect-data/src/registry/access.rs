//! Distinguishes a registry's answer about a schema from the result of a wrong URL or login.

use highwater_net::http::StatusCode;
use serde::Deserialize;

/// The fields by which the registries identify an error.
#[derive(Default, Deserialize)]
#[serde(default)]
struct ErrorBody {
    /// Confluent's code. It appends two digits to the status, as in 40403 for an unknown schema.
    error_code: u64,
    /// Apicurio's exception, such as `ArtifactNotFoundException`.
    name: String,
}

impl ErrorBody {
    const fn is_from_registry(&self) -> bool {
        self.error_code != 0 || !self.name.is_empty()
    }

    /// Returns false for an unknown route, which gets the plain status and the plain exception.
    fn is_missing_schema(&self) -> bool {
        let missing = self.name.strip_suffix("NotFoundException").unwrap_or_default();
        self.error_code / 100 == 404 || !missing.is_empty()
    }
}

/// Returns true if a registry accepted the login and answered about the requested schema. The
/// caller checks the content of a successful response.
pub(super) fn is_about_schema(status: StatusCode, body: &[u8]) -> bool {
    let error = || serde_json::from_slice::<ErrorBody>(body).unwrap_or_default();
    match status.as_u16() {
        200..=299 => true,
        400 | 409 | 422 => error().is_from_registry(),
        404 => error().is_missing_schema(),
        _ => false,
    }
}
