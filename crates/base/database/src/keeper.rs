//! Keeps a session on a source open between periodic checks, and lends it to other checks that have
//! the same login.
//!
//! An idle session must not harm its server (rule R8). It is closed when connections are scarce,
//! when PostgreSQL shuts down, when its last user ends, and when nobody has used it for a while.

use std::any::Any;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use tokio::task::AbortHandle;
use tokio::time::{sleep, timeout};

use crate::postgres::shutdown::has_seen_shutdown;
use crate::{Address, Engine, ReadOnlySession, mysql};

const TICK: Duration = Duration::from_secs(1);
const MAX_IDLE: Duration = Duration::from_secs(90);

/// A session is replaced after one to two times this, so that a changed password, role or address
/// is noticed. The spread keeps many sessions from being replaced together.
const LIFETIME_SECONDS: u64 = 600;

/// The time within which an idle session must answer. A firewall may have dropped it silently.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// Returns a row if a fifth of the server's connections are free, and four of the role's and the
/// database's. It returns none behind a pooler, where an idle client can occupy a scarce session.
const POSTGRES_ROOM: &str = "
    SELECT 1 FROM pg_catalog.pg_roles r, pg_catalog.pg_database d, LATERAL (
        SELECT count(*) AS total, count(*) FILTER (WHERE usesysid = r.oid) AS of_role,
               count(*) FILTER (WHERE datid = d.oid) AS of_database
        FROM pg_catalog.pg_stat_get_activity(NULL)
        WHERE datid IS NOT NULL AND pid NOT IN (SELECT pid FROM pg_catalog.pg_stat_get_wal_senders())) used
    WHERE rolname = session_user AND datname = current_database()
      AND total * 5 <= current_setting('max_connections')::int * 4
      AND (rolconnlimit < 0 OR of_role + 4 <= rolconnlimit)
      AND (datconnlimit < 0 OR of_database + 4 <= datconnlimit)
      AND EXISTS (SELECT FROM pg_catalog.pg_settings WHERE name = 'application_name' AND source = 'client')";

/// Returns a row if a fifth of the server's connections are free, and four of the user's. Every
/// connection of the server is counted against the user's limit.
const MYSQL_ROOM: &str = "SHOW GLOBAL STATUS WHERE Variable_name = 'Threads_connected'
    AND Value * 5 <= @@max_connections * 4
    AND (@@max_user_connections = 0 OR Value + 4 <= @@max_user_connections)";

/// Returns a row if the database has an active slot. Only then is an idle session kept: it prevents
/// `DROP DATABASE`, which the slot does already.
const POSTGRES_ACTIVE_SLOT: &str =
    "SELECT 1 FROM pg_catalog.pg_replication_slots WHERE active AND database = current_database()";

/// A session that can stay open. It has no transaction between its statements.
pub trait Keepable: Send + 'static {
    /// Returns the first field of each row, or `None` if the query fails.
    fn first_fields(&mut self, sql: &str) -> impl Future<Output = Option<Vec<String>>> + Send;
}

impl Keepable for ReadOnlySession {
    async fn first_fields(&mut self, sql: &str) -> Option<Vec<String>> {
        let rows = self.rows(sql).await.ok()?;
        Some(rows.into_iter().filter_map(|row| row.into_iter().next()).collect())
    }
}

impl Keepable for mysql::Connection {
    async fn first_fields(&mut self, sql: &str) -> Option<Vec<String>> {
        let rows = self.query(sql).await.ok()?;
        Some(rows.iter().map(|row| row.text(0).to_owned()).collect())
    }
}

async fn query_with_timeout(session: &mut impl Keepable, sql: &str) -> Option<Vec<String>> {
    timeout(ANSWER_TIMEOUT, session.first_fields(sql)).await.ok()?
}

async fn has_row(session: &mut impl Keepable, sql: &str) -> bool {
    query_with_timeout(session, sql).await.is_some_and(|rows| !rows.is_empty())
}

/// Returns true if the session still answers. Otherwise it must be dropped.
pub async fn is_alive(session: &mut impl Keepable) -> bool {
    has_row(session, "SELECT 1").await
}

/// Returns true if the server can spare this session while it is idle. Otherwise it must be dropped.
pub async fn has_room(session: &mut impl Keepable, engine: Engine) -> bool {
    has_row(session, if engine == Engine::Postgres { POSTGRES_ROOM } else { MYSQL_ROOM }).await
}

/// Returns true if the server's shutdown waits for a session that was `opened` at this time.
/// MySQL's never does. The caller should ask about once a second.
pub async fn delays_shutdown(address: &Address, opened: Instant) -> bool {
    match address {
        Address::Postgres(login) => has_seen_shutdown(login, opened).await,
        Address::MySql(..) => false,
    }
}

/// The circumstances of a session's login.
struct SessionOrigin {
    address: Address,
    opened: Instant,
    lifetime: Duration,
    /// MySQL applies some changes of privileges only to new sessions.
    grants: Option<Vec<String>>,
}

/// A session in use. Dropping it closes the session, as is right after any failure.
pub struct SessionLease<T> {
    /// The session.
    pub session: T,
    origin: SessionOrigin,
}

struct IdleSession {
    keeper: u64,
    session: Box<dyn Any + Send>,
    origin: SessionOrigin,
    _expiry: ExpiryTask,
}

struct ExpiryTask(AbortHandle);

impl Drop for ExpiryTask {
    fn drop(&mut self) {
        self.0.abort();
    }
}

fn idle_sessions() -> MutexGuard<'static, Vec<IdleSession>> {
    static IDLE: Mutex<Vec<IdleSession>> = Mutex::new(Vec::new());
    IDLE.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Holds the sessions that it has used last, until it is dropped.
pub struct SessionKeeper {
    id: u64,
    /// If set, sessions that were opened earlier are not borrowed.
    opened_after: Option<Instant>,
}

impl Default for SessionKeeper {
    fn default() -> Self {
        Self::new(None)
    }
}

impl Drop for SessionKeeper {
    fn drop(&mut self) {
        idle_sessions().retain(|idle| idle.keeper != self.id);
    }
}

impl SessionKeeper {
    /// Returns a keeper that borrows no session from before this call. A task may have started
    /// because its host name now means another server.
    pub fn for_task() -> Self {
        Self::new(Some(Instant::now()))
    }

    fn new(opened_after: Option<Instant>) -> Self {
        static NEXT_ID: AtomicU64 = AtomicU64::new(0);
        Self { id: NEXT_ID.fetch_add(1, Ordering::Relaxed), opened_after }
    }

    /// Returns an idle session at `address` that still works, or else awaits `connect`. All
    /// sessions of one type must be prepared alike.
    ///
    /// # Errors
    /// Those of `connect`.
    pub async fn lease<T: Keepable, E>(
        &self,
        address: &Address,
        connect: impl Future<Output = Result<T, E>>,
    ) -> Result<SessionLease<T>, E> {
        let is_mysql = address.engine() == Engine::MySql;
        if let Some(mut lease) = self.take::<T>(address)
            && is_alive(&mut lease.session).await
            && (!is_mysql || lease.session.first_fields("SHOW GRANTS").await == lease.origin.grants)
        {
            return Ok(lease);
        }

        let opened = Instant::now();
        let mut session = connect.await?;
        let grants = if is_mysql { session.first_fields("SHOW GRANTS").await } else { None };
        let spread = RandomState::new().hash_one(self.id) % LIFETIME_SECONDS;
        let lifetime = Duration::from_secs(LIFETIME_SECONDS + spread);
        let origin = SessionOrigin { address: address.clone(), opened, lifetime, grants };
        Ok(SessionLease { session, origin })
    }

    /// Takes the newest suitable session, so that surplus ones expire.
    fn take<T: Keepable>(&self, address: &Address) -> Option<SessionLease<T>> {
        let mut all = idle_sessions();
        let suitable = all.iter().enumerate().filter(|(_, idle)| {
            idle.session.is::<T>()
                && Some(idle.origin.opened) >= self.opened_after
                && is_same_login(&idle.origin.address, address)
        });
        let (at, _) = suitable.max_by_key(|(_, idle)| idle.origin.opened)?;

        let idle = all.swap_remove(at);
        Some(SessionLease { session: *idle.session.downcast().ok()?, origin: idle.origin })
    }

    /// Keeps a session whose work has succeeded, if its server can spare it.
    pub async fn keep<T: Keepable>(&self, lease: SessionLease<T>) {
        let SessionLease { mut session, origin } = lease;
        let engine = origin.address.engine();
        if origin.opened.elapsed() >= origin.lifetime
            || !has_room(&mut session, engine).await
            || engine == Engine::Postgres && !has_row(&mut session, POSTGRES_ACTIVE_SLOT).await
        {
            return;
        }

        let keeper = self.id;
        let address = origin.address.clone();
        let opened = origin.opened;
        let idle_since = Instant::now();
        // The lock keeps the task from ending before its session is listed.
        let mut all = idle_sessions();
        let expiry = tokio::spawn(async move {
            while idle_since.elapsed() < MAX_IDLE && !delays_shutdown(&address, opened).await {
                sleep(TICK).await;
            }
            idle_sessions().retain(|idle| idle.keeper != keeper || idle.origin.opened != opened);
        });

        let expiry = ExpiryTask(expiry.abort_handle());
        let session = Box::new(session);
        all.push(IdleSession { keeper, session, origin, _expiry: expiry });
    }
}

/// Returns true if a login at either address gives the same session, with the same protection.
pub(crate) fn is_same_login(left: &Address, right: &Address) -> bool {
    match (left, right) {
        (Address::Postgres(left), Address::Postgres(right)) => {
            left.hosts.is_same(&right.hosts)
                && left.host == right.host
                && left.port == right.port
                && left.user == right.user
                && left.password == right.password
                && left.database == right.database
                && left.answer_timeout == right.answer_timeout
                && left.iam() == right.iam()
                && left.tls == right.tls
                && left.allowed_methods == right.allowed_methods
                && left.options == right.options
                && left.search_path == right.search_path
        }
        (Address::MySql(left, left_database), Address::MySql(right, right_database)) => {
            left.host == right.host
                && left.port == right.port
                && left.user == right.user
                && left.password == right.password
                && left_database == right_database
                && left.answer_timeout == right.answer_timeout
                && left.ssl_mode == right.ssl_mode
                && left.tls == right.tls
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A session that answers every query but one.
    struct FakeSession {
        failing: &'static str,
    }

    impl Keepable for FakeSession {
        async fn first_fields(&mut self, sql: &str) -> Option<Vec<String>> {
            (sql != self.failing).then(|| vec![String::new()])
        }
    }

    /// Runs a check, after which the query `failing` fails. Returns true if it had to log in.
    async fn logs_in(keeper: &SessionKeeper, login: &str, failing: &'static str) -> bool {
        let address = Address::parse(&format!("mysql://{login}@db.invalid/shop")).unwrap();
        let mut has_logged_in = false;
        let connect = async {
            has_logged_in = true;
            Ok::<_, ()>(FakeSession { failing: "" })
        };

        let mut lease = keeper.lease(&address, connect).await.unwrap();
        lease.session.failing = failing;
        keeper.keep(lease).await;
        has_logged_in
    }

    #[tokio::test]
    async fn a_session_serves_its_own_login_until_its_last_user_ends() {
        let first = SessionKeeper::for_task();
        let second = SessionKeeper::for_task();
        assert!(logs_in(&first, "a:right", "").await);
        assert!(!logs_in(&second, "a:right", "").await);
        assert!(logs_in(&first, "a:wrong", "").await);
        assert!(logs_in(&SessionKeeper::for_task(), "a:right", "").await);

        drop(second);
        assert!(logs_in(&first, "a:right", "").await);
    }

    #[tokio::test]
    async fn a_dead_scarce_or_outdated_session_is_replaced() {
        for failing in ["SELECT 1", MYSQL_ROOM, "SHOW GRANTS"] {
            let keeper = SessionKeeper::default();
            logs_in(&keeper, "b:right", failing).await;
            assert!(logs_in(&keeper, "b:right", "").await, "{failing}");
        }
    }
}
