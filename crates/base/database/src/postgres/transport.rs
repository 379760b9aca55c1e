//! The byte stream of replication and query connections: TCP with optional TLS, or a Unix socket.
//!
//! This module, not `tokio-postgres`, sends PostgreSQL's `SSLRequest`, so that both kinds of
//! connection have the same TLS guarantees.

use std::future::{Ready, ready};
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use highwater_connector::{ConnectorError, ErrorKind};
use highwater_net::tls::TlsConnector;
pub use highwater_net::tls::cause as tls_cause;
use postgres_protocol::message::frontend;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, ReadBuf};
use tokio::net::{TcpStream, ToSocketAddrs, UnixStream};
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use super::channel_binding::server_end_point;
use super::fallback::may_fall_back;
use super::required_auth::AuthGuard;
use super::tls::{ChannelBindingMode, SslMode, binding_unavailable, tls_error};
use super::{Login, code, connection};

/// The idle time before TCP keepalive probes start. The probes distinguish an unreachable server
/// from an idle one.
///
/// The connection also ends if sent data stays unacknowledged for this time plus the duration of
/// all probes.
const KEEPALIVE_IDLE: Duration = Duration::from_secs(30);
/// The time between two keepalive probes.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);
/// The number of unanswered keepalive probes that ends the connection.
const KEEPALIVE_PROBES: u32 = 3;

/// The size of the socket receive buffer for loopback connections. When the buffer is full, the
/// server's small writes are combined instead of being delivered one by one.
///
/// Other connections keep the kernel's automatic buffer sizing, which high-latency links need.
const LOOPBACK_BUFFER_BYTES: usize = 128 * 1024;

const PASSWORD_WITHHELD: &str = "the TLS handshake failed, and the server asks for the password in \
    clear, so it was not sent; set sslmode to require to see the cause, or to disable to send it \
    unencrypted";

/// A byte stream to a server.
trait Stream: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Stream for T {}

/// A connected byte stream to a PostgreSQL server, with or without TLS.
pub struct Transport {
    stream: Box<dyn Stream>,
    encrypted: bool,
    /// The SCRAM channel binding data (RFC 5929, `tls-server-end-point`).
    binding: Option<Vec<u8>>,
    /// The cleartext password message that this transport refuses to send. Set only if the
    /// connection fell back to plaintext.
    blocked_password_message: Option<BytesMut>,
    /// The check of the server's authentication method. It is removed after the login.
    guard: Option<AuthGuard>,
    /// The server's address, if a rejected login may be repeated there without TLS.
    pub(super) fallback: Option<SocketAddr>,
    /// The token of an IAM login, which was signed for this connection.
    pub(super) token: Option<String>,
}

/// The reason that a connection could not be encrypted.
enum EncryptionError {
    /// The settings cannot be used with this server.
    Settings(ConnectorError),
    /// The server did not answer the request for TLS.
    Request(io::Error),
    Handshake(io::Error),
}

impl Transport {
    /// Connects, and negotiates TLS as the login's mode requires.
    ///
    /// # Errors
    /// When the server is unreachable, or the required TLS cannot be established.
    pub async fn open(login: &Login) -> Result<Self, ConnectorError> {
        let guard = AuthGuard::new(&login.allowed_methods);
        let transport = Self { guard, ..Self::negotiate(login).await? };
        match (login.tls.channel_binding, &transport.binding) {
            (ChannelBindingMode::Require, None) => Err(binding_unavailable(&login.host)),
            (ChannelBindingMode::Disable, _) => Ok(Self { binding: None, ..transport }),
            _ => Ok(transport),
        }
    }

    /// Connects without TLS to a server that offers it. The name is not resolved again, because it
    /// might then lead beyond loopback.
    pub(super) async fn fall_back(login: &Login, server: SocketAddr) -> io::Result<Self> {
        let mut message = BytesMut::new();
        let encoded = frontend::password_message(login.password.as_bytes(), &mut message);
        Ok(Self {
            blocked_password_message: encoded.ok().map(|()| message),
            guard: AuthGuard::new(&login.allowed_methods),
            ..Self::plain(tcp(server).await?)
        })
    }

    async fn negotiate(login: &Login) -> Result<Self, ConnectorError> {
        let unreachable = |error| connection(format!("{login:?} cannot be reached: {error}"));
        if login.host.starts_with('/') && login.address.is_empty() {
            // As in libpq, TLS is not used on a Unix socket, which cannot be intercepted.
            let path = format!("{}/.s.PGSQL.{}", login.host, login.port);
            return Ok(Self::plain(UnixStream::connect(path).await.map_err(unreachable)?));
        }

        let host = if login.address.is_empty() { &login.host } else { &login.address };
        let tcp = tcp((host.as_str(), login.port)).await.map_err(unreachable)?;
        if login.tls.mode == SslMode::Disable {
            return Ok(Self::plain(tcp));
        }

        let server = tcp.peer_addr().map_err(unreachable)?;
        let fallback = may_fall_back(&login.tls, server).then_some(server);
        match Self::encrypt(login, tcp).await {
            Ok(transport) => Ok(Self { fallback, ..transport }),
            Err(EncryptionError::Settings(error)) => Err(error),
            Err(_) if fallback.is_some() => {
                Self::fall_back(login, server).await.map_err(unreachable)
            }
            Err(EncryptionError::Request(error)) => {
                Err(connection(format!("{login:?}: requesting TLS: {error}")))
            }
            Err(EncryptionError::Handshake(error)) => Err(handshake_error(login, &error)),
        }
    }

    fn plain(stream: impl Stream + 'static) -> Self {
        Self {
            stream: Box::new(stream),
            encrypted: false,
            binding: None,
            blocked_password_message: None,
            guard: None,
            fallback: None,
            token: None,
        }
    }

    async fn encrypt(login: &Login, mut tcp: TcpStream) -> Result<Self, EncryptionError> {
        if !request_tls(&mut tcp).await.map_err(EncryptionError::Request)? {
            if login.tls.mode.insists() {
                return Err(EncryptionError::Settings(tls_unavailable(login)));
            }
            return Ok(Self::plain(tcp));
        }

        let config = login.tls.config().await.map_err(EncryptionError::Settings)?;
        let name = login.tls.server_name(&login.host).map_err(EncryptionError::Settings)?;
        let stream = TlsConnector::from(Arc::new(config))
            .connect(name, tcp)
            .await
            .map_err(EncryptionError::Handshake)?;

        let certificates = stream.get_ref().1.peer_certificates();
        let binding = certificates.and_then(<[_]>::first).and_then(|first| server_end_point(first));
        Ok(Self { encrypted: true, binding, ..Self::plain(stream) })
    }

    /// Returns true if the connection uses TLS.
    pub(crate) const fn is_encrypted(&self) -> bool {
        self.encrypted
    }

    /// Returns the password with which `login` authenticates on this connection.
    pub fn password<'a>(&'a self, login: &'a Login) -> &'a str {
        self.token.as_deref().unwrap_or(&login.password)
    }

    /// Returns the SCRAM channel binding data, if the connection has any.
    pub fn channel_binding(&self) -> Option<Vec<u8>> {
        self.binding.clone()
    }
}

async fn tcp(address: impl ToSocketAddrs) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    let socket = SockRef::from(&stream);
    if stream.peer_addr()?.ip().is_loopback() {
        socket.set_recv_buffer_size(LOOPBACK_BUFFER_BYTES)?;
    }
    let keepalive = TcpKeepalive::new()
        .with_time(KEEPALIVE_IDLE)
        .with_interval(KEEPALIVE_INTERVAL)
        .with_retries(KEEPALIVE_PROBES);
    socket.set_tcp_keepalive(&keepalive)?;
    #[cfg(target_os = "linux")]
    socket.set_tcp_user_timeout(Some(KEEPALIVE_IDLE + KEEPALIVE_INTERVAL * KEEPALIVE_PROBES))?;
    Ok(stream)
}

/// Sends `SSLRequest`, and returns true if the server supports TLS. Exactly one byte is read, so
/// that unencrypted bytes after it cannot be mistaken for TLS data (CVE-2021-23222).
async fn request_tls(tcp: &mut TcpStream) -> io::Result<bool> {
    let mut request = BytesMut::new();
    frontend::ssl_request(&mut request);
    tcp.write_all(&request).await?;
    match tcp.read_u8().await? {
        b'S' => Ok(true),
        b'N' => Ok(false),
        other => Err(io::Error::new(
            io::ErrorKind::InvalidData,
            format!("the peer responded with {other:#04x}, which is not a PostgreSQL response"),
        )),
    }
}

fn handshake_error(login: &Login, error: &io::Error) -> ConnectorError {
    tls_cause(error).map_or_else(
        || connection(format!("{login:?}: the TLS handshake was interrupted: {error}")),
        |cause| tls_error(&login.host, cause),
    )
}

fn tls_unavailable(login: &Login) -> ConnectorError {
    ConnectorError::stop(
        code::TLS_UNAVAILABLE,
        ErrorKind::Source,
        format!(
            "server {}:{} does not support TLS, but database.sslmode requires it",
            login.host, login.port
        ),
        "give PostgreSQL a certificate and its key (ssl_cert_file, ssl_key_file), then ALTER SYSTEM SET ssl = \
         on; SELECT pg_reload_conf(); or set database.sslmode=prefer, which may send all data unencrypted",
    )
    .keeping("the stored position and everything already in the log; no password was sent")
}

impl AsyncRead for Transport {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let start = buf.filled().len();
        std::task::ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        match self.guard.as_mut().map(|guard| guard.inspect(&buf.filled()[start..])) {
            Some(Err(what)) => {
                buf.set_filled(start);
                return Poll::Ready(Err(io::Error::other(what)));
            }
            // The server has accepted the login.
            Some(Ok(true)) => self.guard = None,
            Some(Ok(false)) | None => {}
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        // Both kinds of connection write a whole message in one call, so a prefix check finds it. Only
        // the cleartext message is blocked, because MD5 and SCRAM do not reveal the password.
        if self.blocked_password_message.as_ref().is_some_and(|message| buf.starts_with(message)) {
            return Poll::Ready(Err(io::Error::other(PASSWORD_WITHHELD)));
        }
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl TlsStream for Transport {
    fn channel_binding(&self) -> ChannelBinding {
        self.binding.clone().map_or_else(ChannelBinding::none, ChannelBinding::tls_server_end_point)
    }
}

/// Tells `tokio-postgres` that the stream already uses TLS.
pub(super) struct Established;

impl TlsConnect<Transport> for Established {
    type Stream = Transport;
    type Error = io::Error;
    type Future = Ready<io::Result<Transport>>;

    fn connect(self, stream: Transport) -> Self::Future {
        ready(Ok(stream))
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;
    use crate::{Address, ConnectionSettings, DatabaseUrl};

    /// Logs in to a fake server, and returns the bytes that the server received and the login
    /// error.
    ///
    /// The server replies to `SSLRequest` with `answer`, fails any TLS handshake, and asks for a
    /// cleartext password.
    async fn log_in(answer: u8) -> (String, String) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("postgres://user:secret@{}/shop", listener.local_addr().unwrap());
        let settings = ConnectionSettings::for_server(&DatabaseUrl::parse(&url).unwrap()).unwrap();
        let Ok(Address::Postgres(login)) = Address::of(&settings) else { panic!("another engine") };
        let server = tokio::spawn(async move {
            let mut socket = listener.accept().await.unwrap().0;
            socket.read_u64().await.unwrap();
            socket.write_u8(answer).await.unwrap();
            if answer == b'S' {
                drop(socket);
                socket = listener.accept().await.unwrap().0;
            }
            let mut startup = vec![0; socket.read_u32().await.unwrap() as usize - 4];
            socket.read_exact(&mut startup).await.unwrap();
            socket.write_all(b"R\0\0\0\x08\0\0\0\x03").await.unwrap();
            socket.shutdown().await.unwrap();
            let mut reply = String::new();
            socket.read_to_string(&mut reply).await.unwrap();
            reply
        });
        let error = format!("{:?}", login.connect(&[]).await.err());
        (server.await.unwrap(), error)
    }

    #[tokio::test]
    async fn a_failed_handshake_never_leads_to_a_clear_password() {
        assert!(log_in(b'N').await.0.contains("secret"));
        let (reply, error) = log_in(b'S').await;
        assert_eq!(reply, "");
        assert!(error.contains("the TLS handshake failed"), "{error}");
    }
}
