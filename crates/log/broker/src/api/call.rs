//! The header fields that identify a request (`Call`), and the kinds of reply that a handler can
//! return (`Reply`).

use std::pin::Pin;
use std::time::Instant;

use bytes::{Bytes, BytesMut};
use highwater_protocol::{ApiKey, DecodeError, Message, Reader, Request, RequestHeader, frame};
use highwater_storage::Slice;

use super::error_counts::ErrorCounts;
use crate::counters;
use crate::wire::answer::Answer;
use crate::wire::sendfile_writer::SendfileWriter;

type Pending<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// The value that a request handler returns: a finished response, or a way to produce the response
/// later.
///
/// A connection's requests are started in order and answered in order. A handler makes its changes
/// to the log before it returns. Any waiting, for example for an fsync, happens afterwards.
pub(crate) enum Reply {
    /// A response that can be sent immediately.
    Ready(Answer),
    /// A future that returns the response once the operation has completed.
    Later(Pending<Answer>),
    /// A Fetch request that runs only after all earlier responses on the connection have been sent.
    ///
    /// The closure may send records directly through the given writer. It returns the unsent part
    /// of the response.
    Fetch(Box<dyn FnOnce(Option<SendfileWriter>) -> Pending<std::io::Result<Answer>> + Send>),
    /// The client expects no response (Produce with `acks=0`).
    Silent,
}

/// An error that makes the broker close the connection instead of responding to the request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("API key {0} is not supported")]
    NotOffered(i16),
    #[error("{api:?} version {version} is not supported")]
    Version { api: ApiKey, version: i16 },
    #[error("malformed request: {0}")]
    Malformed(#[from] DecodeError),
    #[error("received a {0:?} request before authentication completed")]
    BeforeLogin(ApiKey),
    #[error("the session expired and the client sent a request without reauthenticating")]
    LoginOver,
    #[error("the authenticated user was removed")]
    Removed,
    #[error("a request with acks=0 failed; the connection is closed to notify the client")]
    Unanswered,
}

/// The request metadata needed to encode and count its response.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Call {
    pub(crate) api: ApiKey,
    pub(crate) version: i16,
    pub(crate) correlation_id: i32,
    pub(super) began: Instant,
}

impl Call {
    /// Parses the API key, version and correlation id, which start every request in every version.
    pub(crate) fn read(frame: &[u8]) -> Result<Self, RequestError> {
        let [k0, k1, v0, v1, c0, c1, c2, c3, ..] = *frame else {
            return Err(DecodeError::Truncated { needed: 8, left: frame.len() }.into());
        };
        let key = i16::from_be_bytes([k0, k1]);
        Ok(Self {
            api: ApiKey::try_from(key).map_err(|_| RequestError::NotOffered(key))?,
            version: i16::from_be_bytes([v0, v1]),
            correlation_id: i32::from_be_bytes([c0, c1, c2, c3]),
            began: Instant::now(),
        })
    }

    /// Decodes a request from a frame that still includes the request header. Rejects an
    /// unsupported API version.
    pub(crate) fn request<R: Request>(self, mut frame: Bytes) -> Result<R, RequestError> {
        if !R::VERSIONS.contains(&self.version) {
            return Err(RequestError::Version { api: self.api, version: self.version });
        }
        RequestHeader::decode(&mut frame)?;
        Ok(self.decode(frame)?)
    }

    /// Decodes a request body. Trailing bytes are ignored, as in Apache Kafka: librdkafka 2.16
    /// sends three extra bytes after a Metadata request for all topics.
    pub(super) fn decode<R: Request>(self, body: Bytes) -> Result<R, DecodeError> {
        R::decode(&mut Reader::new(body), self.version)
    }

    /// Encodes a response as a reply that can be sent immediately.
    pub(super) fn ready<M: Message + ErrorCounts>(
        self,
        response: &M,
    ) -> Result<Reply, RequestError> {
        Ok(Reply::Ready(self.answer(response)))
    }

    /// Encodes a response and records it in the metrics.
    pub(crate) fn answer<M: Message + ErrorCounts>(self, response: &M) -> Answer {
        self.answer_with_slices(response, Vec::new())
    }

    /// Encodes a response without copying its record batches into memory, and records it in the
    /// metrics.
    ///
    /// The encoder leaves a gap for each partition's record batches. `slices` lists, for each gap
    /// in order, the ranges of log files to send in its place.
    pub(crate) fn answer_with_slices<M: Message + ErrorCounts>(
        self,
        response: &M,
        slices: Vec<Vec<Slice>>,
    ) -> Answer {
        let mut bytes = BytesMut::new();
        let gaps = frame::encode_around(&mut bytes, self.version, self.correlation_id, response);
        self.count(response);
        Answer::with_slices(bytes.freeze(), &gaps, slices)
    }

    /// Records a response in the metrics, even if it is not sent.
    pub(crate) fn count(self, response: &impl ErrorCounts) {
        let api = self.api.name();
        counters::answered(api, self.began);
        response.each_error(&mut |error| {
            if !error.is_ok() {
                counters::failed(api, error.name().unwrap_or("OTHER"));
            }
        });
    }
}
