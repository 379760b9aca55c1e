//! The [`Transport`] trait, and the answers from which the engine decides what to do next.

use std::time::Duration;

use async_trait::async_trait;
use highwater_connector::{ConnectorError, SinkContext};
use highwater_net::Backoff;

use crate::request::Request;

/// Sends requests to one receiver. It keeps no queue, and never retries.
#[async_trait]
pub trait Transport: Send + Sync {
    /// Returns the receiver's name for the status and the log. It must contain no secret.
    fn receiver(&self) -> &str;

    /// Returns the limits of requests. They must not change.
    fn limits(&self) -> Limits;

    /// Returns the rules for failed requests. They must not change.
    fn retry_policy(&self) -> RetryPolicy;

    /// Sends a request once, within a timeout. The engine may cancel the call.
    ///
    /// A request is accepted only if all its events are durable at the receiver. Otherwise all of them
    /// are sent again, with the same ids.
    ///
    /// `context` supplies rotated secrets. It is `None` if the request belongs to no task, in which
    /// case the transport has just been created.
    async fn send(&self, request: &Request, context: Option<&dyn SinkContext>) -> Response;

    /// Adds the destination's error code and remedy to a failure that `what` describes.
    fn error(&self, failure: Failure, what: String) -> ConnectorError;
}

/// The limits of one task's requests.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The maximum number of concurrent requests. With 1, a partition's order is kept across keys.
    pub requests: usize,
    /// The maximum number of events in a request.
    pub batch_records: usize,
    /// The maximum size of a batch as a JSON array. A larger event is sent alone.
    pub batch_bytes: usize,
    /// The longest time for which a message waits for its batch to fill.
    pub batch_wait: Duration,
}

impl Limits {
    /// Returns true if a request can have several events.
    pub const fn is_batched(&self) -> bool {
        self.batch_records > 1
    }
}

/// The rules for failed requests. By default, a request is retried without a limit.
#[derive(Clone, Debug, Default)]
pub struct RetryPolicy {
    /// The delays between the attempts of one request.
    pub backoff: Backoff,
    /// The number of failures after which a record becomes a dead letter. Failures count only while
    /// the receiver accepts other requests.
    pub max_attempts: Option<u64>,
    /// The number of consecutive rejected records that may be skipped. One more stops the task.
    pub max_rejections: Option<u64>,
    /// The time for which a refusal with [`Cause::MissingTarget`] is retried.
    pub missing_target_limit: Duration,
}

/// The result of one request.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The receiver has all events of the request.
    Accepted,
    /// The same request may succeed later.
    Retry(Cause),
    /// The receiver does not accept one of the events. The engine splits the batch to find it, and
    /// applies `errors.tolerance` to its record.
    Rejected(Cause),
    /// The problem is not in the events and needs an operator, so the task stops.
    Refused(Cause),
}

impl Outcome {
    pub(crate) const fn cause(self) -> Option<Cause> {
        match self {
            Self::Accepted => None,
            Self::Retry(cause) | Self::Rejected(cause) | Self::Refused(cause) => Some(cause),
        }
    }
}

/// The kind of a failure, from which the engine tells a bad record from an outage.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Cause {
    /// The connection failed, or the request timed out.
    NoAnswer,
    /// The receiver asks for fewer requests.
    Throttled,
    /// The receiver, or a proxy before it, reports that it is overloaded or down.
    Unavailable,
    /// The receiver does not accept the login.
    Login,
    /// The request failed with a secret that has been rotated since. It says nothing about the
    /// receiver or the record.
    StaleSecret,
    /// The request's target does not exist.
    MissingTarget,
    /// Any other answer, with the receiver's code. Equal codes count as the same answer.
    Other(u16),
}

impl Cause {
    /// Returns true if another record could have had another answer.
    pub(crate) const fn may_concern_record(self) -> bool {
        !matches!(self, Self::NoAnswer | Self::Throttled | Self::Unavailable)
    }
}

/// The answer to one request. All but the first three fields are only shown in the list of attempts.
#[derive(Debug)]
pub struct Response {
    /// The meaning of the answer.
    pub outcome: Outcome,
    /// The time for which the task must send nothing, if the request is retried.
    pub retry_after: Duration,
    /// The description of a failure. It is logged, so it must contain no secret and no row data.
    pub error: String,
    /// The protocol's name for the request.
    pub method: String,
    /// The protocol's code for the answer.
    pub status: Option<u16>,
    /// The receiver's own text.
    pub text: String,
    /// The time until the answer, if that is not the duration of [`Transport::send`].
    pub latency: Option<Duration>,
}

impl Response {
    /// Creates the response to a request that succeeded.
    pub fn accepted() -> Self {
        Self {
            outcome: Outcome::Accepted,
            retry_after: Duration::ZERO,
            error: String::new(),
            method: "SEND".to_owned(),
            status: None,
            text: String::new(),
            latency: None,
        }
    }

    /// Creates the response to a request that failed.
    pub fn failed(outcome: Outcome, error: impl Into<String>) -> Self {
        Self { outcome, error: error.into(), ..Self::accepted() }
    }
}

/// A failure that the engine reports to the worker.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Failure {
    /// Requests are failing. The error must be one that the worker retries.
    Unavailable,
    /// A record cannot be encoded, was rejected, or has used all its attempts.
    BadRecord,
    /// A request was refused.
    Refused {
        /// The [`Response::status`] of the refusal.
        status: Option<u16>,
    },
    /// More records in a row were rejected than [`RetryPolicy::max_rejections`] allows.
    RejectsAll,
}
