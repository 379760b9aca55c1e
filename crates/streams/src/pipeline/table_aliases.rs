//! Loads the aliases that a stream's masks and rules need, so that records are judged without I/O.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use highwater_cdc::decode::{ChangeEvent, Operation};
use highwater_connector::TableKey;
use highwater_kafka::KafkaError;
use parking_lot::RwLock;
use tokio::sync::Mutex;

use crate::source::lineage::Aliases;
use crate::source::log::{Log, TopicPartition, server_of};
use crate::source::schema_cache::{SchemaCache, SchemaTopic};

/// A table version whose aliases (the other names of the table and its columns) must be loaded
/// before a record can be processed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct MissingAliases {
    key: TableKey,
    /// The name of the server whose schema topic holds the description. A tombstone has none.
    server: Option<String>,
    /// Whether the record contains a row. If so, its table's description must exist.
    has_row: bool,
}

/// The outcome of looking for a description.
#[derive(Clone)]
enum Loaded {
    Found(Arc<Aliases>),
    /// No description was found. `has_waited` is true if the lookup waited for one to appear, which
    /// is required for a record that contains a row.
    Undescribed {
        has_waited: bool,
    },
}

/// A cache of the aliases of each table version that one data stream connection has encountered.
pub(crate) struct TableAliases {
    log: Arc<dyn Log>,
    schemas: Arc<SchemaCache>,
    source: TopicPartition,
    /// The longest wait for the description of a row.
    wait: Duration,
    /// The schema topic that was used last, with its server name.
    topic: Mutex<Option<(String, Arc<SchemaTopic>)>>,
    loaded: RwLock<HashMap<String, HashMap<u32, Loaded>>>,
}

impl fmt::Debug for TableAliases {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableAliases").field("source", &self.source).finish_non_exhaustive()
    }
}

/// The placeholder table name under which aliases for tombstones are cached, because a tombstone
/// may not name its table.
const TOMBSTONES: &str = "";

/// Returns the table version whose aliases apply to a record.
fn version_of<'a>(change: &'a ChangeEvent<'_>) -> Option<(&'a str, u32)> {
    match change.operation {
        // A tombstone may be the first record of a version that renamed a key column.
        Operation::Tombstone => Some((TOMBSTONES, change.hw.table_version.unwrap_or_default())),
        // A DDL record may precede its description.
        Operation::Ddl => None,
        _ => change.qualified_table().zip(change.hw.table_version),
    }
}

impl TableAliases {
    pub(crate) fn new(
        log: Arc<dyn Log>,
        schemas: Arc<SchemaCache>,
        source: TopicPartition,
        wait: Duration,
    ) -> Self {
        Self { log, schemas, source, wait, topic: Mutex::default(), loaded: RwLock::default() }
    }

    fn lookup(&self, (table, version): (&str, u32)) -> Option<Loaded> {
        self.loaded.read().get(table)?.get(&version).cloned()
    }

    /// Returns the aliases of a record's table, if they are loaded and the table is described.
    pub(crate) fn of(&self, change: &ChangeEvent<'_>) -> Option<Arc<Aliases>> {
        self.of_version(version_of(change)?)
    }

    pub(crate) fn of_version(&self, version: (&str, u32)) -> Option<Arc<Aliases>> {
        match self.lookup(version)? {
            Loaded::Found(aliases) => Some(aliases),
            Loaded::Undescribed { .. } => None,
        }
    }

    /// Returns the table version to [load](Self::load) before this record, if any.
    pub(crate) fn missing(&self, change: &ChangeEvent<'_>) -> Option<MissingAliases> {
        let (table, version) = version_of(change)?;
        let has_row = change.table_key().is_some();
        let is_missing = match self.lookup((table, version)) {
            None => true,
            Some(Loaded::Undescribed { has_waited }) => has_row && !has_waited,
            Some(Loaded::Found(_)) => false,
        };
        is_missing.then(|| MissingAliases {
            key: TableKey { table: table.to_owned(), version },
            server: change.server().map(str::to_owned),
            has_row,
        })
    }

    /// Reads the aliases of a table version from the schema topic.
    ///
    /// # Errors
    /// Fails if the log is unavailable.
    pub(crate) async fn load(&self, missing: &MissingAliases) -> Result<(), KafkaError> {
        let MissingAliases { key, server, has_row } = missing;
        let topic = self.topic(server.as_deref()).await?;
        let aliases = if key.table == TOMBSTONES {
            self.read_on(&topic).await?;
            Some(topic.merged_aliases())
        } else {
            topic.get(key, if *has_row { self.wait } else { Duration::ZERO }).await;
            topic.aliases(key)
        };
        let loaded = aliases.map_or(Loaded::Undescribed { has_waited: *has_row }, |aliases| {
            Loaded::Found(Arc::new(aliases))
        });
        let mut all = self.loaded.write();
        all.entry(key.table.clone()).or_default().insert(key.version, loaded);
        // Replaced instead of removed, because a record that is being processed relies on them.
        if let Some(tombstones) = all.get_mut(TOMBSTONES) {
            let merged = Loaded::Found(Arc::new(topic.merged_aliases()));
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
        self.read_on(&topic).await?;
        *last = Some((server, topic.clone()));
        Ok(topic)
    }

    /// Reads the new descriptions of a schema topic, if it exists.
    async fn read_on(&self, topic: &SchemaTopic) -> Result<(), KafkaError> {
        if self.log.topic(topic.topic()).await?.is_some() {
            topic.read_on().await?;
        }
        Ok(())
    }
}
