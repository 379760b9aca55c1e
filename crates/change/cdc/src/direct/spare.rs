//! Connections that pass from the direct copy of one table to that of the next.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use tokio::time::{Instant, sleep_until};

/// The time for which a connection stays open without use. It is shorter than a server's or a
/// firewall's idle timeout.
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

struct IdleConnection<T> {
    connection: T,
    expiry: Instant,
}

/// Keeps connections open briefly, because a login can cost as much as the copy of a small table.
/// Clones share them, and dropping the last clone closes them.
pub struct SpareConnections<T>(Arc<Mutex<Vec<IdleConnection<T>>>>);

impl<T> Default for SpareConnections<T> {
    fn default() -> Self {
        Self(Arc::default())
    }
}

impl<T> Clone for SpareConnections<T> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<T: Send + 'static> SpareConnections<T> {
    /// Keeps a connection that has no open transaction.
    pub fn keep(&self, connection: T) {
        let expiry = Instant::now() + IDLE_TIMEOUT;
        self.idle().push(IdleConnection { connection, expiry });

        // The timer holds a weak reference, so that it does not keep the connections open.
        let shared = Arc::downgrade(&self.0);
        tokio::spawn(async move {
            sleep_until(expiry).await;
            if let Some(spare) = shared.upgrade().map(Self) {
                spare.idle().retain(|idle| idle.expiry > expiry);
            }
        });
    }

    /// Returns the connection that was used last.
    pub fn take(&self) -> Option<T> {
        self.idle().pop().map(|idle| idle.connection)
    }

    fn idle(&self) -> MutexGuard<'_, Vec<IdleConnection<T>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use tokio::time::sleep;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_connection_closes_when_it_is_idle_or_has_no_owner() {
        let connection = Arc::new(());
        let open_count = || Arc::strong_count(&connection) - 1;
        let spare = SpareConnections::default();

        spare.keep(Arc::clone(&connection));
        sleep(IDLE_TIMEOUT * 3 / 4).await;
        spare.keep(spare.take().unwrap());
        sleep(IDLE_TIMEOUT * 3 / 4).await;
        assert_eq!(open_count(), 1);

        sleep(IDLE_TIMEOUT).await;
        assert_eq!(open_count(), 0);

        spare.keep(Arc::clone(&connection));
        drop(spare);
        assert_eq!(open_count(), 0);
    }
}
