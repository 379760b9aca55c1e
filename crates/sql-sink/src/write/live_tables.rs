//! Stops the sink before it changes a table that applications use since a cut-over (rule R15).

use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::apply::Applier;
use crate::error::Result;
use crate::protection::{OwnCutover, Protection, TableKey, guarding_schemas};
use crate::record::{Shape, TableName};
use crate::sql::Dialect as _;

/// The time for which a schema's cut-overs are cached. Another pipeline's can come at any time.
const MAX_AGE: Duration = Duration::from_secs(1);

const ADVICE: &str = "point the connector at another database or table, or delete it";

/// The cut-overs that one writer has read.
#[derive(Default)]
pub(super) struct ProtectionCache {
    default_schema: Option<String>,
    by_schema: HashMap<String, (Instant, Arc<Protection>)>,
}

impl Applier {
    /// Fails if a cut-over has moved a table that this record can create, alter, rename or drop.
    pub(super) async fn refuse_moved_tables(&mut self, shape: &Shape) -> Result<()> {
        let mut tables = vec![shape.table.clone()];
        if let Some(identity) = &shape.identity {
            let related = identity.root.iter().chain(&identity.before);
            tables.extend(related.map(|other| other.table.clone()));
        }

        for table in tables {
            let (key, protections) = self.binding_protections(&table).await?;
            for protection in protections {
                if protection.is_moved(&self.settings.connector, &key) {
                    self.require_grant(&protection, &table).await?;
                }
            }
        }
        Ok(())
    }

    /// Fails if the database was cut over, and an existing table has rows that this sink did not write.
    pub(super) async fn refuse_live_rows(&mut self, shape: &Shape) -> Result<()> {
        let table = &shape.table;
        let (_, protections) = self.binding_protections(table).await?;
        if protections.is_empty() {
            return Ok(());
        }

        // The rows are read first, because another task lists a table when it commits the first one.
        let sql = format!("SELECT 1 FROM {} LIMIT 1", self.settings.engine().qualified(table));
        if self.target.query(&sql).await?.is_empty() || self.has_written(shape).await? {
            return Ok(());
        }

        for protection in protections {
            self.require_grant(&protection, table).await?;
        }
        Ok(())
    }

    async fn has_written(&mut self, shape: &Shape) -> Result<bool> {
        // A reset of the offsets leaves only the mappings.
        let mut mappings = self.mappings.values();
        if mappings.any(|it| it.table == shape.table && !it.columns.is_empty() && !it.is_dropped) {
            return Ok(true);
        }
        Ok(self.target.remembers(&shape.table).await?
            || self.target.copy_state(&shape.copy_name().table).await?.is_written)
    }

    async fn require_grant(&mut self, protection: &Protection, table: &TableName) -> Result<()> {
        self.tables.protections.by_schema.clear();
        let what = format!("the target was cut over, so applications may be using table {table}");
        self.target.use_grant(protection, &what, ADVICE).await
    }

    /// Returns a table's key, and the protections from which this sink is not exempt.
    async fn binding_protections(
        &mut self,
        table: &TableName,
    ) -> Result<(TableKey, Vec<Arc<Protection>>)> {
        let cache = &mut self.tables.protections;
        let default_schema = match &cache.default_schema {
            Some(schema) => schema.clone(),
            None => cache.default_schema.insert(self.target.default_schema().await?).clone(),
        };
        let own_schema = table.schema.as_deref().unwrap_or(&default_schema);
        let sink = &self.settings.connector;
        let key = TableKey::new(own_schema, &table.table);

        let mut binding = Vec::new();
        for schema in guarding_schemas(self.settings.engine(), &default_schema, own_schema) {
            let protection = match cache.by_schema.get(schema) {
                Some((read_at, cached)) if read_at.elapsed() < MAX_AGE => Arc::clone(cached),
                _ => {
                    let read = Arc::new(self.target.protection(schema).await?);
                    cache.by_schema.insert(schema.to_owned(), (Instant::now(), Arc::clone(&read)));
                    read
                }
            };
            // `highwater cutover --apply-changes` has examined these records.
            if matches!(protection.own_cutover(sink), OwnCutover::Applying(_)) {
                return Ok((key, Vec::new()));
            }
            if protection.is_live(sink) {
                binding.push(protection);
            }
        }
        Ok((key, binding))
    }
}
