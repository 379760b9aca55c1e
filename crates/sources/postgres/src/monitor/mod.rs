//! Periodic background checks of the replication slot, the publication and the captured tables, and
//! the checks of `highwater doctor`.
//!
//! The periodic checks keep their connection, and share it with those of tasks with the same login.

pub(crate) mod doctor;
pub(crate) mod identity_guard;
pub(crate) mod old_values;
pub(crate) mod restore;
pub(crate) mod survey;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::source::{CodedWarning, Warnings, warning_code};
use highwater_cdc::{HandledEvent, RecentEvents};
use highwater_connector::{
    ConnectorError, Fact, Finding, Hold, Retry, Severity, TaskStore, advice,
};
use highwater_database::postgres::Login;
use highwater_database::{Address, SessionKeeper};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use self::identity_guard::IdentityGuard;
use crate::catalog::Catalog;
use crate::error::code;
use crate::preflight;
use crate::preflight::plan::{PublicationPlan, plan};
use crate::preflight::retained_wal::{SlotLocation, WalRetention};
use crate::settings::Settings;
use crate::snapshot::Background;
use crate::tracking::compare::{KnownTables, Survey};

/// The timeout of one periodic check of the server.
const CHECK_TIMEOUT: Duration = Duration::from_secs(120);

/// The minimum pause between two checks of the server, even if the task requests an immediate
/// check.
const MIN_PAUSE: Duration = Duration::from_millis(100);

/// The pause after a failed check of the replica identities, and after a permanent error such as a
/// rejected login.
const GUARD_RETRY_PAUSE: Duration = Duration::from_secs(2);
const GUARD_REJECTED_PAUSE: Duration = Duration::from_secs(60);

/// The state that the background checks share with the task.
#[derive(Debug, Default)]
struct MonitorState {
    /// The requests to update the names of renamed tables in the include list.
    renamed: Warnings,
    /// The current findings that need no action.
    notes: Vec<String>,
    events: RecentEvents,
    /// The slot's WAL retention; `None` if the slot does not exist.
    holding: Option<WalRetention>,
    /// The time at which the slot's retained WAL rose above the warning threshold.
    above_threshold: Option<Instant>,
    /// The error that must stop the task, if a check has found one.
    trouble: Option<ConnectorError>,
    /// The current warnings for the task's status. Each has an error code, the problem and its
    /// remedy.
    warnings: Vec<CodedWarning>,
    /// The reason why the server sends no changes, if it holds them back.
    stall: Option<Finding>,
    /// The error of the last periodic check, if that check failed.
    failure: Option<String>,
    /// The stored table state that the next catalog check needs. Set when the task is ready for
    /// that check.
    files: Option<KnownTables>,
    survey: Option<Box<Survey>>,
    /// Whether the task has requested a new catalog check since the last one began.
    is_outdated: bool,
    /// The number of catch-up requests (barriers) that the task has received.
    barriers: u64,
}

impl MonitorState {
    /// Replaces the current warnings with `findings`, and logs the ones that are new.
    /// A new note becomes an event.
    fn warn(&mut self, mut findings: Vec<Finding>) {
        let notes = findings.extract_if(.., |it| it.severity == Severity::Note);
        let earlier = std::mem::replace(&mut self.notes, notes.map(|note| note.what).collect());
        for note in self.notes.iter().filter(|note| !earlier.contains(note)) {
            self.events.add(HandledEvent::now(note));
        }

        let mut warnings = Vec::new();
        for finding in findings {
            let warning = warning_of(&finding);
            if !self.warnings.contains(&warning) {
                tracing::warn!(code = %finding.code, remedy = finding.remedy.as_str(), "{}", finding.what);
            }
            warnings.push(warning);
        }
        self.warnings = warnings;
    }
}

fn warning_of(finding: &Finding) -> CodedWarning {
    let text = advice!("{}: {}. Do: {}", finding.code, finding.what, finding.remedy);
    CodedWarning::of_finding(finding, text)
}

/// A handle to a task's periodic background checks of the server. Dropping the handle stops the
/// checks.
#[derive(Debug)]
pub(crate) struct Watch {
    settings: Arc<Settings>,
    shared: Arc<Mutex<MonitorState>>,
    wake: Arc<Notify>,
    /// Notified when a check has left a survey.
    surveyed: Arc<Notify>,
    _work: Background<()>,
    _guard: Background<()>,
}

impl Watch {
    /// Starts the periodic background checks, with `findings` as the initial warnings. `identified`
    /// has the OIDs of the tables that have had a replica identity.
    ///
    /// Only the replication slot is checked until [`Self::compared`] is first called. After that,
    /// the tables are checked too.
    pub(crate) fn spawn(
        settings: &Arc<Settings>,
        store: Arc<dyn TaskStore>,
        findings: Vec<Finding>,
        identified: HashSet<u32>,
    ) -> Self {
        let shared = Arc::<Mutex<MonitorState>>::default();
        let wake = Arc::new(Notify::new());
        shared.lock().warn(findings);
        let settings = Arc::clone(settings);
        let results = Arc::clone(&shared);
        let woken = Arc::clone(&wake);
        let surveyed = Arc::new(Notify::new());
        let announced = Arc::clone(&surveyed);
        let own = Arc::clone(&settings);
        let guard = Background::spawn(guard_identities(
            Arc::clone(&settings),
            Arc::clone(&store),
            Arc::clone(&wake),
            identified,
        ));
        let work = Background::spawn(async move {
            let keeper = SessionKeeper::for_task();
            loop {
                let began = Instant::now();
                let checking = connect_and_check(&own, &*store, &keeper, &results);
                let failure = match timeout(CHECK_TIMEOUT, checking).await {
                    Ok(checked) => checked.err().map(|error| error.what),
                    Err(_) => Some("the server did not respond in time".to_owned()),
                };
                let has_failed = failure.is_some();
                results.lock().failure = failure;
                if results.lock().survey.is_some() {
                    announced.notify_one();
                }

                // A large catalog is never read without a pause.
                let pause = began.elapsed().max(MIN_PAUSE);
                let interval = if has_failed {
                    own.watch_interval.min(Duration::from_secs(5))
                } else {
                    own.watch_interval
                };
                tokio::time::sleep(pause).await;
                let _ = timeout(interval.saturating_sub(pause), woken.notified()).await;
            }
        });
        Self { settings, shared, wake, surveyed, _work: work, _guard: guard }
    }

    /// Tells the background monitor that the task is ready for the next catalog check.
    ///
    /// `files` has each table's last known data file, which the check uses to detect rewritten
    /// tables.
    pub(crate) fn compared(&self, files: KnownTables) {
        let mut shared = self.shared.lock();
        shared.files = Some(files);
        if shared.is_outdated {
            self.wake.notify_one();
        }
    }

    /// Requests an immediate catalog check, instead of waiting for the check interval.
    pub(crate) fn request_survey(&self) {
        self.shared.lock().is_outdated = true;
        self.wake.notify_one();
    }

    /// Requests an immediate catalog check on behalf of a catch-up request (barrier), and returns
    /// the request's sequence number.
    ///
    /// A check that begins after this call has at least that number in [`Survey::barriers`].
    pub(crate) fn request_barrier(&self) -> u64 {
        let mut shared = self.shared.lock();
        shared.barriers += 1;
        shared.is_outdated = true;
        self.wake.notify_one();
        shared.barriers
    }

    /// Takes the newest result of reading the tables from the catalog, if there is one.
    pub(crate) fn survey(&self) -> Option<Box<Survey>> {
        self.shared.lock().survey.take()
    }

    /// Waits until [`Self::survey`] may have a new result. Cancel-safe.
    pub(crate) async fn surveyed(&self) {
        self.surveyed.notified().await;
    }

    /// Returns an error if a background check found that the replication stream is missing changes.
    pub(crate) fn trouble(&self) -> Option<ConnectorError> {
        self.shared.lock().trouble.clone()
    }

    /// Returns the warnings of the checks.
    pub(crate) fn warnings(&self) -> Vec<CodedWarning> {
        let shared = self.shared.lock();
        let failure = shared.failure.iter().map(|it| {
            CodedWarning::general(
                warning_code::OTHER,
                format!("the last check of the tables failed: {it}"),
            )
        });
        let of_connection = shared.stall.iter().map(warning_of);

        let of_tables = shared.warnings.iter().cloned().chain(shared.renamed.coded());
        of_connection.chain(of_tables).chain(failure).collect()
    }

    /// Returns the report of the WAL that the slot retains.
    pub(crate) fn hold(&self) -> Option<Hold> {
        let shared = self.shared.lock();
        let above_threshold = shared.above_threshold.map(|since| since.elapsed().as_secs());
        Some(shared.holding.as_ref()?.hold(
            self.settings.place(),
            self.settings.wal_warn,
            above_threshold,
        ))
    }

    /// Returns the bytes between the confirmed position and the end of the server's WAL.
    pub(crate) fn behind(&self) -> Option<u64> {
        self.shared.lock().holding.as_ref()?.behind
    }

    pub(crate) fn facts(&self) -> Vec<Fact> {
        let shared = self.shared.lock();
        let slot = shared.holding.iter().flat_map(|holding| holding.facts(&self.settings.slot));
        slot.chain(shared.events.fact())
            .chain(shared.stall.as_ref().map(|_| ("source_stalled", "true".to_owned())))
            .collect()
    }
}

/// Returns the login with the present credentials, which may have been rotated since the task began.
async fn current_login(settings: &Settings, store: &dyn TaskStore) -> Login {
    let mut login = settings.login.clone();
    login.user = store.current_secret("database.user").await.unwrap_or(login.user);
    login.password = store.current_secret("database.password").await.unwrap_or(login.password);
    login
}

/// Runs the [`IdentityGuard`] beside the periodic checks, which can wait for the stream or for a lock.
async fn guard_identities(
    settings: Arc<Settings>,
    store: Arc<dyn TaskStore>,
    wake: Arc<Notify>,
    identified: HashSet<u32>,
) {
    let Some(mut guard) = IdentityGuard::new(&settings, identified) else { return };
    loop {
        let login = current_login(&settings, &*store).await;
        // The periodic checks report a server that cannot be queried.
        if let Err(error) = guard.run_session(&settings, &login, || wake.notify_one()).await {
            tracing::debug!(%error, "the check of the replica identities failed");
            let is_rejected = error.retry == Retry::Never;
            tokio::time::sleep(if is_rejected { GUARD_REJECTED_PAUSE } else { GUARD_RETRY_PAUSE })
                .await;
        }
    }
}

async fn connect_and_check(
    settings: &Settings,
    store: &dyn TaskStore,
    keeper: &SessionKeeper,
    shared: &Mutex<MonitorState>,
) -> Result<(), ConnectorError> {
    let login = current_login(settings, store).await;
    let address = Address::Postgres(login.clone());
    let lease = keeper.lease(&address, Box::pin(Catalog::connect_lasting(&login))).await?;
    check(settings, &lease.session, shared).await?;

    if lease.session.reset().await.is_ok() {
        keeper.keep(lease).await;
    }
    Ok(())
}

async fn check(
    settings: &Settings,
    catalog: &Catalog,
    shared: &Mutex<MonitorState>,
) -> Result<(), ConnectorError> {
    let holding = catalog.wal_retention(&settings.slot).await?;
    let capacity = catalog.capacity().await?;
    let (files, barriers) = {
        let mut shared = shared.lock();
        shared.stall = preflight::stall(settings, &capacity);
        let is_above =
            holding.as_ref().is_some_and(|holding| holding.needs_warning(settings.wal_warn));
        shared.above_threshold =
            is_above.then(|| shared.above_threshold.unwrap_or_else(Instant::now));
        shared.holding = holding;
        // This check satisfies a request only if it reads the tables, which needs `files`.
        shared.is_outdated &= shared.files.is_none();
        (shared.files.clone(), shared.barriers)
    };
    // During the first snapshot, and while the last survey waits for the stream, the slot is enough.
    let Some(files) = files else { return Ok(()) };
    let mut found = catalog.inventory(settings, None).await?;
    if let Err(trouble) = preflight::check_publication(settings, &found.0, false) {
        shared.lock().trouble = Some(trouble);
        return Ok(());
    }

    match restore::check(settings, catalog, &files.delivered, &found.0).await {
        Err(trouble) if trouble.code == code::RESTORED => {
            shared.lock().trouble = Some(trouble);
            return Ok(());
        }
        checked => checked?,
    }

    if survey::withdraw(settings, catalog, &found.0, &files.identified).await {
        found = catalog.inventory(settings, None).await?;
    }
    let (mut inventory, point) = survey::widen(settings, catalog, found, &files).await?;
    if let Err(trouble) = preflight::lineage::check(settings, &inventory) {
        shared.lock().trouble = Some(trouble);
        return Ok(());
    }

    let mut findings = preflight::server_warnings(settings, &capacity);
    findings.extend(preflight::warnings(settings, &inventory));
    let has_unpublished = matches!(plan(settings, &inventory, false), Ok(PublicationPlan::Add(_)));
    if settings.announces_defaults() {
        survey::add_missing_values(catalog, &mut inventory, &files).await?;
    }

    let renamed =
        inventory.renames.warnings(|name| inventory.captured().any(|it| it.name.plain() == name));
    let survey = survey::survey(catalog, inventory, point, &files).await?;
    let survey = Survey { barriers, has_unpublished, ..survey };
    let mut shared = shared.lock();
    shared.warn(findings);
    shared.renamed.replace_general(code::TABLE, warning_code::RULE_OUTDATED, renamed);
    (shared.files, shared.survey) = (None, Some(Box::new(survey)));
    Ok(())
}

impl Settings {
    /// Returns the slot's name and server.
    pub(crate) fn place(&self) -> SlotLocation<'_> {
        let pinned = self.login.pinned_host();
        let host = pinned.map_or(&self.login.host, |pinned| &pinned.name);
        SlotLocation {
            slot: &self.slot,
            host,
            port: pinned.map_or(self.login.port, |pinned| pinned.port),
        }
    }
}
