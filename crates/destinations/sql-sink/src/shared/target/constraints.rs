//! Handles constraint violations in the target. It classifies the errors, suspends foreign key
//! checks, and stores rows that are postponed after a unique violation.

use highwater_connector::remedy::DISCARDS;
use highwater_connector::{Retry, TopicPartition, advice};
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::Target;
use crate::error::{Cause, Result, SinkError, code, stop};
use crate::shared::sql::bookkeeping::{IdDigest, RowGroup, RowKey, TABLES, split_into_parts};
use crate::shared::sql::literal;
use crate::shared::types::Engine;

/// A kind of constraint that a valid record can violate temporarily, because the target applies
/// changes in a different order than the source checked them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Violation {
    /// A unique index or an exclusion constraint.
    Unique,
    ForeignKey,
}

impl Violation {
    /// Returns the violation that an error of the target reports, if any.
    pub(crate) fn of(error: &SinkError) -> Option<Self> {
        match error.cause {
            Cause::Unique | Cause::OtherRow => Some(Self::Unique),
            Cause::ForeignKey | Cause::Restrict => Some(Self::ForeignKey),
            _ => None,
        }
    }
}

impl Target {
    /// Suspends foreign keys in the open transaction, and in PostgreSQL also triggers. Returns false
    /// if the user lacks the privilege.
    pub(crate) async fn suspend_foreign_keys(&mut self) -> Result<bool> {
        if self.engine() == Engine::MySql {
            return self.execute("SET foreign_key_checks = 0").await.map(|_| true);
        }
        let set = "SAVEPOINT keys; SET LOCAL session_replication_role = replica; RELEASE keys";
        match self.execute(set).await {
            Err(error) if error.retry == Retry::Never => {
                self.execute("ROLLBACK TO keys; RELEASE keys").await.map(|_| false)
            }
            set => set.map(|_| true),
        }
    }

    /// Ends the effect of [`Self::suspend_foreign_keys`].
    pub(crate) async fn resume_foreign_keys(&mut self) -> Result<()> {
        let sql = match self.engine() {
            Engine::Postgres => "SET LOCAL session_replication_role = DEFAULT",
            Engine::MySql => "SET foreign_key_checks = 1",
        };
        self.execute(sql).await.map(drop)
    }

    /// Makes PostgreSQL check deferred constraints of the given kind immediately, for the rest of
    /// the open transaction.
    pub(crate) async fn check_immediately(&mut self, kind: Violation) -> Result<()> {
        let types = if kind == Violation::Unique { "'p', 'u', 'x'" } else { "'f'" };
        let sql = format!(
            "SELECT DISTINCT format('%I.%I', nspname, conname) FROM pg_catalog.pg_constraint
             JOIN pg_catalog.pg_namespace n ON n.oid = connamespace WHERE condeferrable AND contype IN ({types})
             AND has_schema_privilege(n.oid, 'USAGE') AND NOT pg_is_other_temp_schema(n.oid)"
        );
        let names = self.query(&sql).await?.concat().join(", ");
        if !names.is_empty() {
            self.execute(format!("SET CONSTRAINTS {names} IMMEDIATE")).await?;
        }
        Ok(())
    }

    /// Returns the `FROM` and `WHERE` clauses for the stored waiting rows of a topic partition.
    fn waiting_parts(&self, partition: &IdDigest) -> String {
        let connector = literal(&self.connector);
        let pattern = RowGroup::WaitingRowsOf(partition).pattern();
        format!("FROM {TABLES} WHERE connector = {connector} AND target_table LIKE {pattern}")
    }

    /// Reads the rows of a topic partition that were postponed after a unique violation. Also
    /// returns the time of the partition's last snapshot record.
    pub(crate) async fn waiting_rows<T: DeserializeOwned>(
        &mut self,
        partition: &TopicPartition,
    ) -> Result<(i64, Vec<T>)> {
        let partition = IdDigest::of(&partition.to_string());
        let parts = self.waiting_parts(&partition);
        let time = self.own_row(&RowKey::SnapshotTime { partition }).await?.unwrap_or_default();
        let sql = format!("SELECT source_name {parts} ORDER BY target_table");
        let rows = match self.query(&sql).await?.concat().concat() {
            json if json.is_empty() => Vec::new(),
            json => serde_json::from_str(&json).map_err(|_| {
                let what = format!("the waiting rows in {TABLES} are not readable");
                let remedy = advice!("run <sql>DELETE {parts}</sql>; then request a snapshot of all tables, {DISCARDS}"
                );
                stop(code::TABLE, what, remedy)
            })?,
        };
        Ok((time.parse().unwrap_or(0), rows))
    }

    /// Stores the rows of a topic partition that are postponed after a unique violation, and the
    /// time of its last snapshot record. Replaces what was stored before.
    pub(crate) async fn store_waiting_rows<T: Serialize + Sync>(
        &mut self,
        partition: &TopicPartition,
        horizon_us: i64,
        rows: &[T],
    ) -> Result<()> {
        let partition = IdDigest::of(&partition.to_string());
        let time = RowKey::SnapshotTime { partition: partition.clone() };
        self.store_row(&time, &horizon_us.to_string()).await?;
        self.execute(format!("DELETE {}", self.waiting_parts(&partition))).await?;
        if rows.is_empty() {
            return Ok(());
        }

        let json = serde_json::to_string(rows).unwrap_or_default();
        for (part, text) in split_into_parts(&json).into_iter().enumerate() {
            self.store_row(&RowKey::WaitingRows { partition: partition.clone(), part }, text)
                .await?;
        }
        Ok(())
    }
}
