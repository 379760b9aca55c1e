//! Serves HTTP connections within bounds: their number, the size of a request's head, and the time
//! that its parts may take. Bodies have theirs in `body`.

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

/// How long a connection may take to bring a request's head, from the end of the answer before it; a new one
/// has as long again for its first byte.
const HEAD_PATIENCE: Duration = Duration::from_secs(30);
/// How long a peer may take no byte of an answer.
const ANSWER_PATIENCE: Duration = Duration::from_secs(30);
/// Request line and headers together; the longest `pos` of a stream is half of it.
const LARGEST_HEAD: usize = 32 << 10;

/// Accepts until `stopping`, then lets requests that are under way end.
pub(crate) async fn serve(
    listener: TcpListener,
    tls: Option<Arc<ServerTls>>,
    router: Router,
    connections: usize,
    stopping: watch::Receiver<bool>,
) {
    let mut limiter = ConnectionLimiter::new("HTTP", connections, turned_away);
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
    // An error means that the server is gone, which is as good a reason to stop.
    let _ = stopping.wait_for(|stop| *stop).await;
}

fn turned_away() {
    counter!("highwater_http_connections_refused_total").increment(1);
}

/// A connection that is counted as open until dropped.
struct Open;

impl Open {
    fn count() -> Self {
        gauge!("highwater_http_connections").increment(1.0);
        Self
    }
}

impl Drop for Open {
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
    let _open = Open::count();
    // A record of a stream does not wait for the one before it to be acknowledged.
    let _ = stream.set_nodelay(true);
    let mut stop = stopping.clone();
    let serving = async move {
        let mut first = [0];
        let has_spoken = tokio::select! {
            biased;
            came = tokio::time::timeout(HEAD_PATIENCE, stream.peek(&mut first)) => came.is_ok(),
            () = stopped(&mut stop) => false,
        };
        // Buffers are most of a connection's memory; who only connects does not get them.
        if has_spoken {
            Box::pin(answer((stream, peer, tls), router, slot, stopping)).await;
        }
    };
    tokio::select! {
        () = serving => {}
        () = eviction.came() => {}
    }
}

/// Answers a connection, behind TLS where there is any.
async fn answer(
    (stream, peer, tls): (TcpStream, SocketAddr, Option<Arc<ServerTls>>),
    router: Router,
    slot: ConnectionSlot,
    stopping: watch::Receiver<bool>,
) {
    let release = Release::default();
    let stream = StallGuard::new(stream, ANSWER_PATIENCE, release.clone());
    let Some(tls) = tls else {
        return speak(stream, (peer, None), router, slot, release, stopping).await;
    };
    let mut stop = stopping.clone();
    let secured = tokio::select! {
        secured = Box::pin(secured(stream, &tls)) => secured,
        () = stopped(&mut stop) => return,
    };
    // What goes wrong with a handshake is its peer's affair.
    let Some((stream, certificate)) = secured else {
        return counter!("highwater_http_tls_failures_total").increment(1);
    };
    speak(stream, (peer, certificate), router, slot, release, stopping).await;
}

/// The connection behind TLS, and whose certificate it came with. Who says nothing has no longer for it
/// than who brings no request.
async fn secured(
    stream: StallGuard,
    tls: &ServerTls,
) -> Option<(impl AsyncRead + AsyncWrite + Unpin + Send + use<>, Option<Certificate>)> {
    let secured = tokio::time::timeout(HEAD_PATIENCE, tls.acceptor().accept(stream)).await;
    let stream = secured.ok()?.ok()?;
    let chain = stream.get_ref().1.peer_certificates();
    let certificate = chain.and_then(|chain| Certificate::read(chain.first()?));
    Some((Box::new(stream), certificate))
}

/// Answers the requests of a connection.
async fn speak(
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
        slot.keep();
        // Handlers may ask who it is.
        request.extensions_mut().insert(ConnectInfo(peer));
        if let Some(certificate) = &certificate {
            request.extensions_mut().insert(certificate.clone());
        }
        let (answer, release) = (inner.call(request), release.clone());
        async move {
            let answer = answer.await;
            if answer
                .as_ref()
                .is_ok_and(|answer| answer.status() == StatusCode::SWITCHING_PROTOCOLS)
            {
                release.now();
            }
            answer
        }
    });
    let connection = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_PATIENCE)
        .max_header_size(LARGEST_HEAD)
        .max_buf_size(LARGEST_HEAD)
        .serve_connection(io, service)
        .with_upgrades();
    let mut connection = std::pin::pin!(connection);
    // What goes wrong with a connection is its peer's affair.
    let _ = tokio::select! {
        ended = connection.as_mut() => ended,
        () = stopped(&mut stopping) => {
            connection.as_mut().graceful_shutdown();
            connection.await
        }
    };
}
