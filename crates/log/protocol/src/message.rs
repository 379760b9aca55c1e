//! The traits that all messages implement.

use std::ops::RangeInclusive;

use bytes::{Bytes, BytesMut};

use crate::external_records::Gap;
use crate::reader::Reader;
use crate::{ApiKey, DecodeError};

/// The body of a request or a response.
pub trait Message: Sized {
    /// The message's API.
    const KEY: ApiKey;
    /// The versions that can be decoded and encoded.
    const VERSIONS: RangeInclusive<i16>;
    /// The first version with compact lengths and tagged fields (KIP-482).
    const FLEXIBLE_FROM: i16;

    /// Decodes the message and advances the reader past it.
    ///
    /// # Errors
    /// Any [`DecodeError`] if the bytes are not a valid message of this version.
    fn decode(reader: &mut Reader, version: i16) -> Result<Self, DecodeError>;

    /// Appends the message in the given version. Fields that the version lacks are omitted, and
    /// null becomes empty in a non-nullable field. A string that exceeds the version's limit
    /// (32,767 bytes before the flexible versions) is truncated.
    fn encode(&self, out: &mut BytesMut, version: i16) {
        let gaps = self.encode_around(out, version);
        debug_assert!(gaps.is_empty(), "what lies apart is sent by who encodes around it");
    }

    /// Like [`Message::encode`], but omits [external records](crate::Records::Apart). Returns their
    /// gaps in ascending order, measured from the start of `out`.
    fn encode_around(&self, out: &mut BytesMut, version: i16) -> Vec<Gap>;

    /// Decodes a body that contains exactly this message.
    ///
    /// # Errors
    /// Any [`DecodeError`], including [`DecodeError::Trailing`] if bytes follow the message.
    fn decode_body(body: Bytes, version: i16) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(body);
        let message = Self::decode(&mut reader, version)?;
        reader.finish()?;
        Ok(message)
    }
}

/// The body of a request.
pub trait Request: Message {
    /// The type of the response body.
    type Response: Message;

    /// Returns the time for which a quota throttles the client after a response, in milliseconds.
    fn throttle_time_ms(_response: &Self::Response) -> i32 {
        0
    }
}
