//! Lets the consecutive steps of one operation share their read-only PostgreSQL sessions, because a
//! login takes several round trips.
//!
//! Such a session has no state between its statements, so it can serve any step with the same login.
//! Sessions are shared only within one task, and are closed soon after their last use (rule R8).

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::keeper::is_same_login;
use crate::{Address, postgres};

/// The interval at which idle and broken sessions are closed.
const EXPIRY_INTERVAL: Duration = Duration::from_millis(500);

/// The time after which a session that no step holds is closed.
const MAX_IDLE: Duration = Duration::from_secs(5);

/// A PostgreSQL session, with what was found out at its login.
pub(crate) struct PreparedSession {
    pub(crate) session: postgres::Session,
    /// The statements that give a transaction the common settings and its search path.
    pub(crate) settings: String,
    /// False while a statement runs, and after one that was abandoned or has failed.
    pub(crate) is_ready: AtomicBool,
}

struct SharedSession {
    address: Address,
    prepared: Arc<PreparedSession>,
    /// The last time at which a step was seen to hold the session.
    held_at: Instant,
}

impl SharedSession {
    /// Returns true if a step uses the session. The list itself has one reference.
    fn is_held(&self) -> bool {
        Arc::strong_count(&self.prepared) > 1
    }

    fn is_usable(&self) -> bool {
        self.prepared.is_ready.load(Ordering::Relaxed)
            && !self.prepared.session.client.is_closed()
            && self.held_at.elapsed() < MAX_IDLE
    }
}

tokio::task_local! {
    static SESSIONS: RefCell<Vec<SharedSession>>;
}

/// Runs `work`, in which a new read-only session takes over one that an earlier step has dropped.
pub async fn reusing_sessions<T>(work: impl Future<Output = T>) -> T {
    let with_expiry = async {
        let mut work = std::pin::pin!(work);
        loop {
            match tokio::time::timeout(EXPIRY_INTERVAL, &mut work).await {
                Ok(outcome) => return outcome,
                Err(_) => SESSIONS.with(|all| close_unusable(&mut all.borrow_mut())),
            }
        }
    };
    SESSIONS.scope(RefCell::default(), with_expiry).await
}

/// Closes the sessions that no step holds, and that are broken or have been idle for too long.
fn close_unusable(all: &mut Vec<SharedSession>) {
    for shared in all.iter_mut().filter(|shared| shared.is_held()) {
        shared.held_at = Instant::now();
    }
    all.retain(|shared| shared.is_held() || shared.is_usable());
}

/// Returns a session with this login that no step holds, if the task reuses sessions.
pub(crate) fn take_free(address: &Address) -> Option<Arc<PreparedSession>> {
    let taken = SESSIONS.try_with(|all| {
        let mut all = all.borrow_mut();
        close_unusable(&mut all);
        let free = all
            .iter_mut()
            .find(|shared| !shared.is_held() && is_same_login(&shared.address, address))?;
        free.held_at = Instant::now();
        Some(Arc::clone(&free.prepared))
    });
    taken.ok().flatten()
}

/// Offers a new session to later steps, if the task reuses sessions.
pub(crate) fn share(address: &Address, prepared: &Arc<PreparedSession>) {
    let _ = SESSIONS.try_with(|all| {
        all.borrow_mut().push(SharedSession {
            address: address.clone(),
            prepared: Arc::clone(prepared),
            held_at: Instant::now(),
        });
    });
}
