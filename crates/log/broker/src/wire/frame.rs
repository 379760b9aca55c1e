//! Reads request frames: a four-byte length followed by the request.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt};
use tokio::time::timeout;

use super::memory_pool::{MemoryPool, MemoryReservation};
use super::min_rate::{MinRate, TooSlow};

/// Size in bytes of a frame's length prefix.
const PREFIX_BYTES: usize = 4;
/// Minimum request size in bytes: API key, API version and correlation id.
const MIN_REQUEST_BYTES: usize = 8;
/// The size in bytes of the first read of each request. An idle connection uses no more buffer
/// space than this.
const FIRST_READ_BYTES: usize = 512;
/// The largest step, in bytes, by which a read buffer grows while it is smaller than this size. A
/// larger buffer doubles instead.
const CHUNK: usize = 16 << 10;
/// Upper limit in bytes on the buffer space that is allocated for a frame before its bytes arrive.
/// The amount allocated depends on the length of the previous frame.
const MAX_PREALLOCATION: usize = 1 << 20;

/// A received request and its reservation in the shared memory pool.
#[derive(Debug)]
pub(crate) struct Frame {
    pub(crate) bytes: Bytes,
    /// The request's reservation in the shared memory pool, kept until the request has been
    /// started.
    pub(crate) reservation: MemoryReservation,
}

/// An error that prevents further frames from being read.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FrameError {
    #[error("invalid frame length of {0} bytes")]
    Length(i32),
    #[error(
        "a request for API {key} version {version} declares {length} bytes, but the limit is {limit}"
    )]
    TooLong { key: i16, version: i16, length: usize, limit: usize },
    #[error("timed out reading a request: {0}")]
    Slow(#[from] TooSlow),
    #[error("the connection was idle for {0:?}")]
    Idle(Duration),
    #[error("timed out after {0:?} waiting for memory for a request")]
    NoMemory(Duration),
    #[error("the client closed the connection in the middle of a request")]
    Cut,
    #[error("read failed: {0}")]
    Io(#[from] std::io::Error),
}

/// Size limits and timeouts for reading frames.
pub(crate) struct FramePolicy {
    /// Returns the maximum frame size in bytes for an API key and version.
    pub(crate) limit: Box<dyn Fn(i16, i16) -> usize + Send + Sync>,
    pub(crate) idle: Duration,
    pub(crate) rate: MinRate,
}

/// Reads length-prefixed request frames from a connection.
///
/// The buffer grows according to the bytes actually received for the current or previous frame. A
/// large declared length alone does not allocate memory.
pub(crate) struct FrameReader<R> {
    source: R,
    buffer: BytesMut,
    pool: MemoryPool,
    /// The previous frame's length, capped at `MAX_PREALLOCATION`. The buffer may grow by this much
    /// at once, because the peer has already sent a frame of that size.
    previous_length: usize,
}

impl<R: AsyncRead + Unpin> FrameReader<R> {
    pub(crate) fn new(source: R, pool: MemoryPool) -> Self {
        Self { source, buffer: BytesMut::new(), pool, previous_length: 0 }
    }

    /// Reads the next frame. Returns None if the peer closes the connection between frames.
    pub(crate) async fn next(&mut self, policy: &FramePolicy) -> Result<Option<Frame>, FrameError> {
        if !self.begin(policy).await? {
            return Ok(None);
        }
        let mut reservation = MemoryReservation::default();
        let mut rate = policy.rate.begin();
        self.fill(PREFIX_BYTES, &mut reservation, rate).await?;
        let length = declared_length(&self.buffer)?;

        // The size limit depends on the API key and version, so read them before the rest.
        self.fill(PREFIX_BYTES + MIN_REQUEST_BYTES, &mut reservation, rate).await?;
        check_length(length, &self.buffer, policy)?;

        rate.allow(length);
        self.fill(PREFIX_BYTES + length, &mut reservation, rate).await?;
        self.previous_length = length.min(MAX_PREALLOCATION);
        Ok(Some(self.take(length, reservation)))
    }

    /// Reads the next frame of at most `limit` bytes, without expecting a request header.
    pub(crate) async fn next_raw(
        &mut self,
        policy: &FramePolicy,
        limit: usize,
    ) -> Result<Option<Frame>, FrameError> {
        if !self.begin(policy).await? {
            return Ok(None);
        }
        let mut reservation = MemoryReservation::default();
        let rate = policy.rate.begin();
        self.fill(PREFIX_BYTES, &mut reservation, rate).await?;
        let declared = self.buffer.first_chunk().map_or(0, |length| i32::from_be_bytes(*length));
        let length = usize::try_from(declared)
            .ok()
            .filter(|length| *length <= limit)
            .ok_or(FrameError::Length(declared))?;
        self.fill(PREFIX_BYTES + length, &mut reservation, rate).await?;
        Ok(Some(self.take(length, reservation)))
    }

    /// Removes a complete frame from the read buffer.
    ///
    /// The frame becomes the only owner of its memory, so that the log can update a record batch's
    /// header without copying the batch.
    fn take(&mut self, length: usize, reservation: MemoryReservation) -> Frame {
        let mut bytes = self.buffer.split_to(PREFIX_BYTES + length).freeze();
        // Copy the read-ahead bytes, so that they no longer share the frame's allocation.
        if self.buffer.len() < length {
            self.buffer = BytesMut::from(&*self.buffer);
        }
        Frame { bytes: bytes.split_off(PREFIX_BYTES), reservation }
    }

    /// Waits for the first byte of a frame. Returns false if the peer closes the connection first.
    async fn begin(&mut self, policy: &FramePolicy) -> Result<bool, FrameError> {
        if !self.buffer.is_empty() {
            return Ok(true);
        }
        // The remainder of the previous buffer would keep its whole allocation alive.
        self.buffer = BytesMut::new();
        let mut first = [0; FIRST_READ_BYTES];
        let read = timeout(policy.idle, self.source.read(&mut first)).await;
        let read = ignore_unexpected_eof(read.map_err(|_| FrameError::Idle(policy.idle))?)?;
        self.buffer.extend_from_slice(first.get(..read).unwrap_or_default());
        Ok(read > 0)
    }

    /// Reads until the buffer holds `target` bytes.
    async fn fill(
        &mut self,
        target: usize,
        reservation: &mut MemoryReservation,
        rate: MinRate,
    ) -> Result<(), FrameError> {
        while self.buffer.len() < target {
            let room = (target - self.buffer.len())
                .min(growth(self.buffer.len().max(self.previous_length)));
            timeout(rate.stall, self.pool.grow_reservation(reservation, self.buffer.len() + room))
                .await
                .map_err(|_| FrameError::NoMemory(rate.stall))?;
            if rate.enforce(self.read_some(room)).await?? == 0 {
                return Err(FrameError::Cut);
            }
        }
        Ok(())
    }

    async fn read_some(&mut self, room: usize) -> std::io::Result<usize> {
        // `reserve` may double the buffer, so call it only when little capacity is left.
        if self.buffer.capacity() - self.buffer.len() < room.min(FIRST_READ_BYTES / 2) {
            self.buffer.reserve(room);
        }
        ignore_unexpected_eof(self.source.read_buf(&mut self.buffer).await)
    }

    /// Waits until the peer closes the connection, reading ahead up to `CHUNK` bytes. A read error
    /// counts as a close.
    pub(crate) async fn wait_for_disconnect(&mut self) {
        while self.buffer.len() < CHUNK {
            match self.read_some(CHUNK).await {
                Ok(0) | Err(_) => return,
                Ok(_) => {}
            }
        }
        std::future::pending().await
    }
}

/// Converts an `UnexpectedEof` read error into a normal end of stream.
///
/// Java clients disconnect without sending the TLS `close_notify` alert, and rustls reports that as
/// `UnexpectedEof`. Ignoring the error is safe, because a truncated frame is detected by its length
/// prefix.
fn ignore_unexpected_eof(read: std::io::Result<usize>) -> std::io::Result<usize> {
    match read {
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => Ok(0),
        read => read,
    }
}

/// Returns the number of bytes by which the read buffer may grow after `received` bytes were received.
///
/// A small buffer grows by eight times `received`, but by at least `FIRST_READ_BYTES` and at most `CHUNK` bytes. A
/// large buffer doubles, which keeps the cost of copying linear.
fn growth(received: usize) -> usize {
    received.max(received.saturating_mul(8).clamp(FIRST_READ_BYTES, CHUNK))
}

/// Returns the declared length of the frame at the start of `buffer`.
fn declared_length(buffer: &[u8]) -> Result<usize, FrameError> {
    let declared = buffer.first_chunk().map_or(0, |length| i32::from_be_bytes(*length));
    usize::try_from(declared)
        .ok()
        .filter(|length| *length >= MIN_REQUEST_BYTES)
        .ok_or(FrameError::Length(declared))
}

/// Checks a frame's length against the limit for its API key and version.
fn check_length(length: usize, buffer: &[u8], policy: &FramePolicy) -> Result<(), FrameError> {
    let [_, _, _, _, k0, k1, v0, v1, ..] = *buffer else { return Err(FrameError::Cut) };
    let key = i16::from_be_bytes([k0, k1]);
    let version = i16::from_be_bytes([v0, v1]);
    let limit = (policy.limit)(key, version);
    if length > limit {
        return Err(FrameError::TooLong { key, version, length, limit });
    }
    Ok(())
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use std::pin::Pin;
    use std::task::{Context, Poll};

    use tokio::io::{AsyncWriteExt, DuplexStream, ReadBuf, duplex};

    use super::*;

    fn policy() -> FramePolicy {
        FramePolicy {
            limit: Box::new(|_, _| 1 << 30),
            idle: Duration::from_millis(50),
            rate: MinRate::new(Duration::from_millis(50), 1 << 20),
        }
    }

    fn reader(pool: usize) -> (DuplexStream, FrameReader<DuplexStream>) {
        let (near, far) = duplex(1 << 20);
        (near, FrameReader::new(far, MemoryPool::new(pool)))
    }

    fn framed(body: &[u8]) -> Vec<u8> {
        let length = u32::try_from(body.len()).unwrap();
        [&length.to_be_bytes(), body].concat()
    }

    /// A reader that behaves like rustls when the peer closes without `close_notify`.
    struct Wordless(&'static [u8]);

    impl AsyncRead for Wordless {
        fn poll_read(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
            into: &mut ReadBuf<'_>,
        ) -> Poll<std::io::Result<()>> {
            let bytes = std::mem::take(&mut self.0);
            if bytes.is_empty() {
                return Poll::Ready(Err(std::io::ErrorKind::UnexpectedEof.into()));
            }
            into.put_slice(bytes);
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test(start_paused = true)]
    async fn tls_close_without_close_notify_is_end_of_stream() {
        let mut between = FrameReader::new(Wordless(&[]), MemoryPool::new(1 << 20));
        assert!(between.next(&policy()).await.unwrap().is_none());
        let mut within = FrameReader::new(Wordless(&[0, 0]), MemoryPool::new(1 << 20));
        assert!(matches!(within.next(&policy()).await, Err(FrameError::Cut)));
    }

    #[tokio::test(start_paused = true)]
    async fn frames_are_reassembled_from_chunks_of_any_size() {
        let bodies = [vec![1; 8], vec![2; 70_000], vec![3; 9]];
        let sent: Vec<u8> = bodies.iter().flat_map(|body| framed(body)).collect();
        for size in [1, 7, 4096, sent.len()] {
            let (mut near, mut frames) = reader(1 << 30);
            let chunks = sent.clone();
            let sending = tokio::spawn(async move {
                for chunk in chunks.chunks(size) {
                    near.write_all(chunk).await.unwrap();
                }
            });
            for body in &bodies {
                let frame = frames.next(&policy()).await.unwrap().unwrap();
                assert_eq!(frame.bytes, body, "in pieces of {size}");
            }
            assert!(frames.next(&policy()).await.unwrap().is_none());
            sending.await.unwrap();
        }
    }

    #[tokio::test(start_paused = true)]
    async fn raw_frame_has_a_maximum_length_but_no_minimum() {
        let (mut near, mut frames) = reader(1 << 30);
        for body in [&b""[..], b"abc"] {
            near.write_all(&framed(body)).await.unwrap();
            let frame = frames.next_raw(&policy(), 3).await.unwrap().unwrap();
            assert_eq!(frame.bytes, body);
        }
        for length in [4_i32, -1] {
            let (mut near, mut frames) = reader(1 << 30);
            near.write_all(&length.to_be_bytes()).await.unwrap();
            let error = frames.next_raw(&policy(), 3).await.unwrap_err();
            assert!(matches!(error, FrameError::Length(_)), "{error}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn false_declared_length_allocates_no_memory() {
        let (mut near, mut frames) = reader(1 << 30);
        near.write_all(&(1_i32 << 29).to_be_bytes()).await.unwrap();
        near.write_all(&[0; 100]).await.unwrap();
        let error = frames.next(&policy()).await.unwrap_err();
        assert!(matches!(error, FrameError::Slow(TooSlow::Stalled(_))), "{error}");
        assert!(frames.buffer.capacity() <= 2 * FIRST_READ_BYTES, "{}", frames.buffer.capacity());
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connection_holds_no_buffer() {
        let (mut near, mut frames) = reader(1 << 30);
        near.write_all(&framed(&vec![0; 500_000])).await.unwrap();
        drop(frames.next(&policy()).await.unwrap());
        assert!(frames.next(&policy()).await.is_err());
        assert_eq!(frames.buffer.capacity(), 0);
    }

    /// A client cannot avoid the timeout by sending its request one byte at a time.
    #[tokio::test(start_paused = true)]
    async fn request_below_the_minimum_rate_times_out() {
        let (mut near, mut frames) = reader(1 << 30);
        let time = Duration::from_millis(200);
        let policy = FramePolicy { rate: MinRate::new(time, 1_000), ..policy() };
        near.write_all(&900_i32.to_be_bytes()).await.unwrap();
        let dripping = tokio::spawn(async move {
            while near.write_all(&[0]).await.is_ok() {
                tokio::time::sleep(time / 20).await;
            }
        });
        let error = frames.next(&policy).await.unwrap_err();
        assert!(matches!(error, FrameError::Slow(TooSlow::Dripping { .. })), "{error}");
        drop(frames);
        dripping.await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn frame_times_out_waiting_for_memory() {
        let (mut near, mut frames) = reader(128 << 10);
        near.write_all(&framed(&vec![0; 500_000])).await.unwrap();
        let error = frames.next(&policy()).await.unwrap_err();
        assert!(matches!(error, FrameError::NoMemory(_)), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn eof_within_a_frame_is_an_error() {
        let (mut near, mut frames) = reader(1 << 30);
        near.write_all(&framed(&[0; 8])).await.unwrap();
        near.write_all(&[0, 0]).await.unwrap();
        drop(near);
        assert!(frames.next(&policy()).await.unwrap().is_some());
        assert!(matches!(frames.next(&policy()).await.unwrap_err(), FrameError::Cut));
    }
}
