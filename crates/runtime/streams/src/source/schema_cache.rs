//! A cache of the table descriptions that a source connector writes to its schema topic,
//! `<server>.schema`.
//!
//! `<server>` is the source server name in the connector's records. A description is stored before
//! the first row that uses it (rule R4 in `internals/invariants.md`).

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use highwater_cdc::rules::{Aliases, DescribedTable, Lineage};
use highwater_cdc::schema::topic;
use highwater_connector::{TableDescription, TableKey, schema_topic};
use highwater_kafka_client::{KafkaError, ReadRecord};
use parking_lot::{Mutex as SyncMutex, RwLock};
use tokio::sync::Mutex;
use tokio::time::Instant;
use uuid::Uuid;

use super::log::{Log, OFFSET_OUT_OF_RANGE, TopicPartition, server_of};

/// The interval at which the schema topic is polled while a required table description is missing.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// A cache of the schema topics that connections are using. The key includes the topic ID, so a
/// recreated topic gets a new entry. Unused entries are dropped.
pub(crate) struct SchemaCache {
    log: Arc<dyn Log>,
    used: SyncMutex<HashMap<(String, Uuid), Weak<SchemaTopic>>>,
}

impl SchemaCache {
    pub(crate) fn new(log: Arc<dyn Log>) -> Self {
        Self { log, used: SyncMutex::default() }
    }

    /// Returns every table version that a partition's source has described. Returns `None` for a
    /// source that does not describe its tables, such as ServiceNow.
    pub(crate) async fn tables_of(
        &self,
        source: &TopicPartition,
    ) -> Result<Option<Vec<DescribedTable>>, KafkaError> {
        let schemas = self.of_server(&server_of(self.log.as_ref(), source).await?).await?;
        match self.log.topic(schemas.topic()).await? {
            Some(_) => schemas.all().await.map(Some),
            None => Ok(None),
        }
    }

    /// Returns the end of a trail's schema topic, which moves whenever a table is described.
    pub(crate) async fn end_offset(&self, trail: &str) -> Option<i64> {
        let topic = schema_topic(trail);
        self.log.topic(&topic).await.ok()??;
        self.log.end_offset(&TopicPartition::first(&topic)).await.ok()
    }

    /// Returns the shared reader of the topic `<server>.schema`, which stores the table
    /// descriptions of the source server `server`.
    ///
    /// # Errors
    /// Fails if the schema topic cannot be looked up.
    pub(crate) async fn of_server(&self, server: &str) -> Result<Arc<SchemaTopic>, KafkaError> {
        let topic = schema_topic(server);
        let id = self.log.topic(&topic).await?.map_or(Uuid::nil(), |topic| topic.id);
        let mut used = self.used.lock();
        if let Some(tables) = used.get(&(topic.clone(), id)).and_then(Weak::upgrade) {
            return Ok(tables);
        }
        used.retain(|_, tables| tables.strong_count() > 0);
        let tables = Arc::new(SchemaTopic::new(self.log.clone(), &topic));
        used.insert((topic, id), Arc::downgrade(&tables));
        Ok(tables)
    }
}

/// The table descriptions that have been read from one schema topic. Connections share this value.
pub(crate) struct SchemaTopic {
    log: Arc<dyn Log>,
    source: TopicPartition,
    lineage: RwLock<Lineage>,
    /// The next offset to read.
    next: Mutex<i64>,
}

impl SchemaTopic {
    fn new(log: Arc<dyn Log>, topic: &str) -> Self {
        let source = TopicPartition::first(topic);
        Self { log, source, lineage: RwLock::default(), next: Mutex::new(0) }
    }

    pub(crate) fn topic(&self) -> &str {
        &self.source.topic
    }

    /// Returns the description of a table version, waiting up to `wait` for it to appear in the
    /// schema topic. Returns `None` on timeout.
    pub(crate) async fn get(
        &self,
        key: &TableKey,
        wait: Duration,
    ) -> Option<Arc<TableDescription>> {
        let deadline = Instant::now() + wait;
        loop {
            if let Some(table) = self.cached(key) {
                return Some(table);
            }
            if let Err(error) = self.read_new_records().await {
                tracing::debug!(topic = self.source.topic, %error, "could not read table descriptions");
            }
            match self.cached(key) {
                None if Instant::now() < deadline => tokio::time::sleep(POLL_INTERVAL).await,
                found => return found,
            }
        }
    }

    /// Returns every version of every table that is described now.
    pub(crate) async fn all(&self) -> Result<Vec<DescribedTable>, KafkaError> {
        self.read_new_records().await?;
        Ok(self.lineage.read().all())
    }

    /// Returns the other names of a table version and its columns, such as names before a rename.
    /// Uses only the descriptions that have already been read.
    pub(crate) fn aliases(&self, key: &TableKey) -> Option<Aliases> {
        self.lineage.read().aliases(key)
    }

    /// Returns the other names of the table version before `key`.
    pub(crate) fn aliases_before(&self, key: &TableKey) -> Option<Aliases> {
        self.lineage.read().aliases_before(key)
    }

    /// Returns the other names of all known tables and their key columns, merged into one value.
    /// Used to mask the key of a tombstone, which may not name its table.
    pub(crate) fn merged_aliases(&self) -> Aliases {
        self.lineage.read().merged_aliases()
    }

    /// Calls `work` with the descriptions that have already been read.
    pub(crate) fn with_lineage<T>(&self, work: impl FnOnce(&Lineage) -> T) -> T {
        work(&self.lineage.read())
    }

    fn cached(&self, key: &TableKey) -> Option<Arc<TableDescription>> {
        self.lineage.read().description(key)
    }

    /// Reads the records added since the last call. Calls are serialized, so that each record is
    /// read once.
    pub(crate) async fn read_new_records(&self) -> Result<(), KafkaError> {
        const FETCH_BYTES: u32 = 1 << 20;
        let mut next = self.next.lock().await;
        loop {
            let fetched = match self.log.fetch(&self.source, *next, FETCH_BYTES).await {
                Err(error) if error.code() == Some(OFFSET_OUT_OF_RANGE) => {
                    *next = self.log.start_offset(&self.source).await?;
                    self.log.fetch(&self.source, *next, FETCH_BYTES).await?
                }
                other => other?,
            };
            for record in &fetched.records {
                self.apply_record(record);
            }

            if fetched.next_offset <= *next {
                return Ok(());
            }
            *next = fetched.next_offset;
        }
    }

    fn apply_record(&self, record: &ReadRecord) {
        match topic::read(record.key.as_deref(), record.value.as_deref()) {
            Ok(Some((_, Some(table)))) => self.lineage.write().add(Arc::new(table)),
            Ok(Some((key, None))) => self.lineage.write().remove(&key),
            Ok(None) => {}
            Err(error) => tracing::warn!(
                topic = self.source.topic,
                offset = record.offset,
                %error,
                "skipped an unreadable table description"
            ),
        }
    }
}
