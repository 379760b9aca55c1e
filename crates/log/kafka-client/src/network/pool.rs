//! The connection pool that all readers share.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use highwater_net::Backoff;
use parking_lot::Mutex;

use super::connection::{CallError, Connection, Limits};
use crate::security::Security;

/// Connections per broker. A broker processes one request per connection at a time, so with a
/// single connection a quick request would wait for a large fetch.
const CONNECTIONS_PER_BROKER: usize = 2;

/// A few connections to each broker, opened on demand and reopened when lost.
#[derive(Debug)]
pub(crate) struct Pool {
    limits: Limits,
    security: Security,
    next: AtomicUsize,
    brokers: Mutex<HashMap<String, [Arc<Slot>; CONNECTIONS_PER_BROKER]>>,
}

/// A slot for one connection. Locked while connecting, so that concurrent callers share one
/// attempt.
type Slot = tokio::sync::Mutex<PooledConnection>;

#[derive(Debug, Default)]
struct PooledConnection {
    connection: Option<Arc<Connection>>,
    backoff: Backoff,
    /// After a failed connection attempt: the time at which to try again, and the error to return
    /// until then.
    failed: Option<(Instant, CallError)>,
}

impl Pool {
    pub(crate) fn new(limits: Limits, security: Security) -> Self {
        Self { limits, security, next: AtomicUsize::new(0), brokers: Mutex::default() }
    }

    /// Returns a connection to the broker at `address`.
    pub(crate) async fn connection(&self, address: &str) -> Result<Arc<Connection>, CallError> {
        let slot = self.slot(address);
        slot.lock().await.connection(address, &self.limits, &self.security).await
    }

    fn slot(&self, address: &str) -> Arc<Slot> {
        let turn = self.next.fetch_add(1, Ordering::Relaxed) % CONNECTIONS_PER_BROKER;
        let mut brokers = self.brokers.lock();
        let [first, second] = brokers.entry(address.to_owned()).or_default();
        Arc::clone(if turn == 0 { first } else { second })
    }
}

impl PooledConnection {
    async fn connection(
        &mut self,
        address: &str,
        limits: &Limits,
        security: &Security,
    ) -> Result<Arc<Connection>, CallError> {
        if let Some(connection) = self.connection.as_ref().filter(|open| !open.is_closed()) {
            return Ok(Arc::clone(connection));
        }
        if let Some((until, error)) = &self.failed
            && Instant::now() < *until
        {
            return Err(error.clone());
        }
        let opened = Connection::open(address, limits, security).await;
        opened.map(|connection| self.keep(connection)).map_err(|error| self.fail(error))
    }

    fn keep(&mut self, connection: Connection) -> Arc<Connection> {
        self.backoff.reset();
        self.failed = None;
        Arc::clone(self.connection.insert(Arc::new(connection)))
    }

    fn fail(&mut self, error: CallError) -> CallError {
        self.connection = None;
        self.failed = Some((Instant::now() + self.backoff.next_delay(), error.clone()));
        error
    }
}
