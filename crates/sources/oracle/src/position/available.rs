//! The range of redo that a database still has available.

use std::collections::BTreeMap;

use crate::mining::logs::inventory;
use crate::mining::logs::topology::Topology;
use crate::mining::{MiningError, MiningSettings};
use crate::session::{LogQuery, Session};
use crate::{Identity, RedoThread, Scn};

/// The database's identity, current SCN and readable redo. An operator's edit of the offset is
/// validated against these values.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Available {
    /// Database and incarnation.
    pub identity: Identity,
    /// The database's current SCN.
    pub current: Scn,
    /// For each enabled redo thread the first SCN from which its logs can be read without a gap.
    pub oldest: BTreeMap<RedoThread, Scn>,
    /// The first SCN of each log, by thread and sequence.
    pub log_starts: BTreeMap<(RedoThread, u64), Scn>,
}

impl Available {
    /// Queries the database for its available redo.
    ///
    /// # Errors
    /// Fails with CDC-5001 if the database cannot be captured with these settings, or with the
    /// session's error.
    pub fn ask(session: &mut dyn Session, settings: &MiningSettings) -> Result<Self, MiningError> {
        let topology = Topology::probe(session, settings, None)?;
        let threads = session.threads()?;
        let logs = session.logs(&LogQuery {
            from: Scn(0),
            to: Scn::MAX,
            destination: topology.destination,
            with_online: true,
        })?;
        Ok(Self {
            identity: topology.database.identity,
            current: session.current_scn()?,
            oldest: inventory::oldest(&logs, &threads, settings.capture),
            log_starts: logs.iter().map(|log| ((log.thread, log.sequence), log.first)).collect(),
        })
    }
}
