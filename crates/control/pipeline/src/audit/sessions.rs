//! Opens an audit's sessions, and keeps them between the steps of a pass. Each statement is its own
//! transaction, so a kept session holds no lock and no snapshot.

use std::cell::RefCell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use highwater_database::{Address, delays_shutdown, has_room, is_alive};
use highwater_pipeline_traits::kind::{Settings, setting};
use highwater_verify::{Cause, Database, Error, Sessions, session_of};

use super::meter::BusyMeter;
use super::plan::AuditPlan;
use super::quota::SessionQuota;
use super::{Hindrance, Ledger, Observation, Schedule, Side};
use crate::verify::rows::UncapturedColumns;

/// The limit of each statement. It also ends a wait for a lock.
const STATEMENT_TIMEOUT: Duration = Duration::from_secs(2);
/// The limit of each request to a source whose connector reads the rows. Its catalog can be slow.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

const QUOTA_TIMEOUT: Duration = Duration::from_mins(2);
const QUOTA_PAUSE: Duration = Duration::from_millis(100);

/// The age at which sessions are replaced, so that they follow a host name to another server.
const MAX_AGE: Duration = Duration::from_mins(30);

/// The settings that name the server of a source whose connector reads the rows.
const SERVER_KEYS: [&str; 6] = [
    "database.hostname",
    "database.port",
    "cdc.database.host",
    "cdc.database.port",
    "cdc.database.url",
    "snow.url",
];

/// The sessions on a source and its copy.
pub(super) struct OpenSessions {
    pub(super) sessions: Sessions,
    /// `None` if the source's connector reads the rows.
    source: Option<Address>,
    settings: [Settings; 2],
    opened: Instant,
}

impl OpenSessions {
    fn databases(&mut self) -> &mut [Database] {
        match &mut self.sessions {
            Sessions::Databases(both) => &mut both[..],
            Sessions::Rows(_, target) => std::slice::from_mut(&mut **target),
        }
    }
}

#[derive(Default)]
struct PoolState {
    quota: SessionQuota<OpenSessions>,
    audits: u64,
    /// The last time at which an audit began a routine pass.
    routine_start: Option<Instant>,
}

/// The sessions of all audits of a server.
#[derive(Default)]
pub struct AuditPool(Rc<RefCell<PoolState>>);

impl AuditPool {
    /// Adds an audit.
    pub fn join(&self) -> AuditSessions {
        let mut state = self.0.borrow_mut();
        state.audits += 1;
        AuditSessions {
            pool: Rc::clone(&self.0),
            number: state.audits,
            plan: None,
            has_parked: false,
        }
    }
}

/// The sessions and the plan that one audit keeps between its steps.
pub struct AuditSessions {
    pool: Rc<RefCell<PoolState>>,
    number: u64,
    pub(super) plan: Option<AuditPlan>,
    has_parked: bool,
}

impl Drop for AuditSessions {
    fn drop(&mut self) {
        self.close();
    }
}

impl AuditSessions {
    /// Closes the sessions, and forgets the plan.
    pub fn close(&mut self) {
        self.pool.borrow_mut().quota.release(self.number);
        self.plan = None;
        self.has_parked = false;
    }

    /// Closes the sessions if the source's shutdown waits for them (rule R8). The target needs no such
    /// check, because its shutdown waits for the sink anyway.
    pub async fn yield_to_shutdown(&mut self) {
        let source = |open: &OpenSessions| Some((open.source.clone()?, open.opened));
        let parked = self.pool.borrow().quota.parked(self.number).and_then(source);
        if let Some((source, opened)) = parked
            && delays_shutdown(&source, opened).await
        {
            self.close();
        }
    }

    /// Returns false while a pass that has only just become due should wait. Otherwise, audits
    /// that began together would always log in together.
    pub fn takes_turn(&self, ledger: &Ledger, schedule: &Schedule, now: i64) -> bool {
        let Some(pace) = schedule.pace else { return true };
        if self.has_parked || ledger.is_due(pace.overdue(), now) {
            return true;
        }

        let mut pool = self.pool.borrow_mut();
        let is_turn = pool.routine_start.is_none_or(|at| at.elapsed() >= pace.start_spacing());
        if is_turn {
            pool.routine_start = Some(Instant::now());
        }
        is_turn
    }

    pub(super) fn is_open(&self) -> bool {
        self.pool.borrow().quota.parked(self.number).is_some()
    }

    /// Returns true if another audit has closed the last step's sessions to stay within the quota.
    pub(super) fn is_displaced(&self) -> bool {
        self.has_parked && !self.is_open()
    }

    /// Returns the last step's sessions, if they still work and suit the pipeline.
    pub(super) async fn resume(&self, observation: &Observation) -> Option<OpenSessions> {
        let mut open = self.pool.borrow_mut().quota.take(self.number)?;
        // A connector's reader knows the tables only as they were described at its login.
        let is_outdated = open.source.is_none() && self.plan.is_none();
        if is_outdated || open.settings != observation.settings || open.opened.elapsed() > MAX_AGE {
            return None;
        }

        for database in open.databases() {
            if !is_alive(session_of(database)).await {
                return None;
            }
        }
        Some(open)
    }

    /// Logs in to both databases. Returns `None` if the source captures no database yet.
    pub(super) async fn open(
        &self,
        observation: &Observation,
        target: &Address,
        schedule: &mut Schedule,
        meter: &mut BusyMeter,
    ) -> Result<Option<OpenSessions>, Hindrance> {
        // A MySQL session can read every captured database.
        let source = observation.pipeline.addresses(&observation.settings[0])?.into_iter().next();
        schedule.allow_logins(&observation.settings)?;

        let mut servers = match &source {
            Some(source) => vec![server_of(source)],
            // SQL Server's reader has a second session, for the catalog.
            None => {
                vec![SERVER_KEYS.map(|key| setting(&observation.settings[0], key)).join(" "); 2]
            }
        };
        servers.push(server_of(target));
        meter.wait(self.reserve(&servers)).await?;

        let mut to_hindrance = |side: Side, error: Error| {
            if error.cause != Cause::Login {
                return Hindrance::from(error);
            }
            schedule.note_rejection(side, &observation.settings[side as usize], &error.what);
            Hindrance::Login(side, error.what)
        };

        let opened = Instant::now();
        let settings = &observation.settings[0];
        let rows = observation
            .pipeline
            .open_rows(settings, REQUEST_TIMEOUT, UncapturedColumns::Skip)
            .await;
        let target = self.connect(target, "target");
        let sessions = match (rows.map_err(|error| to_hindrance(Side::Source, error))?, &source) {
            (Some(rows), _) => {
                let target = target.await.map_err(|error| to_hindrance(Side::Sink, error))?;
                Sessions::Rows(rows, Box::new(target))
            }
            (None, Some(source)) => {
                let source = self.connect(source, "source").await;
                let source = source.map_err(|error| to_hindrance(Side::Source, error))?;
                let target = target.await.map_err(|error| to_hindrance(Side::Sink, error))?;
                Sessions::Databases(Box::new([source, target]))
            }
            (None, None) => return Ok(None),
        };
        Ok(Some(OpenSessions { sessions, source, settings: observation.settings.clone(), opened }))
    }

    async fn reserve(&self, servers: &[String]) -> Result<(), Hindrance> {
        let began = Instant::now();
        while began.elapsed() < QUOTA_TIMEOUT {
            let is_reserved = self.pool.borrow_mut().quota.reserve(self.number, servers);
            // The pause also lets the server end the sessions that have just made room.
            tokio::time::sleep(QUOTA_PAUSE).await;
            if is_reserved {
                return Ok(());
            }
        }
        Err(Hindrance::Waiting("other audits are using the database server".to_owned()))
    }

    async fn connect(&self, address: &Address, role: &'static str) -> Result<Database, Error> {
        let database = Box::pin(Database::connect(address, role, STATEMENT_TIMEOUT)).await?;
        self.pool.borrow_mut().quota.identify(server_of(address), database.server.clone());
        Ok(database)
    }

    /// Keeps the sessions for the next step, if both servers can spare them.
    pub(super) async fn park(&mut self, mut open: OpenSessions) {
        self.has_parked = false;
        for database in open.databases() {
            let engine = database.engine;
            if !has_room(session_of(database), engine).await {
                self.pool.borrow_mut().quota.release(self.number);
                return;
            }
        }

        self.pool.borrow_mut().quota.park(self.number, open);
        self.has_parked = true;
    }
}

fn server_of(address: &Address) -> String {
    match address {
        Address::Postgres(login) => format!("{}:{}", login.host, login.port),
        Address::MySql(login, _) => format!("{}:{}", login.host, login.port),
    }
}
