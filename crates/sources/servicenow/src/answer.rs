//! Classifies a ServiceNow HTTP response by whether the request was applied, was not applied, or
//! has an unknown outcome. This module does no I/O.

use std::fmt;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use highwater_connector::text::row_data;
use http::{HeaderMap, Response};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use serde_json::value::RawValue;

use crate::error::Error;
use crate::row::{self, Row};
use crate::transport::Unanswered;

/// Maximum number of characters that are kept from an error message of the ServiceNow instance.
const MAX_EXCERPT_CHARS: usize = 500;

/// Upper limit for a `Retry-After` delay.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(86_400);

/// Word prefixes that mark an HTTP 409 error message as a temporary conflict, so that the request
/// can be retried.
const TRANSIENT_WORDS: [&str; 8] = [
    " try again",
    " temporar",
    " busy",
    " lock",
    " in progress",
    " timed out",
    " unavailable",
    " overload",
];

/// Phrases in the error message of a request that ServiceNow cancelled for exceeding its time
/// limit, the transaction quota. See ServiceNow's support article KB0866547.
const CANCELLED: [&str; 2] = ["maximum execution time", "transaction cancelled"];

/// The reason why a request attempt failed.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum Fault {
    /// The request was not applied, and can be retried.
    #[error("{0}")]
    NotDone(String),
    /// The request was rate-limited and not applied. All requests then wait for the `Retry-After`
    /// time.
    #[error("the instance's rate limit was reached")]
    Parked,
    /// The instance ended the request with an internal error. The request may or may not have been
    /// applied.
    #[error("{0}")]
    Failed(Refusal),
    /// The outcome is unknown: the request may have been applied, or may still be applied later.
    #[error("{0}")]
    Lost(String),
    /// The response is incomplete, so it is unknown whether the request was applied. A request for
    /// fewer rows may succeed.
    #[error("{0}")]
    Overlong(String),
    /// The request timed out before any row arrived, and its outcome is unknown. A query over a
    /// smaller range may succeed.
    #[error("{0}")]
    Cancelled(String),
    /// The request was processed, but its response exceeds `snow.http.max.response.bytes`.
    #[error("the response exceeds snow.http.max.response.bytes")]
    TooLarge,
    /// The instance rejected the request, and would reject a retry too.
    #[error("{0}")]
    Refused(Refusal),
    /// The request failed with an error that would also occur for every other request.
    #[error("{0}")]
    Fatal(Error),
}

impl From<Unanswered> for Fault {
    fn from(unanswered: Unanswered) -> Self {
        match unanswered {
            Unanswered::Unsent(why) => Self::NotDone(why),
            Unanswered::Cut(why) => Self::Lost(why),
            Unanswered::TooLarge => Self::TooLarge,
        }
    }
}

/// An error response from the instance.
#[derive(Clone, Debug)]
pub(crate) struct Refusal {
    pub(crate) status: u16,
    pub(crate) excerpt: String,
    pub(crate) request_id: Option<String>,
}

impl fmt::Display for Refusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "HTTP {}, {}", self.status, row_data(&self.excerpt))
    }
}

/// A complete, successful response.
#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) status: u16,
    pub(crate) request_id: Option<String>,
    pub(crate) date: Option<SystemTime>,
    /// Number of rows that match the query, before the limit and access rules are applied.
    pub(crate) count: Option<usize>,
    pub(crate) body: Bytes,
    /// The body's `result` member. Empty for a response that has only a status.
    pub(crate) result: Bytes,
}

impl Answer {
    /// Returns the rows of a list response, and their count before access rules are applied.
    pub(crate) fn rows(self) -> Result<(Vec<Row>, Option<usize>), Fault> {
        let rows = self.row_texts()?.into_iter().map(|text| Row::parse(text.get().as_bytes()));
        Ok((rows.collect(), self.count))
    }

    /// Returns each row of a list response as JSON text. Rows are left out if ServiceNow access
    /// rules hide all of their columns.
    pub(crate) fn row_texts(&self) -> Result<Vec<Box<RawValue>>, Fault> {
        let mut texts: Vec<Box<RawValue>> = self.parse()?;
        texts.retain(|text| !row::is_blank(text.get()));
        Ok(texts)
    }

    /// Returns the row count from a response of ServiceNow's Aggregate API.
    pub(crate) fn aggregate_count(self) -> Result<usize, Fault> {
        let result: Value = self.parse()?;
        result["stats"]["count"]
            .as_str()
            .and_then(|count| count.parse().ok())
            .ok_or_else(malformed_response)
    }

    pub(crate) fn parse<T: DeserializeOwned>(&self) -> Result<T, Fault> {
        serde_json::from_slice(&self.result).map_err(|_| malformed_response())
    }
}

pub(crate) fn malformed_response() -> Fault {
    Fault::Lost("the response does not have the format that the API specifies".to_owned())
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Body<'a> {
    /// The `result` member of the response body. The Batch API and the OAuth token endpoint return
    /// their payload under other member names.
    #[serde(borrow, alias = "serviced_requests", alias = "access_token")]
    result: Option<&'a RawValue>,
    error: Value,
    error_description: Value,
    status: Value,
}

impl Body<'_> {
    /// Returns the error message in the body, or `None` if the body reports no error.
    fn error_message(&self) -> Option<String> {
        let Self { error, error_description, status, .. } = self;
        let parts = [error, error_description, &error["message"], &error["detail"]];
        let parts = parts.into_iter().filter_map(Value::as_str).filter(|part| !part.is_empty());
        (!error.is_null() || status == "failure").then(|| parts.collect::<Vec<_>>().join(": "))
    }
}

/// Classifies a response as a success or a fault. `redact` removes secrets from its error message.
pub(crate) fn classify(
    response: Response<Bytes>,
    redact: impl Fn(String) -> String,
) -> Result<Answer, Fault> {
    let (head, body) = response.into_parts();
    let status = head.status.as_u16();
    let headers = &head.headers;
    let is_object = body.trim_ascii_start().starts_with(b"{");
    let parsed: Option<Body<'_>> = serde_json::from_slice(&body).ok().filter(|_| is_object);
    if is_object && parsed.is_none() {
        // One invalid string can make the whole body unparsable, so retry with the strings repaired.
        let repaired = row::repair(&body);
        if repaired.as_bytes() != body {
            return classify(Response::from_parts(head, repaired.into()), redact);
        }
    }

    let parsed = parsed.unwrap_or_default();
    let error_message = parsed.error_message();
    let request_id = text(headers, "x-transaction-id").map(Into::into);
    // A 201 status means that the row was created, even if the body is unusable.
    if error_message.is_none() && matches!((status, parsed.result), (200, Some(_)) | (201 | 204, _))
    {
        let result = body.slice_ref(parsed.result.map_or("", RawValue::get).as_bytes());
        let count = text(headers, "x-total-count").and_then(|count| count.parse().ok());
        return Ok(Answer { status, request_id, date: date(headers, "date"), count, body, result });
    }

    let is_api_error = error_message.is_some();
    let has_no_rows = is_api_error && parsed.result.is_none_or(|it| row::is_blank(it.get()));
    let message =
        error_message.map_or_else(|| describe_unexpected(status, is_object).to_owned(), redact);
    let refusal = Refusal { status, excerpt: excerpt(&message), request_id };
    let why = refusal.to_string();
    // The leading space lets `TRANSIENT_WORDS` match the first word too.
    let lower = format!(" {}", refusal.excerpt.to_lowercase());
    Err(match status {
        429 if retry_after(headers).is_some() => Fault::Parked,
        425 | 429 => Fault::NotDone(why),
        409 if TRANSIENT_WORDS.iter().any(|word| lower.contains(word)) => Fault::NotDone(why),
        200 if has_no_rows => Fault::Cancelled(why),
        200 if is_object => Fault::Overlong(why),
        _ if CANCELLED.iter().any(|words| lower.contains(words)) => Fault::Cancelled(why),
        // A gateway or the load balancer stopped waiting for the query.
        504 => Fault::Cancelled(why),
        408 | 499 => Fault::Lost(why),
        401 | 413 | 414 => Fault::Refused(refusal),
        400..500 if is_api_error => Fault::Refused(refusal),
        // A proxy's 403 or 404 says nothing about the row.
        400..500 => Fault::NotDone(why),
        500 if is_api_error => Fault::Failed(refusal),
        _ => Fault::Lost(why),
    })
}

/// Shortens a message from the instance to one line.
pub(crate) fn excerpt(message: &str) -> String {
    message.chars().filter(|letter| !letter.is_control()).take(MAX_EXCERPT_CHARS).collect()
}

/// Describes a failed response whose body has no error message.
const fn describe_unexpected(status: u16, is_object: bool) -> &'static str {
    match status {
        200 if is_object => "the JSON response is truncated or has no result",
        202 => "the request was queued and may never be processed",
        200 | 300..400 => {
            "received a web page: the instance is hibernating, or snow.url is not the URL of an \
             instance"
        }
        _ => "the response is not a ServiceNow API error",
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    Some(headers.get(name)?.to_str().ok()?.trim())
}

fn date(headers: &HeaderMap, name: &str) -> Option<SystemTime> {
    httpdate::parse_http_date(text(headers, name)?).ok()
}

/// Returns the delay that the `Retry-After` header asks for. If the header is a date, the delay is
/// measured from the response's `Date` header, not from the local clock.
pub(crate) fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let wait = match text(headers, "retry-after")?.parse() {
        Ok(seconds) => Duration::from_secs(seconds),
        Err(_) => date(headers, "retry-after")?.duration_since(date(headers, "date")?).ok()?,
    };
    Some(wait.clamp(Duration::from_secs(1), MAX_RETRY_AFTER))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judged(status: u16, body: &'static str) -> Result<Answer, Fault> {
        let response = Response::builder().status(status).body(body.into()).unwrap();
        classify(response, |text| text.replace("sesame", "***"))
    }

    #[test]
    fn only_a_complete_result_without_an_error_is_a_success() {
        assert_eq!(judged(200, r#"{"result":[]}"#).unwrap().result, "[]");
        for body in [
            r#"{"result":[],"error":{}}"#,
            r#"{"result":[],"status":"failure"}"#,
            r#"{"result":[{},]}"#,
            "{}",
            "[[]]",
            "",
        ] {
            assert!(judged(200, body).is_err(), "{body}");
        }
        assert!(matches!(judged(202, r#"{"result":[]}"#), Err(Fault::Lost(_))));
    }

    #[test]
    fn only_api_errors_are_rejections_and_secrets_are_redacted() {
        assert!(matches!(judged(404, "<html>"), Err(Fault::NotDone(_))));
        assert!(matches!(judged(409, r#"{"error":"Locked"}"#), Err(Fault::NotDone(_))));
        let Err(Fault::Refused(refusal)) = judged(409, r#"{"error":"blocked sesame"}"#) else {
            panic!()
        };
        assert_eq!(refusal.excerpt, "blocked ***");
    }

    #[test]
    fn retry_after_date_uses_the_instances_clock() {
        let mut headers = HeaderMap::new();
        headers.insert("date", "Thu, 01 Jan 2026 00:00:00 GMT".parse().unwrap());
        headers.insert("retry-after", "Thu, 01 Jan 2026 00:30:00 GMT".parse().unwrap());
        assert_eq!(retry_after(&headers), Some(Duration::from_secs(1800)));
    }
}
