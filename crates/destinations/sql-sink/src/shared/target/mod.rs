//! Connects to the target database, reads its catalog and maintains the sink's bookkeeping tables.
//! This module depends on the module `sql`.

mod checkpoint;
mod claim_stop;
mod claims;
mod cleanup;
mod constraints;
mod copy_state;
mod cutover;
mod direct;
mod foreign_keys;
mod grants;
mod lease;
mod lock_wait;
mod mappings;
mod merges;
mod mysql;
mod mysql_catalog;
mod other_writers;
mod pooled;
mod postgres;
mod postgres_catalog;
mod prefetch;
mod source_check;
mod watchdog;

use std::sync::atomic::{AtomicUsize, Ordering};

use bytes::Bytes;
use highwater_connector::remedy::Action;
use highwater_connector::{ConnectorError, Generation, Retry, advice};
use highwater_database::mysql::ClientError;
use highwater_database::{Address, IAM_REMEDY, TextRows as Rows};

pub(crate) use self::checkpoint::{
    Checkpoint, Checkpoints, Fence, is_own_table, mysql_registry_definition,
};
pub(crate) use self::claim_stop::{ClaimStop, PendingClaim};
pub(crate) use self::claims::{Offer, Offers, awaited_table, written_table};
pub(crate) use self::cleanup::Cleanup;
pub(crate) use self::constraints::Violation;
pub(crate) use self::copy_state::{
    CopyName, Defects, HAS_SNAPSHOT, SKIPPED, StateChange, TableState, dismissal,
};
pub(crate) use self::direct::KeyRestoration;
pub(crate) use self::grants::ShownGrants;
pub(crate) use self::lock_wait::LockWait;
pub(crate) use self::merges::{EarlierRows, Merges};
use self::mysql::MySql;
pub(crate) use self::other_writers::deregistration;
use self::postgres::Postgres;
pub(crate) use self::prefetch::PrefetchRequest;
use self::prefetch::Prefetched;
pub(crate) use self::source_check::{SourceLikeness, writes_to_source};
use self::watchdog::Watchdog;
use crate::error::{Result, SinkError, code, retry, stop};
use crate::shared::record::TableName;
use crate::shared::settings::Settings;
use crate::shared::sql::privileges::{BackupRoles, bookkeeping_privileges, closed_to_web_roles};
use crate::shared::sql::{Binding, CopyIn, Statement, Table};
use crate::shared::types::Engine;

/// The most DDL statements that share a transaction or a round trip. A new table takes about four
/// locks, and PostgreSQL's default for `max_locks_per_transaction` is 64.
pub(crate) const DDL_GROUP_SIZE: usize = 16;

/// Makes a group of DDL statements give way long before PostgreSQL would look for a deadlock.
pub(crate) const BRIEF_LOCK_WAIT: &str = "SET LOCAL lock_timeout = 100";

enum TargetSession {
    Postgres(Postgres),
    MySql(MySql),
}

/// The part of a cached table definition on which a group of statements relies.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Assumption {
    /// The same tables have inheriting tables. The other variants include this one.
    Inheritance,
    /// No table has gained its first foreign key or trigger.
    Links,
    /// No table's `Coupling` has grown.
    Coupling,
}

/// One connection to the target.
pub(crate) struct Target {
    session: TargetSession,
    watchdog: Watchdog,
    connector: String,
    /// A unique name for this connection. It is stored with each checkpoint, so that the next task
    /// for the partition can find and terminate the connection.
    owner: String,
    /// True if the list of target tables that differ from their source has changed since the writer
    /// last published it in the status.
    pub(crate) has_new_defects: bool,
    /// Whether all tables are written to the schema named in `connection.url`, regardless of their
    /// schema in the source.
    pub(crate) has_url_schema: bool,
    prefetched: Option<Prefetched>,
    /// The error with which every request fails after [`Self::give_up`].
    failure: Option<Box<SinkError>>,
}

impl Target {
    pub(crate) async fn connect(settings: &Settings) -> Result<Self> {
        let owner = format!("highwater-sink-{}", Generation::mint());
        let mut watchdog = Watchdog::new(settings, &owner);
        let open = async {
            Ok(match &settings.address {
                Address::Postgres(login) => {
                    let mut session = Postgres::connect(login, settings, &owner).await?;
                    let has_url_schema = session.select_schema(settings).await?;
                    (TargetSession::Postgres(session), has_url_schema)
                }
                Address::MySql(login, database) => (
                    TargetSession::MySql(MySql::connect(login, database, settings, &owner).await?),
                    false,
                ),
            })
        };

        // The first argument is the size of the request in bytes.
        let (session, has_url_schema) = match watchdog.watch(|| 0, Box::pin(open)).await {
            Err(error) if error.code == code::LOGIN && settings.address.iam().is_some() => {
                return Err(error.with_remedy(IAM_REMEDY.to_owned()));
            }
            opened => opened?,
        };
        let connector = settings.connector.clone();
        let mut target = Self {
            session,
            watchdog,
            connector,
            owner,
            has_new_defects: false,
            has_url_schema,
            prefetched: None,
            failure: None,
        };
        target.prepare_own_tables().await?;
        target.protect_own_tables(settings).await?;
        Ok(target)
    }

    const fn engine(&self) -> Engine {
        match self.session {
            TargetSession::Postgres(_) => Engine::Postgres,
            TargetSession::MySql(_) => Engine::MySql,
        }
    }

    /// Calls `observer` when a statement is found to wait for a lock, and with `None` when the wait ends.
    pub(crate) fn observe_locks(
        &mut self,
        observer: impl Fn(Option<LockWait>) + Send + Sync + 'static,
    ) {
        self.watchdog.lock_observer = Box::new(observer);
    }

    /// Returns true if the connection leads through a PostgreSQL connection pooler.
    pub(crate) const fn is_pooled(&self) -> bool {
        match &self.session {
            TargetSession::Postgres(session) => session.is_pooled(),
            TargetSession::MySql(_) => false,
        }
    }

    /// Returns the clause that makes an insert into a bookkeeping table keep an existing row.
    const fn keep_existing_clause(&self) -> &'static str {
        match self.engine() {
            Engine::Postgres => "ON CONFLICT DO NOTHING",
            Engine::MySql => "ON DUPLICATE KEY UPDATE connector = connector",
        }
    }

    /// Returns the clause that makes a new text column compare its values exactly.
    pub(crate) const fn collation(&self) -> &'static str {
        match &self.session {
            TargetSession::Postgres(_) => "",
            TargetSession::MySql(session) => session.collation(),
        }
    }

    /// Runs statements in order, and returns their row counts.
    pub(crate) async fn run(&mut self, statements: &[Statement<'_>]) -> Result<Vec<u64>> {
        self.end_prefetch().await?;
        self.send(statements).await
    }

    async fn send(&mut self, statements: &[Statement<'_>]) -> Result<Vec<u64>> {
        let work = async {
            match &mut self.session {
                TargetSession::Postgres(session) => session.run(statements).await,
                TargetSession::MySql(session) => session.run(statements).await,
            }
        };
        self.watchdog.watch(|| statements.iter().map(request_size).sum(), Box::pin(work)).await
    }

    /// Runs each request as a transaction of its own, all in one round trip, and returns the outcomes
    /// of the leading ones. The caller must run the others alone.
    ///
    /// Behind a pooler, none runs. In MySQL, each request must be one statement, and the outcomes end
    /// before the first that fails.
    pub(crate) async fn run_each(&mut self, requests: &[String]) -> Result<Vec<Result<()>>> {
        self.end_prefetch().await?;
        let work = async {
            match &mut self.session {
                TargetSession::Postgres(session) if session.is_pooled() => Ok(Vec::new()),
                TargetSession::Postgres(session) => session.run_each(requests).await,
                TargetSession::MySql(session) => {
                    Ok(vec![Ok(()); session.count_successes(requests).await?])
                }
            }
        };
        self.watchdog.watch(|| requests.iter().map(String::len).sum(), Box::pin(work)).await
    }

    /// Runs statements that each create one table, in a few round trips and outside a transaction.
    /// Returns the number of leading ones that have succeeded.
    pub(crate) async fn create_tables(&mut self, statements: &[&str]) -> Result<usize> {
        let mut created = 0;
        for group in statements.chunks(DDL_GROUP_SIZE) {
            let successes = match self.engine() {
                Engine::MySql => {
                    let requests: Vec<_> = group.iter().map(|sql| (*sql).to_owned()).collect();
                    self.run_each(&requests).await?.len()
                }
                Engine::Postgres => {
                    let ddl = format!("{BRIEF_LOCK_WAIT}; {}", group.join(";\n"));
                    match self.execute(closed_to_web_roles(&ddl)).await {
                        Ok(_) => group.len(),
                        Err(error) if error.code == code::CONNECTION => return Err(error),
                        Err(_) => 0,
                    }
                }
            };

            for sql in group.iter().take(successes) {
                tracing::info!(connector = self.connector, sql, "changing a table in the target");
            }
            created += successes;
            if successes < group.len() {
                break;
            }
        }
        Ok(created)
    }

    /// Runs a `COPY … FROM STDIN`, which only PostgreSQL has.
    pub(crate) async fn copy_in(
        &mut self,
        copy: &CopyIn,
        data: impl Iterator<Item = Bytes>,
    ) -> Result<()> {
        self.end_prefetch().await?;
        let TargetSession::Postgres(session) = &mut self.session else {
            return Err(statement_error("MySQL has no COPY".to_owned()));
        };
        let sent = AtomicUsize::new(0);
        let data = data.inspect(|message| {
            sent.fetch_add(message.len(), Ordering::Relaxed);
        });
        let work = Box::pin(session.copy_in(copy, data));
        self.watchdog.watch(|| sent.load(Ordering::Relaxed), work).await
    }

    pub(crate) async fn execute(&mut self, sql: impl Into<String>) -> Result<u64> {
        Ok(self.run(&[sql.into().into()]).await?.into_iter().sum())
    }

    pub(crate) async fn query(&mut self, sql: &str) -> Result<Rows> {
        self.send_queue().await?;
        let work = async {
            match &mut self.session {
                TargetSession::Postgres(session) => session.query(sql).await,
                TargetSession::MySql(session) => session.query(sql).await,
            }
        };
        self.watchdog.watch(|| sql.len(), Box::pin(work)).await
    }

    /// Returns the rows of leading queries that share a few round trips; see
    /// [`highwater_database::ReadOnlySession::leading_results`]. Each query must have several columns.
    pub(crate) async fn leading_results(&mut self, queries: &[String]) -> Result<Vec<Rows>> {
        self.send_queue().await?;
        let TargetSession::MySql(session) = &mut self.session else { return Ok(Vec::new()) };
        let work = async {
            match session.results(queries).await {
                Err(ClientError::Server(..)) => Ok(Vec::new()),
                results => results.map_err(mysql::classified),
            }
        };
        self.watchdog.watch(|| queries.iter().map(String::len).sum(), Box::pin(work)).await
    }

    /// Runs a DDL statement, and returns the table's new definition.
    ///
    /// Another task may run the same statement concurrently. An error is therefore ignored if
    /// `is_done` returns true for the table's definition afterwards.
    pub(crate) async fn define(
        &mut self,
        name: &TableName,
        sql: &str,
        is_done: impl Fn(&Table) -> bool,
    ) -> Result<Table> {
        tracing::info!(connector = self.connector, sql, "changing a table in the target");
        let statements = match self.engine() {
            Engine::Postgres if is_own_table(&name.table) => {
                format!("{sql}; {}", bookkeeping_privileges(BackupRoles::Owners))
            }
            Engine::Postgres => closed_to_web_roles(sql),
            Engine::MySql => sql.to_owned(),
        };
        let outcome = self.execute(statements).await;
        match (outcome, self.describe(name).await) {
            (Err(_), Ok(Some(table))) if is_done(&table) => Ok(table),
            (Err(error), _) => Err(not_defined(error, sql)),
            (Ok(_), table) => {
                table?.ok_or_else(|| retry(code::INTERRUPTED, format!("table {name} was dropped")))
            }
        }
    }

    /// Creates a schema, or in MySQL a database, unless it exists. The catalog is checked first,
    /// because `IF NOT EXISTS` also needs the privilege to create.
    pub(crate) async fn ensure_schema(&mut self, schema: &str) -> Result<()> {
        let (view, column) = match self.engine() {
            Engine::Postgres => ("pg_catalog.pg_namespace", "nspname"),
            Engine::MySql => ("information_schema.schemata", "schema_name"),
        };
        let sql = format!(
            "SELECT 1 FROM {view} WHERE {column} = {}",
            crate::shared::sql::literal(schema)
        );
        let create = format!("CREATE SCHEMA IF NOT EXISTS {}", self.engine().quoted(schema));
        if self.query(&sql).await?.is_empty()
            && let Err(error) = self.execute(&create).await
            && !self.query(&sql).await.is_ok_and(|rows| !rows.is_empty())
        {
            return Err(not_defined(error, &create));
        }
        Ok(())
    }

    /// Reads a table's definition from the target, or returns `None` if it does not exist. A
    /// non-transactional table is an error.
    pub(crate) async fn describe(&mut self, name: &TableName) -> Result<Option<Table>> {
        match self.prefetched.as_ref().and_then(|prefetched| prefetched.tables.get(name)) {
            Some(table) => Ok(Some(table.clone())),
            None if self.is_known_missing(name) => Ok(None),
            None => self.describe_all(&[name]).await?.pop().transpose(),
        }
    }

    async fn describe_all(&mut self, names: &[&TableName]) -> Result<Vec<Result<Table>>> {
        self.send_queue().await?;
        let work = async {
            match &mut self.session {
                TargetSession::Postgres(session) => session.describe(names).await,
                TargetSession::MySql(session) => session.describe(names).await,
            }
        };
        self.watchdog.watch(|| 0, Box::pin(work)).await
    }

    /// Reads the definition of a table that must exist.
    pub(crate) async fn described(&mut self, name: &TableName) -> Result<Table> {
        self.describe(name)
            .await?
            .ok_or_else(|| retry(code::INTERRUPTED, format!("table {name} was dropped")))
    }

    /// Fails with a retryable error if somebody has changed one of the tables so that `assumption`
    /// no longer holds.
    pub(crate) async fn check_descriptions(
        &mut self,
        bindings: &[&Binding],
        assumption: Assumption,
    ) -> Result<()> {
        let mut tables: Vec<_> = bindings.iter().map(|binding| &*binding.table).collect();
        tables.sort_by(|a, b| a.name.cmp(&b.name));
        tables.dedup_by(|a, b| a.name == b.name);
        self.send_queue().await?;
        let work = async {
            match &mut self.session {
                TargetSession::Postgres(session) => {
                    let sql = postgres_catalog::changed_tables(&tables, assumption);
                    Ok(session.query(&sql).await?.concat().pop())
                }
                TargetSession::MySql(session) => session.changed_table(&tables, assumption).await,
            }
        };
        let Some(name) = self.watchdog.watch(|| 0, Box::pin(work)).await? else { return Ok(()) };
        let what = format!("table {name} changed in the target, so the transaction starts again");
        Err(retry(code::INTERRUPTED, what))
    }

    /// Terminates the connection named `owner`, if the sink's user may do so.
    async fn end_session(&mut self, owner: &str) -> Result<()> {
        let work = async {
            match &mut self.session {
                TargetSession::Postgres(session) => session.end_session(owner).await,
                TargetSession::MySql(session) => session.end_session(owner).await,
            }
        };
        let outcome = self.watchdog.watch(|| 0, Box::pin(work)).await;

        // Another user's session cannot be ended. The epoch still fences it.
        outcome.or_else(|error| if error.retry == Retry::Never { Ok(()) } else { Err(error) })?;

        if self.is_pooled() {
            self.revoke_lease(owner).await?;
        }
        Ok(())
    }
}

fn request_size(statement: &Statement<'_>) -> usize {
    let values = statement.arrays.iter().flatten().flatten();
    statement.sql.len() + values.map(|value| value.len()).sum::<usize>()
}

/// Rewrites a connection error for the sink. The original message names the configuration keys of a
/// source connector, which do not apply here.
fn not_connected(error: ConnectorError) -> SinkError {
    let reworded = |text: &str| {
        text.replace("database.ssl.truststore", "ssl-ca")
            .replace("database.ssl.mode", "ssl-mode")
            .replace("database.ssl", "ssl")
            .replace("database.hostname", "the host")
    };
    match error.retry {
        Retry::Backoff if error.code == highwater_database::mysql::code::CONNECTION_LIMIT => {
            retry(code::CONNECTION, error.what).with_remedy(error.remedy)
        }
        Retry::Backoff => {
            retry(code::CONNECTION, format!("the target is unavailable: {}", error.what))
        }
        Retry::Never if error.code.contains("TLS") => stop(
            code::LOGIN,
            reworded(&error.what),
            advice!("{} (in connection.url)", error.remedy.map(reworded)),
        ),
        Retry::Never => login_refused(error.what),
    }
}

/// Rewrites the error of the DDL statement `sql`. An error that can be retried is returned unchanged.
pub(crate) fn not_defined(error: SinkError, sql: &str) -> SinkError {
    let what = format!("a definition cannot be changed: {}", error.what);
    let remedy =
        format!("fix the cause, or make the change yourself and grant the sink its use: {sql}");
    if error.retry == Retry::Backoff { error } else { stop(code::TABLE, what, remedy) }
}

fn login_refused(what: String) -> SinkError {
    let remedy = advice!(
        "check connection.url, connection.username and connection.password; {}",
        Action::set("connection.password", "PASSWORD")
    );
    stop(code::LOGIN, what, remedy)
}

fn foreign_key_error(what: String) -> SinkError {
    let remedy = advice!(
        "a snapshot reads tables in any order, so drop the foreign key until it ends, or run {}",
        Action::set("foreign.key.checks", "false")
    );
    crate::error::bad_record(what).with_remedy(remedy)
}

fn statement_error(what: String) -> SinkError {
    stop(code::TABLE, what, "fix the table or grant the missing privilege in the target")
}
