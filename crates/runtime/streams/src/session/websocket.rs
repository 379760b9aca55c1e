//! The WebSocket protocol (RFC 6455): the upgrade, incoming frames, liveness checks and the closing
//! handshake.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::StreamExt;
use hyper::header::SEC_WEBSOCKET_KEY;
use hyper::upgrade::Upgraded;
use hyper_util::rt::TokioIo;
use tokio::io::{self, Join, ReadHalf, Sink};
use tokio::time::{MissedTickBehavior, interval};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::error::ProtocolError;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;
use tokio_tungstenite::tungstenite::protocol::frame::coding::Control;
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tokio_tungstenite::tungstenite::{Error, Message};

use super::frame_writer::FrameWriter;
use crate::api_error::{ApiError, UPGRADE_MALFORMED};
use crate::format::close_reason::{CloseCode, CloseReason};

/// Maximum size in bytes of a message from a client. The limit is low because clients need not send
/// messages, and because memory for a frame is allocated before its data arrives.
const MAX_MESSAGE_BYTES: usize = 64 << 10;
/// Size of the WebSocket read buffer in bytes. It is large enough for control frames, which are the
/// only frames that clients may send.
const READ_BUFFER: usize = 256;

/// Validates an upgrade request and builds the response that accepts it.
pub(super) fn accept(request: &Request) -> Result<Response, ApiError> {
    let refused = |why: String| {
        let what = format!("invalid WebSocket upgrade request: {why}");
        ApiError::bad_request(UPGRADE_MALFORMED, what, "connect with a WebSocket client")
    };
    let key = request.headers().get(SEC_WEBSOCKET_KEY).and_then(|key| STANDARD.decode(key).ok());
    if key.is_none_or(|key| key.len() != 16) {
        return Err(refused("Sec-WebSocket-Key is not 16 bytes in base64".to_owned()));
    }
    create_response_with_body(request, Body::empty).map_err(|error| refused(error.to_string()))
}

/// The settings for detecting a dead connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Liveness {
    /// The interval between pings.
    pub(crate) ping_every: Duration,
    /// Maximum time that the client may go without responding or reading.
    pub(crate) silence: Duration,
}

/// The read half of a WebSocket connection.
///
/// The WebSocket library's automatic replies, such as pongs, are discarded. They could otherwise be
/// written in the middle of a frame that the [`FrameWriter`] is sending.
pub(crate) struct Inbox(WebSocketStream<Join<ReadHalf<TokioIo<Upgraded>>, Sink>>);

pub(crate) async fn split(socket: Upgraded) -> (FrameWriter, Inbox) {
    let (reading, writing) = io::split(TokioIo::new(socket));
    let config = WebSocketConfig::default()
        .max_message_size(Some(MAX_MESSAGE_BYTES))
        .max_frame_size(Some(MAX_MESSAGE_BYTES))
        .read_buffer_size(READ_BUFFER);
    let frames =
        WebSocketStream::from_raw_socket(io::join(reading, io::sink()), Role::Server, Some(config));
    (FrameWriter::new(writing), Inbox(frames.await))
}

impl Inbox {
    /// Handles incoming frames and sends pings until the connection must be closed.
    pub(super) async fn listen(&mut self, writer: &FrameWriter, liveness: Liveness) -> CloseReason {
        let mut ticks = interval(liveness.ping_every);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            let step = tokio::select! {
                biased;
                flushed = writer.flush(), if writer.has_controls() => flushed,
                frame = self.0.next() => answer(frame, writer),
                _ = ticks.tick() => ping(writer, liveness.silence),
            };
            if let Err(reason) = step {
                return reason;
            }
        }
    }

    /// Reads from the socket until the client closes the connection.
    ///
    /// Closing a socket that has unread input sends a TCP reset, and the client would then lose the
    /// messages that it has not read yet.
    pub(super) async fn drain(&mut self, writer: &FrameWriter) {
        while let Some(Ok(_)) = self.0.next().await {}
        if writer.shut_down().await.is_ok() {
            let _ = io::copy(self.0.get_mut(), &mut io::sink()).await;
        }
    }
}

/// The payload of a close frame.
pub(super) fn close_payload(code: u16, reason: &str) -> Bytes {
    [&code.to_be_bytes(), reason.as_bytes()].concat().into()
}

/// Handles an incoming frame. Clients may send only control frames.
fn answer(frame: Option<Result<Message, Error>>, writer: &FrameWriter) -> Result<(), CloseReason> {
    writer.mark_alive();
    match frame.ok_or(CloseReason::Left)?.map_err(close_reason_for)? {
        Message::Ping(payload) => writer.control(Control::Pong, payload),
        Message::Pong(_) => {}
        Message::Close(frame) => {
            let echo = frame.map(|frame| close_payload(frame.code.into(), ""));
            writer.control(Control::Close, echo.unwrap_or_default());
            return Err(CloseReason::Left);
        }
        _ => {
            let what = "the client sent a data message, but streams do not accept messages";
            return Err(CloseReason::closed(
                CloseCode::Unexpected,
                "message_unexpected",
                what,
                CONTROL_FRAMES_ONLY,
            ));
        }
    }
    Ok(())
}

const CONTROL_FRAMES_ONLY: &str = "send only control frames after the upgrade";

fn close_reason_for(error: Error) -> CloseReason {
    let (close, code) = match error {
        Error::Protocol(ProtocolError::ResetWithoutClosingHandshake) => return CloseReason::Left,
        Error::Capacity(_) => (CloseCode::TooLarge, "message_too_large"),
        Error::Utf8(_) => (CloseCode::NotText, "frame_malformed"),
        Error::Protocol(_) => (CloseCode::ProtocolError, "frame_malformed"),
        _ => return CloseReason::Left,
    };
    CloseReason::closed(
        close,
        code,
        format!("the client sent invalid data: {error}"),
        CONTROL_FRAMES_ONLY,
    )
}

/// Queues a ping, or fails if the client has shown no sign of life for longer than `silence`.
fn ping(writer: &FrameWriter, silence: Duration) -> Result<(), CloseReason> {
    if writer.silent_for() <= silence {
        writer.control(Control::Ping, Bytes::new());
        return Ok(());
    }

    let (close, code) = if writer.has_message() {
        (CloseCode::Slow, "client_slow")
    } else {
        (CloseCode::Liveness, "client_silent")
    };
    let what = format!("the client neither responded nor read any data for {silence:?}");
    let remedy =
        "reconnect with the last pos; keep reading while processing, or raise tcpKeepAliveTimeout";
    Err(CloseReason::closed(close, code, what, remedy))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn client_that_reads_nothing_of_a_message_is_slow() {
        let (socket, _client) = io::duplex(8);
        let second = Duration::from_secs(1);
        let writer = FrameWriter::new(socket);
        let sending = writer.send(vec![Bytes::from_static(&[b' '; 99])]);
        assert!(tokio::time::timeout(2 * second, sending).await.is_err());
        assert_eq!(ping(&writer, 3 * second), Ok(()));
        assert!(matches!(
            ping(&writer, second),
            Err(CloseReason::Closed { close: CloseCode::Slow, .. })
        ));
    }
}
