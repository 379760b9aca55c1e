//! Tells a silent target from one that is busy with a long statement.
//!
//! A fixed timeout would end a long index build, and TCP keepalive does not notice a frozen server
//! or a proxy that has stopped forwarding. So a second connection asks what the session is doing.

use std::time::Duration;

use highwater_connector::{Config, Retry, advice};
use highwater_database::postgres::{LoginError, Session};
use highwater_database::{Address, mysql, postgres};
use tokio::time::{Instant, sleep, timeout};

use super::LockWait;
use crate::error::{Cause, Result, SinkError, code, retry};
use crate::shared::settings::{Secrets, Settings};
use crate::shared::sql::literal;

/// The pause before each probe, and the timeout of a probe.
const INTERVAL: Duration = Duration::from_secs(15);

/// The time without a sign of work after which the connection is given up.
const SILENCE: Duration = Duration::from_secs(40);

/// The pause before a rejected login is repeated once with the same new secrets.
const SECOND_TRY_PAUSE: Duration = Duration::from_mins(15);

/// The slowest upload that is awaited, in bytes per second. A session looks idle until it has
/// received its statement.
const SLOWEST_UPLOAD: usize = 64 << 10;

/// The result of a probe.
#[derive(Clone, PartialEq, Eq, Debug)]
enum ProbedActivity {
    /// The session is running a statement, or has just ended one.
    Working,
    /// The session's statement waits for a lock.
    Blocked(LockWait),
    /// The session waits for the sink or is gone, or the server does not respond.
    Silent,
    /// The server responds, but has no room for the probe.
    Unknown,
    /// The server rejects the probe's login or query.
    Rejected,
}

/// Limits the waits of one connection to the target.
pub(super) struct Watchdog {
    address: Address,
    secrets: Secrets,
    /// The configuration from which `address` was last read.
    config: Option<Config>,
    /// The name under which the server lists the connection.
    owner: String,
    /// A rejected login is not repeated until its secrets change, because that could lock the
    /// account (rule R8).
    is_rejected: bool,
    /// Whether a rejected login may be repeated once, because the file of a secret can change before
    /// the database does.
    has_second_try: bool,
    probed: Instant,
    has_given_up: bool,
    /// The lock for which the running request waited at the last probe.
    lock_wait: Option<LockWait>,
    /// Receives each change of `lock_wait`.
    pub(super) lock_observer: Box<dyn Fn(Option<LockWait>) + Send + Sync>,
}

impl Watchdog {
    pub(super) fn new(settings: &Settings, owner: &str) -> Self {
        Self {
            address: settings.address.clone(),
            secrets: settings.secrets.clone(),
            config: None,
            owner: owner.to_owned(),
            is_rejected: false,
            has_second_try: false,
            probed: Instant::now(),
            has_given_up: false,
            lock_wait: None,
            lock_observer: Box::new(drop),
        }
    }

    /// Awaits `work` for as long as the server is working on it. `sent` returns the size of the
    /// request in bytes.
    pub(super) async fn watch<T>(
        &mut self,
        sent: impl Fn() -> usize,
        work: impl Future<Output = Result<T>>,
    ) -> Result<T> {
        // An abandoned request leaves the connection in the middle of an exchange.
        if !self.has_given_up {
            tokio::select! {
                biased;
                result = work => return self.end_request(result),
                () = self.silence(sent) => {}
            }
        }
        self.has_given_up = true;
        self.set_lock_wait(None);
        Err(silence_error())
    }

    /// Ends the report of a lock wait, and names the lock in the error of a wait that has timed out.
    fn end_request<T>(&mut self, mut result: Result<T>) -> Result<T> {
        if let Some(wait) = &self.lock_wait
            && let Err(error) = &mut result
            && error.cause == Cause::LockTimeout
        {
            error.what = format!("the sink has waited too long for {wait}: {}", error.what);
            error.remedy = advice!("end that session's transaction; {}", error.remedy);
        }
        self.set_lock_wait(None);
        result
    }

    fn set_lock_wait(&mut self, wait: Option<LockWait>) {
        if self.lock_wait != wait {
            self.lock_wait.clone_from(&wait);
            (self.lock_observer)(wait);
        }
    }

    /// Completes when the session has been silent for too long.
    async fn silence(&mut self, sent: impl Fn() -> usize) {
        let mut last_sign = Instant::now();
        loop {
            sleep(INTERVAL).await;
            Box::pin(self.renew_login()).await;
            if self.is_rejected {
                continue;
            }

            self.probed = Instant::now();
            let activity = timeout(INTERVAL, Box::pin(self.probe())).await;
            match activity.unwrap_or(ProbedActivity::Silent) {
                ProbedActivity::Working => {
                    last_sign = Instant::now();
                    self.set_lock_wait(None);
                }
                ProbedActivity::Blocked(wait) => {
                    last_sign = Instant::now();
                    self.set_lock_wait(Some(wait));
                }
                ProbedActivity::Unknown => last_sign = Instant::now(),
                ProbedActivity::Silent if last_sign.elapsed() >= allowed_silence(sent()) => return,
                ProbedActivity::Silent => {}
                ProbedActivity::Rejected => {
                    tracing::warn!(
                        "the target rejects a second login, so a silent target is not detected \
                         until the sink's secrets change or it restarts"
                    );
                    self.is_rejected = true;
                }
            }
        }
    }

    /// Follows a rotation of the password, which leaves the watched connection open.
    async fn renew_login(&mut self) {
        if let Some((config, address)) = self.secrets.current().await
            && self.config.as_ref() != Some(&config)
        {
            self.config = Some(config);
            self.address = address;
            self.is_rejected = false;
            self.has_second_try = true;
        }
        if self.is_rejected && self.has_second_try && self.probed.elapsed() >= SECOND_TRY_PAUSE {
            self.is_rejected = false;
            self.has_second_try = false;
        }
    }

    async fn probe(&self) -> ProbedActivity {
        let owner = literal(&self.owner);
        match &self.address {
            Address::Postgres(login) => probe_postgres(login, &owner).await,
            Address::MySql(login, _) => probe_mysql(login, &owner).await,
        }
    }
}

fn allowed_silence(sent: usize) -> Duration {
    SILENCE + Duration::from_secs((sent / SLOWEST_UPLOAD) as u64)
}

fn silence_error() -> SinkError {
    let what = format!(
        "the target has not answered for {} s, and is not working on the sink's statement",
        SILENCE.as_secs()
    );
    retry(code::CONNECTION, what)
}

async fn probe_postgres(login: &postgres::Login, owner: &str) -> ProbedActivity {
    let sql = format!(
        "SELECT 1 FROM pg_catalog.pg_stat_activity WHERE application_name = {owner}
         AND (wait_event_type IS DISTINCT FROM 'Client' OR state_change > now() - interval '{} s')",
        INTERVAL.as_secs()
    );
    let activity = async {
        let session = Session::open(login).await?;
        if session.rows(&sql).await.map_err(LoginError::Server)?.is_empty() {
            return Ok(ProbedActivity::Silent);
        }
        let wait = LockWait::in_postgres(&session, owner).await;
        Ok(wait.map_or(ProbedActivity::Working, ProbedActivity::Blocked))
    };
    match activity.await {
        Ok(activity) => activity,
        Err(LoginError::Transport(error)) if error.retry == Retry::Never => {
            ProbedActivity::Rejected
        }
        Err(LoginError::Transport(_)) => ProbedActivity::Silent,
        Err(LoginError::Server(error)) => match error.code().and_then(|it| it.code().get(..2)) {
            None => ProbedActivity::Silent,
            // A connection limit, a pooler's limit, or a shutdown that waits for the session.
            Some("08" | "53" | "57") => ProbedActivity::Unknown,
            Some(_) => ProbedActivity::Rejected,
        },
    }
}

async fn probe_mysql(login: &mysql::Login, owner: &str) -> ProbedActivity {
    let sql = format!(
        "SELECT 1 FROM information_schema.processlist WHERE id = IS_USED_LOCK({owner})
         AND (command <> 'Sleep' OR time < {})",
        INTERVAL.as_secs()
    );

    // The session's server may be any of a list, and need no longer be the writable one.
    let mut activity = ProbedActivity::Silent;
    for server in login.servers() {
        let answer = match server.connect().await {
            Ok(mut connection) => {
                connection.query(&sql).await.map(|rows| (connection, rows)).map_err(Into::into)
            }
            Err(error) => Err(error),
        };
        match answer {
            Ok((mut connection, rows)) if !rows.is_empty() => {
                let wait = LockWait::in_mysql(&mut connection, owner).await;
                return wait.map_or(ProbedActivity::Working, ProbedActivity::Blocked);
            }
            Err(error) if error.retry == Retry::Never => return ProbedActivity::Rejected,
            Err(error) if error.code == mysql::code::CONNECTION_LIMIT => {
                activity = ProbedActivity::Unknown;
            }
            Ok(_) | Err(_) => {}
        }
    }
    activity
}
