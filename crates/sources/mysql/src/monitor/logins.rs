//! Opens the connections of a task's background work.

use std::sync::Arc;

use highwater_connector::{ConnectorError, TaskStore};
use highwater_database::mysql::{Connection, Login};
use highwater_database::{Address, SessionKeeper, SessionLease};
use tokio::sync::Mutex;

use crate::error::Result;
use crate::source::Context;

/// Logs in to the task's server with the credentials as they are now, which may have been rotated
/// since the task began.
pub(super) struct Logins {
    login: Login,
    server: String,
    store: Arc<dyn TaskStore>,
    keeper: SessionKeeper,
    /// The last rejected login. It is not repeated, because that could lock the account (rule R8).
    rejected: Mutex<Option<(Login, ConnectorError)>>,
}

impl Logins {
    pub(super) fn new(cx: &Context, server: &str) -> Self {
        let login = cx.settings.login.clone();
        let store = Arc::clone(&cx.store);
        let keeper = SessionKeeper::for_task();
        Self { login, server: server.to_owned(), store, keeper, rejected: Mutex::default() }
    }

    /// Returns a connection for one periodic check, which passes it to [`Self::keep`] on success.
    pub(super) async fn lease(&self) -> Result<SessionLease<Connection>> {
        // These connections select no database, but each belongs to one of the login's servers.
        let address = Address::MySql(self.current().await, self.server.clone());
        self.keeper.lease(&address, Box::pin(self.connect())).await
    }

    pub(super) async fn keep(&self, lease: SessionLease<Connection>) {
        self.keeper.keep(lease).await;
    }

    async fn current(&self) -> Login {
        let mut login = self.login.clone();
        login.user = self.store.current_secret("database.user").await.unwrap_or(login.user);
        if let Some(password) = self.store.current_secret("database.password").await {
            login.password.renew(password);
        }
        login
    }

    pub(super) async fn connect(&self) -> Result<Connection> {
        let login = self.current().await;
        let mut rejected = self.rejected.lock().await;
        rejected.take_if(|(old, _)| old.user != login.user || old.password != login.password);
        if let Some((_, error)) = &*rejected {
            return Err(error.clone());
        }

        let opened = login.connect_to(&self.server).await;
        if let Err(error) = &opened
            && error.code == crate::error::code::LOGIN
        {
            *rejected = Some((login, error.clone()));
        }
        opened
    }
}
