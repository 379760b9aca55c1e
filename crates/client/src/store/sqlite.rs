//! Stores checkpoints in SQLite.

use rusqlite::{Connection, Transaction};

use super::{Checkpoint, Scope, Store, failed};
use crate::Error;

const CREATE: &str = "CREATE TABLE IF NOT EXISTS highwater_checkpoints
    (stream text, consumer text, pos text NOT NULL, PRIMARY KEY (stream, consumer))";
const ADD: &str = "INSERT INTO highwater_checkpoints VALUES (?, ?, '') ON CONFLICT DO NOTHING";
const LOAD: &str = "SELECT pos FROM highwater_checkpoints WHERE stream = ? AND consumer = ?";
const SAVE: &str =
    "UPDATE highwater_checkpoints SET pos = ? WHERE stream = ? AND consumer = ? AND pos = ?";

/// Stores checkpoints in a SQLite table. Every call blocks the current thread.
impl Store for Connection {
    async fn enrol(&mut self, scope: &Scope) -> Result<(), Error> {
        self.execute_batch(CREATE).map_err(failed)?;
        self.execute(ADD, [&scope.stream, &scope.consumer]).map(drop).map_err(failed)
    }

    async fn load(&mut self, scope: &Scope) -> Result<String, Error> {
        self.query_row(LOAD, [&scope.stream, &scope.consumer], |row| row.get(0)).map_err(failed)
    }

    async fn save(&mut self, checkpoint: &Checkpoint) -> Result<(), Error> {
        checkpoint.commit_sqlite(self.transaction().map_err(failed)?)
    }
}

impl Checkpoint {
    /// Saves this checkpoint in `transaction` and commits it, so that the application's writes and
    /// the checkpoint are stored atomically.
    pub fn commit_sqlite(&self, transaction: Transaction<'_>) -> Result<(), Error> {
        // SQLite may have rolled back already, for example through ON CONFLICT ROLLBACK. The
        // checkpoint would then be committed alone.
        if transaction.is_autocommit() {
            return Err(failed(std::io::Error::other("SQLite rolled back the transaction")));
        }
        let Self { scope, previous, pos } = self;
        let rows = transaction.execute(SAVE, [pos, &scope.stream, &scope.consumer, previous]);
        self.ensure_sole_writer(rows.map_err(failed)? == 1)?;
        transaction.commit().map_err(failed)
    }
}
