//! Request extractors, which reject invalid input in Kafka Connect's error format.

use std::collections::BTreeMap;

use axum::extract::{FromRequest, FromRequestParts, Path, Query, Request};
use axum::http::request::Parts;
use axum::http::{StatusCode, header};
use bytes::Bytes;
pub(crate) use highwater_api::scalar::{Text, truth};
use schemars::JsonSchema;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::schema_types::scalars_by_key;
use crate::herder::Refusal;
use crate::plugins::Properties;

/// Extracts path parameters.
pub(crate) struct Segments<T>(pub(crate) T);

impl<T: DeserializeOwned + Send, S: Send + Sync> FromRequestParts<S> for Segments<T> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Refusal> {
        if !is_encoded(parts.uri.path()) {
            let text = "The path has a % that is not followed by two hexadecimal digits";
            return Err(Refusal::BadRequest(text.to_owned()));
        }
        match Path::from_request_parts(parts, state).await {
            Ok(Path(segments)) => Ok(Self(segments)),
            Err(error) => Err(Refusal::Http(error.status(), error.body_text())),
        }
    }
}

/// Returns true if every `%` in the path is followed by two hexadecimal digits.
fn is_encoded(path: &str) -> bool {
    let mut parts = path.split('%');
    parts.next();
    parts.all(|part| {
        let digits = part.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    })
}

/// Extracts query parameters.
pub(crate) struct Params<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Send + Sync> FromRequestParts<S> for Params<T> {
    type Rejection = Refusal;

    async fn from_request_parts(parts: &mut Parts, state: &S) -> Result<Self, Refusal> {
        match Query::from_request_parts(parts, state).await {
            Ok(Query(query)) => Ok(Self(query)),
            Err(error) => Err(Refusal::Http(error.status(), error.body_text())),
        }
    }
}

/// A type of request body.
pub(crate) trait Form: DeserializeOwned {
    /// The expected form, shown in the error for an invalid body.
    const FORM: &'static str;
}

/// Extracts a JSON body.
pub(crate) struct Body<T>(pub(crate) T);

impl<T: Form, S: Send + Sync> FromRequest<S> for Body<T> {
    type Rejection = Refusal;

    async fn from_request(request: Request, state: &S) -> Result<Self, Refusal> {
        let json = is_json(&request);
        let bytes = Bytes::from_request(request, state)
            .await
            .map_err(|error| Refusal::Http(error.status(), error.body_text()))?;
        if !json && !bytes.is_empty() {
            let text = "HTTP 415 Unsupported Media Type: the body must be application/json";
            return Err(Refusal::Http(StatusCode::UNSUPPORTED_MEDIA_TYPE, text.to_owned()));
        }
        serde_json::from_slice(&bytes)
            .map(Self)
            .map_err(|error| Refusal::Unreadable { why: error.to_string(), form: T::FORM })
    }
}

fn is_json(request: &Request) -> bool {
    let given = request.headers().get(header::CONTENT_TYPE).and_then(|value| value.to_str().ok());
    let media = given.unwrap_or_default().split(';').next().unwrap_or_default().trim();
    media.eq_ignore_ascii_case("application/json")
}

/// A flat map of [`Text`].
pub(crate) type RawProperties = BTreeMap<String, Text>;

impl Form for RawProperties {
    const FORM: &'static str =
        r#"{"KEY": VALUE, …}, in which each value is a string, a number, true, false or null"#;
}

/// A request body that consists only of configuration keys.
#[derive(Deserialize, JsonSchema)]
#[schemars(rename = "GivenConfig")]
pub(crate) struct Configuration(
    #[schemars(schema_with = "scalars_by_key")] pub(crate) RawProperties,
);

impl Form for Configuration {
    const FORM: &'static str = r#"only the keys, {"KEY": VALUE, …}, without "name" and "config" around them; each value is a string, a number, true, false or null"#;
}

/// Converts a complete configuration to properties.
///
/// # Errors
/// A value is null. The error names the key.
pub(crate) fn into_properties(given: RawProperties) -> Result<Properties, Refusal> {
    given
        .into_iter()
        .map(|(key, value)| match value.into_inner() {
            Some(value) => Ok((key, value)),
            None => Err(Refusal::BadRequest(format!(
                "Null value can not be supplied as the configuration value of {key}"
            ))),
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scalars_become_text_and_other_values_are_rejected() {
        let given: RawProperties =
            serde_json::from_str(r#"{"a": 3, "b": true, "c": 1.50, "d": "x"}"#).unwrap();
        let found: Vec<_> = into_properties(given).unwrap().into_values().collect();
        assert_eq!(found, ["3", "true", "1.50", "x"]);
        for wrong in [r#"{"a": []}"#, r#"{"a": {}}"#, "[]", "null"] {
            assert!(serde_json::from_str::<RawProperties>(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn error_for_a_null_value_names_the_key() {
        let given: RawProperties = serde_json::from_str(r#"{"a": "1", "gone": null}"#).unwrap();
        assert!(
            matches!(into_properties(given), Err(Refusal::BadRequest(text)) if text.contains("gone"))
        );
    }

    #[test]
    fn invalid_percent_encoding_is_detected() {
        for (path, good) in
            [("/a%20b", true), ("/a", true), ("/%zz", false), ("/a%", false), ("/%2", false)]
        {
            assert_eq!(is_encoded(path), good, "{path}");
        }
    }
}
