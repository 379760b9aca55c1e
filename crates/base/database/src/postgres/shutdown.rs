//! Notices a smart shutdown, which waits for every open session and is invisible to SQL (rule R8).

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use postgres_protocol::message::frontend;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

use super::{Login, Transport};

/// The time between two probes of one server, however many sessions it has.
const PROBE_INTERVAL: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const TICK: Duration = Duration::from_secs(1);

/// The field of an `ErrorResponse` with the SQLSTATE `cannot_connect_now`.
const CANNOT_CONNECT_NOW: &[u8] = b"C57P03";
const MAX_ERROR_BYTES: u32 = 4_096;

struct ShutdownProbe {
    began: Instant,
    is_positive: bool,
}

/// The recent probes, by server.
static PROBES: Mutex<BTreeMap<String, ShutdownProbe>> = Mutex::const_new(BTreeMap::new());

/// Returns true if the server rejects new connections because it is shutting down.
///
/// Like `pg_isready`, the check disconnects before authenticating, so it cannot cause a failed
/// login that locks the account.
pub async fn is_shutting_down(login: &Login) -> bool {
    let Ok(Some(error)) = timeout(PROBE_TIMEOUT, startup_error(&login.current())).await else {
        return false;
    };
    error.split(|byte| *byte == 0).any(|field| field == CANNOT_CONNECT_NOW)
}

/// Returns the fields of the error with which the server answers a startup message, if it does.
async fn startup_error(login: &Login) -> Option<Vec<u8>> {
    let parameters = [
        ("user", login.user.as_str()),
        ("database", login.database.as_str()),
        ("application_name", "highwater"),
        ("options", login.options.as_str()),
    ];
    let mut startup = BytesMut::new();
    let parameters = parameters.into_iter().filter(|(_, value)| !value.is_empty());
    frontend::startup_message(parameters, &mut startup).ok()?;

    let mut stream = Transport::open(login).await.ok()?;
    stream.write_all(&startup).await.ok()?;
    stream.flush().await.ok()?;

    // Unread bytes would reset the connection, which the server logs.
    let tag = stream.read_u8().await.ok()?;
    let length = stream.read_u32().await.ok()?.checked_sub(4)?;
    let mut body = vec![0; length.min(MAX_ERROR_BYTES) as usize];
    stream.read_exact(&mut body).await.ok()?;
    (tag == b'E').then_some(body)
}

/// Returns true if a probe after `since` has seen the server shut down. Starts the next probe if
/// it is due. All callers share the probes of a server, so this suits sessions that stay open.
pub(crate) async fn has_seen_shutdown(login: &Login, since: Instant) -> bool {
    for login in login.candidates() {
        if has_positive_probe(login, since).await {
            return true;
        }
    }
    false
}

async fn has_positive_probe(login: Login, since: Instant) -> bool {
    let server = format!("{} {} {}", login.host, login.address, login.port);
    let mut probes = PROBES.lock().await;
    probes.retain(|_, probe| probe.began.elapsed() < PROBE_INTERVAL);
    if let Some(probe) = probes.get(&server) {
        // An earlier probe may have seen the server before its restart.
        return probe.is_positive && probe.began >= since;
    }

    let began = Instant::now();
    probes.insert(server.clone(), ShutdownProbe { began, is_positive: false });
    tokio::spawn(async move {
        if is_shutting_down(&login).await {
            PROBES.lock().await.insert(server, ShutdownProbe { began, is_positive: true });
        }
    });
    false
}

/// Completes within about ten seconds after the server has begun to shut down.
pub async fn watch_shutdown(login: &Login) {
    let since = Instant::now();
    loop {
        sleep(TICK).await;
        if has_seen_shutdown(login, since).await {
            return;
        }
    }
}
