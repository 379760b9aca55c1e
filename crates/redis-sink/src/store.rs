//! `mode: copy`, which keeps each row as a JSON string.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::text::row_data;
use highwater_destination::ErrorCodes;
use highwater_table_sink::keyed::{
    Address, Field, IdPage, KeyedStore, Opened, Rejection, Space, Table, Write,
};
use redis::{Cmd, Pipeline};

use crate::bookkeeping::Bookkeeping;
use crate::connection::{Connection, LazyConnection};
use crate::error::{self, Result};
use crate::scan;
use crate::server::{self, Eviction};
use crate::settings::RedisSettings;

/// The size at which waiting writes are sent without a commit. The server holds a whole transaction in
/// its memory, and its other clients wait while it runs.
const TRANSACTION_BYTES: usize = 1 << 20;

/// The most keys that one command reads, which limits the size of its reply.
const KEYS_PER_READ: usize = 500;

/// The sink asks for each table's instance in turn. One check of the eviction policy answers them all.
const EVICTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// The copies of one connector in a Redis or Valkey database.
#[derive(Clone)]
pub struct RedisStore {
    pub(crate) settings: Arc<RedisSettings>,
    pub(crate) connection: LazyConnection,
    pub(crate) bookkeeping: Bookkeeping,
    /// The writes that wait for the commit, so that a batch and its state usually share one transaction.
    waiting: Pipeline,
    waiting_bytes: usize,
    value_limit: usize,
    eviction_periods: u64,
    eviction_checked_at: Instant,
}

impl RedisStore {
    pub(crate) fn new(connector: &str, settings: RedisSettings) -> Self {
        let settings = Arc::new(settings);
        Self {
            connection: LazyConnection::new(Arc::clone(&settings)),
            settings,
            bookkeeping: Bookkeeping::new(connector),
            waiting: Pipeline::new(),
            waiting_bytes: 0,
            value_limit: usize::MAX,
            eviction_periods: 0,
            eviction_checked_at: Instant::now(),
        }
    }

    /// Checks that the user may read, write and delete a table's keys.
    pub(crate) async fn check_permissions(&mut self, table: &Table) -> Result<()> {
        let key_columns = table.fields.iter().filter(|field| field.is_key).count();
        let key = table.address.ids.id(&vec!["0"; key_columns]);
        let mut commands = redis::pipe();
        commands.cmd("MGET").arg(&key);
        add_rows(&mut commands, &[(key.as_str(), "{}")], self.settings.expire);
        commands.cmd("UNLINK").arg(&key);
        self.connection.get().await?.rehearse(commands).await
    }

    /// Sends the waiting writes, and returns the connection, on which reads then see them.
    async fn flushed(&mut self) -> Result<&mut Connection> {
        let connection = self.connection.get().await?;
        if !self.waiting.is_empty() {
            self.waiting_bytes = 0;
            self.bookkeeping.transact(connection, std::mem::take(&mut self.waiting)).await?;
        }
        Ok(connection)
    }

    /// Fails while the server may evict rows. It then records that, so that all tables are read again
    /// once the policy is corrected.
    async fn require_safe_eviction(&mut self) -> Result<()> {
        let connection = self.connection.get().await?;
        if let Eviction::AllKeys(policy) = server::eviction(connection).await? {
            self.bookkeeping.count_eviction_period(connection).await?;
            return Err(error::evicts_all_keys(&policy));
        }

        self.eviction_periods = self.bookkeeping.eviction_periods(connection).await?;
        self.eviction_checked_at = Instant::now();
        Ok(())
    }

    /// Reserves the keys of a table that has the default template, unless an application uses them. A
    /// table that the source creates later has had no plan, and its snapshot would delete those keys.
    async fn reserve_default_keys(&mut self, table: &Table) -> Result<Opened> {
        let ids = &table.address.ids;
        self.flushed().await?;
        let connection = self.connection.get().await?;
        if self.bookkeeping.is_reserved(connection, ids.prefix()).await? {
            return Ok(Opened::Ready);
        }

        if let Some(key) = scan::first_match(connection, ids).await? {
            return Ok(Opened::Refused(format!(
                "its default template matches the existing key {}; give the table a template in \
                 the destination's keys",
                row_data(key)
            )));
        }
        self.waiting.add_command(self.bookkeeping.reserve(ids.prefix()));
        Ok(Opened::Ready)
    }

    fn add_writes(&mut self, table: &Table, space: Space, writes: &mut WriteGroup<'_>) {
        let WriteGroup { rows, deleted } = std::mem::take(writes);
        if space == Space::Unconfirmed {
            let set = self.bookkeeping.unconfirmed_key(&table.name);
            let added: Vec<&str> = rows.iter().map(|(id, _)| *id).collect();
            add_keys(&mut self.waiting, redis::cmd("SADD").arg(&set), &added);
            add_keys(&mut self.waiting, redis::cmd("SREM").arg(&set), &deleted);
        } else {
            add_rows(&mut self.waiting, &rows, self.settings.expire);
            add_keys(&mut self.waiting, &mut redis::cmd("UNLINK"), &deleted);
        }
    }
}

/// Writes of distinct ids, whose order does not matter.
#[derive(Default)]
struct WriteGroup<'a> {
    rows: Vec<(&'a str, &'a str)>,
    deleted: Vec<&'a str>,
}

/// Adds a command that ends with a list, unless the list is empty.
fn add_keys(commands: &mut Pipeline, command: &mut Cmd, keys: &[&str]) {
    if !keys.is_empty() {
        commands.add_command(command.arg(keys).take());
    }
}

/// Adds the commands that store rows. They replace a key of any type, so they cannot fail in a
/// transaction whose other commands take effect.
fn add_rows(commands: &mut Pipeline, rows: &[(&str, &str)], expire: Option<Duration>) {
    match expire {
        Some(expire) => {
            for (key, document) in rows {
                commands.cmd("SET").arg(key).arg(document).arg("EX").arg(expire.as_secs());
            }
        }
        None if rows.is_empty() => {}
        None => {
            commands.cmd("MSET").arg(rows);
        }
    }
}

#[async_trait]
impl KeyedStore for RedisStore {
    const ERRORS: ErrorCodes = error::CODES;
    const REJECTED: &'static str = error::REJECTED;

    fn locate(&self, name: &str, fields: &[Field]) -> Result<Address, String> {
        Ok(Address::new(String::new(), self.settings.ids(name, fields)?))
    }

    fn expires(&self) -> bool {
        self.settings.expire.is_some()
    }

    async fn state(&mut self) -> Result<Option<String>> {
        self.bookkeeping.state(self.connection.get().await?).await
    }

    async fn claim(&mut self) -> Result<()> {
        self.require_safe_eviction().await?;
        let connection = self.connection.get().await?;
        self.value_limit = server::value_limit(connection).await?;
        self.bookkeeping.check_permissions(connection).await?;
        self.bookkeeping.claim(connection).await
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        self.waiting.add_command(self.bookkeeping.set_state(state));
        self.flushed().await.map(drop)
    }

    async fn get(&mut self, _table: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        let connection = self.flushed().await?;
        let mut documents = Vec::with_capacity(ids.len());
        for keys in ids.chunks(KEYS_PER_READ) {
            let values: Vec<Option<Vec<u8>>> =
                connection.query(redis::cmd("MGET").arg(keys)).await?;
            // Bytes that another program has stored are a damaged row, and no reason to stop.
            documents.extend(
                values
                    .into_iter()
                    .map(|value| value.map(|bytes| String::from_utf8(bytes).unwrap_or_default())),
            );
        }
        Ok(documents)
    }

    async fn write(
        &mut self,
        table: &Table,
        space: Space,
        writes: &[Write],
    ) -> Result<Vec<Rejection>> {
        let limit = self.value_limit;
        let mut rejections = Vec::new();
        let mut group = WriteGroup::default();
        for (index, (id, document)) in writes.iter().enumerate() {
            let length = document.as_ref().map_or(0, String::len);
            match document {
                Some(_) if length.max(id.len()) > limit => {
                    let reason =
                        format!("it exceeds the server's proto-max-bulk-len of {limit} bytes");
                    rejections.push(Rejection::new(index, reason));
                    continue;
                }
                Some(document) => group.rows.push((id.as_str(), document.as_str())),
                // Such a key cannot exist.
                None if id.len() > limit => continue,
                None => group.deleted.push(id),
            }

            self.waiting_bytes += id.len() + length;
            if self.waiting_bytes >= TRANSACTION_BYTES {
                self.add_writes(table, space, &mut group);
                self.flushed().await?;
            }
        }
        self.add_writes(table, space, &mut group);
        Ok(rejections)
    }

    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<IdPage> {
        let set = self.bookkeeping.unconfirmed_key(&table.name);
        let connection = self.flushed().await?;
        if space == Space::Unconfirmed {
            scan::members(connection, &set, cursor).await
        } else {
            scan::strings(connection, table.address.ids.prefix(), cursor).await
        }
    }

    async fn open(&mut self, table: &Table) -> Result<Opened> {
        match self.check_permissions(table).await {
            Err(denied) if denied.code == error::ACCESS_DENIED => {
                Ok(Opened::Refused(format!("{}; {}", denied.what, denied.remedy)))
            }
            Err(other) => Err(other),
            // The plan has checked the keys of a template that the user has written.
            Ok(()) if self.settings.has_template(&table.name) => Ok(Opened::Ready),
            Ok(()) => self.reserve_default_keys(table).await,
        }
    }

    async fn instance(&mut self, _table: &Table) -> Result<Option<String>> {
        if self.eviction_checked_at.elapsed() >= EVICTION_CHECK_INTERVAL {
            self.require_safe_eviction().await?;
        }
        Ok(Some(self.eviction_periods.to_string()))
    }
}
