//! The statements with which a direct copy prepares a table.
//!
//! An index is built faster from all rows than row by row, so the primary key of a PostgreSQL table
//! that Highwater created is dropped during the copy. The statement that restores it is stored in the
//! same transaction, in [`SingleRow::DroppedKey`].

use serde::{Deserialize, Serialize};

use super::{Target, not_defined};
use crate::error::{Cause, Result};
use crate::shared::sql::bookkeeping::{RowKey, SingleRow};
use crate::shared::sql::{Binding, literal};
use crate::shared::types::Engine;

/// Finds a primary key that its definition alone recreates, and that nobody downstream observes.
const PLAIN_KEY: &str = "SELECT quote_ident(conname), pg_get_constraintdef(k.oid)
    FROM pg_catalog.pg_constraint k JOIN pg_catalog.pg_index i ON i.indexrelid = k.conindid
    JOIN pg_catalog.pg_class x ON x.oid = k.conindid
    WHERE k.conrelid = to_regclass($1) AND contype = 'p' AND x.relkind = 'i' AND NOT x.relispartition
      AND x.reloptions IS NULL AND x.reltablespace = 0 AND NOT indisreplident AND NOT indisclustered
      AND obj_description(k.oid, 'pg_constraint') IS NULL AND obj_description(x.oid, 'pg_class') IS NULL
      AND NOT EXISTS (SELECT FROM pg_catalog.pg_publication)";

/// A primary key that is dropped during a copy. This is a stored format, so fields may only be added.
#[derive(Serialize, Deserialize)]
struct DroppedKey {
    /// The table's quoted name.
    relation: String,
    /// The statement that restores the key.
    statement: String,
    /// The quoted names of the key's columns, separated by commas.
    #[serde(default)]
    columns: String,
}

/// The state of a table's rows after its primary key was recreated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum KeyRestoration {
    Complete,
    /// The copied rows that shared a key were removed, so the table needs a snapshot.
    WithoutDuplicates,
}

impl Target {
    /// Returns the reason that a load must not write the table, if there is one. `scope` selects the
    /// rows of the source table, if it shares the target table.
    pub(crate) async fn copy_obstacle(
        &mut self,
        binding: &Binding,
        scope: Option<&str>,
    ) -> Result<Option<&'static str>> {
        let sql = format!(
            "SELECT 1 FROM pg_catalog.pg_class WHERE oid = to_regclass({}) AND NOT relhasrules
             AND has_table_privilege(oid, 'INSERT') AND has_table_privilege(oid, 'SELECT')
             AND NOT row_security_active(oid)",
            literal(&binding.name)
        );
        if self.engine() == Engine::Postgres && self.query(&sql).await?.is_empty() {
            return Ok(Some("the target table has rules, or restricts the sink's user"));
        }

        let sql =
            format!("SELECT 1 FROM {} t WHERE {} LIMIT 1", binding.rows, scope.unwrap_or("TRUE"));
        Ok((!self.query(&sql).await?.is_empty()).then_some("the target table already has rows"))
    }

    /// Returns true if `highwater replicate` or the schema copy has created the table.
    pub(crate) async fn has_created(&mut self, binding: &Binding) -> Result<bool> {
        Ok(self.own_row(&RowKey::created(&binding.table.name)).await?.is_some())
    }

    /// Drops the table's primary key until [`Self::restore_key`], unless something depends on the key
    /// or uses the table.
    pub(crate) async fn drop_key(&mut self, binding: &Binding) -> Result<()> {
        let relation = binding.name.clone();
        let key = self.query(&PLAIN_KEY.replace("$1", &literal(&relation))).await?.concat();
        let [name, definition] = &key[..] else { return Ok(()) };
        let drop = format!("ALTER TABLE {relation} DROP CONSTRAINT {name}");
        let statement = format!("ALTER TABLE {relation} ADD CONSTRAINT {name} {definition}");
        let names = binding.table.primary_key.iter().flat_map(|(_, names)| names);
        let names: Vec<_> = names.map(|name| Engine::Postgres.quoted(name)).collect();
        let key = DroppedKey { relation, statement, columns: names.join(", ") };
        let json = serde_json::to_string(&key).unwrap_or_default();

        self.execute("BEGIN; SET LOCAL lock_timeout = '1s'").await?;
        self.store_row(&SingleRow::DroppedKey.key(), &json).await?;
        let end = if self.execute(drop).await.is_ok() { "COMMIT" } else { "ROLLBACK" };
        self.execute(end).await.map(|_| ())
    }

    /// Recreates the primary key that a direct copy has dropped, if there is one. No transaction may
    /// be open.
    pub(crate) async fn restore_key(&mut self) -> Result<KeyRestoration> {
        let row = SingleRow::DroppedKey.key();
        let stored = self.own_row(&row).await?.unwrap_or_default();
        let Ok(key) = serde_json::from_str::<DroppedKey>(&stored) else {
            return Ok(KeyRestoration::Complete);
        };

        // An operator may have dropped the table, or added the key.
        let lacks_key = format!(
            "SELECT 1 FROM pg_catalog.pg_class c WHERE c.oid = to_regclass({}) AND NOT EXISTS
             (SELECT FROM pg_catalog.pg_constraint WHERE conrelid = c.oid AND contype = 'p')",
            literal(&key.relation)
        );
        let mut restoration = KeyRestoration::Complete;
        if !self.query(&lacks_key).await?.is_empty() {
            let added = self.add_key(&key).await;
            restoration = added.map_err(|error| not_defined(error, &key.statement))?;
        }

        self.execute(self.row_deletion(&row)).await.map(|_| restoration)
    }

    async fn add_key(&mut self, key: &DroppedKey) -> Result<KeyRestoration> {
        let DroppedKey { relation, statement, columns } = key;
        match self.execute(statement).await {
            Err(error) if error.cause == Cause::Unique && !columns.is_empty() => {}
            added => return added.map(|_| KeyRestoration::Complete),
        }

        // A mask or the target's type has made different keys equal. The table was empty before the
        // copy, which is not confirmed yet, so the source sends these rows again.
        let duplicate_keys =
            format!("SELECT {columns} FROM ONLY {relation} GROUP BY {columns} HAVING count(*) > 1");
        self.execute(format!(
            "DELETE FROM ONLY {relation} WHERE ({columns}) IN ({duplicate_keys})"
        ))
        .await?;
        self.execute(statement).await.map(|_| KeyRestoration::WithoutDuplicates)
    }
}
