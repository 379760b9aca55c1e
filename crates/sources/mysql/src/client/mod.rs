//! Opens connections to one server, and reads its binary log. Uses `binlog` and `offset`.

mod dump;

use std::sync::Arc;

use highwater_database::mysql::{Connection, Flavor};

use crate::binlog::transaction::Wanted;
use crate::error::Result;
use crate::offset::Start;
use crate::settings::Settings;
pub(crate) use dump::Dump;

/// The settings and properties needed to open connections to one MySQL or MariaDB server.
#[derive(Clone)]
pub(crate) struct Endpoint {
    pub(crate) settings: Arc<Settings>,
    pub(crate) server: String,
    pub(crate) flavor: Flavor,
    pub(crate) folds_case: bool,
}

impl Endpoint {
    /// Returns the server that `session` is connected to.
    pub(crate) fn new(settings: &Arc<Settings>, session: &Connection, folds_case: bool) -> Self {
        let server = session.server.clone();
        let flavor = session.flavor;
        Self { settings: Arc::clone(settings), server, flavor, folds_case }
    }

    pub(crate) async fn connect(&self) -> Result<Connection> {
        self.settings.login.connect_to(&self.server).await
    }

    /// Opens a connection for snapshots. It cannot write, and its queries have no time limit.
    pub(crate) async fn reader(&self) -> Result<Connection> {
        let mut reader = self.connect().await?;
        reader.query("SET SESSION TRANSACTION ISOLATION LEVEL REPEATABLE READ, READ ONLY").await?;
        // An unfinished query makes DDL wait, and with it the application, so the server ends one that stalls.
        reader.query("SET net_write_timeout = 60, wait_timeout = 120").await?;
        Ok(reader)
    }

    /// Returns the filter for the rows of captured tables.
    fn captured(&self) -> Wanted {
        let settings = Arc::clone(&self.settings);
        let folds_case = self.folds_case;
        Arc::new(move |name| settings.filter.matches(&name.clone().folded(folds_case)))
    }

    /// Opens a binary log stream at `start`. At the end of the log, the stream stays open and waits
    /// for new transactions.
    pub(crate) async fn follow(&self, start: &Start) -> Result<Dump> {
        let id = self.settings.server_id.unwrap_or_else(|| rand::random_range(1 << 31..u32::MAX));
        Dump::open(self, start, id, self.captured()).await
    }

    /// Opens a binary log stream that stops at the end of the log. The stream uses server ID 0, so
    /// the server does not disconnect any other reader.
    pub(crate) async fn scan(&self, start: &Start) -> Result<Dump> {
        Dump::open(self, start, 0, Arc::new(|_| false)).await
    }
}
