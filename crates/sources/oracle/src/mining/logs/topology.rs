//! Checks that a database matches the stored position and has a configuration that can be captured.

use highwater_connector::advice;
use highwater_connector::remedy::{Advice, RESTART_CONNECTOR};

use crate::error::start_over;
use crate::session::{
    ArchiveDestination, Database, Identity, OpenMode, Role, Session, ThreadState,
};
use crate::{Code, Marks, OracleError, RedoThread};

use crate::mining::failure::MiningError;
use crate::mining::settings::{CaptureMode, MiningMode, MiningSettings};

/// The properties of a database that passed the checks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topology {
    /// The database's identity, role and settings.
    pub database: Database,
    /// `DEST_ID` of the archive destination that is read.
    pub destination: u32,
    /// Whether LogMiner is given only an SCN range, for which the database finds the logs itself.
    pub is_range_mode: bool,
    /// The redo threads that are enabled.
    pub enabled: Vec<RedoThread>,
}

impl Topology {
    /// Queries and checks the database's configuration, at startup and after each reconnect.
    /// `stored` is the identity in the position.
    ///
    /// # Errors
    /// Fails with CDC-5001 for a different database or incarnation, or a configuration that cannot
    /// be captured. Session errors are passed on.
    pub fn probe(
        session: &mut dyn Session,
        settings: &MiningSettings,
        stored: Option<Identity>,
    ) -> Result<Self, MiningError> {
        let database = session.database()?;
        check_identity(&database, stored)?;
        check_role_and_logging(&database, settings)?;
        let threads = session.threads()?;
        let enabled = check_threads(&threads, settings)?;
        let destinations = session.archive_destinations()?;
        let destination = choose_destination(&destinations, settings)?;
        let is_range_mode = is_range_mode(&database, settings)?;
        Ok(Self { database, destination, is_range_mode, enabled })
    }

    /// Returns true if the database is a standby, where redo is applied after it was archived.
    pub fn is_standby(&self) -> bool {
        self.database.role != Role::Primary
    }

    /// Rejects a stored redo address that does not name its redo thread, if the database has
    /// several enabled threads. An address is meaningless in another thread's log.
    ///
    /// # Errors
    /// Fails with CDC-5001.
    pub(crate) fn check_marks(&self, marks: &Marks) -> Result<(), OracleError> {
        match marks {
            Marks::AnyThread(_) if self.enabled.len() > 1 => Err(topology_error(
                format!(
                    "the stored position does not specify a redo thread, and the database has {} enabled \
                     threads",
                    self.enabled.len()
                ),
                advice!(
                    "disable all threads except the one that the position belongs to, and {RESTART_CONNECTOR}; or {}",
                    start_over()
                ),
            )),
            _ => Ok(()),
        }
    }
}

fn topology_error(what: impl Into<String>, remedy: impl Into<Advice>) -> OracleError {
    OracleError::new(Code::Topology, what, remedy)
}

/// Checks that the database and its incarnation match the position.
///
/// # Errors
/// Fails with CDC-5001 on a mismatch.
pub fn check_identity(database: &Database, stored: Option<Identity>) -> Result<(), OracleError> {
    let found = database.identity;
    let Some(stored) = stored.filter(|stored| *stored != found) else { return Ok(()) };
    let what = if stored.dbid == found.dbid {
        format!(
            "database {} was opened with RESETLOGS at SCN {}, but the position belongs to the incarnation of \
             SCN {}",
            database.name, found.resetlogs, stored.resetlogs
        )
    } else {
        format!(
            "the position belongs to the database with DBID {}, but {} has DBID {}",
            stored.dbid, database.name, found.dbid
        )
    };
    Err(topology_error(what, advice!("connect to the original database; or {}", start_over())))
}

fn check_role_and_logging(
    database: &Database,
    settings: &MiningSettings,
) -> Result<(), OracleError> {
    check_role(database, settings.capture)?;
    if !database.is_archiving {
        return Err(topology_error(
            format!("database {} is not in ARCHIVELOG mode", database.name),
            "enable ARCHIVELOG mode; otherwise, redo that is overwritten before it is read is lost",
        ));
    }

    if !database.has_supplemental_logging {
        return Err(topology_error(
            format!(
                "database {} does not have minimal supplemental logging enabled",
                database.name
            ),
            "ALTER DATABASE ADD SUPPLEMENTAL LOG DATA",
        ));
    }
    Ok(())
}

/// Checks that the database's role and open mode allow mining.
///
/// # Errors
/// Fails with CDC-5001 if they do not.
pub fn check_role(database: &Database, capture: CaptureMode) -> Result<(), OracleError> {
    let is_fit = matches!(
        (capture, &database.role, &database.open_mode),
        (_, Role::Primary, OpenMode::ReadWrite)
            | (CaptureMode::ArchiveOnly, Role::PhysicalStandby, OpenMode::ReadOnly)
    );
    if is_fit {
        return Ok(());
    }

    let remedy = match capture {
        CaptureMode::Online => {
            "capture from a primary that is open READ WRITE, or set cdc.capture.mode=archive_only"
        }
        CaptureMode::ArchiveOnly => {
            "capture from a primary that is open READ WRITE, or from a physical standby that is open \
             READ ONLY"
        }
    };
    let name = &database.name;
    let role = &database.role;
    let mode = &database.open_mode;
    Err(topology_error(format!("database {name} has role {role:?} and open mode {mode:?}"), remedy))
}

/// Returns the enabled redo threads, and checks their number.
///
/// Without `cdc.rac.enabled`, only one thread may be enabled. Closed threads count too, because an
/// instance may open its thread at any moment and each thread needs its own position.
///
/// # Errors
/// Fails with CDC-5001 if no thread or too many threads are enabled.
pub fn check_threads(
    threads: &[ThreadState],
    settings: &MiningSettings,
) -> Result<Vec<RedoThread>, OracleError> {
    let is_enabled = |state: &&ThreadState| state.is_enabled;
    let enabled: Vec<_> = threads.iter().filter(is_enabled).map(|state| state.thread).collect();
    let names: Vec<String> = enabled.iter().map(RedoThread::to_string).collect();
    match enabled.len() {
        0 => Err(topology_error(
            "the database has no enabled redo thread",
            "open the database first",
        )),
        1 => Ok(enabled),
        _ if settings.is_rac_enabled => Ok(enabled),
        _ => Err(topology_error(
            format!(
                "redo threads {} are enabled, but the connector captures only one",
                names.join(", ")
            ),
            "run ALTER DATABASE DISABLE THREAD for the threads of unused instances, or set cdc.rac.enabled=true",
        )),
    }
}

/// Returns the `DEST_ID` of the archive destination to read.
///
/// # Errors
/// Fails with CDC-5001 if no usable destination matches.
pub fn choose_destination(
    destinations: &[ArchiveDestination],
    settings: &MiningSettings,
) -> Result<u32, OracleError> {
    let usable = destinations.iter().filter(|destination| destination.is_usable);
    let chosen = match &settings.archive_destination {
        Some(name) => usable.clone().find(|usable| usable.name.eq_ignore_ascii_case(name)),
        None => usable.clone().min_by_key(|usable| usable.id),
    };
    chosen.map(|chosen| chosen.id).ok_or_else(|| {
        let names: Vec<&str> = usable.map(|usable| usable.name.as_str()).collect();
        let wanted = settings.archive_destination.as_deref().unwrap_or("that is valid and local");
        topology_error(
            format!(
                "there is no usable archive destination {wanted}; usable destinations: [{}]",
                names.join(", ")
            ),
            "set cdc.archive.destination to the name of a usable destination",
        )
    })
}

/// Returns true if the database must find the logs of an SCN range itself.
///
/// # Errors
/// Fails with CDC-5001 if the settings ask for explicit log files inside a PDB.
pub fn is_range_mode(database: &Database, settings: &MiningSettings) -> Result<bool, OracleError> {
    match (settings.mode, database.is_in_pdb) {
        (MiningMode::Logs, true) => Err(topology_error(
            "log files cannot be added to LogMiner from inside a pluggable database (ORA-65040)",
            "set cdc.mining.mode=range, or connect to the root container as a common user",
        )),
        (MiningMode::Range, _) | (MiningMode::Auto, true) => Ok(true),
        (MiningMode::Logs | MiningMode::Auto, false) => Ok(false),
    }
}
