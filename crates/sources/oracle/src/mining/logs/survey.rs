//! Queries the current SCN, the threads and the logs before a mining step.

use crate::session::{LogQuery, RedoLog, Session, SessionError};
use crate::{Cursor, Scn};

use super::inventory::{self, Inventory, InventoryRequest};
use super::topology::{Topology, check_threads};
use crate::mining::failure::MiningError;
use crate::mining::settings::MiningSettings;

/// The database's state before a mining step.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Survey {
    /// The current SCN.
    pub current: Scn,
    /// The logs that hold the redo after the cursor.
    pub inventory: Inventory,
}

/// Queries the current SCN, then the threads, then the logs. The order matters; see
/// [`InventoryRequest::threads`].
///
/// # Errors
/// Fails with CDC-2001 or CDC-2002 if redo is missing, with CDC-5001 if too many threads are
/// enabled, or with the session's error.
pub fn survey(
    session: &mut dyn Session,
    settings: &MiningSettings,
    topology: &Topology,
    cursor: &Cursor,
) -> Result<Survey, MiningError> {
    let current = session.current_scn()?;
    let threads = session.threads()?;
    check_threads(&threads, settings)?;
    let request = InventoryRequest {
        cursor,
        threads: &threads,
        capture: settings.capture,
        knows_open: !topology.is_standby(),
    };
    // Archived and online logs are listed by separate queries. A log that is archived and
    // overwritten between them appears in neither, so a gap is checked a second time.
    let inventory = match read_inventory(session, topology, &request) {
        Err(MiningError::Stop(_)) => read_inventory(session, topology, &request)?,
        result => result?,
    };
    Ok(Survey { current, inventory })
}

fn read_inventory(
    session: &mut dyn Session,
    topology: &Topology,
    request: &InventoryRequest<'_>,
) -> Result<Inventory, MiningError> {
    let listed = list(session, topology, request.cursor.scn.previous(), Scn::MAX)?;
    inventory::choose(&listed, request, &mut |log| end_before(session, topology, log))
}

/// Returns the end SCN of the log that precedes `log`, searching the whole catalog.
fn end_before(
    session: &mut dyn Session,
    topology: &Topology,
    log: &RedoLog,
) -> Result<Option<Scn>, SessionError> {
    let older = list(session, topology, Scn(0), log.first)?;
    let is_before = |older: &&RedoLog| {
        older.thread == log.thread && older.sequence.checked_add(1) == Some(log.sequence)
    };
    Ok(older.iter().find(is_before).map(|older| older.next))
}

/// Lists the logs in an SCN range. Online logs are included even if they are not mined, because
/// they show what still waits for the archiver.
pub(crate) fn list(
    session: &mut dyn Session,
    topology: &Topology,
    from: Scn,
    to: Scn,
) -> Result<Vec<RedoLog>, SessionError> {
    let destination = topology.destination;
    session.logs(&LogQuery { from, to, destination, with_online: true })
}
