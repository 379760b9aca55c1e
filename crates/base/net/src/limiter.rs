//! Limits the connections of a listener.
//!
//! Opening a connection costs an attacker nothing. When all slots are taken, the oldest connection
//! that has not yet sent a whole request is evicted, so idle connections cannot lock clients out.

use std::collections::{BTreeMap, HashMap};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

/// The pause after a failed `accept`, which usually means that file descriptors ran out.
const ACCEPT_ERROR_PAUSE: Duration = Duration::from_millis(50);

/// The shortest interval between two warnings.
const REPORT_EVERY: Duration = Duration::from_secs(10);

/// Limits the number of a listener's open connections. Each admitted connection occupies one slot.
#[derive(Debug)]
pub struct ConnectionLimiter {
    listener: &'static str,
    limit: usize,
    per_address: usize,
    slots: Arc<Mutex<Slots>>,
    on_reject: fn(),
    reported: Option<Instant>,
}

impl ConnectionLimiter {
    /// Creates a limiter with at least one slot. `listener` is the name used in log lines, and
    /// `on_reject` is called for each rejected connection.
    pub fn new(listener: &'static str, limit: usize, on_reject: fn()) -> Self {
        Self::with_places_per_address(listener, limit, usize::MAX, on_reject)
    }

    /// Creates a limiter that allows `limit` connections in total, and `per_address` connections
    /// from each IP address. See [`Self::new`] for the other arguments.
    pub fn with_places_per_address(
        listener: &'static str,
        limit: usize,
        per_address: usize,
        on_reject: fn(),
    ) -> Self {
        let limit = limit.max(1);
        let per_address = per_address.max(1);
        Self { listener, limit, per_address, slots: Arc::default(), on_reject, reported: None }
    }

    /// Decides whether to admit a connection, given the result of the listener's `accept` call.
    ///
    /// Returns the stream, the peer's address, and the connection's slot and eviction signal.
    /// Returns `None` if `accept` failed or the connection is rejected.
    pub async fn admit<S>(
        &mut self,
        accepted: io::Result<(S, SocketAddr)>,
    ) -> Option<(S, SocketAddr, (ConnectionSlot, Eviction))> {
        let (stream, peer) = match accepted {
            Ok(accepted) => accepted,
            Err(error) => {
                self.handle_accept_error(&error).await;
                return None;
            }
        };
        let slot = self.take_slot(peer.ip());
        if slot.is_none() {
            (self.on_reject)();
            let listener = self.listener;
            let limit = self.limit;
            self.log_rate_limited(
                || tracing::warn!(listener, %peer, limit, "connection rejected: too many clients"),
            );
        }
        Some((stream, peer, slot?))
    }

    /// Takes a slot, evicting a connection if necessary. Returns `None` if the total or per-address
    /// limit is reached and no connection can be evicted.
    fn take_slot(&self, address: IpAddr) -> Option<(ConnectionSlot, Eviction)> {
        let mut slots = lock(&self.slots);
        let of_address = slots.addresses.get(&address).copied().unwrap_or(0);
        if of_address >= self.per_address && !slots.evict(Some(address)) {
            return None;
        }
        if slots.kept.len() + slots.pending.len() >= self.limit && !slots.evict(None) {
            return None;
        }
        let number = slots.next;
        slots.next += 1;
        let (kept, receiver) = oneshot::channel();
        slots.pending.insert(number, Pending { address, kept });
        *slots.addresses.entry(address).or_default() += 1;
        Some((ConnectionSlot { slots: Arc::clone(&self.slots), number }, Eviction(receiver)))
    }

    /// Handles a failed `accept`: evicts a connection to free a file descriptor, then pauses. Does
    /// nothing if the peer aborted the connection.
    async fn handle_accept_error(&mut self, error: &io::Error) {
        if error.kind() == io::ErrorKind::ConnectionAborted {
            return;
        }
        let replaced = lock(&self.slots).evict(None);
        let listener = self.listener;
        self.log_rate_limited(
            || tracing::warn!(listener, %error, replaced, "could not accept a connection"),
        );
        tokio::time::sleep(ACCEPT_ERROR_PAUSE).await;
    }

    fn log_rate_limited(&mut self, log: impl FnOnce()) {
        if self.reported.is_none_or(|last| last.elapsed() >= REPORT_EVERY) {
            self.reported = Some(Instant::now());
            log();
        }
    }
}

/// An open connection's entry in a [`ConnectionLimiter`]. The connection counts toward the limit
/// until this value is dropped or the connection is evicted.
#[derive(Debug)]
pub struct ConnectionSlot {
    slots: Arc<Mutex<Slots>>,
    number: u64,
}

impl ConnectionSlot {
    /// Protects the connection from eviction. Call it when a whole request has arrived.
    pub fn keep(&self) {
        let mut slots = lock(&self.slots);
        if let Some(pending) = slots.pending.remove(&self.number) {
            slots.kept.insert(self.number, pending.address);
            // The connection may have dropped its `Eviction`.
            let _ = pending.kept.send(());
        }
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        lock(&self.slots).release(self.number);
    }
}

/// The signal that a connection must close, because the [`ConnectionLimiter`] has evicted it to
/// make room for a new one.
#[derive(Debug)]
pub struct Eviction(oneshot::Receiver<()>);

impl Eviction {
    /// Waits until the connection is evicted. Never returns once `ConnectionSlot::keep` has
    /// protected the connection.
    pub async fn came(self) {
        if self.0.await.is_ok() {
            std::future::pending().await
        }
    }
}

#[derive(Debug, Default)]
struct Slots {
    /// Connections that have sent a whole request, and cannot be evicted.
    kept: HashMap<u64, IpAddr>,
    /// Connections that can be evicted, oldest first.
    pending: BTreeMap<u64, Pending>,
    /// The number of open connections from each IP address.
    addresses: HashMap<IpAddr, usize>,
    next: u64,
}

/// A connection that has not yet sent a whole request.
#[derive(Debug)]
struct Pending {
    address: IpAddr,
    /// The sender for the connection's [`Eviction`] signal. Dropping it without sending a value
    /// evicts the connection.
    kept: oneshot::Sender<()>,
}

impl Slots {
    /// Releases a slot. Returns false if its connection was already evicted.
    fn release(&mut self, number: u64) -> bool {
        let pending = self.pending.remove(&number).map(|pending| pending.address);
        let Some(address) = pending.or_else(|| self.kept.remove(&number)) else { return false };
        if let Some(count) = self.addresses.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.addresses.remove(&address);
            }
        }
        true
    }

    /// Evicts the oldest connection that has not yet sent a whole request. If `from_address` is given, only
    /// connections from that address are considered. Returns false if there is none to evict.
    fn evict(&mut self, from_address: Option<IpAddr>) -> bool {
        let matches =
            |pending: &Pending| from_address.is_none_or(|address| pending.address == address);
        let oldest = self.pending.iter().find(|(_, it)| matches(it)).map(|(number, _)| *number);
        oldest.is_some_and(|number| self.release(number))
    }
}

fn lock(slots: &Mutex<Slots>) -> MutexGuard<'_, Slots> {
    slots.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;

    const HERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 1));
    const THERE: IpAddr = IpAddr::V4(std::net::Ipv4Addr::new(192, 0, 2, 2));

    fn limiter(limit: usize, per_address: usize) -> ConnectionLimiter {
        ConnectionLimiter::with_places_per_address("test", limit, per_address, || {})
    }

    fn came(loss: Eviction) -> bool {
        loss.came().now_or_never().is_some()
    }

    #[test]
    fn oldest_pending_connection_is_evicted() {
        let slots = limiter(2, 9);
        let (first, first_loss) = slots.take_slot(HERE).unwrap();
        let (_second, second_loss) = slots.take_slot(HERE).unwrap();
        let (_third, third_loss) = slots.take_slot(HERE).unwrap();
        first.keep();
        assert!(came(first_loss), "what was lost does not come back");
        assert!(!came(second_loss) && !came(third_loss));
    }

    #[test]
    fn kept_connection_is_not_evicted() {
        let slots = limiter(2, 9);
        let (client, client_loss) = slots.take_slot(HERE).unwrap();
        client.keep();
        let (_slow, slow_loss) = slots.take_slot(HERE).unwrap();
        let (other, _other_loss) = slots.take_slot(HERE).unwrap();
        assert!(came(slow_loss) && !came(client_loss));
        other.keep();
        assert!(slots.take_slot(HERE).is_none());
        drop(client);
        assert!(slots.take_slot(HERE).is_some());
    }

    #[test]
    fn address_cannot_exceed_its_slot_limit() {
        let slots = limiter(9, 2);
        let (client, _loss) = slots.take_slot(HERE).unwrap();
        client.keep();
        let (_slow, slow_loss) = slots.take_slot(HERE).unwrap();
        let (_other, _) = slots.take_slot(THERE).unwrap();
        let (next, next_loss) = slots.take_slot(HERE).unwrap();
        assert!(came(slow_loss) && !came(next_loss), "its own newcomer makes room");
        next.keep();
        assert!(slots.take_slot(HERE).is_none() && slots.take_slot(THERE).is_some());
        drop(client);
        assert!(slots.take_slot(HERE).is_some());
    }

    #[test]
    fn address_entry_is_removed_with_its_last_slot() {
        let slots = limiter(2, 9);
        for _ in 0..5 {
            let (client, _loss) = slots.take_slot(HERE).unwrap();
            client.keep();
            let (_lost, _) = slots.take_slot(THERE).unwrap();
            let (_taker, _) = slots.take_slot(THERE).unwrap();
        }
        assert!(lock(&slots.slots).addresses.is_empty());
    }

    #[test]
    fn evicted_slot_is_released_only_once() {
        let slots = limiter(1, 9);
        let first = slots.take_slot(HERE).unwrap();
        let (second, _loss) = slots.take_slot(HERE).unwrap();
        second.keep();
        drop(first);
        assert!(slots.take_slot(HERE).is_none(), "the first one had lost its place already");
        drop(second);
        assert!(slots.take_slot(HERE).is_some());
    }

    #[tokio::test(start_paused = true)]
    async fn aborted_accept_evicts_no_connection() {
        let mut slots = limiter(2, 9);
        let peer: SocketAddr = "127.0.0.1:1".parse().unwrap();
        let (_, _, (_place, loss)) = slots.admit(Ok(((), peer))).await.unwrap();
        let began = tokio::time::Instant::now();
        let failed = |kind: io::ErrorKind| Err::<((), SocketAddr), _>(kind.into());
        assert!(slots.admit(failed(io::ErrorKind::ConnectionAborted)).await.is_none());
        assert!(began.elapsed().is_zero() && lock(&slots.slots).pending.len() == 1);
        assert!(slots.admit(failed(io::ErrorKind::Other)).await.is_none());
        assert!(began.elapsed() == ACCEPT_ERROR_PAUSE && came(loss), "no file is left");
    }
}
