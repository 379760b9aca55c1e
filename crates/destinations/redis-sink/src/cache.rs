//! `mode: invalidate`, which only deletes an application's keys.

use std::sync::Arc;

use async_trait::async_trait;
use highwater_keyed_sink::keyed::{Cache, Field, IdFormat, IdPage};
use highwater_sink_task::ErrorCodes;

use crate::connection::LazyConnection;
use crate::error::{self, Result};
use crate::settings::RedisSettings;
use crate::{scan, server};

/// The most keys that one command deletes, while the server's other clients wait.
const KEYS_PER_DELETE: usize = 1000;

/// An application's cache. The sink keeps nothing in it, so any eviction policy works.
#[derive(Clone)]
pub(crate) struct RedisCache {
    settings: Arc<RedisSettings>,
    /// Opens at its first use and never reconnects. A clone opens its own connection.
    connection: LazyConnection,
    /// Stands for a `run_id` that the user may not read. It must not outlive `connection`, so clone
    /// the cache only before its first use.
    assumed_server_id: Option<u64>,
}

impl RedisCache {
    pub(crate) fn new(settings: Arc<RedisSettings>) -> Self {
        let connection = LazyConnection::new(Arc::clone(&settings));
        Self { settings, connection, assumed_server_id: None }
    }
}

#[async_trait]
impl Cache for RedisCache {
    const ERRORS: ErrorCodes = error::CODES;
    const REJECTED: &'static str = error::REJECTED;

    fn ids(&self, name: &str, fields: &[Field]) -> Result<Option<IdFormat>, String> {
        self.settings.has_template(name).then(|| self.settings.ids(name, fields)).transpose()
    }

    fn templates(&self) -> String {
        let entries = self.settings.templates.entries();
        entries
            .map(|(table, template)| format!("{table}={template}"))
            .collect::<Vec<_>>()
            .join("\n")
    }

    /// The table sink's `Invalidator` deletes the keys of all tables when this id changes.
    async fn server_id(&mut self) -> Result<String> {
        // Without the `run_id`, every new connection may be to a server that has restored deleted keys.
        Ok(match server::run_id(self.connection.get().await?).await? {
            Some(id) => id,
            None => self.assumed_server_id.get_or_insert_with(rand::random).to_string(),
        })
    }

    async fn delete(&mut self, ids: &[String]) -> Result<()> {
        let connection = self.connection.get().await?;
        for keys in ids.chunks(KEYS_PER_DELETE) {
            connection.query::<()>(redis::cmd("UNLINK").arg(keys)).await?;
        }
        Ok(())
    }

    async fn list(&mut self, prefix: &str, cursor: Option<&str>) -> Result<IdPage> {
        scan::keys(self.connection.get().await?, prefix, cursor).await
    }
}
