//! A test server over an in-memory log, and its client.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::serve::ListenerExt;
use futures_util::{SinkExt, StreamExt};
use highwater_access::Session as UserSession;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::{MaybeTlsStream, WebSocketStream};

use super::memory::MemoryLog;
use super::trails::{TRAIL, describe, orders};
use crate::config::StreamsConfig;
use crate::streams::Streams;

/// Timeout for any response. Exceeding it means that something hangs.
const TIMEOUT: Duration = Duration::from_secs(20);

pub(crate) struct Server {
    pub(crate) streams: Streams,
    pub(crate) address: SocketAddr,
    serving: tokio::task::JoinHandle<()>,
}

impl Drop for Server {
    fn drop(&mut self) {
        self.serving.abort();
    }
}

/// Returns a test configuration with short timeouts.
pub(crate) fn config() -> StreamsConfig {
    let mut config = StreamsConfig::new("memory");
    config.limits.hold_ahead = Duration::from_millis(50);
    config.limits.table_wait = Duration::from_millis(100);
    config.limits.log_patience = Duration::from_millis(300);
    config
}

/// Returns an in-memory log with an empty change topic and one table description.
pub(crate) fn log() -> Arc<MemoryLog> {
    let log = MemoryLog::new();
    log.make(TRAIL, 1);
    describe(&log, &orders(1));
    log
}

impl Server {
    pub(crate) async fn start(log: &Arc<MemoryLog>, config: StreamsConfig) -> Self {
        let streams = Streams::start_over(log.clone(), config).await.unwrap();
        Self::serve(streams.router(), streams).await
    }

    /// Starts a second listener for the same service. Every request to that listener is
    /// authenticated as the user session `pass`.
    pub(crate) async fn entered_with(&self, pass: UserSession) -> Self {
        Self::serve(self.streams.router().layer(axum::Extension(pass)), self.streams.clone()).await
    }

    async fn serve(router: axum::Router, streams: Streams) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let listener = listener.tap_io(|socket| drop(socket.set_nodelay(true)));
        let serving =
            tokio::spawn(async move { axum::serve(listener, router).await.unwrap_or_default() });
        Self { streams, address, serving }
    }

    /// Starts a server with a stream `orders` that reads the test topic. `body` supplies the
    /// stream's other settings.
    pub(crate) async fn with_stream(log: &Arc<MemoryLog>, mut body: Value) -> Self {
        let server = Self::start(log, config()).await;
        body["source"] = json!({"trail": TRAIL});
        let (status, answer) = server.send("POST", "/services/v2/stream/orders", &body).await;
        assert_eq!(status, 201, "{answer}");
        server
    }

    pub(crate) async fn get(&self, path: &str) -> (u16, Value) {
        self.ask(&format!("GET {path} HTTP/1.1\r\nHost: {}\r\n\r\n", self.address)).await
    }

    pub(crate) async fn send(&self, method: &str, path: &str, body: &Value) -> (u16, Value) {
        self.send_as("application/json", method, path, &body.to_string()).await
    }

    pub(crate) async fn send_as(
        &self,
        media: &str,
        method: &str,
        path: &str,
        body: &str,
    ) -> (u16, Value) {
        let head = format!(
            "{method} {path} HTTP/1.1\r\nHost: {}\r\nContent-Type: {media}\r\nContent-Length: {}\r\n\r\n",
            self.address,
            body.len()
        );
        self.ask(&(head + body)).await
    }

    /// Sends an upgrade request that is expected to be rejected, and returns the response.
    pub(crate) async fn refused(&self, query: &str) -> (u16, Value) {
        self.ask(&format!(
            "GET /services/v2/stream/{query} HTTP/1.1\r\nHost: {}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\nSec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n",
            self.address
        ))
        .await
    }

    /// Sends a raw HTTP request and reads the response.
    pub(crate) async fn ask(&self, request: &str) -> (u16, Value) {
        let mut socket = TcpStream::connect(self.address).await.unwrap();
        socket.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        let (head, length) = loop {
            assert!(socket.read_buf(&mut answer).await.unwrap() > 0, "cut off: {answer:?}");
            let text = String::from_utf8_lossy(&answer).into_owned();
            if let Some((head, _)) = text.split_once("\r\n\r\n") {
                let length = head.lines().find_map(|line| {
                    line.to_ascii_lowercase().strip_prefix("content-length: ")?.parse().ok()
                });
                break (head.to_owned(), length.unwrap_or(0_usize));
            }
        };
        while answer.len() < head.len() + 4 + length {
            assert!(socket.read_buf(&mut answer).await.unwrap() > 0, "cut off");
        }

        let status = head.split(' ').nth(1).unwrap().parse().unwrap();
        let body = &answer[head.len() + 4..];
        (
            status,
            serde_json::from_slice(body).unwrap_or_else(|_| String::from_utf8_lossy(body).into()),
        )
    }

    /// Polls a stream's status until `wanted` accepts it.
    pub(crate) async fn status_once(&self, stream: &str, wanted: impl Fn(&Value) -> bool) -> Value {
        let path = format!("/highwater/v1/streams/{stream}");
        let asking = async {
            loop {
                let (_, status) = self.get(&path).await;
                if wanted(&status) {
                    return status;
                }
            }
        };
        tokio::time::timeout(TIMEOUT, asking).await.unwrap()
    }

    /// Connects to the stream `orders` with these query parameters. Returns the records that arrive
    /// before the `CAUGHT_UP` record.
    pub(crate) async fn backlog(&self, query: &str) -> Vec<Value> {
        self.connect(&format!("orders?heartbeat=3600&{query}")).await.backlog().await
    }

    pub(crate) async fn connect(&self, query: &str) -> Client {
        let url = format!("ws://{}/services/v2/stream/{query}", self.address);
        let connecting = tokio_tungstenite::connect_async(url);
        let (socket, _) = tokio::time::timeout(TIMEOUT, connecting).await.unwrap().unwrap();
        Client { socket, waiting: Vec::new() }
    }
}

pub(crate) struct Client {
    pub(crate) socket: WebSocketStream<MaybeTlsStream<TcpStream>>,
    waiting: Vec<Value>,
}

/// The code and reason of a close frame.
#[derive(Debug)]
pub(crate) struct Closed {
    pub(crate) code: u16,
    pub(crate) reason: String,
}

impl Client {
    /// Returns the next record of any kind, or the close frame.
    pub(crate) async fn next(&mut self) -> Result<Value, Closed> {
        tokio::time::timeout(TIMEOUT, self.receive()).await.unwrap()
    }

    async fn receive(&mut self) -> Result<Value, Closed> {
        while self.waiting.is_empty() {
            match self.socket.next().await {
                Some(Ok(Message::Text(text))) => {
                    let records: Vec<Value> = serde_json::from_str(&text).unwrap();
                    assert!(!records.is_empty(), "an empty message");
                    self.waiting = records.into_iter().rev().collect();
                }
                Some(Ok(Message::Close(Some(frame)))) => {
                    return Err(Closed {
                        code: frame.code.into(),
                        reason: frame.reason.to_string(),
                    });
                }
                Some(Ok(Message::Ping(_) | Message::Pong(_))) => {}
                other => panic!("{other:?}"),
            }
        }
        Ok(self.waiting.pop().unwrap())
    }

    /// Returns the next record that has a resume token (`pos`).
    pub(crate) async fn data(&mut self) -> Value {
        loop {
            let record = self.next().await.unwrap();
            if record.get("pos").is_some() {
                return record;
            }
        }
    }

    /// Returns the records before `CAUGHT_UP`, excluding schema and metadata records.
    pub(crate) async fn backlog(&mut self) -> Vec<Value> {
        let mut records = Vec::new();
        loop {
            let record = self.next().await.unwrap();
            match record["op_type"].as_str() {
                Some("CAUGHT_UP") => return records,
                None | Some("STREAM_METADATA" | "OBJECT_METADATA") => {}
                Some(_) => records.push(record),
            }
        }
    }

    /// Returns the ids of the next `count` rows.
    pub(crate) async fn ids(&mut self, count: usize) -> Vec<u64> {
        let mut ids = Vec::new();
        for _ in 0..count {
            ids.push(self.data().await["after"]["id"].as_u64().unwrap());
        }
        ids
    }

    /// Returns all remaining records and the close frame.
    pub(crate) async fn rest(&mut self) -> (Vec<Value>, Closed) {
        let mut records = Vec::new();
        loop {
            match self.next().await {
                Ok(record) => records.push(record),
                Err(closed) => return (records, closed),
            }
        }
    }

    pub(crate) async fn say(&mut self, text: &str) {
        self.socket.send(Message::text(text)).await.unwrap();
    }
}
