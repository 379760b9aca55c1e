//! Runs planned statements in the target, and collects those that it rejects.

use std::collections::BTreeSet;
use std::time::Duration;

use highwater_connector::Retry;
use sha1::{Digest as _, Sha1};

use super::changes::DdlChange;
use super::model::{Omission, Reason};
use super::store::{CreationStore, ManagedTable};
use super::text::mentions;
use crate::error::{Cause, Result, SinkError, code};
use crate::shared::record::TableName;
use crate::shared::settings::Settings;
use crate::shared::sql::literal;
use crate::shared::sql::privileges::closed_to_web_roles;
use crate::shared::target::{BRIEF_LOCK_WAIT, DDL_GROUP_SIZE, Target};
use crate::shared::types::Engine;

/// The MySQL `sql_mode` for DDL statements. It accepts the output of `SHOW CREATE`, and rejects
/// values that do not fit their column.
const SQL_MODE: &str = "STRICT_ALL_TABLES,ALLOW_INVALID_DATES,NO_AUTO_VALUE_ON_ZERO";

/// The maximum number of attempts to run a DDL statement that fails with a deadlock or a lock
/// timeout.
const ATTEMPTS: u32 = 3;

const RESTORE_SQL_MODE: &str = "SET sql_mode = @highwater_mode";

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
        return target.execute(postgres_definition(sql)).await.map(drop);
    }

    let outcome = target.run(&[set_sql_mode(sql_mode).into(), sql.to_owned().into()]).await;
    outcome.and(target.execute(RESTORE_SQL_MODE).await).map(drop)
}

fn postgres_definition(sql: &str) -> String {
    format!("SET LOCAL check_function_bodies = off; {}", closed_to_web_roles(sql))
}

/// Returns the statement that prepares a MySQL session for DDL, until [`RESTORE_SQL_MODE`].
fn set_sql_mode(sql_mode: Option<&str>) -> String {
    // MySQL 8 rejects this mode of MariaDB.
    let modes: Vec<_> = sql_mode
        .unwrap_or(SQL_MODE)
        .split(',')
        .filter(|mode| *mode != "NO_AUTO_CREATE_USER")
        .collect();
    format!("SET @highwater_mode = @@sql_mode, sql_mode = {}", literal(&modes.join(",")))
}

/// Returns true if a statement from the source's catalog may attach an object to `table`.
fn concerns(engine: Engine, sql: &str, table: &TableName) -> bool {
    let unquoted = |text: &str| text.replace(['"', '`'], "");
    let sql = unquoted(sql);
    let name = unquoted(&table.table);

    // `pg_dump` qualifies every name. In MySQL, only triggers reach a table that Highwater has not created.
    let schema = table.schema.as_deref().map_or_else(|| "public".to_owned(), unquoted);
    mentions(&sql, &format!("{schema}.{name}"))
        || engine == Engine::MySql
            && [" ON ", "."]
                .iter()
                .any(|before| sql.contains(&format!("{before}{name} FOR EACH ROW")))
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
        self.log(sql);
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
    pub(super) async fn create_all(&mut self, changes: Vec<DdlChange>) -> Result<()> {
        let mut changes = self.without_unclaimed(changes).await?;
        loop {
            let successes = self.successes;
            let failed = self.create_each(&changes).await?;

            if failed.is_empty() || self.successes == successes {
                for (change, error) in &failed {
                    self.reject(change, error);
                }
                return Ok(());
            }
            changes = failed.into_iter().map(|(change, _)| change).collect();
        }
    }

    /// Like [`Self::create_all`], for statements that are brief because their tables are still empty.
    /// In PostgreSQL, they share transactions.
    pub(super) async fn create_before_copy(&mut self, changes: &[DdlChange]) -> Result<()> {
        if self.settings.engine() != Engine::Postgres {
            return self.create_all(changes.to_vec()).await;
        }

        let changes = self.without_unclaimed(changes.to_vec()).await?;
        let mut failed = Vec::new();
        for group in changes.chunks(DDL_GROUP_SIZE) {
            let statements: Vec<_> = group.iter().map(DdlChange::sql).collect();
            // A statement can end with a comment.
            let sql = format!("{BRIEF_LOCK_WAIT}; {}", statements.join("\n;\n"));

            if define(self.target, Engine::Postgres, &sql, None).await.is_ok() {
                statements.iter().for_each(|sql| self.log(sql));
                self.successes += group.len();
            } else {
                failed.extend(self.create_each(group).await?.into_iter().map(|(change, _)| change));
            }
        }
        self.create_all(failed).await
    }

    /// Leaves out and reports the statements that concern a table which the sink has not claimed.
    async fn without_unclaimed(&mut self, mut changes: Vec<DdlChange>) -> Result<Vec<DdlChange>> {
        if changes.is_empty() {
            return Ok(changes);
        }

        let engine = self.settings.engine();
        for table in self.target.unclaimed_tables().await? {
            let reason = Reason::Rejected(format!("the sink has not claimed table {table}"));
            let skipped = changes.extract_if(.., |change| concerns(engine, &change.sql(), &table));
            self.rejected.extend(skipped.map(|change| change.omitted(reason.clone())));
        }
        Ok(changes)
    }

    /// Runs each statement once, in a transaction of its own. Returns those that the target rejects
    /// for another reason than a duplicate.
    async fn create_each(&mut self, changes: &[DdlChange]) -> Result<Vec<(DdlChange, SinkError)>> {
        let engine = self.settings.engine();
        let runs = changes.chunk_by(|a, b| may_share_trip(engine, a) && may_share_trip(engine, b));
        let groups: Vec<_> = runs.flat_map(|run| run.chunks(DDL_GROUP_SIZE)).collect();

        let mut failed = Vec::new();
        for group in groups {
            let statements: Vec<_> = group.iter().map(DdlChange::sql).collect();
            let mut outcomes = self.send_together(&statements).await?.into_iter();
            for (change, sql) in group.iter().zip(statements) {
                let error = match outcomes.next() {
                    Some(Ok(())) => {
                        self.log(&sql);
                        self.successes += 1;
                        None
                    }
                    Some(Err(error)) if error.retry == Retry::Never => Some(error),
                    // The statement was not sent, or did not get its lock at once.
                    _ => self.attempt(&sql, change.sql_mode.as_deref()).await?,
                };

                if let Some(error) = error.filter(|error| !is_duplicate(change, error)) {
                    failed.push((change.clone(), error));
                }
            }
        }
        Ok(failed)
    }

    /// Tries statements that do not depend on each other in one round trip, and returns whether each
    /// has succeeded. The caller should pass the others to [`Self::attempt`].
    pub(super) async fn attempt_together(&mut self, statements: &[String]) -> Result<Vec<bool>> {
        let requests = match self.settings.engine() {
            Engine::Postgres => statements.iter().map(|sql| postgres_definition(sql)).collect(),
            Engine::MySql => statements.to_vec(),
        };
        let mut outcomes = self.send_together(&requests).await?.into_iter();

        let mut results = Vec::new();
        for sql in statements {
            let has_succeeded = matches!(outcomes.next(), Some(Ok(())));
            if has_succeeded {
                self.log(sql);
                self.successes += 1;
            }
            results.push(has_succeeded);
        }
        Ok(results)
    }

    /// Sends several statements at once, and returns the outcomes of the leading ones. Returns none
    /// if they must be sent one by one.
    async fn send_together(&mut self, statements: &[String]) -> Result<Vec<Result<()>>> {
        if statements.len() < 2 {
            return Ok(Vec::new());
        }
        if self.settings.engine() == Engine::Postgres {
            let requests: Vec<_> =
                statements.iter().map(|sql| format!("{BRIEF_LOCK_WAIT}; {sql}")).collect();
            return self.target.run_each(&requests).await;
        }

        // The outcomes are found by counting results, and a text with a semicolon may have several.
        let mut requests = vec![set_sql_mode(None)];
        requests.extend(statements.iter().take_while(|sql| !sql.contains(';')).cloned());
        let outcomes = self.target.run_each(&requests).await?;
        if !outcomes.is_empty() {
            self.target.execute(RESTORE_SQL_MODE).await?;
        }
        Ok(outcomes.into_iter().skip(1).collect())
    }

    fn log(&self, sql: &str) {
        tracing::info!(
            connector = self.settings.connector,
            sql,
            "changing the schema of the target"
        );
    }
}

/// Returns true if a statement may be sent together with its neighbours. MySQL runs none after one
/// that fails, so it keeps their order.
fn may_share_trip(engine: Engine, change: &DdlChange) -> bool {
    match engine {
        Engine::Postgres => is_addition(change),
        Engine::MySql => {
            change.sql_mode.is_none() && (is_addition(change) || change.kind == "table")
        }
    }
}

/// Returns true for a statement that adds to a table. It creates nothing that a web role could use,
/// and it may be repeated after later statements have run.
fn is_addition(change: &DdlChange) -> bool {
    ["index", "constraint", "check constraint", "foreign key", "comment"].contains(&&*change.kind)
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
