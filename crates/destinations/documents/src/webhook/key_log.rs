//! A compacted topic with the sink's state, and the id of each document that the receiver may have.
//!
//! Its records are a stored format. A key is a JSON array: `["state"]`, `["claim"]`, or `["id", TABLE, ID]`.
//!
//! A task *claims* the topic with a transactional writer, which fences the writers of all earlier tasks. It
//! writes a random token under `["claim"]`, and reads the topic up to that token to learn its contents.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use highwater_kafka_client::{
    KafkaError, NewTopic, OutgoingRecord, ReadRecord, TransactionSettings, Writer, WriterSettings,
    writer,
};
use highwater_pipeline_traits::cluster::Cluster;
use serde_json::json;
use tokio::time::sleep;
use uuid::Uuid;

use crate::folder::stem;

const STATE: &str = "state";
const CLAIM: &str = "claim";
const ID: &str = "id";

const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(60);
const READ_INTERVAL: Duration = Duration::from_millis(100);
const READ_ATTEMPTS: usize = 600;

/// An error is a message for the operator.
type LogResult<T> = Result<T, String>;

fn topic_of(connector: &str) -> String {
    format!("highwater-documents-{}", stem(connector))
}

fn failure(error: impl std::fmt::Display) -> String {
    format!("the topic with the webhook's keys cannot be used: {error}")
}

/// The newest value of each key.
#[derive(Default)]
struct Contents {
    state: Option<String>,
    claim: Option<String>,
    ids: BTreeMap<String, BTreeSet<String>>,
}

impl Contents {
    fn apply(&mut self, record: &ReadRecord) {
        let key = record.key.as_deref().unwrap_or_default();
        let key: Vec<String> = serde_json::from_slice(key).unwrap_or_default();
        let value = record.value.as_deref().map(|it| String::from_utf8_lossy(it).into_owned());
        match key.as_slice() {
            [kind] if kind == STATE => self.state = value,
            [kind] if kind == CLAIM => self.claim = value,
            [kind, table, id] if kind == ID => {
                let ids = self.ids.entry(table.clone()).or_default();
                match value {
                    Some(_) => ids.insert(id.clone()),
                    None => ids.remove(id),
                };
            }
            _ => {}
        }
    }
}

/// Returns a connector's state without claiming its topic.
pub(super) async fn read_state(cluster: &Cluster, connector: &str) -> LogResult<Option<String>> {
    let topic = topic_of(connector);
    let mut contents = Contents::default();
    if cluster.admin.describe_topic(&topic).await.map_err(failure)?.is_some() {
        let mut apply = |record: ReadRecord| contents.apply(&record);
        cluster.reader.read_all(&topic, 0, &mut apply).await.map_err(failure)?;
    }
    Ok(contents.state)
}

/// Deletes a connector's topic, if it has one.
pub(super) async fn delete_topic(cluster: &Cluster, connector: &str) -> LogResult<()> {
    cluster.admin.delete_topic(&topic_of(connector)).await.map(drop).map_err(failure)
}

/// A claimed topic. Each change fails after a later claim.
pub(super) struct KeyLog {
    topic: Arc<str>,
    /// `None` after a failure, because a new writer would take the topic back from a later claim.
    writer: Option<Box<dyn Writer>>,
    claim_token: String,
    contents: Contents,
}

impl KeyLog {
    pub(super) async fn claim(cluster: &Cluster, connector: &str) -> LogResult<Self> {
        let topic = topic_of(connector);
        // The whole topic is read at each start. Small segments let compaction keep it small.
        let configs = [
            ("cleanup.policy", "compact"),
            ("segment.bytes", "16777216"),
            ("segment.ms", "86400000"),
        ];
        let configs = configs.map(|(key, value)| (key.to_owned(), value.to_owned())).into();
        let new = NewTopic { configs, ..NewTopic::of_one(&topic) };
        cluster.admin.create_own_topic(&new).await.map_err(failure)?;

        let mut settings = WriterSettings::new(cluster.reader.bootstrap());
        settings.transactions =
            Some(TransactionSettings { id: topic.clone(), timeout: TRANSACTION_TIMEOUT });
        let mut log = Self {
            topic: topic.into(),
            writer: Some(writer(&settings).map_err(failure)?),
            claim_token: Uuid::new_v4().to_string(),
            contents: Contents::default(),
        };
        // This writes only the token.
        log.append(Vec::new()).await?;
        log.read_to_claim(cluster).await?;
        Ok(log)
    }

    /// Reads up to this task's token, which follows all records of the earlier tasks.
    async fn read_to_claim(&mut self, cluster: &Cluster) -> LogResult<()> {
        let Self { topic, claim_token, contents, .. } = self;
        let mut offset = 0;
        for _ in 0..READ_ATTEMPTS {
            let mut apply = |record: ReadRecord| contents.apply(&record);
            offset =
                cluster.reader.read_from(topic, 0, offset, &mut apply).await.map_err(failure)?;
            if contents.claim.as_deref() == Some(claim_token.as_str()) {
                return Ok(());
            }
            sleep(READ_INTERVAL).await;
        }
        Err(failure("another task has claimed it"))
    }

    pub(super) fn state(&self) -> Option<String> {
        self.contents.state.clone()
    }

    pub(super) async fn store_state(&mut self, state: &str) -> LogResult<()> {
        let record = self.record(&[STATE], Some(state));
        self.append(vec![record]).await?;
        self.contents.state = Some(state.to_owned());
        Ok(())
    }

    pub(super) fn has(&self, table: &str, id: &str) -> bool {
        self.contents.ids.get(table).is_some_and(|ids| ids.contains(id))
    }

    /// Returns at most `limit` of a table's ids that follow `after`.
    pub(super) fn ids(&self, table: &str, after: Option<&str>, limit: usize) -> Vec<String> {
        let Some(ids) = self.contents.ids.get(table) else { return Vec::new() };
        let start = after.map_or(Bound::Unbounded, Bound::Excluded);
        ids.range::<str, _>((start, Bound::Unbounded)).take(limit).cloned().collect()
    }

    /// Records ids durably. Even without a new one, this fails after a later claim.
    pub(super) async fn add(&mut self, table: &str, mut ids: Vec<&str>) -> LogResult<()> {
        ids.retain(|id| !self.has(table, id));
        let records = ids.iter().map(|id| self.record(&[ID, table, *id], Some("1"))).collect();
        self.append(records).await?;
        let known = self.contents.ids.entry(table.to_owned()).or_default();
        known.extend(ids.into_iter().map(str::to_owned));
        Ok(())
    }

    pub(super) async fn remove(&mut self, table: &str, mut ids: Vec<&str>) -> LogResult<()> {
        ids.retain(|id| self.has(table, id));
        if ids.is_empty() {
            return Ok(());
        }

        let records = ids.iter().map(|id| self.record(&[ID, table, *id], None)).collect();
        self.append(records).await?;
        let known = self.contents.ids.entry(table.to_owned()).or_default();
        for id in ids {
            known.remove(id);
        }
        Ok(())
    }

    fn record(&self, key: &[&str], value: Option<&str>) -> OutgoingRecord {
        OutgoingRecord {
            topic: Arc::clone(&self.topic),
            partition: Some(0),
            key: Some(json!(key).to_string().into()),
            value: value.map(|text| text.to_owned().into()),
            headers: Vec::new(),
        }
    }

    /// Commits the records together with the claim, so that no transaction is empty.
    async fn append(&mut self, mut records: Vec<OutgoingRecord>) -> LogResult<()> {
        records.push(self.record(&[CLAIM], Some(&self.claim_token)));
        let mut writer =
            self.writer.take().ok_or_else(|| failure("an earlier write has failed"))?;
        commit(&mut *writer, records).await.map_err(failure)?;
        self.writer = Some(writer);
        Ok(())
    }
}

async fn commit(writer: &mut dyn Writer, records: Vec<OutgoingRecord>) -> Result<(), KafkaError> {
    writer.begin().await?;
    for record in records {
        writer.send(record).await?;
    }
    writer.commit().await?;
    // The acknowledgements would otherwise accumulate.
    writer.acknowledged().map(drop)
}
