//! Writes WebSocket frames to a client.
//!
//! The WebSocket library would copy outgoing data into a per-connection buffer that never shrinks.
//! This writer avoids that copy by writing the shared record buffers directly to the socket.

use std::collections::VecDeque;
use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::{Buf, Bytes};
use parking_lot::Mutex;
use tokio::io::AsyncWrite;
use tokio::time::Instant;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, Data, OpCode};

use crate::format::close_reason::CloseReason;

/// Maximum number of buffers per vectored write.
const MAX_WRITE_BUFFERS: usize = 64;

/// Maximum number of pings and pongs queued for a client that is not reading.
const MAX_QUEUED_CONTROLS: usize = 256;

/// The write half of a WebSocket connection, shared by the futures of one task. If a send is
/// cancelled in the middle of a frame, the next send completes that frame first.
pub(crate) struct FrameWriter(Mutex<Queue>);

struct Queue {
    socket: Pin<Box<dyn AsyncWrite + Send>>,
    unsent: VecDeque<Bytes>,
    has_message: bool,
    /// True if the socket's send buffer was full at the last write.
    was_full: bool,
    /// The number of control frames that were queued since the last complete flush.
    controls: usize,
    /// The time of the client's last sign of life.
    last_activity: Instant,
}

impl FrameWriter {
    pub(crate) fn new(socket: impl AsyncWrite + Send + 'static) -> Self {
        let socket = Box::pin(socket);
        let unsent = VecDeque::new();
        Self(Mutex::new(Queue {
            socket,
            unsent,
            has_message: false,
            was_full: false,
            controls: 0,
            last_activity: Instant::now(),
        }))
    }

    /// Sends `parts` as one text message, and waits until the socket has accepted it.
    pub(crate) async fn send(&self, parts: Vec<Bytes>) -> Result<(), CloseReason> {
        self.0.lock().push(OpCode::Data(Data::Text), parts);
        self.flush().await
    }

    /// Queues a control frame after the pending data.
    pub(super) fn control(&self, kind: Control, payload: Bytes) {
        let mut queue = self.0.lock();
        if queue.controls < MAX_QUEUED_CONTROLS || kind == Control::Close {
            queue.push(OpCode::Control(kind), vec![payload]);
        }
    }

    pub(super) async fn flush(&self) -> Result<(), CloseReason> {
        poll_fn(|cx| self.0.lock().poll_flush(cx)).await.map_err(|_| CloseReason::Left)
    }

    /// Shuts down the write half of the socket.
    pub(super) async fn shut_down(&self) -> Result<(), CloseReason> {
        poll_fn(|cx| self.0.lock().socket.as_mut().poll_shutdown(cx))
            .await
            .map_err(|_| CloseReason::Left)
    }

    pub(super) fn has_controls(&self) -> bool {
        self.0.lock().controls > 0
    }

    pub(super) fn has_message(&self) -> bool {
        self.0.lock().has_message
    }

    /// Records that the client has just responded, which restarts the timeout for detecting a dead
    /// connection.
    pub(super) fn mark_alive(&self) {
        self.0.lock().last_activity = Instant::now();
    }

    pub(super) fn silent_for(&self) -> Duration {
        self.0.lock().last_activity.elapsed()
    }
}

impl Queue {
    fn push(&mut self, opcode: OpCode, parts: Vec<Bytes>) {
        match opcode {
            OpCode::Data(_) => self.has_message = true,
            OpCode::Control(_) => self.controls += 1,
        }
        let mut head = Vec::new();
        let length = parts.iter().map(|part| part.len() as u64).sum();
        // Writing into a vector cannot fail.
        let _ = FrameHeader { opcode, ..FrameHeader::default() }.format(length, &mut head);
        self.unsent.push_back(head.into());
        self.unsent.extend(parts);
    }

    fn poll_flush(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.unsent.is_empty() {
            let parts: Vec<_> =
                self.unsent.iter().take(MAX_WRITE_BUFFERS).map(|it| IoSlice::new(it)).collect();
            let written = self.socket.as_mut().poll_write_vectored(cx, &parts);
            self.was_full |= written.is_pending();
            match ready!(written)? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.consume(written),
            }
        }
        ready!(self.socket.as_mut().poll_flush(cx))?;
        self.unsent.shrink_to(MAX_WRITE_BUFFERS);
        self.has_message = false;
        self.controls = 0;
        Poll::Ready(Ok(()))
    }

    /// Removes the first `bytes` bytes from the send queue after the socket has accepted them.
    ///
    /// If the socket's buffer was full before, the write proves that the client is reading, so the
    /// client counts as alive. Pings alone cannot show this, because a busy client may take long to
    /// reach a ping that is queued after the data.
    fn consume(&mut self, mut bytes: usize) {
        if std::mem::take(&mut self.was_full) {
            self.last_activity = Instant::now();
        }
        while let Some(part) = self.unsent.pop_front_if(|part| part.len() <= bytes) {
            bytes -= part.len();
        }
        if let Some(part) = self.unsent.front_mut() {
            part.advance(bytes);
        }
    }
}
