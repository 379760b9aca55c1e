//! Runs planned statements in the target, and collects those that it rejects.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connector::Retry;
use sha1::{Digest as _, Sha1};

use super::changes::DdlChange;
use super::model::{Omission, Reason};
use super::store::{CreationStore, ManagedTable};
use crate::error::{Cause, Result, SinkError, code};
use crate::record::TableName;
use crate::settings::Settings;
use crate::sql::literal;
use crate::sql::privileges::closed_to_web_roles;
use crate::target::Target;
use crate::types::Engine;

/// The MySQL `sql_mode` for DDL statements. It accepts the output of `SHOW CREATE`, and rejects
/// values that do not fit their column.
const SQL_MODE: &str = "STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO";

/// The maximum number of attempts to run a DDL statement that fails with a deadlock or a lock
/// timeout.
const ATTEMPTS: u32 = 3;

const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Runs one DDL statement in the target. The statement is in the syntax that the source's catalog
/// prints.
pub(crate) async fn define(
    target: &mut Target,
    engine: Engine,
    sql: &str,
    sql_mode: Option<&str>,
) -> Result<()> {
    if engine == Engine::Postgres {
        let sql = format!("SET LOCAL check_function_bodies = off; {}", closed_to_web_roles(sql));
        return target.execute(sql).await.map(drop);
    }

    // MySQL 8 rejects this mode of MariaDB.
    let modes: Vec<_> = sql_mode
        .unwrap_or(SQL_MODE)
        .split(',')
        .filter(|mode| *mode != "NO_AUTO_CREATE_USER")
        .collect();
    target
        .execute(format!(
            "SET @highwater_mode = @@sql_mode, sql_mode = {}",
            literal(&modes.join(","))
        ))
        .await?;
    let outcome = target.execute(sql).await;
    outcome.and(target.execute("SET sql_mode = @highwater_mode").await).map(drop)
}

/// Runs DDL statements in the target outside a transaction, and collects those that the target
/// rejects.
pub(super) struct DdlRunner<'a> {
    pub(super) target: &'a mut Target,
    pub(super) settings: &'a Settings,
    /// The number of statements that have succeeded.
    pub(super) successes: usize,
    pub(super) rejected: Vec<Omission>,
}

impl<'a> DdlRunner<'a> {
    pub(super) const fn new(target: &'a mut Target, settings: &'a Settings) -> Self {
        Self { target, settings, successes: 0, rejected: Vec::new() }
    }

    pub(super) fn store(&mut self) -> CreationStore<'_> {
        CreationStore { target: self.target, connector: &self.settings.connector }
    }

    /// Lists the partitioned tables that the operator has created, and that get new partitions.
    pub(super) async fn prepared_roots(
        &mut self,
        managed: &[ManagedTable],
    ) -> Result<BTreeSet<TableName>> {
        match super::shared_engine(self.settings) {
            Some(Engine::Postgres) => self.store().prepared_roots(managed).await,
            _ => Ok(BTreeSet::new()),
        }
    }

    /// Returns the name of the database lock that prevents two sessions from changing this
    /// connector's target tables at the same time.
    async fn lock_name(&mut self) -> Result<String> {
        let name = literal(&format!("highwater schema {}", self.settings.connector));
        match self.settings.engine() {
            Engine::Postgres => Ok(format!("hashtextextended({name}, 0)")),
            // Every release must use the same name, and MySQL 9.6 has no built-in SHA1.
            Engine::MySql => {
                let rows = self.target.query(&format!("SELECT CONCAT(DATABASE(), {name})")).await?;
                Ok(literal(&base16ct::lower::encode_string(&Sha1::digest(rows.concat().concat()))))
            }
        }
    }

    /// Acquires the lock that serializes changes to the target's schema. Returns false if another
    /// session holds the lock and `waits` is false.
    pub(super) async fn lock(&mut self, waits: bool) -> Result<bool> {
        let name = self.lock_name().await?;
        while !self.try_lock(&name).await? {
            if !waits {
                return Ok(false);
            }
            tokio::time::sleep(LOCK_POLL_INTERVAL).await;
        }
        Ok(true)
    }

    async fn try_lock(&mut self, name: &str) -> Result<bool> {
        if self.target.is_pooled() {
            return self.target.try_lease(name).await;
        }

        let sql = match self.settings.engine() {
            Engine::Postgres => format!("SELECT pg_try_advisory_lock({name})::int"),
            Engine::MySql => format!("SELECT GET_LOCK({name}, 0)"),
        };
        Ok(self.target.query(&sql).await?.concat() == ["1"])
    }

    pub(super) async fn unlock(&mut self) -> Result<()> {
        if self.target.is_pooled() {
            return self.target.release_lease().await;
        }

        let function = if self.settings.engine() == Engine::Postgres {
            "pg_advisory_unlock"
        } else {
            "RELEASE_LOCK"
        };
        let name = self.lock_name().await?;
        self.target.query(&format!("SELECT {function}({name})")).await.map(drop)
    }

    /// Runs a DDL statement. If the target rejects it, returns the target's error inside `Ok`.
    /// Returns `Err` only if the connection is lost.
    pub(super) async fn attempt(
        &mut self,
        sql: &str,
        sql_mode: Option<&str>,
    ) -> Result<Option<SinkError>> {
        tracing::info!(
            connector = self.settings.connector,
            sql,
            "changing the schema of the target"
        );
        let mut attempt = 1;
        loop {
            match define(self.target, self.settings.engine(), sql, sql_mode).await {
                Ok(()) => {
                    self.successes += 1;
                    return Ok(None);
                }
                Err(error) if error.code == code::INTERRUPTED && attempt < ATTEMPTS => attempt += 1,
                Err(error) if error.retry == Retry::Backoff && error.code != code::INTERRUPTED => {
                    return Err(error);
                }
                Err(error) => return Ok(Some(error)),
            }
        }
    }

    pub(super) fn reject(&mut self, change: &DdlChange, error: &SinkError) {
        self.rejected.push(change.clone().omitted(Reason::Rejected(error.what.clone())));
    }

    /// Runs the statements that create objects, and ignores objects that already exist.
    ///
    /// A rejected statement may depend on a later one. Rejected statements are therefore retried
    /// until a round makes no progress.
    pub(super) async fn create_all(&mut self, mut changes: Vec<DdlChange>) -> Result<()> {
        loop {
            let mut failed = Vec::new();
            let mut has_progress = false;
            for change in changes {
                match self.attempt(&change.sql(), change.sql_mode.as_deref()).await? {
                    Some(error) if is_duplicate(&change, &error) => {}
                    Some(error) => failed.push((change, error)),
                    None => has_progress = true,
                }
            }

            if failed.is_empty() || !has_progress {
                for (change, error) in &failed {
                    self.reject(change, error);
                }
                return Ok(());
            }
            changes = failed.into_iter().map(|(change, _)| change).collect();
        }
    }
}

/// The kinds whose second creation violates a catalog's unique index, instead of naming a duplicate.
const TEXT_SEARCH_KINDS: [&str; 4] = [
    "text search configuration",
    "text search dictionary",
    "text search parser",
    "text search template",
];

/// Returns true if the error only means that the object exists already.
fn is_duplicate(change: &DdlChange, error: &SinkError) -> bool {
    // Only an extension's owner may comment on it, and its own comment is there already.
    change.text.starts_with("COMMENT ON EXTENSION")
        || TEXT_SEARCH_KINDS.contains(&&*change.kind) && error.cause == Cause::Unique
        || change.kind == "table attach" && error.cause == Cause::WrongObjectType
        || !change.text.starts_with("CREATE OR REPLACE") && error.cause == Cause::DuplicateObject
}
