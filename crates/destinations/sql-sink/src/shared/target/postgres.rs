//! The sink's connection to a PostgreSQL target.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::{join, maybe_done};
use futures_util::{FutureExt as _, SinkExt as _};
use highwater_connector::advice;
use highwater_connector::remedy::{RESTART, TASK_RETRIES};
use highwater_connector::text::row_data;
use highwater_database::SessionSettings;
use highwater_database::postgres::{Login, LoginError, SchemaParameter, Session};
use tokio_postgres::SimpleQueryMessage;
use tokio_postgres::types::{ToSql, Type};

use super::lease::SchemaLease;
use super::pooled::{PooledTransactions, TransactionControl};
use super::{Rows, foreign_key_error, login_refused, not_connected, statement_error};
use crate::error::{Cause, Result, SinkError, bad_record, code, retry, stop};
use crate::shared::settings::Settings;
use crate::shared::sql::{CopyIn, Statement, literal};
use crate::shared::types::Engine;

/// The number of uses in one call from which a statement is prepared.
const MIN_USES: usize = 8;

/// The maximum number of statements that are sent to the server before their responses are read.
/// After an error, the server logs each remaining one as failed.
const PIPELINE: usize = 2_000;

/// A query that returns a row if triggers and foreign keys are active in a new session.
const IS_ORIGIN: &str = "SELECT 1 FROM pg_catalog.pg_settings
    WHERE name = 'session_replication_role' AND reset_val <> 'replica'";

/// The settings that the sink adds to the common ones. Lock waits time out after a minute, so that
/// the connector's status can report a blocked write.
const SETTINGS: [&str; 3] = ["jit = off", "lock_timeout = '60s'", "row_security = off"];

pub(super) struct Postgres {
    session: Session,
    /// `None` if the server session is the sink's alone.
    pooled: Option<PooledTransactions>,
    pub(super) lease: Option<SchemaLease>,
}

/// Returns the statements that apply the sink's settings to a session, or to one transaction if
/// `is_local` is true. Each ends with a semicolon.
fn configuration(
    common: &SessionSettings,
    sink: &str,
    owner: &str,
    is_replica: bool,
    is_local: bool,
) -> String {
    let (set, isolation) = if is_local {
        ("SET LOCAL", "transaction_isolation")
    } else {
        ("SET", "default_transaction_isolation")
    };

    let mut settings = vec![format!("{isolation} = 'read committed'")];
    settings.extend(SETTINGS.map(String::from));
    settings.push(format!("application_name = {}", literal(owner)));
    // A rehearsal's triggers record the writes of every session without this setting.
    settings.push(format!("highwater.sink = {}", literal(sink)));
    if is_replica {
        // Supabase allows SET, but not set_config.
        settings.push("session_replication_role = replica".to_owned());
    }

    let statements: Vec<_> = settings.iter().map(|setting| format!("{set} {setting}; ")).collect();
    statements.concat() + &common.statements(set)
}

impl Postgres {
    pub(super) async fn connect(login: &Login, settings: &Settings, owner: &str) -> Result<Self> {
        let timeout_error = |limit: Duration| {
            retry(
                code::CONNECTION,
                format!("the login to {login:?} took more than {} s", limit.as_secs()),
            )
        };
        let limit = login.connect_timeout;
        let opened = tokio::time::timeout(limit, Session::open(login))
            .await
            .map_err(|_| timeout_error(limit))?;
        let session = opened.map_err(|error| match error {
            LoginError::Transport(error) => not_connected(error),
            LoginError::Server(error) => match classified(&error) {
                other if other.code == code::TABLE || lacks_password(&error) => {
                    login_refused(other.what.clone())
                }
                other => other,
            },
        })?;

        let (common, pooler) =
            SessionSettings::read(&session).await.map_err(|error| classified(&error))?;
        let mut session = Self { session, pooled: None, lease: None };
        // Before version 15, only a superuser may set it, but it can be the default of any user.
        let is_replica =
            !settings.checks_foreign_keys && !session.query(IS_ORIGIN).await?.is_empty();
        let configuration =
            configuration(&common, &settings.connector, owner, is_replica, pooler.is_some());

        match pooler {
            Some(pooler) => session.use_pooler(configuration + &pooler.set_search_path).await?,
            None => session.send(&configuration).await?,
        }
        Ok(session)
    }

    /// Makes every transaction start with `settings`, after checking that the pooler allows that.
    async fn use_pooler(&mut self, settings: String) -> Result<()> {
        if let Err(error) = self.session.rows("BEGIN").await {
            return Err(rejected_transaction(&error));
        }
        let checked = self.send(&settings).await;
        checked.and(self.send("ROLLBACK").await)?;

        self.pooled = Some(PooledTransactions { settings, is_open: false });
        Ok(())
    }

    pub(super) const fn is_pooled(&self) -> bool {
        self.pooled.is_some()
    }

    /// Sets the session's `search_path` from `connection.url`. Returns true if all tables are to be
    /// written to the URL's schema, regardless of their source schema.
    ///
    /// Returns false for JDBC's `currentSchema` parameter and for the default schema.
    ///
    /// Release 0.2.0 ignored the `schema` parameter. A sink that already has a checkpoint on the
    /// default search path therefore keeps that path.
    pub(super) async fn select_schema(&mut self, settings: &Settings) -> Result<bool> {
        // Finds the schema that has the checkpoint table on the default search path.
        const OWN_SCHEMA: &str = "SELECT nspname FROM pg_class c JOIN pg_namespace n ON n.oid = relnamespace
            WHERE c.oid = to_regclass('highwater_offsets') AND has_table_privilege(c.oid, 'SELECT')";
        let Some(schemas) = &settings.schema else { return Ok(false) };
        let wanted = schemas.names().into_iter().next();
        let connector = &settings.connector;
        let is_default = wanted == self.query("SELECT current_schema()").await?.concat().pop();
        if schemas.parameter == SchemaParameter::Schema
            && let Some(schema) = self.query(OWN_SCHEMA).await?.concat().pop()
            && Some(&schema) != wanted.as_ref()
        {
            let own =
                format!("SELECT 1 FROM highwater_offsets WHERE connector = {}", literal(connector));
            if !self.query(&own).await?.is_empty() {
                tracing::warn!(
                    connector,
                    schema,
                    "the parameter schema of connection.url is ignored, because the sink already writes to another schema"
                );
                return Ok(false);
            }
        }

        let path = Engine::Postgres.literal(&schemas.search_path);
        let set_path = format!("SELECT set_config('search_path', {path}, {}); ", self.is_pooled());
        match &mut self.pooled {
            Some(pooled) => pooled.settings.push_str(&set_path),
            None => self.send(&set_path).await?,
        }
        Ok(wanted.is_some() && !is_default && schemas.parameter != SchemaParameter::CurrentSchema)
    }

    pub(super) async fn query(&mut self, sql: &str) -> Result<Rows> {
        self.renew_lease().await?;
        let rows = async { self.session.rows(sql).await.map_err(|error| classified(&error)) };
        self.with_settings(rows).await
    }

    /// Sends a request as it is, and ignores its rows.
    async fn send(&self, sql: &str) -> Result<()> {
        self.session.client.batch_execute(sql).await.map_err(|error| classified(&error))
    }

    /// Returns the statements that follow a `BEGIN` behind a pooler.
    fn transaction_start(&self) -> String {
        let settings = self.pooled.as_ref().map_or("", |pooled| &pooled.settings);
        match &self.lease {
            Some(lease) => format!("{settings}{}; ", lease.guard),
            None => settings.to_owned(),
        }
    }

    /// Awaits `work`. Behind a pooler, it gets a transaction of its own unless one is open.
    async fn with_settings<T>(&self, work: impl Future<Output = Result<T>>) -> Result<T> {
        if self.pooled.as_ref().is_none_or(|pooled| pooled.is_open) {
            return work.await;
        }

        // The settings need their own request, because they decide how the next one is parsed.
        // The first polls send both in this order.
        let begin = format!("BEGIN; {}", self.transaction_start());
        let (begun, outcome) = join(self.send(&begin), work).await;
        // After an error, this rolls back.
        let committed = self.send("COMMIT").await;

        let result = begun.and(outcome)?;
        committed.map(|()| result)
    }

    /// Extends the lease if that is due, and fails if another connection has taken it over.
    async fn renew_lease(&mut self) -> Result<()> {
        let is_open = self.pooled.as_ref().is_some_and(|pooled| pooled.is_open);
        let Some(lease) = self.lease.as_ref().filter(|lease| lease.is_due() && !is_open) else {
            return Ok(());
        };

        let renewal = [Statement::from(lease.renewal.clone())];
        if self.with_settings(self.run_together(&renewal)).await? != [1] {
            let what = "another session has taken over the changes to the target's schema";
            return Err(retry(code::CONNECTION, what));
        }

        if let Some(lease) = &mut self.lease {
            lease.renewed = Instant::now();
        }
        Ok(())
    }

    /// Runs statements in order, and returns their row counts.
    pub(super) async fn run(&mut self, statements: &[Statement<'_>]) -> Result<Vec<u64>> {
        if !self.is_pooled() {
            return self.run_together(statements).await;
        }

        self.renew_lease().await?;
        let counts = Box::pin(self.run_pooled(statements)).await;
        // The lease may have run out during a long statement.
        let renewed = self.renew_lease().await;

        counts.and_then(|counts| renewed.map(|()| counts))
    }

    /// Sends requests without waiting for each, and returns the outcome of each. The session must not
    /// be pooled.
    pub(super) async fn run_each(&self, requests: &[String]) -> Result<Vec<Result<()>>> {
        let requests: Vec<_> = requests.iter().map(|sql| self.send(sql).map(Ok)).collect();
        pipelined(requests).await
    }

    async fn run_pooled(&mut self, statements: &[Statement<'_>]) -> Result<Vec<u64>> {
        let is_plain = |statement: &Statement<'_>| TransactionControl::of(&statement.sql).is_none();
        // A statement that begins or ends a transaction forms a group of its own.
        let groups: Vec<_> = statements.chunk_by(|a, b| is_plain(a) && is_plain(b)).collect();
        let mut counts = Vec::with_capacity(statements.len());

        for group in groups {
            let Some(first) = group.first() else { continue };
            let (sql, is_open) = match TransactionControl::of(&first.sql) {
                Some(TransactionControl::Begin { head, rest }) => {
                    (format!("{head}; {}{rest}", self.transaction_start()), true)
                }
                Some(TransactionControl::End) => (first.sql.clone(), false),
                None => {
                    counts.extend(self.with_settings(self.run_together(group)).await?);
                    continue;
                }
            };

            // A failed BEGIN leaves an aborted transaction, and a failed COMMIT leaves none.
            if let Some(pooled) = &mut self.pooled {
                pooled.is_open = is_open;
            }
            self.send(&sql).await?;
            counts.push(0);
        }

        Ok(counts)
    }

    /// Sends statements without waiting for each. No plan outlives the call, so none is outdated when
    /// a table grows.
    async fn run_together(&self, mut statements: &[Statement<'_>]) -> Result<Vec<u64>> {
        let mut counts = Vec::with_capacity(statements.len());
        // In a shared server session, another client may have used a statement's name.
        let texts = if self.is_pooled() { Vec::new() } else { repeated_texts(statements) };

        // A failure to prepare aborts the transaction, so a leading SAVEPOINT must exist by then.
        if let [first, rest @ ..] = statements
            && first.arrays.is_empty()
            && !texts.is_empty()
        {
            counts.push(self.execute(first, None).await.map_err(|error| classified(&error))?);
            statements = rest;
        }

        let requests: Vec<_> = texts.iter().map(|sql| self.session.client.prepare(sql)).collect();
        let prepared = pipelined(requests).await?;
        let prepared: HashMap<_, _> = texts.into_iter().zip(prepared).collect();
        for statements in statements.chunks(PIPELINE) {
            let requests: Vec<_> =
                statements.iter().map(|it| self.execute(it, prepared.get(&*it.sql))).collect();
            counts.extend(pipelined(requests).await?);
        }
        Ok(counts)
    }

    async fn execute(
        &self,
        statement: &Statement<'_>,
        prepared: Option<&tokio_postgres::Statement>,
    ) -> Result<u64, tokio_postgres::Error> {
        let client = &self.session.client;
        let Statement { sql, arrays, .. } = statement;
        if arrays.is_empty() {
            return match client.simple_query(sql).await?.last() {
                Some(SimpleQueryMessage::CommandComplete(count)) => Ok(*count),
                _ => Ok(0),
            };
        }

        let arrays: Vec<_> = arrays.iter().map(|array| array as &(dyn ToSql + Sync)).collect();
        if let Some(prepared) = prepared {
            return client.execute(prepared, &arrays).await;
        }
        let typed: Vec<_> = arrays.into_iter().map(|array| (array, Type::TEXT_ARRAY)).collect();
        client.execute_typed(sql, &typed).await
    }

    pub(super) async fn copy_in(
        &mut self,
        copy: &CopyIn,
        data: impl Iterator<Item = Bytes>,
    ) -> Result<()> {
        let copied = async {
            let mut rows = std::pin::pin!(self.session.client.copy_in(&copy.sql).await?);
            for message in data {
                rows.send(message).await?;
            }
            rows.finish().await
        };
        let copied = async { copied.await.map(drop).map_err(|error| classified(&error)) };
        self.with_settings(copied).await
    }

    pub(super) async fn end_session(&mut self, owner: &str) -> Result<()> {
        let sql = "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE application_name =";
        self.query(&format!("{sql} {}", literal(owner))).await.map(drop)
    }
}

/// Returns the texts that so many of `statements` share that one plan is worth a round trip.
fn repeated_texts<'a>(statements: &'a [Statement<'_>]) -> Vec<&'a str> {
    let mut uses = HashMap::<&str, usize>::new();
    for statement in statements.iter().filter(|it| !it.arrays.is_empty()) {
        *uses.entry(&statement.sql).or_default() += 1;
    }
    uses.into_iter().filter(|(_, count)| *count >= MIN_USES).map(|(sql, _)| sql).collect()
}

/// Sends all requests in their order without waiting, and returns their results or the first error.
async fn pipelined<T>(
    requests: Vec<impl Future<Output = Result<T, tokio_postgres::Error>>>,
) -> Result<Vec<T>> {
    // The first poll sends a request.
    let mut sent = Vec::new();
    for request in requests {
        let mut answer = Box::pin(maybe_done(request));
        let _ = futures_util::poll!(&mut answer);
        sent.push(answer);
    }

    let mut results = Vec::with_capacity(sent.len());
    for mut answer in sent {
        (&mut answer).await;
        let result = answer.as_mut().take_output().transpose();
        results.extend(result.map_err(|error| classified(&error))?);
    }
    Ok(results)
}

/// Returns true if the server asked for a password and none is set. The driver has no code for that.
fn lacks_password(error: &tokio_postgres::Error) -> bool {
    std::error::Error::source(error).is_some_and(|cause| cause.to_string() == "password missing")
}

/// Converts the error of a pooler's first `BEGIN`. PgBouncer's statement mode has no code of its own.
fn rejected_transaction(error: &tokio_postgres::Error) -> SinkError {
    let classified = classified(error);
    if !error.as_db_error().is_some_and(|answer| answer.message().contains("statement pooling")) {
        return classified;
    }

    let what = format!("the target's pooler does not allow transactions: {}", classified.what);
    let remedy =
        advice!("set the pooler's pool_mode to transaction or session, then run {RESTART}");
    stop(code::LOGIN, what, remedy)
}

fn cause(state: &str) -> Cause {
    match state {
        // A unique index or an exclusion constraint is violated.
        "23505" | "23P01" => Cause::Unique,
        "23503" => Cause::ForeignKey,
        "23001" => Cause::Restrict,
        "23502" => Cause::NotNull,
        "23514" => Cause::Check,
        // The first four mean a duplicate schema, table, object or function. The others mean an invalid
        // table definition, such as a second primary key, and an object in the wrong state.
        "42P06" | "42P07" | "42710" | "42723" | "42P16" | "55000" => Cause::DuplicateObject,
        "42809" => Cause::WrongObjectType,
        // A feature is not supported, or dependent objects still exist.
        "0A000" | "2BP01" => Cause::DependentObjects,
        "55P03" => Cause::LockTimeout,
        "42501" => Cause::Denied,
        _ => Cause::Other,
    }
}

/// Converts a PostgreSQL error by its SQLSTATE class (appendix A of the manual).
fn classified(error: &tokio_postgres::Error) -> SinkError {
    let Some(answer) = error.as_db_error() else {
        let cause = std::error::Error::source(error).map(|cause| format!(": {cause}"));
        return retry(
            code::CONNECTION,
            format!("the target is unavailable: {error}{}", cause.unwrap_or_default()),
        );
    };

    let state = answer.code().code();
    let what = |message| format!("the target reported SQLSTATE {state}: {message}");
    let plain = what(answer.message().to_owned());
    let with_row_data = what(row_data(answer.message()));
    let error = match (state, state.get(..2).unwrap_or_default()) {
        ("23503", _) => foreign_key_error(plain),
        // A constraint, cardinality or check option is violated, or a value exceeds a size limit.
        (_, "23" | "21" | "44") | ("54000", _) => bad_record(plain),
        // Data exceptions and triggers quote values.
        (_, "22" | "P0") => bad_record(with_row_data),
        // The input functions of tsvector and others report a syntax error.
        ("42601", _) if answer.position().is_none() => bad_record(with_row_data),
        ("428C9", _) => stop(
            code::TABLE,
            plain,
            "change the column from GENERATED ALWAYS to GENERATED BY DEFAULT",
        ),
        // 55P03 is a lock timeout, and class 40 a rollback such as a deadlock.
        // 42P05: another client of a pooler has left a statement with the name that COPY wanted.
        ("55P03" | "42P05", _) | (_, "40") => retry(code::INTERRUPTED, plain),
        ("53300", _) => {
            let remedy = advice!(
                "close unused connections (pg_stat_activity), or raise max_connections or the \
                 CONNECTION LIMIT of the role or database; {TASK_RETRIES}"
            );
            let what = format!("a connection limit is reached: {plain}");
            retry(code::CONNECTION, what).with_remedy(remedy)
        }
        // A read-only server or a transaction timeout. The classes mean a failed connection, a lack of
        // resources, an operator's intervention and a system error.
        ("25006" | "25P03" | "25P04", _) | (_, "08" | "53" | "57" | "58") => {
            retry(code::CONNECTION, plain)
        }
        _ => statement_error(plain),
    };
    error
        .caused_by(cause(state))
        .with_constraint(answer.constraint())
        .with_server_message(answer.message().to_owned())
}
