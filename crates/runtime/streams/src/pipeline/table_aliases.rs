//! Loads and caches former table and column names (aliases), so that a stream's masks and filter
//! rules can be applied to records without I/O.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_cdc::rules::{Aliases, TOMBSTONES, version_of};
use highwater_connector::TableKey;
use highwater_kafka_client::KafkaError;
use parking_lot::RwLock;
use tokio::sync::Mutex;

use crate::source::log::{Log, TopicPartition, server_of};
use crate::source::schema_cache::{SchemaCache, SchemaTopic};

/// A table version whose aliases (the other names of the table and its columns) must be loaded
/// before a record can be processed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MissingAliases {
    key: TableKey,
    /// The name of the source server, which determines the schema topic that describes the table.
    /// `None` for a tombstone record.
    server: Option<String>,
    /// Whether the record contains a row. If so, its table's description must exist.
    has_row: bool,
}

/// The result of looking up the former names of a table and its columns in the schema topic.
#[derive(Clone)]
enum AliasLookup {
    Found(Arc<Aliases>),
    /// The schema topic has no description of the table version.
    ///
    /// `has_waited` is true if the lookup waited for the description to appear. If it did not wait,
    /// it is repeated for the next record that contains a row.
    Undescribed {
        has_waited: bool,
        /// The names of the previous version, for DDL records and snapshot marks.
        earlier: Option<Arc<Aliases>>,
    },
}

/// A cache of the former table and column names (aliases) of each table version that one connection
/// has read.
pub(crate) struct TableAliases {
    log: Arc<dyn Log>,
    schemas: Arc<SchemaCache>,
    source: TopicPartition,
    /// Maximum time to wait for the description of a row's table to appear in the schema topic.
    wait: Duration,
    /// The most recently used schema topic, which stores table descriptions, paired with the name
    /// of the source server that it belongs to.
    topic: Mutex<Option<(String, Arc<SchemaTopic>)>>,
    /// The same topic, for callers that cannot wait.
    loaded_topic: RwLock<Option<Arc<SchemaTopic>>>,
    loaded: RwLock<HashMap<String, HashMap<u32, AliasLookup>>>,
}

impl fmt::Debug for TableAliases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableAliases").field("source", &self.source).finish_non_exhaustive()
    }
}

impl TableAliases {
    pub(crate) fn new(
        log: Arc<dyn Log>,
        schemas: Arc<SchemaCache>,
        source: TopicPartition,
        wait: Duration,
    ) -> Self {
        Self {
            log,
            schemas,
            source,
            wait,
            topic: Mutex::default(),
            loaded_topic: RwLock::default(),
            loaded: RwLock::default(),
        }
    }

    pub(super) fn loaded_topic(&self) -> Option<Arc<SchemaTopic>> {
        self.loaded_topic.read().clone()
    }

    fn lookup(&self, (table, version): (&str, u32)) -> Option<AliasLookup> {
        self.loaded.read().get(table)?.get(&version).cloned()
    }

    /// Returns the former names of a record's table and columns. Returns `None` if they are not
    /// loaded, or if the schema topic does not describe the table.
    pub(crate) fn of(&self, change: &ChangeEvent<'_>) -> Option<Arc<Aliases>> {
        match (self.lookup(version_of(change)?)?, change.operation) {
            (AliasLookup::Found(aliases), _) => Some(aliases),
            (
                AliasLookup::Undescribed { earlier, .. },
                Operation::Ddl | Operation::SnapshotBegin | Operation::SnapshotEnd,
            ) => earlier,
            _ => None,
        }
    }

    pub(crate) fn of_version(&self, version: (&str, u32)) -> Option<Arc<Aliases>> {
        match self.lookup(version)? {
            AliasLookup::Found(aliases) => Some(aliases),
            AliasLookup::Undescribed { .. } => None,
        }
    }

    /// Returns the record's table version if its former table and column names must still be loaded
    /// with [`Self::load`].
    pub(crate) fn missing(&self, change: &ChangeEvent<'_>) -> Option<MissingAliases> {
        let (table, version) = version_of(change)?;
        let has_row = change.table_key().is_some();
        let is_missing = match self.lookup((table, version)) {
            None => true,
            Some(AliasLookup::Undescribed { has_waited, .. }) => has_row && !has_waited,
            Some(AliasLookup::Found(_)) => false,
        };
        is_missing.then(|| MissingAliases {
            key: TableKey { table: table.to_owned(), version },
            server: change.server().map(str::to_owned),
            has_row,
        })
    }

    /// Reads the former table and column names of a table version from the schema topic, and caches
    /// them.
    ///
    /// # Errors
    /// Fails if the log is unavailable.
    pub(crate) async fn load(&self, missing: &MissingAliases) -> Result<(), KafkaError> {
        let MissingAliases { key, server, has_row } = missing;
        let topic = self.topic(server.as_deref()).await?;
        let aliases = if key.table == TOMBSTONES {
            self.read_new_records(&topic).await?;
            Some(topic.merged_aliases())
        } else {
            topic.get(key, if *has_row { self.wait } else { Duration::ZERO }).await;
            topic.aliases(key)
        };
        let loaded = match aliases {
            Some(aliases) => AliasLookup::Found(Arc::new(aliases)),
            None => {
                let earlier = topic.aliases_before(key).map(Arc::new);
                AliasLookup::Undescribed { has_waited: *has_row, earlier }
            }
        };
        let mut all = self.loaded.write();
        all.entry(key.table.clone()).or_default().insert(key.version, loaded);
        // Replaced instead of removed, because a record that is being processed relies on them.
        if let Some(tombstones) = all.get_mut(TOMBSTONES) {
            let merged = AliasLookup::Found(Arc::new(topic.merged_aliases()));
            for loaded in tombstones.values_mut() {
                loaded.clone_from(&merged);
            }
        }
        Ok(())
    }

    async fn topic(&self, server: Option<&str>) -> Result<Arc<SchemaTopic>, KafkaError> {
        let mut last = self.topic.lock().await;
        if let Some((_, topic)) =
            last.as_ref().filter(|(name, _)| server.is_none_or(|server| server == name))
        {
            return Ok(topic.clone());
        }
        let server = match server {
            Some(server) => server.to_owned(),
            None => server_of(self.log.as_ref(), &self.source).await?,
        };
        let topic = self.schemas.of_server(&server).await?;
        // Masks use later names too, which a topic that other connections share may not have read.
        self.read_new_records(&topic).await?;
        *self.loaded_topic.write() = Some(topic.clone());
        *last = Some((server, topic.clone()));
        Ok(topic)
    }

    /// Reads the table descriptions that were added to a schema topic since the last read. Does
    /// nothing if the topic does not exist.
    async fn read_new_records(&self, topic: &SchemaTopic) -> Result<(), KafkaError> {
        if self.log.topic(topic.topic()).await?.is_some() {
            topic.read_new_records().await?;
        }
        Ok(())
    }
}
