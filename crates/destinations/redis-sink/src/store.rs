//! `mode: copy`, which keeps each row as a JSON string under its own key.
//!
//! Writes are collected, and sent as one fenced transaction at a commit, before a read, or when
//! they reach `TRANSACTION_BYTES`. `Space::Rows` is the rows' keys. `Space::Unconfirmed`, the ids
//! that a running snapshot has yet to deliver, is one Redis set for each table.
//!
//! Other programs share the database, so a table's keys are *reserved* for this connector before
//! the first write. A table's *instance* is a text whose change makes the sink read the table
//! again. Here it is the number of *eviction periods*, which rises whenever a check finds a policy
//! that can evict any key.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use highwater_connector::text::row_data;
use highwater_keyed_sink::keyed::{
    Address, Field, IdFormat, IdPage, KeyedStore, Opened, Rejection, Space, Table, Write,
};
use highwater_sink_task::ErrorCodes;
use redis::{Cmd, Pipeline};

use crate::bookkeeping::{self, Bookkeeping};
use crate::connection::{Connection, LazyConnection};
use crate::error::{self, Result};
use crate::ownership::{Owners, Right};
use crate::scan::{self, KeyFinder};
use crate::server::{self, Eviction, ValueLimit};
use crate::settings::RedisSettings;

/// The size at which waiting writes are sent without a commit. The server holds a whole transaction
/// in its memory, and its other clients wait while it runs.
const TRANSACTION_BYTES: usize = 1 << 20;

/// The smallest `proto-max-bulk-len` that Redis allows. A write of at most this length is sent
/// without asking for the server's limits.
const ALWAYS_ACCEPTED_BYTES: usize = 1 << 20;

/// The most keys that one command reads, which limits the size of its reply.
const KEYS_PER_READ: usize = 500;

/// The sink asks for each table's instance in turn. One check of the eviction policy answers them
/// all.
const EVICTION_CHECK_INTERVAL: Duration = Duration::from_secs(1);

const CHOOSE_TEMPLATE: &str = "give the table another template in the destination's keys";

/// The copies of one connector in a Redis or Valkey database.
#[derive(Clone)]
pub struct RedisStore {
    pub(crate) connector: String,
    pub(crate) settings: Arc<RedisSettings>,
    pub(crate) connection: LazyConnection,
    pub(crate) bookkeeping: Bookkeeping,
    finder: KeyFinder,
    /// The writes that wait for the commit, so that a batch and its state usually share one
    /// transaction.
    waiting: Pipeline,
    waiting_bytes: usize,
    /// The forms of the keys of removed tables. The sink deletes those keys after `remove`, so
    /// their reservations end only at the next commit.
    to_release: Vec<IdFormat>,
    /// A count that has risen whenever the server may have evicted rows, as of the last check.
    eviction_periods: u64,
    eviction_checked_at: Instant,
}

impl RedisStore {
    pub(crate) fn new(connector: &str, settings: RedisSettings) -> Self {
        let settings = Arc::new(settings);
        Self {
            connector: connector.to_owned(),
            connection: LazyConnection::new(Arc::clone(&settings)),
            settings,
            bookkeeping: Bookkeeping::new(connector),
            finder: KeyFinder::default(),
            waiting: Pipeline::new(),
            waiting_bytes: 0,
            to_release: Vec::new(),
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
    async fn flush(&mut self) -> Result<&mut Connection> {
        let connection = self.connection.get().await?;
        if !self.waiting.is_empty() {
            self.waiting_bytes = 0;
            self.bookkeeping.transact(connection, std::mem::take(&mut self.waiting)).await?;
        }
        Ok(connection)
    }

    /// Fails while the server may evict rows. It then records that, so that all tables are read
    /// again once the policy is corrected.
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

    pub(crate) async fn owners(&mut self, ids: &IdFormat) -> Result<Owners> {
        bookkeeping::owners(self.flush().await?, ids.prefix()).await
    }

    /// Changes the owners of a prefix after the waiting writes. `edit` receives this sink's name.
    pub(crate) async fn change_owners<T: Send>(
        &mut self,
        prefix: &str,
        edit: impl Fn(&mut Owners, &str) -> T + Send,
    ) -> Result<T> {
        self.flush().await?;
        let connection = self.connection.get().await?;
        let sink = self.connector.as_str();
        self.bookkeeping.change_owners(connection, prefix, move |owners| edit(owners, sink)).await
    }

    /// Returns a key of any type that has this form, if there is one.
    pub(crate) async fn first_match(&mut self, ids: &IdFormat) -> Result<Option<String>> {
        self.finder.first_match(self.connection.get().await?, ids).await
    }

    /// Reserves a table's keys at their first use, unless another program has some. The plan's
    /// check is not enough, because tables and keys can be created after it.
    async fn reserve(&mut self, table: &Table) -> Result<Opened> {
        let ids = &table.address.ids;
        // A table that is removed and opened again before the commit keeps its reservation.
        self.to_release.retain(|other| other != ids);
        match self.owners(ids).await?.right(&self.connector, table) {
            Right::Reserved => return Ok(Opened::Ready),
            Right::Consented => {}
            Right::Denied(connector) => return Ok(refusal_for_other_owner(&connector)),
            Right::Unreserved => {
                if let Some(key) = self.first_match(ids).await? {
                    return Ok(Opened::Refused(format!(
                        "its template matches the existing key {}; delete the matching keys, or \
                         {CHOOSE_TEMPLATE}",
                        row_data(format!("{key:.100}"))
                    )));
                }
            }
        }

        // Another sink may have reserved the keys during the search.
        match self.change_owners(ids.prefix(), |owners, sink| owners.reserve(sink, table)).await? {
            Ok(()) => Ok(Opened::Ready),
            Err(connector) => Ok(refusal_for_other_owner(&connector)),
        }
    }

    /// Asks for the server's limit if a write could exceed it. An administrator can change it at
    /// any time.
    async fn value_limit_if_needed(&mut self, writes: &[Write]) -> Result<Option<ValueLimit>> {
        if writes.iter().all(|write| longer_of_id_and_document(write) <= ALWAYS_ACCEPTED_BYTES) {
            return Ok(None);
        }
        let limit = server::value_limit(self.connection.get().await?).await?;
        // The floor keeps a small row's outcome independent of the other rows in its batch.
        Ok(Some(ValueLimit { bytes: limit.bytes.max(ALWAYS_ACCEPTED_BYTES), ..limit }))
    }

    /// Empties `writes` into the commands that wait for the next transaction.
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
    /// Each id with its document.
    rows: Vec<(&'a str, &'a str)>,
    deleted: Vec<&'a str>,
}

fn refusal_for_other_owner(connector: &str) -> Opened {
    Opened::Refused(format!("its keys belong to connector {connector}; {CHOOSE_TEMPLATE}"))
}

fn longer_of_id_and_document((id, document): &Write) -> usize {
    document.as_ref().map_or(0, String::len).max(id.len())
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
    const RECORDS_OWNERS: bool = true;

    fn locate(&self, name: &str, fields: &[Field]) -> Result<Address, String> {
        Ok(Address::new(String::new(), self.settings.ids(name, fields)?))
    }

    fn has_template(&self, name: &str) -> bool {
        self.settings.has_template(name)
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
        self.bookkeeping.check_permissions(connection).await?;
        self.bookkeeping.claim(connection).await
    }

    async fn commit(&mut self, state: &str) -> Result<()> {
        // `change_owners` first sends the waiting deletes, so no key outlives its reservation.
        for ids in std::mem::take(&mut self.to_release) {
            self.change_owners(ids.prefix(), |owners, sink| owners.release(sink, &ids)).await?;
        }
        self.waiting.add_command(self.bookkeeping.set_state(state));
        self.flush().await.map(drop)
    }

    async fn get(&mut self, _table: &Table, ids: &[String]) -> Result<Vec<Option<String>>> {
        let connection = self.flush().await?;
        let mut documents = Vec::with_capacity(ids.len());
        for keys in ids.chunks(KEYS_PER_READ) {
            let values: Vec<Option<Vec<u8>>> =
                connection.query(redis::cmd("MGET").arg(keys)).await?;
            // A value that is not UTF-8 becomes an empty text, which the sink treats as a damaged
            // row.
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
        let limit = self.value_limit_if_needed(writes).await?;
        let mut rejections = Vec::new();
        let mut group = WriteGroup::default();
        for (index, write) in writes.iter().enumerate() {
            let (id, document) = write;
            if let Some(ValueLimit { bytes, setting }) = &limit
                && longer_of_id_and_document(write) > *bytes
            {
                // A delete needs no rejection, because a key of that length cannot exist.
                if document.is_some() {
                    let reason = format!("it exceeds the server's {setting} of {bytes} bytes");
                    rejections.push(Rejection::new(index, reason));
                }
                continue;
            }

            match document {
                Some(document) => group.rows.push((id.as_str(), document.as_str())),
                None => group.deleted.push(id),
            }
            self.waiting_bytes += id.len() + document.as_ref().map_or(0, String::len);
            if self.waiting_bytes >= TRANSACTION_BYTES {
                self.add_writes(table, space, &mut group);
                self.flush().await?;
            }
        }
        self.add_writes(table, space, &mut group);
        Ok(rejections)
    }

    async fn list(&mut self, table: &Table, space: Space, cursor: Option<&str>) -> Result<IdPage> {
        let set = self.bookkeeping.unconfirmed_key(&table.name);
        let connection = self.flush().await?;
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
            Ok(()) => self.reserve(table).await,
        }
    }

    /// Returns the number of eviction periods, or `None` unless the table's keys are reserved.
    async fn instance(&mut self, table: &Table) -> Result<Option<String>> {
        if self.eviction_checked_at.elapsed() >= EVICTION_CHECK_INTERVAL {
            self.require_safe_eviction().await?;
        }
        let right = self.owners(&table.address.ids).await?.right(&self.connector, table);
        Ok((right == Right::Reserved).then(|| self.eviction_periods.to_string()))
    }

    /// Returns false, so that the sink deletes each key. The next commit ends their reservation.
    async fn remove(&mut self, table: &Table) -> Result<bool> {
        self.to_release.push(table.address.ids.clone());
        Ok(false)
    }

    async fn recorded_places(&mut self) -> Result<Vec<Address>> {
        let all = bookkeeping::all_owners(self.flush().await?).await?;
        let forms = all.iter().flat_map(|(_, owners)| owners.written_by(&self.connector));
        Ok(forms.map(|ids| Address::new(String::new(), ids)).collect())
    }

    async fn has_data(&mut self, address: &Address) -> Result<bool> {
        Ok(self.first_match(&address.ids).await?.is_some())
    }

    async fn end_rights(&mut self, kept: &[Table]) -> Result<()> {
        for (prefix, owners) in bookkeeping::all_owners(self.flush().await?).await? {
            if owners.has_any_right(&self.connector) {
                let kept: Vec<_> =
                    kept.iter().filter(|it| it.address.ids.prefix() == prefix).collect();
                self.change_owners(&prefix, |owners, sink| owners.end_rights(sink, &kept)).await?;
            }
        }
        Ok(())
    }
}
