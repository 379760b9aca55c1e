//! Serves one connection. Requests are started and answered in order, with a bounded number in
//! flight.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use highwater_access::Principal;
use highwater_coordinator::blocking;
use highwater_net::{ConnectionSlot, Eviction};
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};

use super::sasl::{Authenticator, LoginError, LoginOutcome};
use crate::api::call::{Reply, RequestError};
use crate::api::dispatch;
use crate::auth::authorizer::Authorizer;
use crate::auth::session::{Origin, Session};
use crate::counters;
use crate::node::Node;
use crate::wire::answer::{Answer, Part};
use crate::wire::frame::{Frame, FrameError, FramePolicy, FrameReader};
use crate::wire::min_rate::{MinRate, TooSlow};
use crate::wire::sendfile_writer::SendfileWriter;
use crate::wire::stream::{Channel, Sink, Source};

/// The number of bytes read from a log file at a time when records are sent over TLS.
const TLS_READ_BYTES: u64 = 64 << 10;

/// Timeout for shutting down the write half of a connection.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);

/// The reason that the broker closes a connection.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectionError {
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    Refused(#[from] RequestError),
    #[error("timed out after {0:?} waiting for memory for a response")]
    NoMemory(Duration),
    #[error("the client is not reading its response: {0}")]
    Slow(#[from] TooSlow),
    #[error("evicted for a new connection before sending a complete request")]
    Replaced,
    #[error("TLS failed: {0}")]
    Tls(std::io::Error),
    #[error("TLS handshake and authentication timed out after {0:?}")]
    LoginTooSlow(Duration),
    #[error(transparent)]
    Login(#[from] LoginError),
    #[error("no rule maps the certificate subject {0:?} to a user")]
    Subject(String),
    #[error("write failed: {0}")]
    Write(#[from] std::io::Error),
}

/// The reason that the read loop ended without a connection error.
enum ReadLoopEnd {
    /// The client disconnected, so pending responses are dropped.
    PeerGone,
    /// The broker is shutting down. Pending responses are still sent.
    Stopping,
    /// Reauthentication failed. Pending responses are still sent.
    LoginFailed(LoginError),
}

/// Serves a connection until the client disconnects, an error occurs or the broker shuts down.
pub(super) async fn serve(
    node: Arc<Node>,
    stream: TcpStream,
    peer: SocketAddr,
    (slot, eviction): (ConnectionSlot, Eviction),
) -> Result<(), ConnectionError> {
    stream.set_nodelay(true)?;
    let connection = tokio::select! {
        connection = Box::pin(establish(node, stream, peer)) => connection?,
        // Until its first request, a connection may be evicted to make room for a new one.
        () = eviction.came() => return Err(ConnectionError::Replaced),
    };

    let Some(connection) = connection else { return Ok(()) };
    slot.keep();
    // This future is most of a connection's memory. Box it so that connections without a request do
    // not pay for it.
    Box::pin(answer_requests(connection)).await
}

/// An authenticated connection and its first request.
struct AuthenticatedConnection {
    authenticator: Authenticator,
    auth: Authorizer,
    first: Frame,
    frames: FrameReader<Source>,
    policy: FramePolicy,
    sink: Sink,
}

/// Runs the TLS handshake and authentication, then reads the first request. Returns None if the
/// client disconnects or the broker stops.
async fn establish(
    node: Arc<Node>,
    stream: TcpStream,
    peer: SocketAddr,
) -> Result<Option<AuthenticatedConnection>, ConnectionError> {
    let login_timeout = node.config.limits.login;
    let identified = timeout(login_timeout, identify(&node, stream, peer)).await;
    let Some((mut frames, sink, auth, is_tls)) =
        identified.map_err(|_| ConnectionError::LoginTooSlow(login_timeout))??
    else {
        return Ok(None);
    };

    let policy = policy(&node);
    let Some(first) = next(&node, &mut frames, &policy).await? else { return Ok(None) };
    let authenticator = Authenticator::new(auth.clone(), is_tls);
    Ok(Some(AuthenticatedConnection { authenticator, auth, first, frames, policy, sink }))
}

/// A connection's two halves, its authorizer, and whether it uses TLS.
type IdentifiedConnection = (FrameReader<Source>, Sink, Authorizer, bool);

/// Runs the TLS handshake, if configured, and authenticates the client.
async fn identify(
    node: &Arc<Node>,
    stream: TcpStream,
    peer: SocketAddr,
) -> Result<Option<IdentifiedConnection>, ConnectionError> {
    let channel = match &node.config.tls {
        None => Channel::plain(stream),
        Some(tls) => {
            // Boxed so that plaintext connections do not reserve memory for the handshake state.
            let secured = Box::pin(tls.acceptor().accept(stream)).await;
            Channel::tls(secured.map_err(ConnectionError::Tls)?)
        }
    };
    let Channel { source, mut sink, is_tls, certificate } = channel;
    let mut frames = FrameReader::new(source, node.memory.clone());

    let auth = |session| Authorizer { session: Arc::new(session), node: Arc::clone(node) };
    let session = match (node.config.access.everybody(), certificate) {
        // Authentication is disabled, so every client gets the same principal.
        (Some(everybody), _) => Some(Session::new(everybody, peer, Origin::Unlocked)),
        (None, Some(certificate)) => {
            Some(session_from_certificate(node, &certificate.subject, peer)?)
        }
        (None, None) => {
            let anonymous = auth(Session::new(Principal::Anonymous, peer, Origin::Unlocked));
            let login = log_in(Authenticator::new(anonymous, is_tls), node, &mut frames, &mut sink);
            Box::pin(login).await?
        }
    };
    Ok(session.map(|session| (frames, sink, auth(session), is_tls)))
}

/// Creates a session for the user that a certificate subject maps to.
fn session_from_certificate(
    node: &Node,
    subject: &str,
    peer: SocketAddr,
) -> Result<Session, ConnectionError> {
    let user = node.config.subjects.user(subject);
    let user = user.ok_or_else(|| ConnectionError::Subject(subject.to_owned()))?;
    Ok(Session::new(Principal::user(&user), peer, Origin::Certificate))
}

/// Runs a connection's first SASL login. Returns `None` if the client disconnects or the broker
/// stops.
///
/// Until the login succeeds, only SASL and ApiVersions requests are accepted. They are handled one
/// at a time and have a small size limit.
async fn log_in(
    mut authenticator: Authenticator,
    node: &Arc<Node>,
    frames: &mut FrameReader<Source>,
    sink: &mut Sink,
) -> Result<Option<Session>, ConnectionError> {
    let max_frame_bytes = node.config.limits.unknown_frame_bytes;
    let policy = FramePolicy { limit: Box::new(move |_, _| max_frame_bytes), ..policy(node) };
    loop {
        let next = async {
            if authenticator.expects_raw_frame() {
                frames.next_raw(&policy, max_frame_bytes).await
            } else {
                frames.next(&policy).await
            }
        };
        let frame = tokio::select! {
            biased;
            () = node.stopped() => None,
            frame = next => frame?,
        };
        let Some(frame) = frame else { return Ok(None) };
        counters::received(frame.bytes.len());
        match authenticator.process_frame(frame.bytes).await? {
            LoginOutcome::Answered(answer) => write(answer, sink, policy.rate.begin()).await?,
            LoginOutcome::LoggedIn(answer, session) => {
                write(answer, sink, policy.rate.begin()).await?;
                return Ok(Some(session));
            }
            LoginOutcome::Failed(answer, error) => {
                sleep(node.config.sasl.failure_delay).await;
                if let Some(answer) = answer {
                    write(answer, sink, policy.rate.begin()).await?;
                    close_write_half(sink).await;
                }
                return Err(error.into());
            }
        }
    }
}

/// Shuts down the write half, so that the client can read everything that was sent.
async fn close_write_half(sink: &mut Sink) {
    let _ = timeout(CLOSE_TIMEOUT, sink.shutdown()).await;
}

/// Reads the next frame. Returns None if the client disconnects or the broker stops.
async fn next(
    node: &Node,
    frames: &mut FrameReader<Source>,
    policy: &FramePolicy,
) -> Result<Option<Frame>, ConnectionError> {
    tokio::select! {
        biased;
        () = node.stopped() => Ok(None),
        frame = frames.next(policy) => Ok(frame?),
    }
}

/// Reads requests and writes their responses concurrently, until the connection ends.
async fn answer_requests(connection: AuthenticatedConnection) -> Result<(), ConnectionError> {
    let AuthenticatedConnection { authenticator, auth, first, frames, policy, sink } = connection;
    let (reply_sender, replies) = mpsc::channel(auth.node.config.limits.in_flight.max(1));
    let mut writing = std::pin::pin!(write_answers(replies, sink, policy.rate));
    let requests = RequestReader { authenticator, auth, frames, policy, reply_sender };
    tokio::select! {
        ended = requests.read(first) => match ended? {
            ReadLoopEnd::PeerGone => Ok(()),
            ReadLoopEnd::Stopping => writing.await,
            ReadLoopEnd::LoginFailed(error) => {
                writing.await?;
                Err(error.into())
            }
        },
        written = &mut writing => written,
    }
}

/// The reading side of a connection.
struct RequestReader {
    authenticator: Authenticator,
    auth: Authorizer,
    frames: FrameReader<Source>,
    policy: FramePolicy,
    reply_sender: mpsc::Sender<Reply>,
}

impl RequestReader {
    async fn read(mut self, first: Frame) -> Result<ReadLoopEnd, ConnectionError> {
        let node = Arc::clone(&self.auth.node);
        let mut frame = first;
        loop {
            counters::received(frame.bytes.len());
            // Wait until fewer than `in_flight` replies are queued.
            let reply_sender = self.reply_sender.clone();
            let permit = tokio::select! {
                permit = reply_sender.reserve() => permit,
                () = self.frames.wait_for_disconnect() => return Ok(ReadLoopEnd::PeerGone),
            };
            let Ok(permit) = permit else { return Ok(ReadLoopEnd::PeerGone) };

            let (mut reply, login_error) = self.begin(frame.bytes).await?;
            drop(frame.reservation);
            reserve_response_memory(&node, &mut reply).await?;
            permit.send(reply);
            if let Some(error) = login_error {
                return Ok(ReadLoopEnd::LoginFailed(error));
            }

            frame = match next(&node, &mut self.frames, &self.policy).await? {
                Some(frame) => frame,
                None if *node.stopping.borrow() => return Ok(ReadLoopEnd::Stopping),
                None => return Ok(ReadLoopEnd::PeerGone),
            };
        }
    }

    /// Passes a request to its handler, or to the SASL authenticator if it is part of a
    /// reauthentication. Also returns the login error if the reauthentication failed.
    async fn begin(
        &mut self,
        frame: Bytes,
    ) -> Result<(Reply, Option<LoginError>), ConnectionError> {
        if !self.authenticator.is_reauthentication(&self.auth.session, &frame) {
            if self.auth.session.is_expired() {
                return Err(RequestError::LoginOver.into());
            }
            if self.auth.is_user_removed() {
                return Err(RequestError::Removed.into());
            }
            return Ok((dispatch::begin(&self.auth, frame).await?, None));
        }

        match self.authenticator.process_frame(frame).await? {
            LoginOutcome::Answered(answer) => Ok((Reply::Ready(answer), None)),
            LoginOutcome::LoggedIn(answer, session) => {
                self.auth.session = Arc::new(session);
                Ok((Reply::Ready(answer), None))
            }
            LoginOutcome::Failed(answer, error) => {
                let delay = self.auth.node.config.sasl.failure_delay;
                let delayed = |answer| async move {
                    sleep(delay).await;
                    answer
                };
                let reply = answer.map_or(Reply::Silent, |it| Reply::Later(Box::pin(delayed(it))));
                Ok((reply, Some(error)))
            }
        }
    }
}

/// Reserves space in the shared memory pool for a response that waits to be sent.
///
/// Fails if no space becomes free within the stall timeout. That can happen when clients do not
/// read their responses.
async fn reserve_response_memory(node: &Node, reply: &mut Reply) -> Result<(), ConnectionError> {
    let Reply::Ready(answer) = reply else { return Ok(()) };
    let stall = node.config.limits.stall;
    let bytes_in_memory = answer.bytes_in_memory();
    timeout(stall, node.memory.grow_reservation(&mut answer.reservation, bytes_in_memory))
        .await
        .map_err(|_| ConnectionError::NoMemory(stall))
}

fn policy(node: &Arc<Node>) -> FramePolicy {
    let limits = node.config.limits.clone();
    FramePolicy {
        idle: limits.idle,
        rate: MinRate::new(limits.stall, limits.bytes_per_second),
        limit: Box::new(move |key, version| dispatch::frame_limit(key, version, &limits)),
    }
}

async fn write_answers(
    mut replies: mpsc::Receiver<Reply>,
    mut sink: Sink,
    rate: MinRate,
) -> Result<(), ConnectionError> {
    while let Some(reply) = replies.recv().await {
        let answer = match reply {
            Reply::Ready(answer) => answer,
            Reply::Later(answer) => answer.await,
            Reply::Fetch(fetch) => fetch(sink.writer()).await?,
            Reply::Silent => continue,
        };
        write(answer, &mut sink, rate.begin()).await?;
    }
    close_write_half(&mut sink).await;
    Ok(())
}

async fn write(answer: Answer, sink: &mut Sink, mut rate: MinRate) -> Result<(), ConnectionError> {
    rate.allow(answer.len());
    match sink {
        Sink::Plain(writer) => write_plain(answer, writer, rate).await,
        // Boxed so that a connection does not reserve memory for this future in advance.
        Sink::Tls(stream) => Box::pin(write_encrypted(answer, stream, rate)).await,
    }
}

/// Writes a response to a plaintext socket, waiting whenever the socket is full.
async fn write_plain(
    mut answer: Answer,
    writer: &SendfileWriter,
    rate: MinRate,
) -> Result<(), ConnectionError> {
    loop {
        if answer.has_slices() {
            answer = Box::pin(send_slices(answer, writer)).await?;
        } else {
            writer.send(&mut answer)?;
        }
        if answer.is_sent() {
            return Ok(());
        }
        rate.enforce(writer.writable()).await??;
    }
}

/// Sends as much of a response as the socket accepts, and returns the unsent part.
///
/// The work runs on a blocking thread, because sending records from log files may wait for the
/// disk.
async fn send_slices(mut answer: Answer, writer: &SendfileWriter) -> std::io::Result<Answer> {
    let writer = writer.clone();
    blocking(move || writer.send(&mut answer).map(|()| answer)).await
}

/// Writes a response over TLS. Records cannot be sent with `sendfile`, because they must be
/// encrypted, so they are read from the log files in pieces.
async fn write_encrypted<S: AsyncWrite + Unpin>(
    answer: Answer,
    stream: &mut S,
    rate: MinRate,
) -> Result<(), ConnectionError> {
    let Answer { parts, reservation } = answer;
    for part in parts {
        match part {
            Part::Bytes(bytes) => write_bytes(bytes, stream, rate).await?,
            Part::Slice(mut slice) => {
                while !slice.is_empty() {
                    let taken = move || slice.take(TLS_READ_BYTES).map(|piece| (piece, slice));
                    let (piece, rest) = blocking(taken).await.map_err(std::io::Error::other)?;
                    write_bytes(piece, stream, rate).await?;
                    slice = rest;
                }
            }
        }
    }

    // The TLS layer may still buffer the last bytes.
    rate.enforce(stream.flush()).await??;
    drop(reservation);
    Ok(())
}

async fn write_bytes<S: AsyncWrite + Unpin>(
    mut bytes: Bytes,
    stream: &mut S,
    rate: MinRate,
) -> Result<(), ConnectionError> {
    counters::sent(bytes.len());
    while !bytes.is_empty() {
        if rate.enforce(stream.write_buf(&mut bytes)).await?? == 0 {
            return Err(std::io::Error::from(std::io::ErrorKind::WriteZero).into());
        }
    }
    Ok(())
}
