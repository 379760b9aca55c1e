//! Finds the operator's definitions in the target, before the copier changes anything.

use std::collections::BTreeSet;

use highwater_database::ReadOnlySession;

use super::Copier;
use crate::definitions::dump::DumpEntry;
use crate::definitions::reader::CatalogSession;
use crate::definitions::runner::DdlRunner;
use crate::definitions::store::{CreationStore, DefinitionOwners};
use crate::definitions::{shared_engine, target_catalog};
use crate::error::Result;
use crate::shared::types::Engine;

impl Copier {
    /// Reviews the target's views, routines, triggers, rules and policies, and announces those that the
    /// copier may write. A shaped copy announces its own once it has planned them.
    pub(super) async fn review_owners(
        &self,
        runner: &mut DdlRunner<'_>,
        target: &mut ReadOnlySession,
    ) -> Result<DefinitionOwners> {
        let Some(engine) = shared_engine(&self.settings) else {
            return Ok(DefinitionOwners::default());
        };
        let mut source = self.source_session().await?;
        let owners = runner.store().review(&mut source, target).await?;
        if self.shaped_objects.is_some() {
            return Ok(owners);
        }

        let mut keys = match engine {
            Engine::Postgres => {
                let entries = self.entries.iter().flatten().filter(|it| it.has_fingerprint());
                entries.map(DumpEntry::key).collect()
            }
            Engine::MySql => CreationStore::mysql_keys(&mut source).await?,
        };
        keys.extend(owners.own_keys());
        runner.store().announce(&owners, keys).await?;
        Ok(owners)
    }

    /// Removes the indexes and constraints that the operator has replaced from both records of a pass:
    /// those of their tables, and the ledger, whose MySQL ids are only names.
    pub(super) async fn release_replaced_objects(
        &self,
        runner: &mut DdlRunner<'_>,
        session: &mut ReadOnlySession,
    ) -> Result<()> {
        if shared_engine(&self.settings).is_none() {
            return Ok(());
        }

        let managed = runner.store().managed().await?;
        let mut reader = CatalogSession::Separate(session);
        let mut target = target_catalog(&self.settings, &mut reader).await?;
        let names = managed.iter().map(|it| target.full_name(&it.name)).collect();
        target.tables = reader.tables(&names).await?;

        let mut released = BTreeSet::new();
        for mut copy in managed {
            let Some(table) = target.table(&copy.name) else { continue };
            let count = copy.created.objects.len();
            for object in &table.objects {
                if !copy.created.owns(table, object) {
                    copy.created.objects.remove(&object.key());
                    released.insert(format!("{} of {}", object.key(), table.name));
                }
            }
            if copy.created.objects.len() < count {
                runner.store().set_created(&copy.name, &copy.created).await?;
            }
        }

        let mut ledger = runner.store().ledger().await?;
        if released.iter().any(|id| ledger.has_id(id)) {
            ledger.retain_ids(|id| !released.contains(id));
            runner.store().set_ledger(&ledger).await?;
        }
        Ok(())
    }
}
