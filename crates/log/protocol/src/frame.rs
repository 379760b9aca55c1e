//! Framing: each message is preceded by its length in four bytes.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use thiserror::Error;

use crate::{Gap, Message, Request, RequestHeader, ResponseHeader};

/// Size of the length prefix, in bytes.
pub const PREFIX: usize = 4;

/// Kafka's default maximum frame size (`socket.request.max.bytes`), in bytes.
pub const DEFAULT_MAX: usize = 100 << 20;

/// An invalid frame length. The connection must be closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
#[error(
    "frame length {length} is outside the range 0 to {max}; check that the peer uses the Kafka protocol \
     without TLS"
)]
pub struct FrameError {
    /// The length as sent.
    pub length: i32,
    /// The maximum allowed length.
    pub max: usize,
}

/// Decodes a length prefix.
///
/// # Errors
/// [`FrameError`] if the length is negative or above `max`.
pub fn length(prefix: [u8; PREFIX], max: usize) -> Result<usize, FrameError> {
    let length = i32::from_be_bytes(prefix);
    usize::try_from(length).ok().filter(|length| *length <= max).ok_or(FrameError { length, max })
}

/// Removes the first frame from `received` and returns it without its prefix. Returns `None` if the
/// frame is incomplete.
///
/// # Errors
/// [`FrameError`] if the length is negative or above `max`.
pub fn split(received: &mut BytesMut, max: usize) -> Result<Option<Bytes>, FrameError> {
    let Some(prefix) = received.first_chunk::<PREFIX>() else { return Ok(None) };
    let length = length(*prefix, max)?;
    if received.len() - PREFIX < length {
        return Ok(None);
    }
    received.advance(PREFIX);
    Ok(Some(received.split_to(length).freeze()))
}

/// Appends a request as one frame.
pub fn encode_request<R: Request>(
    out: &mut BytesMut,
    version: i16,
    correlation_id: i32,
    client_id: Option<&str>,
    request: &R,
) {
    let client_id = client_id.map(str::to_owned);
    let header = RequestHeader { api_key: R::KEY, api_version: version, correlation_id, client_id };
    let gaps = with_length_prefix(out, |out| {
        header.encode(out);
        request.encode_around(out, version)
    });
    debug_assert!(gaps.is_empty(), "no request lies apart");
}

/// Appends a response as one frame; `version` is that of the request it answers.
pub fn encode_response<M: Message>(
    out: &mut BytesMut,
    version: i16,
    correlation_id: i32,
    response: &M,
) {
    let gaps = encode_around(out, version, correlation_id, response);
    debug_assert!(gaps.is_empty(), "what lies apart is sent by who encodes around it");
}

/// Like [`encode_response`], but omits [external records](crate::Records::Apart). Returns their
/// gaps in ascending order, measured from the start of `out`. The frame's length includes them.
pub fn encode_around<M: Message>(
    out: &mut BytesMut,
    version: i16,
    correlation_id: i32,
    response: &M,
) -> Vec<Gap> {
    with_length_prefix(out, |out| {
        ResponseHeader { correlation_id }.encode(out, M::KEY, version);
        response.encode_around(out, version)
    })
}

/// Appends the output of `write` with a length prefix.
fn with_length_prefix(
    out: &mut BytesMut,
    write: impl FnOnce(&mut BytesMut) -> Vec<Gap>,
) -> Vec<Gap> {
    let start = out.len();
    // A placeholder for the length, which is known only afterwards.
    out.put_i32(0);
    let gaps = write(out);
    let external_bytes: usize = gaps.iter().map(|gap| gap.len).sum();
    let length = i32::try_from(out.len() - start - PREFIX + external_bytes).unwrap_or(i32::MAX);
    if let Some(prefix) = out.get_mut(start..start + PREFIX) {
        prefix.copy_from_slice(&length.to_be_bytes());
    }
    gaps
}
