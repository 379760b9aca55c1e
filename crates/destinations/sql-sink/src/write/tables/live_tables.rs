//! Stops the sink before it changes a table that applications use since a cut-over (rule R15).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::MappingStore;
use crate::error::Result;
use crate::shared::evolve::TableMapping;
use crate::shared::protection::{OwnCutover, ProtectedName, Protection, guarding_schemas};
use crate::shared::record::{Shape, TableName};
use crate::shared::sql::SinkDialect as _;
use crate::shared::target::Target;
use crate::write::session::WriteSession;

/// The time for which a schema's cut-overs are cached. Another pipeline's can come at any time.
const MAX_AGE: Duration = Duration::from_secs(1);

const ADVICE: &str = "point the destination at another database or table, or delete it";

/// Checks tables against the target's cut-overs, which it caches.
#[derive(Default)]
pub(super) struct LiveTableGuard {
    default_schema: Option<String>,
    by_schema: HashMap<String, (Instant, Arc<Protection>)>,
}

impl LiveTableGuard {
    /// Fails if a cut-over has moved a table that a record can create, alter, rename or drop.
    pub(super) async fn refuse_moved_tables(
        &mut self,
        session: &mut WriteSession,
        shape: &Shape,
    ) -> Result<()> {
        let mut tables = vec![shape.table.clone()];
        if let Some(identity) = &shape.identity {
            let related = identity.root.iter().chain(&identity.before);
            tables.extend(related.map(|other| other.table.clone()));
        }

        for table in tables {
            let (key, protections) = self.applicable_protections(session, &table).await?;
            for protection in protections {
                if protection.is_moved(&session.settings.connector, &key) {
                    self.require_grant(&mut session.target, &protection, &table).await?;
                }
            }
        }
        Ok(())
    }

    /// Fails if the database was cut over, and an existing table has rows that this sink did not
    /// write.
    pub(super) async fn refuse_live_rows(
        &mut self,
        session: &mut WriteSession,
        mappings: &MappingStore,
        shape: &Shape,
    ) -> Result<()> {
        let table = &shape.table;
        let (_, protections) = self.applicable_protections(session, table).await?;
        if protections.is_empty() {
            return Ok(());
        }

        // A reset of the offsets leaves only the mappings.
        let is_mapped = mappings.iter().any(|mapping: &TableMapping| {
            mapping.table == *table && !mapping.columns.is_empty() && !mapping.is_dropped
        });

        // The rows are read first, because another task lists a table when it commits the first one.
        let any_row = format!("SELECT 1 FROM {} LIMIT 1", session.engine().qualified(table));
        if !session.finds_row(&any_row).await? || is_mapped || session.has_written(shape).await? {
            return Ok(());
        }

        for protection in protections {
            self.require_grant(&mut session.target, &protection, table).await?;
        }
        Ok(())
    }

    /// Fails unless an operator has allowed the overwrite. Using that grant outdates the cache.
    async fn require_grant(
        &mut self,
        target: &mut Target,
        protection: &Protection,
        table: &TableName,
    ) -> Result<()> {
        self.by_schema.clear();

        let what = format!("the target was cut over, so applications may be using table {table}");
        target.use_grant(protection, &what, ADVICE).await
    }

    /// Returns a table's key, and the protections from which this sink is not exempt.
    async fn applicable_protections(
        &mut self,
        session: &mut WriteSession,
        table: &TableName,
    ) -> Result<(ProtectedName, Vec<Arc<Protection>>)> {
        let default_schema = match &self.default_schema {
            Some(schema) => schema.clone(),
            None => self.default_schema.insert(session.target.default_schema().await?).clone(),
        };
        let own_schema = table.schema.as_deref().unwrap_or(&default_schema);
        let key = ProtectedName::new(own_schema, &table.table);

        let mut applicable = Vec::new();
        for schema in guarding_schemas(session.engine(), &default_schema, own_schema) {
            let protection = self.protection(&mut session.target, schema).await?;
            let sink = &session.settings.connector;

            // `highwater cutover --apply-changes` has examined these records.
            if matches!(protection.own_cutover(sink), OwnCutover::Applying(_)) {
                return Ok((key, Vec::new()));
            }
            if protection.is_live(sink) {
                applicable.push(protection);
            }
        }
        Ok((key, applicable))
    }

    async fn protection(&mut self, target: &mut Target, schema: &str) -> Result<Arc<Protection>> {
        if let Some((read_at, cached)) = self.by_schema.get(schema)
            && read_at.elapsed() < MAX_AGE
        {
            return Ok(Arc::clone(cached));
        }

        let read = Arc::new(target.protection(schema).await?);
        self.by_schema.insert(schema.to_owned(), (Instant::now(), Arc::clone(&read)));
        Ok(read)
    }
}
