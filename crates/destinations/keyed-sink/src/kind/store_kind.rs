//! The trait that describes one product, such as Redis, as a kind of destination.
//!
//! `KeyedStore` has the operations of a running sink. `StoreKind` adds the product's names, URLs
//! and settings, and the checks of a *plan*, which runs before a sink is created or changed.
//!
//! A plan calls `open`, `check_tables`, `check_server` and `existing_data`, and for a new sink also
//! `inherited_data`. These write nothing. `adopt` follows once the sink exists. A table's *address*
//! is its index or its form of keys. A `Host` is the Highwater server, as opposed to the product's.

use async_trait::async_trait;
use highwater_connector::{
    Attempt, AttemptContent, Config, ConfigKey, Problem, SampleRow, SinkTask,
};
use highwater_net::tls::ClientTls;
use highwater_pipeline_traits::host::Host;
use highwater_pipeline_traits::kind::{Form, Settings};
use highwater_sink_task::CopyTask;
use highwater_sink_task::selection::Selection;

use crate::Result;
use crate::keyed::{KeyedSink, KeyedStore, Space, Table};

/// One product that keeps documents by id. Only the `async` methods contact it.
#[async_trait]
pub trait StoreKind: Send + Sync + 'static {
    /// The store. `verify` and the plan read it without [`KeyedStore::claim`], which would fence
    /// a running sink.
    type Store: KeyedStore;

    /// Its names and settings.
    const PROFILE: Profile;

    /// The reason why `verify` cannot read its documents. By default it can.
    const COMPARISON_OBSTACLE: Option<&'static str> = None;

    /// The path that means the same as a URL without one, such as `/0` for Redis.
    const DEFAULT_PATH: &'static str = "";

    /// Returns its form in the console, with the keys that it has in a pipeline file.
    fn form() -> Form;

    /// Creates a store from the product's own settings, without connecting. In a server, `access`
    /// has passed the check against `worker.allowed_urls`.
    ///
    /// # Errors
    /// If a setting, or the path of the URL, is invalid.
    fn open(config: &Config, access: Access) -> Result<Self::Store, Problem>;

    /// Gives a new store the Highwater server in which it runs. It is not called in a command.
    fn note_server(_store: &mut Self::Store, _server: &Host) {}

    /// Validates the settings that need secrets. Only the Highwater server calls this, because a
    /// plan does not know them.
    fn problem(_store: &Self::Store, _config: &Config) -> Option<Problem> {
        None
    }

    /// Returns what a sink keeps in the store. The `settings` are not validated, and lack their
    /// defaults.
    fn contents(_settings: &Settings) -> Contents {
        Contents::Rows
    }

    /// Names the place of a table for people, as by its index or its key template. `table` is
    /// [`Table::name`].
    fn location(store: &Self::Store, table: &str) -> Option<String>;

    /// Checks the settings against all tables of a plan, each of which has a valid address.
    ///
    /// # Errors
    /// If a setting does not fit the tables.
    fn check_tables(_store: &Self::Store, _tables: &[Table]) -> Result<(), Problem> {
        Ok(())
    }

    /// Checks the login and the product's configuration for a plan, and writes nothing. Returns
    /// warnings.
    async fn check_server(store: &mut Self::Store) -> Result<Vec<String>>;

    /// Names some data at a table's address that a first copy would replace or remove, as in "key
    /// order:17". The default looks for a document whose id has the table's form.
    async fn existing_data(store: &mut Self::Store, table: &Table) -> Result<Option<String>> {
        let mut cursor = None;
        loop {
            let page = store.list(table, Space::Rows, cursor.as_deref()).await?;
            if let Some(id) = page.ids.iter().find(|id| table.address.ids.matches(id)) {
                return Ok(Some(format!("key {id:.100}")));
            }
            cursor = page.next;
            if cursor.is_none() {
                return Ok(None);
            }
        }
    }

    /// Names some data that [`Self::existing_data`] omits because the connector's name has a right
    /// to it, although another program may have written it since. By default there is none.
    async fn inherited_data(_store: &mut Self::Store, _table: &Table) -> Result<Option<String>> {
        Ok(None)
    }

    /// Takes over a table's existing data before the sink runs, with the operator's consent (rule
    /// R15).
    async fn adopt(_store: &mut Self::Store, _table: &Table) -> Result<()> {
        Ok(())
    }

    /// Removes what the Highwater server keeps for a stopped sink that is being removed. The
    /// documents stay.
    async fn forget(_sink: &str, _server: &Host) -> Result<()> {
        Ok(())
    }

    /// Sends a test request. Only a webhook has one.
    async fn send_test(_store: &Self::Store) -> Result<Option<Attempt>> {
        Ok(None)
    }

    /// Sends a made-up row. Only a webhook takes one.
    async fn send_sample(
        _store: &Self::Store,
        _sample: &SampleRow,
    ) -> Result<Option<(Attempt, AttemptContent)>> {
        Ok(None)
    }

    /// Creates the sink's task.
    fn task(config: &Config, store: Self::Store, selection: Selection) -> Box<dyn SinkTask> {
        copy_task(config, store, selection)
    }
}

/// Creates the task that keeps a copy of each selected table in a store.
pub fn copy_task(
    config: &Config,
    store: impl KeyedStore,
    selection: Selection,
) -> Box<dyn SinkTask> {
    Box::new(CopyTask::new(KeyedSink::new(config.connector(), store).with_selection(selection)))
}

/// The names and settings of a [`StoreKind`].
pub struct Profile {
    /// The `kind` that the REST API reports.
    pub name: &'static str,
    /// The product's name in messages.
    pub product: &'static str,
    /// The accepted values of `connector.class`, the canonical name first.
    pub classes: &'static [&'static str],
    /// The forms of its URLs, the usual one first.
    pub schemes: &'static [Scheme],
    /// Its own settings, without the URL, the login and the selection.
    pub keys: &'static [ConfigKey],
}

/// One form of a store's URLs.
#[derive(Clone, Copy, Debug)]
pub struct Scheme {
    /// The text before the login or host, such as `redis://` or `opensearch:https://`.
    pub start: &'static str,
    /// The port of a URL that names none.
    pub default_port: u16,
    /// Whether connections are encrypted.
    pub is_tls: bool,
    /// Whether a URL may name a user.
    pub has_users: bool,
}

impl Scheme {
    /// Describes URLs without TLS.
    pub const fn plain(start: &'static str, default_port: u16) -> Self {
        Self { start, default_port, is_tls: false, has_users: true }
    }

    /// Describes URLs with TLS.
    pub const fn tls(start: &'static str, default_port: u16) -> Self {
        Self { start, default_port, is_tls: true, has_users: true }
    }

    /// Describes the URLs of a server that has only API keys.
    #[must_use]
    pub const fn without_users(self) -> Self {
        Self { has_users: false, ..self }
    }

    /// Returns the start up to its first colon, such as `opensearch:`.
    pub(super) fn prefix(&self) -> &'static str {
        self.start.split_inclusive(':').next().unwrap_or_default()
    }

    /// Returns the scheme of the connection itself, such as `https`.
    pub(super) fn protocol(&self) -> &'static str {
        self.start.rsplit(':').nth(1).unwrap_or_default()
    }
}

/// The address and login of a store. It has no `Debug`, because of the password.
#[derive(Clone)]
pub struct Access {
    /// The host name or IP address, without brackets.
    pub host: String,
    /// The port.
    pub port: u16,
    /// The URL's path, without a trailing slash. It may be empty.
    pub path: String,
    /// The URL's user.
    pub user: Option<String>,
    /// The password or API key.
    pub password: Option<String>,
    /// The TLS settings, if the URL's scheme has TLS.
    pub tls: Option<ClientTls>,
}

impl Access {
    /// Returns `HOST:PORT`.
    pub fn authority(&self) -> String {
        authority(&self.host, self.port)
    }

    /// Returns the URL of a store that speaks HTTP, without the login.
    pub fn http_url(&self) -> String {
        let scheme = if self.tls.is_some() { "https" } else { "http" };
        format!("{scheme}://{}{}", self.authority(), self.path)
    }
}

pub(super) fn authority(host: &str, port: u16) -> String {
    if host.contains(':') { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}

/// The data that a sink keeps in its store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Contents {
    /// An exact copy of each table.
    Rows,
    /// A copy from which rows expire. Those that it has are exact.
    ExpiringRows,
    /// No rows and no state. The sink only deletes an application's keys.
    Nothing,
}
