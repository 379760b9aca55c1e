//! One WebSocket to the server.

use std::io;
use std::time::Duration;

use futures_util::{SinkExt, StreamExt};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::{Instant, timeout, timeout_at};
use tokio_rustls::rustls::{self, pki_types::ServerName};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::http::{Request, Uri, header};
use tokio_tungstenite::tungstenite::protocol::WebSocketConfig;
use tokio_tungstenite::tungstenite::{self, Bytes, Message, Utf8Bytes};
use tokio_tungstenite::{WebSocketStream, client_async_with_config};

use crate::{Error, Login, Options, Tls};

trait Transport: AsyncRead + AsyncWrite + Send + Sync + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Sync + Unpin> Transport for T {}

/// A WebSocket connection to a stream. It reads only on demand, so a slow application slows the
/// server down instead of filling memory.
pub(crate) struct Socket {
    stream: WebSocketStream<Box<dyn Transport>>,
    /// Half of `Options::silence`. After this time without data, the client sends a ping. If no
    /// data arrives for this time again, the connection counts as lost.
    half_timeout: Duration,
    /// The read deadline. It is stored here so that cancelling a read does not postpone the
    /// timeout.
    deadline: Instant,
    has_pinged: bool,
}

impl Socket {
    pub(crate) async fn open(options: &Options, url: &str) -> Result<Self, Error> {
        let request = request(options, url)?;
        let max_size = Some(options.max_bytes);
        let config = WebSocketConfig::default().max_message_size(max_size).max_frame_size(max_size);
        let upgrade = async {
            let transport = dial(request.uri(), &options.tls).await?;
            client_async_with_config(request, transport, Some(config))
                .await
                .map_err(websocket_error)
        };
        let (stream, _) =
            timeout(options.silence, upgrade).await.map_err(|_| timeout_error())??;
        let half_timeout = options.silence / 2;
        Ok(Self {
            stream,
            half_timeout,
            deadline: Instant::now() + half_timeout,
            has_pinged: false,
        })
    }

    pub(crate) async fn read(&mut self) -> Result<Utf8Bytes, Error> {
        loop {
            let read = timeout_at(self.deadline, self.stream.next()).await;
            let had_pinged = std::mem::replace(&mut self.has_pinged, read.is_err());
            self.deadline = Instant::now() + self.half_timeout;
            match read {
                Ok(Some(Ok(Message::Text(text)))) => return Ok(text),
                Ok(Some(Ok(Message::Close(_))) | None) => return Err(Error::Lost("closed".into())),
                Ok(Some(Ok(Message::Binary(_)))) => {
                    return Err(Error::Unreadable("a message is not text".into()));
                }
                Ok(Some(Ok(_))) => {}
                Ok(Some(Err(error))) => return Err(websocket_error(error)),
                Err(_) if had_pinged => return Err(timeout_error()),
                // The heartbeat interval may be longer than the timeout.
                Err(_) => {
                    self.stream.send(Message::Ping(Bytes::new())).await.map_err(websocket_error)?
                }
            }
        }
    }
}

fn request(options: &Options, url: &str) -> Result<Request<()>, Error> {
    let request = url.into_client_request();
    let mut request = request.map_err(|_| Error::Options("server is not a valid address"))?;
    if let Some(Login(secret)) = &options.login {
        let value = secret.parse().ok().filter(|_| secret.is_ascii());
        let value = value.ok_or(Error::Options("the token must be one line of ASCII"))?;
        request.headers_mut().insert(header::AUTHORIZATION, value);
    }
    Ok(request)
}

async fn dial(uri: &Uri, tls: &Tls) -> Result<Box<dyn Transport>, Error> {
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let connect = |port| TcpStream::connect((host, uri.port_u16().unwrap_or(port)));
    if uri.scheme_str() == Some("ws") {
        return Ok(Box::new(connect(80).await.map_err(io_error)?));
    }
    let name = ServerName::try_from(host.to_owned()).map_err(|it| Error::Tls(it.to_string()))?;
    let secured = tls.connector()?.connect(name, connect(443).await.map_err(io_error)?);
    Ok(Box::new(secured.await.map_err(io_error)?))
}

fn websocket_error(error: tungstenite::Error) -> Error {
    match error {
        tungstenite::Error::Http(answer) => Error::from_http_response(
            answer.status().as_u16(),
            answer.body().as_deref().unwrap_or_default(),
        ),
        tungstenite::Error::Capacity(_) => Error::TooLarge,
        tungstenite::Error::Io(error) => io_error(error),
        other => Error::Lost(other.to_string()),
    }
}

fn io_error(error: io::Error) -> Error {
    match error.downcast::<rustls::Error>() {
        Ok(error) => Error::Tls(error.to_string()),
        Err(error) => Error::Lost(error.to_string()),
    }
}

fn timeout_error() -> Error {
    Error::Lost("the server did not respond".into())
}
