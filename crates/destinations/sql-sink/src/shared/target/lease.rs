//! Replaces PostgreSQL's session-level advisory lock behind a pooler, where that lock would stay in
//! a server session of other clients.
//!
//! Each transaction of the holder takes the advisory lock for its own duration, which may be hours.
//! A row of `highwater_tables` with the holder's name, a space and a time covers the pauses between them.

use std::time::{Duration, Instant};

use super::{Target, TargetSession};
use crate::error::Result;
use crate::shared::sql::bookkeeping::{SingleRow, TABLES};
use crate::shared::sql::literal;

/// The time after its last renewal at which a lease can be taken over.
const DURATION: Duration = Duration::from_secs(30);

const RENEWAL_INTERVAL: Duration = Duration::from_secs(5);

const NOW: &str = "extract(epoch FROM clock_timestamp())";

/// The statements with which a connection keeps its lease.
pub(super) struct SchemaLease {
    /// The statement that each transaction starts with.
    pub(super) guard: String,
    /// The statement that extends the lease. It changes no row if the lease was taken over.
    pub(super) renewal: String,
    pub(super) renewed: Instant,
}

impl SchemaLease {
    pub(super) fn is_due(&self) -> bool {
        self.renewed.elapsed() >= RENEWAL_INTERVAL
    }
}

impl Target {
    /// Takes this connector's lease, or returns false if another connection holds it. `key` is the
    /// SQL expression for the key of the advisory lock. No transaction may be open.
    pub(crate) async fn try_lease(&mut self, key: &str) -> Result<bool> {
        let connector = literal(&self.connector);
        let name = SingleRow::Lease.literal();
        let holder = format!("concat({}, ' ', {NOW})", literal(&self.owner));
        // This writes no row if another transaction has the lock, or if the stored lease has not expired.
        let acquisition = format!(
            "INSERT INTO {TABLES} AS held (connector, target_table, source_name, source_table)
             SELECT {connector}, {name}, {holder}, '' WHERE pg_try_advisory_xact_lock({key})
             ON CONFLICT (target_table, connector) DO UPDATE SET source_name = excluded.source_name
             WHERE abs({NOW} - split_part(held.source_name, ' ', 2)::numeric) > {}",
            DURATION.as_secs()
        );

        let renewed = Instant::now();
        if self.execute(acquisition).await? == 0 {
            return Ok(false);
        }

        let row = self.lease_condition(&self.owner);
        self.set_lease(Some(SchemaLease {
            guard: format!("SELECT pg_advisory_xact_lock({key})"),
            renewal: format!("UPDATE {TABLES} SET source_name = {holder} WHERE {row}"),
            renewed,
        }));
        Ok(true)
    }

    /// Ends the effect of [`Self::try_lease`].
    pub(crate) async fn release_lease(&mut self) -> Result<()> {
        self.set_lease(None);
        self.revoke_lease(&self.owner.clone()).await
    }

    /// Deletes the lease if the connection named `owner` holds it.
    pub(super) async fn revoke_lease(&mut self, owner: &str) -> Result<()> {
        self.execute(format!("DELETE FROM {TABLES} WHERE {}", self.lease_condition(owner)))
            .await
            .map(drop)
    }

    fn lease_condition(&self, owner: &str) -> String {
        format!(
            "{} AND split_part(source_name, ' ', 1) = {}",
            self.own_row_condition(&SingleRow::Lease.key()),
            literal(owner)
        )
    }

    fn set_lease(&mut self, lease: Option<SchemaLease>) {
        if let TargetSession::Postgres(session) = &mut self.session {
            session.lease = lease;
        }
    }
}
