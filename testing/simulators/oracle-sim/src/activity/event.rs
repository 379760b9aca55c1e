//! Instance-wide events: closed pluggable databases and RESETLOGS.

use highwater_oracle::SessionError;

use crate::database::Database;
use crate::fault::ora;
use crate::logs::archive::Archive;
use crate::logs::redo::RedoLogs;
use crate::quirk::Quirk;

impl Database {
    /// Occasionally closes an idle pluggable database for a while.
    pub(crate) fn close_a_pdb(&mut self) {
        if self.closed_until <= self.actions && self.is_time_for(Quirk::ClosedPdb, 150) {
            self.closed_until = self.actions + self.random.between(20, 60);
        }
    }

    /// Fails while a pluggable database is closed, because LogMiner reads every container's
    /// dictionary.
    pub(crate) fn check_pdbs(&self) -> Result<(), SessionError> {
        match self.actions < self.closed_until {
            true => Err(ora(16_331, "container \"PDB_IDLE\" is not open")),
            false => Ok(()),
        }
    }

    /// Opens the database with RESETLOGS. Log sequences restart, earlier logs belong to the old
    /// incarnation, and all transactions and sessions end.
    pub(crate) fn reset_logs(&mut self) {
        for _ in 0..self.clients.len() {
            self.kill_a_client();
        }
        self.generation += 1;
        self.identity.resetlogs = self.clock.advance();
        self.archive = Archive::default();
        self.builds.clear();
        let first = self.clock.advance();
        for redo in &mut self.threads {
            *redo = RedoLogs::new(redo.thread, 1, first);
        }
    }
}
