//! The read and write halves of a plaintext or TLS connection.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use highwater_access::Certificate;
use tokio::io::{AsyncRead, AsyncWriteExt, ReadBuf, ReadHalf, WriteHalf, split};
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio_rustls::server::TlsStream;

use super::sendfile_writer::SendfileWriter;

/// The read half of a connection.
pub(crate) enum Source {
    Plain(OwnedReadHalf),
    Tls(ReadHalf<TlsStream<TcpStream>>),
}

/// The write half of a connection.
pub(crate) enum Sink {
    Plain(SendfileWriter),
    Tls(WriteHalf<TlsStream<TcpStream>>),
}

/// An established connection, after the TLS handshake if there is one.
pub(crate) struct Channel {
    pub(crate) source: Source,
    pub(crate) sink: Sink,
    pub(crate) is_tls: bool,
    /// The client certificate, verified by TLS.
    pub(crate) certificate: Option<Certificate>,
}

impl Channel {
    pub(crate) fn plain(stream: TcpStream) -> Self {
        let (source, sink) = stream.into_split();
        let source = Source::Plain(source);
        let sink = Sink::Plain(SendfileWriter::new(sink));
        Self { source, sink, is_tls: false, certificate: None }
    }

    pub(crate) fn tls(stream: TlsStream<TcpStream>) -> Self {
        let chain = stream.get_ref().1.peer_certificates();
        let certificate = chain.and_then(|chain| Certificate::read(chain.first()?));
        let (source, sink) = split(stream);
        Self { source: Source::Tls(source), sink: Sink::Tls(sink), is_tls: true, certificate }
    }
}

impl Sink {
    /// Returns the `sendfile` writer, or None for a TLS connection.
    pub(crate) fn writer(&self) -> Option<SendfileWriter> {
        match self {
            Self::Plain(writer) => Some(writer.clone()),
            Self::Tls(_) => None,
        }
    }

    /// Shuts down the write half.
    ///
    /// # Errors
    /// Fails on a socket error.
    pub(crate) async fn shutdown(&mut self) -> io::Result<()> {
        match self {
            Self::Plain(writer) => writer.shutdown(),
            Self::Tls(stream) => stream.shutdown().await,
        }
    }
}

impl AsyncRead for Source {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        match self.get_mut() {
            Self::Plain(source) => Pin::new(source).poll_read(cx, buf),
            Self::Tls(source) => Pin::new(source).poll_read(cx, buf),
        }
    }
}
