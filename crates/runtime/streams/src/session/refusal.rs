//! Reports a rejected WebSocket handshake in a WebSocket message, for clients that cannot read the
//! HTTP error response.
//!
//! The browser WebSocket API reports all failed handshakes in the same way. A browser could
//! therefore not distinguish an expired resume position from a server that is restarting.

use std::time::Duration;

use axum::extract::Request;
use axum::http::StatusCode;
use axum::response::Response;
use hyper::upgrade::OnUpgrade;
use serde_json::{Map, Value, json};
use tokio_tungstenite::tungstenite::protocol::frame::coding::Control;

use super::websocket;

/// The time that a rejected client has to read the error message before its connection is dropped.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const MAX_BODY_BYTES: usize = 64 << 10;

/// A WebSocket request with the query parameter `refusal=close`. If the request is rejected, the
/// client receives the error as a WebSocket message instead of an HTTP response.
#[derive(Debug)]
pub struct CloseOnRefusal {
    accepted: Response,
    upgrade: OnUpgrade,
}

impl CloseOnRefusal {
    /// Prepares to report a rejection of `request` over WebSocket. Returns `None` if the request is
    /// not a valid WebSocket handshake.
    pub fn new(request: &Request) -> Option<Self> {
        let upgrade = request.extensions().get::<OnUpgrade>()?.clone();
        Some(Self { accepted: websocket::accept(request).ok()?, upgrade })
    }

    /// Converts an HTTP error response into a WebSocket connection that sends the error as an
    /// `ERROR` record and then closes.
    ///
    /// A response that already accepts the WebSocket upgrade is returned unchanged.
    pub async fn deliver(self, response: Response) -> Response {
        let status = response.status();
        if status == StatusCode::SWITCHING_PROTOCOLS {
            return response;
        }
        let body = axum::body::to_bytes(response.into_body(), MAX_BODY_BYTES).await;
        let body = serde_json::from_slice(&body.unwrap_or_default()).unwrap_or_default();
        tokio::spawn(tokio::time::timeout(CLOSE_TIMEOUT, close(self.upgrade, status, body)));
        self.accepted
    }
}

async fn close(upgrade: OnUpgrade, status: StatusCode, mut record: Map<String, Value>) {
    let Ok(socket) = upgrade.await else { return };
    // Close codes from 4000 are for applications. For example, HTTP status 410 becomes 4410.
    let close_code = 4000 + status.as_u16();
    let is_temporary = status.is_server_error() || status == StatusCode::TOO_MANY_REQUESTS;
    let fields = [
        ("op_type", json!("ERROR")),
        ("status", json!(status.as_u16())),
        ("close_code", json!(close_code)),
        ("retry", json!(if is_temporary { "later" } else { "never" })),
    ];
    record.extend(fields.map(|(name, value)| (name.to_owned(), value)));
    let (writer, mut inbox) = websocket::split(socket).await;
    if writer.send(vec![json!([record]).to_string().into()]).await.is_ok() {
        writer.control(Control::Close, websocket::close_payload(close_code, ""));
        if writer.flush().await.is_ok() {
            inbox.drain(&writer).await;
        }
    }
}
