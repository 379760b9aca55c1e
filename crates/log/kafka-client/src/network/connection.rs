//! A pipelined connection to one broker. Responses arrive in request order.

use std::collections::HashMap;
use std::sync::atomic::{AtomicI32, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use bytes::{Buf, Bytes, BytesMut};
use futures_util::future::BoxFuture;
use highwater_protocol::{
    ApiKey, ApiVersionsRequest, ApiVersionsResponse, ErrorCode, Message, Reader, Request,
    ResponseHeader, frame,
};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{RwLock, mpsc, oneshot};
use tokio::task::AbortHandle;
use tokio::time::{self, sleep_until, timeout};

use super::broker_filter::BrokerFilter;
use super::counters::{self, OpenConnection};
use super::lease::{Lease, Leased};
use super::quota::Quota;
use super::{sasl, tls};
use crate::security::{Sasl, Security};

/// Maximum number of in-flight requests per connection.
const IN_FLIGHT: usize = 64;

/// Time after which an unused connection is closed. Azure Event Hubs and load balancers drop idle
/// connections without notice, from 240 s on, and the next request would wait for its whole timeout.
const MAX_IDLE: Duration = Duration::from_secs(180);

/// Maximum initial size of a response buffer, in bytes. For larger responses, the buffer grows only
/// as data arrives.
const INITIAL_FRAME_CAPACITY: usize = 1 << 20;

/// Fraction of the SASL session lifetime after which to reauthenticate, as in Kafka's clients. The
/// value is random within this range, so connections do not all reauthenticate at once.
const REAUTH_FRACTION: std::ops::Range<f64> = 0.85..0.95;

/// Version of the initial ApiVersions request. Version 3 carries the client's name (KIP-511).
const API_VERSIONS: i16 = 3;

/// Timeouts and size limits of a connection.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    pub(crate) connect: Duration,
    pub(crate) request: Duration,
    pub(crate) max_frame: usize,
    /// If set, the connection sends requests only while this lease on a group assignment is valid.
    pub(crate) lease: Option<Lease>,
    pub(crate) brokers: BrokerFilter,
    /// The throttle time of all connections that share these limits.
    pub(crate) quota: Quota,
}

/// The reason that a request has no usable response.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum CallError {
    /// The connection could not be opened, was closed or timed out. A retry may succeed.
    #[error("{0}")]
    Lost(String),
    /// The response cannot be decoded.
    #[error("the response from {address} to {what} cannot be read: {detail}")]
    Malformed { address: Arc<str>, what: String, detail: String },
    /// The broker and this client have no common version of an API.
    #[error("{0}")]
    Unsupported(String),
    /// The broker rejected the login or failed identity verification. A retry would fail too.
    #[error("{0}")]
    Denied(String),
}

/// Whether a request shares the connection with other requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ConnectionUse {
    Shared,
    /// The request has exclusive use of the connection, because a broker accepts no other request
    /// during authentication.
    Alone,
}

/// A request queued for sending.
struct Outgoing {
    frame: Bytes,
    pending: PendingRequest,
}

/// A request that awaits its response.
struct PendingRequest {
    correlation_id: i32,
    answer: oneshot::Sender<Bytes>,
}

/// The state that a connection shares with the task that reads its socket.
#[derive(Debug, Default)]
struct Liveness {
    /// The error that closed the connection, if a specific one is known.
    ended: OnceLock<CallError>,
    /// The time by which the broker must respond. It remains if the caller stops waiting.
    response_due: Mutex<Option<Instant>>,
}

/// Closes a connection when dropped, unless it was emptied.
struct CloseGuard<'a>(Option<&'a AbortHandle>);

impl Drop for CloseGuard<'_> {
    fn drop(&mut self) {
        if let Some(task) = self.0 {
            task.abort();
        }
    }
}

/// An open connection. Dropping it closes it.
#[derive(Debug)]
pub(crate) struct Connection {
    address: Arc<str>,
    outgoing: mpsc::Sender<Outgoing>,
    next_id: AtomicI32,
    task: AbortHandle,
    /// Minimum and maximum version that the broker supports, by API key.
    versions: HashMap<i16, (i16, i16)>,
    request_timeout: Duration,
    sasl: Option<Sasl>,
    /// Time at which to reauthenticate; `None` if the session does not expire.
    renew_at: Mutex<Option<Instant>>,
    /// Keeps other requests off the connection during reauthentication, which takes the write lock.
    /// Enqueuing a request takes the read lock.
    line: RwLock<()>,
    liveness: Arc<Liveness>,
    /// The throttle time of this connection.
    quota: Quota,
    /// See [`Limits::quota`].
    shared_quota: Quota,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Connection {
    /// Connects, negotiates API versions and authenticates.
    pub(crate) async fn open(
        address: &str,
        limits: &Limits,
        security: &Security,
    ) -> Result<Self, CallError> {
        limits.brokers.check(address).map_err(CallError::Denied)?;

        let lost = |detail: String| CallError::Lost(format!("{address}: {detail}"));
        let opened = timeout(limits.connect, async {
            let tcp = dial(address).await.map_err(|error| lost(error.to_string()))?;
            let tcp = Leased::over(tcp, limits.lease.clone());
            let mut connection = match &security.tls {
                None => Self::over(tcp, address, limits),
                Some(tls) => Self::over(tls::wrap(tls, address, tcp).await?, address, limits),
            };
            connection.versions = connection.ask_versions().await?;
            connection.sasl.clone_from(&security.sasl);
            connection.log_in().await?;
            Ok(connection)
        });
        let too_slow =
            |_| lost(format!("connection timed out after {} ms", limits.connect.as_millis()));
        let opened = opened.await.map_err(too_slow).flatten();
        counters::connect(&opened);
        opened
    }

    /// Creates a connection over a stream that is already connected and, if configured, encrypted.
    fn over(
        io: impl AsyncRead + AsyncWrite + Send + 'static,
        address: &str,
        limits: &Limits,
    ) -> Self {
        let (outgoing, queue) = mpsc::channel(IN_FLIGHT);
        let address = Arc::<str>::from(address);
        let liveness = Arc::default();
        let task = run(io, queue, limits.max_frame, Arc::clone(&address), Arc::clone(&liveness));
        Self {
            address,
            outgoing,
            next_id: AtomicI32::new(0),
            task: tokio::spawn(task).abort_handle(),
            versions: HashMap::new(),
            request_timeout: limits.request,
            sasl: None,
            renew_at: Mutex::default(),
            line: RwLock::default(),
            liveness,
            quota: Quota::default(),
            shared_quota: limits.quota.clone(),
        }
    }

    /// Authenticates, if SASL is configured.
    async fn log_in(&self) -> Result<(), CallError> {
        let Some(sasl) = &self.sasl else { return Ok(()) };
        // Boxed, because the future of every request contains that of a login.
        let login: BoxFuture<'_, _> = Box::pin(sasl::log_in(self, sasl));
        let lifetime = login.await?;
        let renewed = |lifetime: Duration| lifetime.mul_f64(rand::random_range(REAUTH_FRACTION));
        *self.renew_at.lock() = lifetime.map(|lifetime| Instant::now() + renewed(lifetime));
        Ok(())
    }

    fn needs_reauthentication(&self) -> bool {
        self.renew_at.lock().is_some_and(|at| at <= Instant::now())
    }

    /// Reauthenticates before the SASL session expires and the broker closes the connection
    /// (KIP-368).
    async fn renew(&self) -> Result<(), CallError> {
        if !self.needs_reauthentication() {
            return Ok(());
        }
        let _alone = self.line.write().await;
        if !self.needs_reauthentication() {
            return Ok(());
        }
        tracing::debug!(address = %self.address, "reauthenticating");
        // The connection is unusable after a login that failed or was abandoned halfway.
        let mut guard = CloseGuard(Some(&self.task));
        self.log_in().await?;
        guard.0.take();
        Ok(())
    }

    /// Returns the broker's address.
    pub(super) fn address(&self) -> &str {
        &self.address
    }

    /// Closes the connection, which fails all its requests. Returns the error for the caller's own.
    pub(super) fn close(&self, why: &str) -> CallError {
        self.task.abort();
        self.lost(why)
    }

    /// Returns true if the connection is closed, or if a response is overdue.
    pub(crate) fn is_closed(&self) -> bool {
        let response_due = *self.liveness.response_due.lock();
        self.outgoing.is_closed() || response_due.is_some_and(|due| due < Instant::now())
    }

    /// Returns the highest version of request `R` that both sides support.
    pub(crate) fn version<R: Request>(&self) -> Result<i16, CallError> {
        let supported = R::VERSIONS;
        let common = self.versions.get(&(R::KEY as i16)).and_then(|(lowest, highest)| {
            let version = *highest.min(supported.end());
            (version >= *lowest.max(supported.start())).then_some(version)
        });
        common.ok_or_else(|| CallError::Unsupported(format!("{:?} versions {supported:?}", R::KEY)))
    }

    /// Sends a request and waits for its response.
    pub(crate) async fn call<R: Request>(&self, request: &R) -> Result<R::Response, CallError> {
        self.call_within(request, self.request_timeout).await
    }

    /// Sends a request and waits for its response with a custom timeout. Used for requests that the
    /// broker may delay, such as long polls.
    pub(crate) async fn call_within<R: Request>(
        &self,
        request: &R,
        time_limit: Duration,
    ) -> Result<R::Response, CallError> {
        if let Some(until) = self.quota.throttled_until() {
            sleep_until(until).await;
        }
        self.renew().await?;
        let version = self.version::<R>()?;
        let answer = self.exchange(request, version, time_limit, ConnectionUse::Shared).await?;
        self.read::<R>(answer, version)
    }

    /// Sends an authentication request and waits for its response. The caller must have exclusive
    /// use of the connection.
    pub(crate) async fn call_alone<R: Request>(
        &self,
        request: &R,
    ) -> Result<R::Response, CallError> {
        let version = self.version::<R>()?;
        let answer =
            self.exchange(request, version, self.request_timeout, ConnectionUse::Alone).await?;
        self.read::<R>(answer, version)
    }

    /// Enqueues a request without waiting, so that requests are sent in call order. Returns a
    /// future for the response.
    ///
    /// Returns `None` if the queue is full, or if the connection is throttled or must
    /// reauthenticate first.
    pub(crate) fn begin<R: Request>(
        self: &Arc<Self>,
        request: &R,
    ) -> Result<Option<impl Future<Output = Result<R::Response, CallError>> + use<R>>, CallError>
    {
        let version = self.version::<R>()?;
        if self.quota.throttled_until().is_some() {
            return Ok(None);
        }
        if self.needs_reauthentication() {
            let connection = Arc::clone(self);
            tokio::spawn(async move { connection.renew().await });
            return Ok(None);
        }

        let Ok(_shared) = self.line.try_read() else { return Ok(None) };
        let permit = match self.outgoing.try_reserve() {
            Ok(permit) => permit,
            Err(mpsc::error::TrySendError::Full(())) => return Ok(None),
            Err(mpsc::error::TrySendError::Closed(())) => {
                return Err(self.close_error("the connection was closed"));
            }
        };
        let (outgoing, response) = self.encode_call(request, version);
        permit.send(outgoing);
        let connection = Arc::clone(self);
        Ok(Some(async move {
            let time_limit = connection.request_timeout;
            let start = time::Instant::now();
            let answer = connection.quota.within(start, time_limit, response).await;
            let answer = connection.response_or_error::<R>(answer.map(Result::ok), time_limit)?;
            connection.read::<R>(answer, version)
        }))
    }

    /// Decodes a response. Trailing bytes are ignored, as in Kafka's clients, because some brokers
    /// send them.
    fn read<R: Request>(&self, mut answer: Bytes, version: i16) -> Result<R::Response, CallError> {
        let response = ResponseHeader::decode(&mut answer, R::KEY, version)
            .and_then(|_| R::Response::decode(&mut Reader::new(answer), version))
            .map_err(|error| self.malformed::<R>(&error))?;

        if let Ok(millis @ 1..) = u64::try_from(R::throttle_time_ms(&response)) {
            tracing::debug!(address = %self.address, millis, "throttled by a quota");
            self.quota.throttle(Duration::from_millis(millis));
            self.shared_quota.throttle(Duration::from_millis(millis));
        }
        Ok(response)
    }

    /// Encodes a request and returns it with the receiver for its response.
    fn encode_call<R: Request>(
        &self,
        request: &R,
        version: i16,
    ) -> (Outgoing, oneshot::Receiver<Bytes>) {
        let correlation_id = self.next_id.fetch_add(1, Ordering::Relaxed);
        let mut frame = BytesMut::new();
        frame::encode_request(&mut frame, version, correlation_id, Some(super::CLIENT_ID), request);
        let (answer, response) = oneshot::channel();
        let pending = PendingRequest { correlation_id, answer };
        (Outgoing { frame: frame.freeze(), pending }, response)
    }

    /// Sends a request at `version` and waits for the response frame.
    async fn exchange<R: Request>(
        &self,
        request: &R,
        version: i16,
        time_limit: Duration,
        line: ConnectionUse,
    ) -> Result<Bytes, CallError> {
        let (outgoing, response) = self.encode_call(request, version);
        let start = time::Instant::now();
        let exchange = async {
            let shared = match line {
                ConnectionUse::Shared => Some(self.line.read().await),
                ConnectionUse::Alone => None,
            };
            self.liveness.response_due.lock().get_or_insert(Instant::now() + time_limit);
            self.outgoing.send(outgoing).await.ok()?;
            drop(shared);
            response.await.ok()
        };
        let answer = self.quota.within(start, time_limit, exchange).await;
        self.response_or_error::<R>(answer, time_limit)
    }

    /// Returns the response bytes, or the error for a missing response. `answer` is `None` after a
    /// timeout, and `Some(None)` if the connection was closed. A timeout closes the connection.
    fn response_or_error<R: Request>(
        &self,
        answer: Option<Option<Bytes>>,
        time_limit: Duration,
    ) -> Result<Bytes, CallError> {
        match answer {
            Some(Some(answer)) => Ok(answer),
            Some(None) => {
                Err(self.close_error("the connection was closed before the response arrived"))
            }
            None => {
                // Responses arrive in order, so all later requests would time out too.
                counters::unanswered();
                let waited = time_limit.as_millis();
                Err(self.close(&format!("no response to {:?} within {waited} ms", R::KEY)))
            }
        }
    }

    async fn ask_versions(&self) -> Result<HashMap<i16, (i16, i16)>, CallError> {
        let request = ApiVersionsRequest {
            client_software_name: "highwater".to_owned(),
            client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        };
        let answer = match self.try_versions(&request, API_VERSIONS).await? {
            Some(answer) => answer,
            None => self.try_versions(&request, 0).await?.unwrap_or_default(),
        };
        if !answer.error_code.is_ok() || answer.api_keys.is_empty() {
            let what = format!("ApiVersions: {} returned {}", self.address, answer.error_code);
            return Err(CallError::Unsupported(what));
        }
        Ok(usable_versions(&answer))
    }

    /// Sends an ApiVersions request at `version`. Returns `None` if the broker does not support
    /// that version.
    ///
    /// The body of such an error response is not decoded, because not all brokers encode it as
    /// version 0 as KIP-511 requires.
    async fn try_versions(
        &self,
        request: &ApiVersionsRequest,
        version: i16,
    ) -> Result<Option<ApiVersionsResponse>, CallError> {
        let mut answer =
            self.exchange(request, version, self.request_timeout, ConnectionUse::Alone).await?;
        let malformed = |error| self.malformed::<ApiVersionsRequest>(&error);
        ResponseHeader::decode(&mut answer, ApiVersionsRequest::KEY, version).map_err(malformed)?;
        if answer.starts_with(&ErrorCode::UNSUPPORTED_VERSION.0.to_be_bytes()) {
            return Ok(None);
        }
        ApiVersionsResponse::decode_body(answer, version).map(Some).map_err(malformed)
    }

    /// Builds an authentication error that names the broker.
    pub(crate) fn denied(&self, why: &str) -> CallError {
        CallError::Denied(format!("{}: {why}", self.address))
    }

    /// Returns the error that closed the connection, or a `Lost` error with the text `otherwise`.
    fn close_error(&self, otherwise: &str) -> CallError {
        self.liveness.ended.get().cloned().unwrap_or_else(|| self.lost(otherwise))
    }

    pub(super) fn lost(&self, detail: &str) -> CallError {
        CallError::Lost(format!("{}: {detail}", self.address))
    }

    /// Builds a decoding error and closes the connection, because later responses cannot be
    /// trusted.
    fn malformed<R: Request>(&self, error: &highwater_protocol::DecodeError) -> CallError {
        self.task.abort();
        CallError::Malformed {
            address: Arc::clone(&self.address),
            what: format!("{:?}", R::KEY),
            detail: error.to_string(),
        }
    }
}

/// Returns the range of versions that this client may use for each of the broker's APIs.
///
/// Produce is capped at version 11, because version 12 adds partitions to a transaction implicitly.
/// EndTxn is capped at version 4 unless the cluster has enabled `transaction.version` 2.
fn usable_versions(answer: &ApiVersionsResponse) -> HashMap<i16, (i16, i16)> {
    let mut features = answer.finalized_features.iter();
    let bumps_epoch =
        features.any(|one| one.name == "transaction.version" && one.max_version_level >= 2);
    let max_version_of = |key| match ApiKey::try_from(key) {
        // Version 12 adds partitions implicitly. Without an epoch per transaction, a delayed batch would open one.
        Ok(ApiKey::Produce) => 11,
        // Brokers list version 5 even if the cluster has not enabled it.
        Ok(ApiKey::EndTxn) if !bumps_epoch => 4,
        _ => i16::MAX,
    };
    let apis = answer.api_keys.iter();
    apis.map(|api| {
        (api.api_key, (api.min_version, api.max_version.min(max_version_of(api.api_key))))
    })
    .collect()
}

async fn dial(address: &str) -> std::io::Result<TcpStream> {
    let io = TcpStream::connect(address).await?;
    io.set_nodelay(true)?;
    Ok(io)
}

/// Writes requests to the socket and reads responses until the connection fails or closes.
///
/// The cause is stored before the waiting callers are woken, so that they can report it.
async fn run(
    io: impl AsyncRead + AsyncWrite + Send,
    mut queue: mpsc::Receiver<Outgoing>,
    max_frame: usize,
    address: Arc<str>,
    liveness: Arc<Liveness>,
) {
    let _open = OpenConnection::count();
    let (read, write) = tokio::io::split(io);
    // The writer passes each request to the reader, which matches the responses in order.
    let (pending, mut waiting) = mpsc::channel(IN_FLIGHT);
    let ended = tokio::select! {
        ended = write_requests(write, &mut queue, &pending) => ended,
        ended = read_answers(read, &mut waiting, max_frame, &liveness) => ended,
    };
    if let Err(error) = ended {
        tracing::debug!(%error, "connection closed");
        if let denied @ CallError::Denied(_) = tls::failure(&address, &error) {
            // A connection ends only once, so the cell is empty.
            let _ = liveness.ended.set(denied);
        }
    }
}

async fn write_requests(
    mut write: impl AsyncWrite + Unpin,
    queue: &mut mpsc::Receiver<Outgoing>,
    waiting: &mpsc::Sender<PendingRequest>,
) -> std::io::Result<()> {
    loop {
        let Outgoing { frame, pending } = match timeout(MAX_IDLE, queue.recv()).await {
            Ok(Some(outgoing)) => outgoing,
            // A request such as JoinGroup can be pending for longer.
            Err(_) if waiting.capacity() < waiting.max_capacity() => continue,
            Ok(None) | Err(_) => break,
        };
        if waiting.send(pending).await.is_err() {
            break;
        }
        write.write_all(&frame).await?;
        write.flush().await?;
    }
    Ok(())
}

async fn read_answers(
    read: impl AsyncRead + Unpin,
    waiting: &mut mpsc::Receiver<PendingRequest>,
    max_frame: usize,
    liveness: &Liveness,
) -> std::io::Result<()> {
    let mut read = BufReader::new(read);
    loop {
        let answer = read_frame(&mut read, max_frame).await?;
        *liveness.response_due.lock() = None;
        let pending = waiting
            .try_recv()
            .map_err(|_| protocol_error("received a response with no request pending"))?;
        if answer.clone().try_get_i32().ok() != Some(pending.correlation_id) {
            return Err(protocol_error(
                "received a response that does not match the oldest pending request",
            ));
        }
        // The caller may have stopped waiting.
        let _ = pending.answer.send(answer);
    }
}

/// Reads one frame. The buffer grows with the received bytes, not with the declared length.
async fn read_frame(
    read: &mut (impl AsyncRead + Unpin),
    max_frame: usize,
) -> std::io::Result<Bytes> {
    let mut prefix = [0; frame::PREFIX];
    read.read_exact(&mut prefix).await?;
    let length = frame::length(prefix, max_frame).map_err(std::io::Error::other)?;
    let mut frame = BytesMut::with_capacity(length.min(INITIAL_FRAME_CAPACITY));
    let mut body = read.take(length as u64);
    while frame.len() < length {
        if frame.capacity() == frame.len() {
            frame.reserve((length - frame.len()).min(frame.len()));
        }
        if body.read_buf(&mut frame).await? == 0 {
            return Err(protocol_error("the connection was closed in the middle of a response"));
        }
    }
    Ok(frame.freeze())
}

fn protocol_error(what: &str) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, what.to_owned())
}

#[cfg(test)]
mod tests {
    use tokio::io::{DuplexStream, duplex};
    use tokio::time::sleep;

    use super::*;

    /// Returns a connection, and the broker's end of it.
    fn silent_connection() -> (Connection, DuplexStream) {
        let limits = Limits {
            connect: Duration::from_secs(1),
            request: Duration::from_secs(1),
            max_frame: 1 << 20,
            lease: None,
            brokers: BrokerFilter::default(),
            quota: Quota::default(),
        };
        let (io, broker) = duplex(1 << 10);
        (Connection::over(io, "one:9092", &limits), broker)
    }

    #[tokio::test(start_paused = true)]
    async fn idle_connection_is_closed_unless_a_request_is_pending() {
        let (idle, _idle_broker) = silent_connection();
        let (waiting, _waiting_broker) = silent_connection();
        let (request, _response) = waiting.encode_call(&ApiVersionsRequest::default(), 0);
        assert!(waiting.outgoing.send(request).await.is_ok());

        sleep(MAX_IDLE / 2).await;
        assert!(!idle.is_closed());
        sleep(MAX_IDLE).await;
        assert!(idle.is_closed());
        assert!(!waiting.is_closed());
    }
}
