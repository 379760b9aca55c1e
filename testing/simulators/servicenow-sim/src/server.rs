//! Serves a simulated instance over HTTP.

use std::io::{self, Read as _};

use bytes::Bytes;
use flate2::Compression;
use flate2::read::GzEncoder;
use futures_util::StreamExt as _;
use futures_util::stream::{self, BoxStream};
use http::{HeaderValue, Request, Response};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;

use crate::front::{Broken, Simulator};

/// Body size in bytes up to which a response is not compressed.
const SHORT: usize = 1024;

type Chunks = StreamBody<BoxStream<'static, io::Result<Frame<Bytes>>>>;

/// Accepts and serves connections indefinitely.
///
/// # Errors
/// Fails if the listener fails.
pub async fn serve(listener: TcpListener, simulator: Simulator) -> io::Result<()> {
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        tokio::spawn(converse(socket, simulator.clone()));
    }
}

/// Serves the requests of one connection, which may be a TLS stream.
pub async fn converse(socket: impl AsyncRead + AsyncWrite + Unpin, simulator: Simulator) {
    let service = hyper::service::service_fn(|request| answer(request, simulator.clone()));
    let builder = hyper::server::conn::http1::Builder::new();
    // Broken connections are expected, because the simulator causes them on purpose.
    let _ = builder.serve_connection(TokioIo::new(socket), service).await;
}

async fn answer(request: Request<Incoming>, simulator: Simulator) -> io::Result<Response<Chunks>> {
    let (head, body) = request.into_parts();
    let encodings = head.headers.get("accept-encoding").and_then(|it| it.to_str().ok());
    let takes_gzip = encodings.is_some_and(|encodings| encodings.contains("gzip"));
    let body = body.collect().await.map_err(io::Error::other)?.to_bytes();
    let cut = || io::Error::from(io::ErrorKind::ConnectionReset);
    let whole = |body| chunks(vec![Ok(body)]);
    match simulator.answer(Request::from_parts(head, body)).await {
        Ok(answer) if takes_gzip && answer.body().len() > SHORT => Ok(gzipped(answer)?.map(whole)),
        Ok(answer) => Ok(answer.map(whole)),
        Err(Broken::Inside(answer)) => {
            Ok(answer.map(|body| chunks(vec![Ok(body.slice(..body.len() / 2)), Err(cut())])))
        }
        Err(Broken::Cut | Broken::Unreachable) => Err(cut()),
    }
}

fn chunks(chunks: Vec<io::Result<Bytes>>) -> Chunks {
    let frames = stream::iter(chunks).then(|chunk| async {
        // Yield so that the previous chunk is sent first.
        tokio::task::yield_now().await;
        chunk.map(Frame::data)
    });
    StreamBody::new(frames.boxed())
}

fn gzipped(mut answer: Response<Bytes>) -> io::Result<Response<Bytes>> {
    let mut packed = Vec::new();
    GzEncoder::new(&answer.body()[..], Compression::fast()).read_to_end(&mut packed)?;
    answer.headers_mut().insert("content-encoding", HeaderValue::from_static("gzip"));
    Ok(answer.map(|_| packed.into()))
}
