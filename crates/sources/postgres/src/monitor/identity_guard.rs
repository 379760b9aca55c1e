//! Takes a table out of the connector's own publication soon after it has lost its replica identity,
//! because the application's UPDATE and DELETE fail until then (rule R8).
//!
//! The guard needs no table state, so it also runs while the task is paused, waits for the log or
//! reads a snapshot. A later catalog check finds that the table was unpublished, and reads it again.

use std::collections::{BTreeSet, HashSet};
use std::time::Duration;

use highwater_connector::ConnectorError;
use highwater_database::postgres::Login;
use highwater_database::{Address, Engine, delays_shutdown, has_room};
use tokio::time::{Instant, sleep};

use super::survey;
use crate::catalog::Catalog;
use crate::catalog::identities::Identities;
use crate::preflight::plan::{PublicationPlan, plan};
use crate::preflight::withdrawal;
use crate::settings::Settings;

const INTERVAL: Duration = Duration::from_secs(1);

/// A session is replaced after this time, so that a changed role is noticed.
const SESSION_LIFETIME: Duration = Duration::from_secs(600);

/// The lifetime of a session while the slot is inactive. `DROP DATABASE` is then allowed, and waits
/// five seconds for other sessions to end.
const IDLE_SESSION_LIFETIME: Duration = Duration::from_secs(3);

/// The guard's memory of earlier checks. Tables are given by OID.
#[derive(Debug, Default)]
pub(crate) struct IdentityGuard {
    /// The tables that were found without an identity, and have not had one since.
    lacked: BTreeSet<u32>,
    /// Those of `lacked` that must stay published, such as a partition that never had an identity.
    settled: HashSet<u32>,
    /// The partitions that have had an identity.
    identified: HashSet<u32>,
}

impl IdentityGuard {
    /// Returns `None` if the connector never removes tables from the publication. `identified` has the
    /// partitions that had an identity earlier, and may have lost it while no guard ran.
    pub(crate) fn new(settings: &Settings, identified: HashSet<u32>) -> Option<Self> {
        let guard = Self { identified, ..Self::default() };
        (settings.adds_tables() && settings.snapshot.streams()).then_some(guard)
    }

    /// Takes the partitions whose rows have been updated or deleted as having had an identity. This is
    /// the only evidence for a guard without the stored table state.
    ///
    /// # Errors
    /// When the server cannot be queried.
    pub(crate) async fn consult_statistics(&mut self, login: &Login) -> Result<(), ConnectorError> {
        let catalog = Box::pin(Catalog::connect(login)).await?;
        self.identified.extend(catalog.updated_partitions().await?);
        Ok(())
    }

    /// Checks the tables for the lifetime of one session. Calls `on_change` if the catalog should be
    /// compared with the table state.
    ///
    /// # Errors
    /// When the server cannot be queried.
    pub(crate) async fn run_session(
        &mut self,
        settings: &Settings,
        login: &Login,
        on_change: impl Fn(),
    ) -> Result<(), ConnectorError> {
        let mut catalog = Box::pin(Catalog::connect_lasting(login)).await?;
        let opened = Instant::now();
        let address = Address::Postgres(login.clone());
        loop {
            let began = Instant::now();
            let lacked = Vec::from_iter(self.lacked.iter().copied());
            let found = catalog.identities(settings, &lacked).await?;
            self.identified.extend(&found.partitions);
            self.settled.retain(|oid| found.lacking.contains(oid));
            if !found.restored.is_empty()
                || found.lacking.iter().any(|it| !self.settled.contains(it))
            {
                Box::pin(self.respond(settings, &catalog, &found)).await?;
                on_change();
            }

            // A large catalog is never read without a pause.
            let pause = INTERVAL.max(began.elapsed() * 2);
            let lifetime =
                if found.is_slot_active { SESSION_LIFETIME } else { IDLE_SESSION_LIFETIME };
            if opened.elapsed() + pause > lifetime
                || delays_shutdown(&address, opened.into_std()).await
                || !has_room(&mut catalog, Engine::Postgres).await
            {
                drop(catalog);
                sleep(pause).await;
                return Ok(());
            }
            sleep(pause).await;
        }
    }

    /// Changes the publication. A locked table is withdrawn by a later call.
    async fn respond(
        &mut self,
        settings: &Settings,
        catalog: &Catalog,
        found: &Identities,
    ) -> Result<(), ConnectorError> {
        let (mut inventory, _) = catalog.inventory(settings, None).await?;
        let siblings = withdrawal::siblings(settings, &inventory, &self.identified);
        let is_settled = siblings.is_empty()
            && withdrawal::due(settings, &inventory, &self.identified).is_empty();

        // Every moment outside the publication loses changes, so a table returns at once.
        let mut added = match plan(settings, &inventory, false) {
            Ok(PublicationPlan::Add(oids)) => oids,
            _ => Vec::new(),
        };
        added.retain(|oid| found.restored.contains(oid) && !siblings.contains(oid));
        // A running task gets one interval to publish the siblings itself. Only then can it prove
        // that they were published throughout, and need no snapshot.
        if found.lacking.iter().all(|oid| self.lacked.contains(oid)) {
            added.extend(siblings);
        }
        if !added.is_empty() {
            survey::add_tables(settings, catalog, added, &inventory).await?;
            (inventory, _) = catalog.inventory(settings, None).await?;
        }
        survey::withdraw(settings, catalog, &inventory, &self.identified).await;

        self.lacked.retain(|oid| !found.restored.contains(oid));
        self.lacked.extend(&found.lacking);
        if is_settled {
            self.settled.extend(&found.lacking);
        }
        Ok(())
    }
}
