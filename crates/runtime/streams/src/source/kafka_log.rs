//! The `Log` implementation that uses the Kafka client.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use highwater_kafka_client::{
    Admin, Bootstrap, EpochEnd, Fetched, Journal, KafkaError, ListedOffset, NewTopic, OffsetSpec,
    OpenTransaction, OutgoingRecord, Reader, TopicDescription, Watermarks, WriterSettings,
    at_least_once,
};
use tokio::sync::watch;

use super::log::{Log, TopicPartition};

/// The `Log` implementation over the Kafka protocol. All connections share one reader, and stream
/// definitions are written through a `Journal`.
pub(crate) struct KafkaLog {
    reader: Reader,
    admin: Admin,
    journal: Journal,
}

impl KafkaLog {
    pub(crate) fn new(bootstrap: &Bootstrap) -> Self {
        let reader = Reader::new(bootstrap);
        let settings = WriterSettings::new(bootstrap);
        let journal = Journal::new(move || at_least_once(&settings));
        Self { admin: Admin::new(reader.clone()), reader, journal }
    }
}

#[async_trait]
impl Log for KafkaLog {
    async fn topic(&self, name: &str) -> Result<Option<TopicDescription>, KafkaError> {
        self.admin.describe_topic(name).await
    }

    async fn create_topic(&self, topic: &NewTopic) -> Result<bool, KafkaError> {
        self.admin.create_own_topic(topic).await
    }

    async fn fetch(
        &self,
        at: &TopicPartition,
        offset: i64,
        max_bytes: u32,
    ) -> Result<Fetched, KafkaError> {
        self.reader.fetch(&at.topic, at.partition, offset, max_bytes).await
    }

    fn polled(&self, at: &TopicPartition, offset: i64) -> Option<Fetched> {
        self.reader.polled(&at.topic, at.partition, offset)
    }

    async fn watch(&self, at: &TopicPartition) -> Result<watch::Receiver<Watermarks>, KafkaError> {
        self.reader.watch(&at.topic, at.partition).await
    }

    async fn list_offset(
        &self,
        at: &TopicPartition,
        spec: OffsetSpec,
    ) -> Result<Option<ListedOffset>, KafkaError> {
        self.reader.list_offset(&at.topic, at.partition, spec).await
    }

    async fn epoch_end(
        &self,
        at: &TopicPartition,
        leader_epoch: i32,
    ) -> Result<EpochEnd, KafkaError> {
        self.reader.epoch_end(&at.topic, at.partition, leader_epoch).await
    }

    async fn settings(&self, topic: &str) -> Result<BTreeMap<String, String>, KafkaError> {
        self.admin.topic_config(topic).await
    }

    async fn size(&self, at: &TopicPartition) -> Result<u64, KafkaError> {
        let mut sizes = self.admin.partition_sizes().await?;
        Ok(sizes.remove(&(at.topic.clone(), at.partition)).unwrap_or(0))
    }

    async fn oldest_open_transaction(
        &self,
        at: &TopicPartition,
    ) -> Result<Option<OpenTransaction>, KafkaError> {
        self.admin.oldest_open_transaction(&at.topic, at.partition).await
    }

    async fn put(&self, topic: &str, key: &str, value: Option<Vec<u8>>) -> Result<(), KafkaError> {
        let record = OutgoingRecord {
            topic: Arc::from(topic),
            partition: Some(0),
            key: Some(Bytes::copy_from_slice(key.as_bytes())),
            value: value.map(Bytes::from),
            headers: Vec::new(),
        };
        self.journal.write(vec![record]).await
    }

    async fn close(&self) {
        self.journal.close().await;
    }
}
