//! Splits a byte stream into PostgreSQL protocol frames (tag, length, body), with a size limit and
//! without copying.

use bytes::{Buf as _, Bytes, BytesMut};

/// The number of leading bytes that are kept of an oversized frame, so that the message and its
/// table can be identified.
const PREFIX_BYTES: usize = 16 * 1024;

/// The free buffer space, in bytes, below which more is reserved.
const MIN_FREE_BYTES: usize = 16 * 1024;

/// One message from the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Frame {
    /// A message within the size limit.
    Whole { tag: u8, body: Bytes },
    /// The start of an oversized message. The rest is read and discarded.
    Cut { tag: u8, size: usize, prefix: Bytes },
}

/// The error for an invalid frame whose declared length is less than 4, the size of the length
/// field itself.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
#[error("invalid message length of {0} bytes; the peer is not using the PostgreSQL protocol")]
pub(crate) struct FrameError(u32);

/// Buffers received bytes and splits them into frames.
#[derive(Debug)]
pub(crate) struct FrameBuffer {
    bytes: BytesMut,
    limit: usize,
    /// Bytes of an oversized frame that remain to be discarded.
    skip: usize,
}

impl FrameBuffer {
    /// Creates a buffer for frame bodies of up to `limit` bytes.
    pub(crate) fn new(limit: usize) -> Self {
        Self { bytes: BytesMut::new(), limit, skip: 0 }
    }

    /// Changes the size limit for subsequent frames.
    pub(crate) const fn set_limit(&mut self, limit: usize) {
        self.limit = limit;
    }

    /// Returns the buffer to read into. If it is nearly full, `room` bytes are reserved, so that
    /// many small reads share one allocation.
    pub(crate) fn space(&mut self, room: usize) -> &mut BytesMut {
        if self.bytes.capacity() - self.bytes.len() < room.min(MIN_FREE_BYTES) {
            self.bytes.reserve(room);
        }
        &mut self.bytes
    }

    /// Returns the next frame, or `None` if it has not fully arrived.
    ///
    /// # Errors
    /// When the frame length is invalid.
    pub(crate) fn next(&mut self) -> Result<Option<Frame>, FrameError> {
        let dropped = self.skip.min(self.bytes.len());
        self.bytes.advance(dropped);
        self.skip -= dropped;
        let (Some(&tag), Some(&[a, b, c, d])) =
            (self.bytes.first(), self.bytes.get(1..5).and_then(<[u8]>::first_chunk))
        else {
            return Ok(None);
        };

        let claimed = u32::from_be_bytes([a, b, c, d]);
        let size = usize::try_from(claimed).unwrap_or(usize::MAX);
        let size = size.checked_sub(4).ok_or(FrameError(claimed))?;
        let kept_bytes = if size > self.limit { size.min(PREFIX_BYTES) } else { size };
        if self.bytes.len() < 5 + kept_bytes {
            return Ok(None);
        }

        self.bytes.advance(5);
        let body = self.bytes.split_to(kept_bytes).freeze();
        if size > self.limit {
            self.skip = size - kept_bytes;
            return Ok(Some(Frame::Cut { tag, size, prefix: body }));
        }
        Ok(Some(Frame::Whole { tag, body }))
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn wire(frames: &[(u8, Vec<u8>)]) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (tag, body) in frames {
            bytes.push(*tag);
            bytes.extend(u32::try_from(body.len() + 4).unwrap().to_be_bytes());
            bytes.extend(body);
        }
        bytes
    }

    fn read(bytes: &[u8], step: usize, limit: usize) -> Vec<Frame> {
        let mut buffer = FrameBuffer::new(limit);
        let mut frames = Vec::new();
        for chunk in bytes.chunks(step) {
            buffer.space(chunk.len()).extend_from_slice(chunk);
            while let Some(frame) = buffer.next().unwrap() {
                frames.push(frame);
            }
        }
        frames
    }

    proptest! {
        #![proptest_config(highwater_testkit::config(256))]

        #[test]
        fn frames_are_reassembled_from_reads_of_any_size(
            frames in prop::collection::vec((any::<u8>(), prop::collection::vec(any::<u8>(), 0..40)), 0..8),
            step in 1_usize..50,
        ) {
            let expected: Vec<Frame> = frames
                .iter()
                .map(|(tag, body)| {
                    let body = Bytes::from(body.clone());
                    match body.len() {
                        size @ 21.. => Frame::Cut { tag: *tag, size, prefix: body },
                        _ => Frame::Whole { tag: *tag, body },
                    }
                })
                .collect();
            prop_assert_eq!(read(&wire(&frames), step, 20), expected);
        }

        #[test]
        fn arbitrary_bytes_do_not_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let mut buffer = FrameBuffer::new(64);
            buffer.space(bytes.len()).extend_from_slice(&bytes);
            while let Ok(Some(_)) = buffer.next() {}
        }
    }

    #[test]
    fn oversized_frame_is_truncated_and_the_next_is_read() {
        let frames = wire(&[(b'd', vec![7; 100_000]), (b'k', vec![1])]);
        let read = read(&frames, 1000, 50_000);
        let Frame::Cut { tag: b'd', size: 100_000, prefix } = &read[0] else { panic!("{read:?}") };
        assert_eq!(prefix.len(), PREFIX_BYTES);
        assert_eq!(read[1], Frame::Whole { tag: b'k', body: Bytes::from_static(&[1]) });
    }

    #[test]
    fn invalid_frame_length_is_rejected() {
        let mut buffer = FrameBuffer::new(64);
        buffer.space(5).extend_from_slice(&[b'R', 0, 0, 0, 3]);
        assert_eq!(buffer.next(), Err(FrameError(3)));
    }
}
