//! Saves round trips when many tables need the same bookkeeping.
//!
//! [`Target::prefetch`] reads the tables' definitions and their rows of `highwater_tables`. From
//! then on, those are read from memory, and writes to such rows are queued. The queue is sent before
//! any other request, so the target sees the same order of statements. Any other statement may change
//! what was read, and ends the prefetch. The only exception is [`Target::run_aside`].

use std::collections::{BTreeSet, HashMap};

use highwater_connector::Retry;

use super::{Target, mappings};
use crate::error::{Result, SinkError, code};
use crate::shared::record::TableName;
use crate::shared::sql::bookkeeping::{RowContents, RowKey, StoredRow, TABLES};
use crate::shared::sql::{Statement, Table, literal};
use crate::shared::types::Engine;

/// The most queued statements that PostgreSQL receives as one request. Outside a transaction, each
/// request costs a commit.
const STATEMENTS_PER_REQUEST: usize = 200;

type RowsByName = HashMap<String, Vec<StoredRow>>;

/// The things to read ahead.
#[derive(Default)]
pub(crate) struct PrefetchRequest {
    /// The tables whose definitions, reservations and records of creation are needed.
    pub(crate) tables: BTreeSet<TableName>,
    /// The tables whose `TableState`s are needed.
    pub(crate) states: BTreeSet<TableName>,
    /// The ids of the source tables whose `TableMapping`s are needed.
    pub(crate) mappings: BTreeSet<String>,
}

#[derive(Default)]
pub(super) struct Prefetched {
    /// The definitions of the wanted tables that exist and can be written.
    pub(super) tables: HashMap<TableName, Table>,
    /// The wanted tables that do not exist, until [`Target::forget_missing`].
    missing: BTreeSet<TableName>,
    /// The result of [`Target::locations`] for each wanted table.
    pub(super) locations: HashMap<TableName, Vec<String>>,
    /// The rows of `highwater_tables` that have a wanted key, by their `target_table`.
    rows: RowsByName,
    queue: Vec<QueuedWrite>,
}

/// The statements that write one row of `highwater_tables`.
struct QueuedWrite {
    key: RowKey,
    statements: Vec<Statement<'static>>,
}

impl Target {
    /// Starts a prefetch, which the caller must end.
    pub(crate) async fn prefetch(
        &mut self,
        wanted: &PrefetchRequest,
        is_in_transaction: bool,
    ) -> Result<()> {
        self.end_prefetch().await?;
        // The rows are read first, because another task creates a table before it lists the table.
        let rows = self.read_rows(wanted).await?;
        let mut prefetched = Prefetched { rows, ..Prefetched::default() };
        if !wanted.tables.is_empty() {
            if is_in_transaction {
                self.execute("SAVEPOINT prefetch").await?;
            }

            let end = match self.read_catalog(&wanted.tables, &mut prefetched).await {
                Ok(()) => "RELEASE SAVEPOINT prefetch",
                // The error is reported when its table is described alone.
                Err(error) if error.retry == Retry::Never => "ROLLBACK TO SAVEPOINT prefetch",
                Err(error) => return Err(error),
            };
            if is_in_transaction {
                self.execute(end).await?;
            }
        }

        self.prefetched = Some(prefetched);
        Ok(())
    }

    async fn read_rows(&mut self, wanted: &PrefetchRequest) -> Result<RowsByName> {
        let tables = wanted.tables.iter().map(RowKey::registration);
        let creations = wanted.tables.iter().map(RowKey::created);
        let states = wanted.states.iter().map(RowKey::state);
        let parts = wanted.mappings.iter().flat_map(|id| mappings::first_parts(id));
        let keys: Vec<_> = tables.chain(creations).chain(states).chain(parts).collect();
        if keys.is_empty() {
            return Ok(HashMap::new());
        }

        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE target_table IN ({})",
            StoredRow::COLUMNS,
            keys.iter().map(RowKey::literal).collect::<Vec<_>>().join(", ")
        );
        let mut rows_by_name: RowsByName =
            keys.iter().map(|key| (key.to_string(), Vec::new())).collect();
        for row in StoredRow::parse_all(self.query(&sql).await?) {
            rows_by_name.entry(row.contents.name()).or_default().push(row);
        }
        Ok(rows_by_name)
    }

    async fn read_catalog(
        &mut self,
        all: &BTreeSet<TableName>,
        prefetched: &mut Prefetched,
    ) -> Result<()> {
        let names: Vec<_> = all.iter().collect();
        let described = self.describe_all(&names).await?;
        // An error does not say which table it concerns.
        let is_conclusive = described.iter().all(Result::is_ok);
        let tables = described.into_iter().filter_map(Result::ok);
        prefetched.tables = tables.map(|table| (table.name.clone(), table)).collect();
        if is_conclusive {
            let missing = all.iter().filter(|name| !prefetched.tables.contains_key(*name));
            prefetched.missing = missing.cloned().collect();
        }

        let locations = self.locations(&names).await?;
        prefetched.locations = names.into_iter().cloned().zip(locations).collect();
        Ok(())
    }

    /// Returns true if the table did not exist when it was read ahead.
    pub(crate) fn is_known_missing(&self, name: &TableName) -> bool {
        self.prefetched.as_ref().is_some_and(|prefetched| prefetched.missing.contains(name))
    }

    /// Makes [`Self::describe`] look again for missing tables, which another task may create.
    pub(crate) fn forget_missing(&mut self) {
        if let Some(prefetched) = &mut self.prefetched {
            prefetched.missing.clear();
        }
    }

    pub(crate) const fn has_prefetch(&self) -> bool {
        self.prefetched.is_some()
    }

    /// Sends the queued writes, and forgets what was read ahead.
    pub(crate) async fn end_prefetch(&mut self) -> Result<()> {
        let sent = self.send_queue().await;
        self.prefetched = None;
        sent
    }

    /// Ends a prefetch without its queued writes, because their transaction has failed.
    pub(crate) fn abandon_prefetch(&mut self) {
        self.prefetched = None;
    }

    /// Sends the queued writes.
    pub(super) async fn send_queue(&mut self) -> Result<()> {
        let queue = self.prefetched.as_mut().map(|own| std::mem::take(&mut own.queue));
        let mut queue: Vec<_> =
            queue.into_iter().flatten().flat_map(|write| write.statements).collect();
        if self.engine() == Engine::Postgres {
            queue = queue.chunks(STATEMENTS_PER_REQUEST).map(joined).collect();
        }

        if !queue.is_empty()
            && let Err(error) = self.send(&queue).await
        {
            // The caller could mistake the error for that of its own statement, and continue.
            return Err(self.give_up(error));
        }
        self.failure.as_deref().cloned().map_or(Ok(()), Err)
    }

    /// Makes every later request fail with `error`, so that the open transaction cannot commit.
    pub(crate) fn give_up(&mut self, mut error: SinkError) -> SinkError {
        // The failure must not be treated as that of a single record.
        if error.code == code::RECORD {
            error.code = code::TABLE;
        }
        self.abandon_prefetch();
        self.failure = Some(Box::new(error.clone()));
        error
    }

    /// Runs statements that neither use `highwater_tables` nor change a definition, and lets the
    /// queued writes wait. A savepoint that they set must be released, or rolled back by this
    /// method, before any other request.
    pub(crate) async fn run_aside(&mut self, statements: &[Statement<'_>]) -> Result<Vec<u64>> {
        if self.prefetched.is_none() {
            return self.run(statements).await;
        }
        let outcome = self.send(statements).await;
        // After a deadlock, MySQL would commit the queued writes by themselves.
        if outcome.as_ref().is_err_and(|error| error.retry == Retry::Backoff) {
            self.abandon_prefetch();
        }
        outcome
    }

    /// Returns the rows of all connectors that have this key's text in `target_table`.
    pub(super) async fn named_rows(&mut self, key: &RowKey) -> Result<Vec<StoredRow>> {
        if let Some(rows) = self.prefetched_rows(key) {
            return Ok(rows.to_vec());
        }
        let sql = format!(
            "SELECT {} FROM {TABLES} WHERE target_table = {}",
            StoredRow::COLUMNS,
            key.literal()
        );
        Ok(StoredRow::parse_all(self.query(&sql).await?))
    }

    /// Returns the text of this connector's row with this key.
    pub(crate) async fn own_row(&mut self, key: &RowKey) -> Result<Option<String>> {
        let rows = self.named_rows(key).await?;
        Ok(self.own_text(&rows).map(str::to_owned))
    }

    pub(super) fn prefetched_rows(&self, key: &RowKey) -> Option<&[StoredRow]> {
        self.prefetched.as_ref()?.rows.get(&key.to_string()).map(Vec::as_slice)
    }

    /// Returns the text of this connector's row among `rows`.
    pub(super) fn own_text<'a>(&self, rows: &'a [StoredRow]) -> Option<&'a str> {
        rows.iter().find(|row| row.connector == self.connector).map(|row| row.contents.text())
    }

    /// Runs or queues statements that change only this connector's row `key`. They leave it with
    /// the contents `result`, or delete it.
    pub(super) async fn write_row(
        &mut self,
        key: &RowKey,
        result: Option<RowContents>,
        statements: Vec<Statement<'static>>,
    ) -> Result<()> {
        let Some(prefetched) = &mut self.prefetched else {
            return self.run(&statements).await.map(drop);
        };

        if let Some(rows) = prefetched.rows.get_mut(&key.to_string()) {
            rows.retain(|row| row.connector != self.connector);
            if let Some(contents) = result {
                rows.push(StoredRow { connector: self.connector.clone(), contents });
            }
        }

        // A note is replaced as a whole, so of two consecutive writes only the second matters.
        if !matches!(key, RowKey::Registration(_)) {
            prefetched.queue.pop_if(|last| last.key == *key);
        }
        prefetched.queue.push(QueuedWrite { key: key.clone(), statements });
        Ok(())
    }

    /// Returns the statement that inserts a row of this connector, unless one has its key.
    pub(crate) fn row_insertion(&self, contents: RowContents) -> Statement<'static> {
        let values = StoredRow { connector: self.connector.clone(), contents }.values(literal);
        let on_conflict = self.keep_existing_clause();
        format!("INSERT INTO {TABLES} ({}) VALUES {values} {on_conflict}", StoredRow::COLUMNS)
            .into()
    }

    /// Returns the SQL condition for this connector's row `key`.
    pub(super) fn own_row_condition(&self, key: &RowKey) -> String {
        format!("target_table = {} AND connector = {}", key.literal(), literal(&self.connector))
    }

    pub(super) fn row_deletion(&self, key: &RowKey) -> String {
        format!("DELETE FROM {TABLES} WHERE {}", self.own_row_condition(key))
    }

    /// Inserts or replaces one of this connector's notes.
    pub(crate) async fn store_row(&mut self, key: &RowKey, json: &str) -> Result<()> {
        let row = self.own_row_condition(key);
        let update = format!("UPDATE {TABLES} SET source_name = {} WHERE {row}", literal(json));
        let note = RowContents::note(key.clone(), json);
        let statements = vec![self.row_insertion(note.clone()), update.into()];
        self.write_row(key, Some(note), statements).await
    }
}

/// Joins statements without parameters into one.
fn joined(statements: &[Statement<'_>]) -> Statement<'static> {
    statements.iter().map(|statement| statement.sql.as_str()).collect::<Vec<_>>().join("; ").into()
}
