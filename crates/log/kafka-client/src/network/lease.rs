//! The lease that limits how long a group member may act on its assignment.
//!
//! The coordinator reassigns a member's work after a session timeout without heartbeats. The lease
//! is shorter than that timeout. It counts from the time at which the member sent the last request
//! that the coordinator answered.
//!
//! An expired lease cannot be renewed, so a stalled process cannot resume writing after another
//! member has taken over.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::Instant;

/// A time limit on a group member's assignment. Clones share the same lease.
#[derive(Clone, Debug)]
pub struct Lease {
    span: Duration,
    /// Expiry time; `None` once the lease has ended.
    until: Arc<Mutex<Option<Instant>>>,
}

impl Lease {
    /// Creates a lease that expires `span` after `sent_at`, the time at which the request to the
    /// coordinator was sent.
    pub(crate) fn from(sent_at: Instant, span: Duration) -> Self {
        Self { span, until: Arc::new(Mutex::new(Some(sent_at + span))) }
    }

    /// Returns true if the lease is valid. An expired lease never becomes valid again.
    pub fn holds(&self) -> bool {
        let mut until = self.until.lock();
        if until.is_some_and(|until| Instant::now() >= until) {
            *until = None;
        }
        until.is_some()
    }

    /// Extends the lease after a response to a request sent at `sent_at`. Returns false if it had
    /// already ended.
    pub(crate) fn renew(&self, sent_at: Instant) -> bool {
        if !self.holds() {
            return false;
        }
        let mut until = self.until.lock();
        *until = until.map(|until| until.max(sent_at + self.span));
        until.is_some()
    }

    /// Returns the remaining time.
    pub(crate) fn left(&self) -> Duration {
        let until = *self.until.lock();
        until.map_or(Duration::ZERO, |until| until.saturating_duration_since(Instant::now()))
    }

    /// Ends the lease permanently.
    pub fn end(&self) {
        *self.until.lock() = None;
    }
}

/// A stream that rejects writes once its lease has ended. The lease is checked at every socket
/// write, so queued requests are not sent either.
#[derive(Debug)]
pub(crate) struct Leased<S> {
    io: S,
    lease: Option<Lease>,
}

impl<S> Leased<S> {
    pub(crate) const fn over(io: S, lease: Option<Lease>) -> Self {
        Self { io, lease }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Leased<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Leased<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.lease.as_ref().is_some_and(|lease| !lease.holds()) {
            return Poll::Ready(Err(io::Error::other("the group member's lease has expired")));
        }
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::time::advance;

    use super::*;

    const SPAN: Duration = Duration::from_secs(6);

    #[tokio::test(start_paused = true)]
    async fn lease_counts_from_the_request_and_expires_permanently() {
        let sent_at = Instant::now();
        advance(Duration::from_secs(2)).await;
        let lease = Lease::from(sent_at, SPAN);
        assert_eq!(lease.left(), Duration::from_secs(4));
        assert!(lease.renew(Instant::now()), "an answer lengthens it");
        assert!(lease.renew(sent_at), "an older one does not shorten it");
        assert_eq!(lease.left(), SPAN);
        advance(SPAN).await;
        assert!(!lease.renew(Instant::now()), "it is too late");
        assert!(!lease.holds() && lease.left().is_zero());
    }

    #[tokio::test(start_paused = true)]
    async fn stream_rejects_writes_after_the_lease_ends() {
        let lease = Lease::from(Instant::now(), SPAN);
        let (io, _other) = tokio::io::duplex(64);
        let mut io = Leased::over(io, Some(lease.clone()));
        io.write_all(b"before").await.unwrap();
        lease.end();
        assert!(io.write_all(b"behind").await.is_err());
    }
}
