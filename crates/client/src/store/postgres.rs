//! Stores checkpoints in PostgreSQL.

use tokio_postgres::{Client, Transaction};

use super::{Checkpoint, Scope, Store, failed};
use crate::Error;

/// Creates the checkpoint table if it is missing.
///
/// A plain `CREATE TABLE IF NOT EXISTS` is not enough. It needs the CREATE privilege even if the
/// table exists, and it can fail when two sessions run it at once.
const CREATE: &str = "DO $$ DECLARE web name; BEGIN IF to_regclass('highwater_checkpoints') IS NULL THEN
    PERFORM pg_advisory_xact_lock(hashtext('highwater_checkpoints'));
    CREATE TABLE IF NOT EXISTS highwater_checkpoints
        (stream text, consumer text, pos text NOT NULL, PRIMARY KEY (stream, consumer));
    -- Default privileges can give the table to the roles of a public API.
    FOR web IN SELECT rolname FROM pg_roles WHERE rolname IN ('anon', 'authenticated') AND rolname <> current_user
    LOOP EXECUTE 'REVOKE ALL ON highwater_checkpoints FROM PUBLIC, ' || web; END LOOP;
    END IF; END $$";
/// Inserts the checkpoint's row if it is missing. If a previous consumer process was killed while
/// committing an update of that row, the statement waits for that transaction to end.
const ADD: &str = "INSERT INTO highwater_checkpoints VALUES ($1, $2, '') ON CONFLICT DO NOTHING";
const LOAD: &str = "SELECT pos FROM highwater_checkpoints WHERE stream = $1 AND consumer = $2";
const SAVE: &str =
    "UPDATE highwater_checkpoints SET pos = $1 WHERE stream = $2 AND consumer = $3 AND pos = $4";

impl Store for Client {
    async fn enrol(&mut self, scope: &Scope) -> Result<(), Error> {
        self.batch_execute(CREATE).await.map_err(failed)?;
        self.execute(ADD, &[&scope.stream, &scope.consumer]).await.map(drop).map_err(failed)
    }

    async fn load(&mut self, scope: &Scope) -> Result<String, Error> {
        let row = self.query_one(LOAD, &[&scope.stream, &scope.consumer]).await;
        row.and_then(|row| row.try_get(0)).map_err(failed)
    }

    async fn save(&mut self, checkpoint: &Checkpoint) -> Result<(), Error> {
        checkpoint.commit_postgres(self.transaction().await.map_err(failed)?).await
    }
}

impl Checkpoint {
    /// Saves this checkpoint in `transaction` and commits it, so that the application's writes and
    /// the checkpoint are stored atomically.
    pub async fn commit_postgres(&self, transaction: Transaction<'_>) -> Result<(), Error> {
        let Self { scope, previous, pos } = self;
        let rows =
            transaction.execute(SAVE, &[pos, &scope.stream, &scope.consumer, previous]).await;
        self.ensure_sole_writer(rows.map_err(failed)? == 1)?;
        transaction.commit().await.map_err(failed)
    }
}
