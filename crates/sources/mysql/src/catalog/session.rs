//! Manages the connection on which a running task looks up table definitions and server state.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use highwater_database::mysql::Connection;
use highwater_database::{Address, Keepable, SessionKeeper, SessionLease};

use super::dictionary::{definitions, listed_definition, load_charsets};
use super::{DictionaryLookup, Lookahead, Outlook, log_end, logs_cascades};
use crate::binlog::charset::Charsets;
use crate::binlog::event::Event;
use crate::binlog::statement::Effect;
use crate::binlog::table_map::{Storage, TableMap};
use crate::client::Endpoint;
use crate::error::Result;
use crate::name::TableName;
use crate::offset::{Location, Start};
use crate::schema::{Definition, Layout};

/// Idle time after which the connection is closed.
const IDLE: Duration = Duration::from_secs(10);

/// The idle time after which the query connection is not reused, because the server may have closed
/// it.
const EXPIRED: Duration = Duration::from_mins(1);

/// A connection from [`Endpoint::reader`].
struct CatalogConnection(Connection);

impl Keepable for CatalogConnection {
    async fn first_fields(&mut self, sql: &str) -> Option<Vec<String>> {
        self.0.first_fields(sql).await
    }
}

struct CatalogSession {
    lease: SessionLease<CatalogConnection>,
    last_use: Instant,
}

/// Looks up table definitions and binary log state on one server, over a connection that is opened
/// on demand.
pub(crate) struct Catalog {
    pub(crate) endpoint: Endpoint,
    /// Whether the server logs row events for cascading foreign key actions.
    pub(crate) logs_cascades: bool,
    session: Option<CatalogSession>,
    keeper: SessionKeeper,
    lookahead: Lookahead,
}

impl Catalog {
    pub(crate) async fn new(endpoint: Endpoint, connection: &mut Connection) -> Result<Self> {
        let mut lookahead = Lookahead::default();
        load_charsets(connection, &mut lookahead.charsets, Vec::new()).await?;
        let logs_cascades = logs_cascades(connection).await?;
        Ok(Self {
            endpoint,
            logs_cascades,
            session: None,
            keeper: SessionKeeper::for_task(),
            lookahead,
        })
    }

    /// Returns the connection, and opens it if necessary.
    pub(crate) async fn session(&mut self) -> Result<&mut Connection> {
        reuse_or_connect(&mut self.session, &self.keeper, &self.endpoint).await
    }

    /// Keeps the connection for the next barrier, which an idle pipeline passes twice a minute.
    pub(crate) async fn keep_session(&mut self) {
        if let Some(session) = self.session.take() {
            self.keeper.keep(session.lease).await;
        }
    }

    /// Closes the connection, as is necessary after a result that was not read to its end.
    pub(crate) fn close(&mut self) {
        self.session = None;
    }

    pub(crate) fn close_if_idle(&mut self) {
        self.session.take_if(|session| session.last_use.elapsed() > IDLE);
    }

    pub(crate) async fn log_end(&mut self) -> Result<Location> {
        log_end(self.session().await?).await
    }

    /// Lists the tables and sequences that the user can see.
    pub(crate) async fn tables(&mut self) -> Result<Vec<TableName>> {
        let folds_case = self.endpoint.folds_case;
        let tables = super::tables(self.session().await?, folds_case).await?;
        Ok(tables.into_iter().map(|(name, _)| name).collect())
    }

    /// Reads a table's present definition without waiting for locks.
    pub(crate) async fn listed(&mut self, name: &TableName) -> Result<DictionaryLookup> {
        listed_definition(self.session().await?, name).await
    }

    /// Returns the current definition of the table that was called `name` at binlog position
    /// `start`, and the alterations logged since.
    ///
    /// Returns `None` if the table has since been dropped, or renamed to a name that the user may
    /// not read.
    pub(crate) async fn outlook(
        &mut self,
        name: &TableName,
        start: &Start,
    ) -> Result<Option<Outlook>> {
        let session = reuse_or_connect(&mut self.session, &self.keeper, &self.endpoint).await?;
        self.lookahead.outlook(&self.endpoint, session, name, start).await
    }

    /// Returns [`Self::listed`] for many tables in few queries. It may omit any table.
    pub(crate) async fn all_listed(
        &mut self,
        names: &[&TableName],
    ) -> Result<HashMap<TableName, DictionaryLookup>> {
        definitions(self.session().await?, names, false).await
    }

    /// Returns [`Self::outlook`] for many tables in few queries. It may omit any table.
    pub(crate) async fn outlooks(
        &mut self,
        names: &[&TableName],
        start: &Start,
    ) -> Result<HashMap<TableName, Outlook>> {
        let session = reuse_or_connect(&mut self.session, &self.keeper, &self.endpoint).await?;
        self.lookahead.outlooks(&self.endpoint, session, names, start).await
    }

    /// Returns the default character set that a database had at binlog position `from`, or an empty
    /// string if it is unknown.
    pub(crate) async fn database_charset(
        &mut self,
        database: &str,
        from: &Location,
    ) -> Result<String> {
        let session = reuse_or_connect(&mut self.session, &self.keeper, &self.endpoint).await?;
        self.lookahead.database_charset(&self.endpoint, session, database, from).await
    }

    /// Returns true if [`Self::outlook`] found a `CREATE TABLE` statement for `name` while reading
    /// ahead in the binary log.
    pub(crate) fn may_be_created(&self, name: &TableName) -> bool {
        self.lookahead.may_be_created(name)
    }

    /// Decodes the SQL statement in a query event, and returns its text and its effects on tables.
    /// Returns `None` for other event types.
    pub(crate) async fn statement(
        &mut self,
        event: &Event,
        at: &Location,
    ) -> Result<Option<(String, Vec<(TableName, Effect)>)>> {
        self.lookahead.statement(&self.endpoint, event, at).await
    }

    pub(crate) const fn charsets(&self) -> &Charsets {
        &self.lookahead.charsets
    }

    /// Loads the character sets that a table map names.
    pub(crate) async fn load_collations(&mut self, map: &TableMap) -> Result<()> {
        let names = map.columns.iter().filter_map(|column| self.charsets().name(column.collation?));
        self.load_charsets(names.map(str::to_owned).collect()).await
    }

    /// Builds the `Layout` that decodes a table's rows, and loads the character sets of its
    /// columns. Pass an empty `storage` to decode query results instead of row events.
    pub(crate) async fn layout(
        &mut self,
        definition: Definition,
        storage: Vec<Storage>,
    ) -> Result<Layout> {
        let names = definition.columns.iter().map(|column| column.charset.clone());
        self.load_charsets(names.collect()).await?;
        Ok(Layout::new(definition, storage, self.charsets()))
    }

    async fn load_charsets(&mut self, names: Vec<String>) -> Result<()> {
        if names.iter().all(|name| self.charsets().get(name).is_some()) {
            return Ok(());
        }
        let session = reuse_or_connect(&mut self.session, &self.keeper, &self.endpoint).await?;
        load_charsets(session, &mut self.lookahead.charsets, names).await
    }
}

async fn reuse_or_connect<'s>(
    slot: &'s mut Option<CatalogSession>,
    keeper: &SessionKeeper,
    endpoint: &Endpoint,
) -> Result<&'s mut Connection> {
    let lease = match slot.take().filter(|session| session.last_use.elapsed() < EXPIRED) {
        Some(session) => session.lease,
        None => {
            let address = Address::MySql(endpoint.settings.login.clone(), endpoint.server.clone());
            let connect = async { endpoint.reader().await.map(CatalogConnection) };
            Box::pin(keeper.lease(&address, connect)).await?
        }
    };
    Ok(&mut slot.insert(CatalogSession { lease, last_use: Instant::now() }).lease.session.0)
}
