//! Serves HTTP connections, with limits on their number, the size of a request head, and read and
//! write times. `body` has the limits for request bodies.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ConnectInfo;
use axum::http::{Request, StatusCode};
use highwater_access::Certificate;
use highwater_net::tls::ServerTls;
use highwater_net::{ConnectionLimiter, ConnectionSlot, Eviction};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use metrics::{counter, gauge};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::stall::{Release, StallGuard};

/// Timeout for receiving the request line and headers, counted from the end of the previous
/// response. A new connection also has this long to send its first byte.
const REQUEST_HEAD_TIMEOUT: Duration = Duration::from_secs(30);
/// Timeout for a response write that makes no progress because the peer is not reading.
const WRITE_STALL_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum size of the request line and headers together, in bytes. This is twice the size of the
/// longest stream position (`pos`) that a client can send.
const MAX_HEAD_BYTES: usize = 32 << 10;

/// Accepts connections until `stopping` is set, then waits for requests in flight to finish.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<Arc<ServerTls>>,
    router: Router,
    connections: usize,
    stopping: watch::Receiver<bool>,
) {
    let mut limiter = ConnectionLimiter::new("HTTP", connections, count_refused_connection);
    let mut serving = JoinSet::new();
    let mut stop = stopping.clone();
    loop {
        tokio::select! {
            biased;
            () = stopped(&mut stop) => break,
            Some(_) = serving.join_next() => {}
            accepted = listener.accept() => if let Some((stream, peer, slot)) = limiter.admit(accepted).await {
                let connection = (stream, peer, tls.clone());
                serving.spawn(serve_connection(connection, router.clone(), slot, stopping.clone()));
            },
        }
    }
    drop(listener);
    while serving.join_next().await.is_some() {}
}

/// Waits for the shutdown.
async fn stopped(stopping: &mut watch::Receiver<bool>) {
    // An error means that the sender was dropped, which is also a reason to stop.
    let _ = stopping.wait_for(|stop| *stop).await;
}

fn count_refused_connection() {
    counter!("highwater_http_connections_refused_total").increment(1);
}

/// A guard that counts a connection in the open-connections gauge until dropped.
struct OpenConnectionGuard;

impl OpenConnectionGuard {
    fn count() -> Self {
        gauge!("highwater_http_connections").increment(1.0);
        Self
    }
}

impl Drop for OpenConnectionGuard {
    fn drop(&mut self) {
        gauge!("highwater_http_connections").decrement(1.0);
    }
}

async fn serve_connection(
    (stream, peer, tls): (TcpStream, SocketAddr, Option<Arc<ServerTls>>),
    router: Router,
    (slot, eviction): (ConnectionSlot, Eviction),
    stopping: watch::Receiver<bool>,
) {
    let _open = OpenConnectionGuard::count();
    // Disable Nagle's algorithm, so that a stream record does not wait for the previous one's ACK.
    let _ = stream.set_nodelay(true);
    let mut stop = stopping.clone();
    let serving = async move {
        let mut first = [0];
        let has_data = tokio::select! {
            biased;
            peeked = tokio::time::timeout(REQUEST_HEAD_TIMEOUT, stream.peek(&mut first)) => peeked.is_ok(),
            () = stopped(&mut stop) => false,
        };
        // Buffers are most of a connection's memory, so allocate them only after the first byte
        // arrives.
        if has_data {
            Box::pin(handshake_and_serve((stream, peer, tls), router, slot, stopping)).await;
        }
    };
    tokio::select! {
        () = serving => {}
        () = eviction.came() => {}
    }
}

/// Serves one connection, after a TLS handshake if TLS is enabled.
async fn handshake_and_serve(
    (stream, peer, tls): (TcpStream, SocketAddr, Option<Arc<ServerTls>>),
    router: Router,
    slot: ConnectionSlot,
    stopping: watch::Receiver<bool>,
) {
    let release = Release::default();
    let stream = StallGuard::new(stream, WRITE_STALL_TIMEOUT, release.clone());
    let Some(tls) = tls else {
        return serve_requests(stream, (peer, None), router, slot, release, stopping).await;
    };
    let mut stop = stopping.clone();
    let secured = tokio::select! {
        secured = Box::pin(tls_handshake(stream, &tls)) => secured,
        () = stopped(&mut stop) => return,
    };
    // A failed handshake is the peer's problem, so it is only counted.
    let Some((stream, certificate)) = secured else {
        return counter!("highwater_http_tls_failures_total").increment(1);
    };
    serve_requests(stream, (peer, certificate), router, slot, release, stopping).await;
}

/// Performs the TLS handshake, and returns the stream and the client's certificate. The handshake
/// has the same timeout as a request head.
async fn tls_handshake(
    stream: StallGuard,
    tls: &ServerTls,
) -> Option<(impl AsyncRead + AsyncWrite + Unpin + Send + use<>, Option<Certificate>)> {
    let secured = tokio::time::timeout(REQUEST_HEAD_TIMEOUT, tls.acceptor().accept(stream)).await;
    let stream = secured.ok()?.ok()?;
    let chain = stream.get_ref().1.peer_certificates();
    let certificate = chain.and_then(|chain| Certificate::read(chain.first()?));
    Some((Box::new(stream), certificate))
}

/// Serves the HTTP/1.1 requests of a connection.
async fn serve_requests(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    (peer, certificate): (SocketAddr, Option<Certificate>),
    router: Router,
    slot: ConnectionSlot,
    release: Release,
    mut stopping: watch::Receiver<bool>,
) {
    let io = TokioIo::new(stream);
    let inner = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        // A connection that has sent a request is no longer evicted in favor of a new one.
        slot.keep();
        // Make the peer's address and certificate available to the handlers.
        request.extensions_mut().insert(ConnectInfo(peer));
        if let Some(certificate) = &certificate {
            request.extensions_mut().insert(certificate.clone());
        }

        let response = inner.call(request);
        let release = release.clone();
        async move {
            let response = response.await;
            if response
                .as_ref()
                .is_ok_and(|response| response.status() == StatusCode::SWITCHING_PROTOCOLS)
            {
                // A WebSocket has its own write timeout.
                release.now();
            }
            response
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_HEAD_TIMEOUT)
        .max_header_size(MAX_HEAD_BYTES)
        .max_buf_size(MAX_HEAD_BYTES)
        .serve_connection(io, service)
        .with_upgrades();
    let mut connection = std::pin::pin!(connection);
    // A connection error is the peer's problem, so it is ignored.
    let _ = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stopped(&mut stopping) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
}
